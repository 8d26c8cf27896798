"""The old bank confirms a payment after a restored bank has compared the archive, and before its timeline begins."""

from tests.shipper.stories import stories, tell

ROLLED_BACK = "restore b; open b; close b"
RACE = "restore d; open_and_freeze d; pay a; wait a; crash a; thaw d"
FORK = "pay d; wait d -> ArchiveForked; heads -> a+ a+d."


@stories(
    the_first_restore=f"open a; pay a; wait a; {RACE}; {FORK}",
    after_two_idle_restores=f"open a; pay a; wait a; {ROLLED_BACK}; {ROLLED_BACK}; {RACE}; {FORK}",
    after_it_has_overtaken_a_restore=f"open a; pay a; wait a; {ROLLED_BACK}; pay a; wait a; {RACE}; {FORK}",
    after_both=f"open a; {ROLLED_BACK}; pay a; wait a; {ROLLED_BACK}; {ROLLED_BACK}; {RACE}; {FORK}",
    a_rewind=f"""
        open a; pay a; pay a; wait a; {ROLLED_BACK}; {ROLLED_BACK}
        restore d a; open_and_freeze d; pay a; wait a; crash a; thaw d; wait d -> ArchiveForked; heads -> aaa a.""",
)
def test_the_restored_bank_confirms_nothing_beside_that_payment(story):
    tell(story)


def test_forks_names_the_old_timeline_until_a_restored_bank_has_written():
    tell(f"""
        open a; {ROLLED_BACK}; pay a; close a; {ROLLED_BACK}; reported -> 1 2.
        restore c; run c; {ROLLED_BACK}; reported -> \\.""")
