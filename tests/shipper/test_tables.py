"""One story for each row of the two tables in shipper/comparison.py. stories.py has the words."""

from tests.shipper.stories import stories, tell


@stories(
    row_1_its_own_timeline="run a; pay a; forget a; has_all a 1 -> yes",
    row_2_a_damaged_head="run a; restore b; open b; pay b; wait b; crash b; rot 2/log; has_all a 2 -> yes",
    row_3_a_restore_from_a_file="run a; restore_file b a; restore c; open c; has_all b 2 -> yes",
    row_4_an_idle_restore="run a; restore b; open b; pay a; has_all a 2 -> yes",
    row_5_a_lost_origin="run a; restore b; run b; lose 2/ORIGIN; forget b; has_all b 1 -> yes",
    row_6_a_restore_that_has_moved_on="run a; run a; restore b a; run b; has_all b 1 -> no",
    row_7_a_rewind="""
        run a; run a; restore b a; has_all b 1 -> yes; keep a; has_all b 1 -> no
        restore c a; has_all c 1 -> yes; run a; has_all c 1 -> no""",
    row_7_an_archive_from_before_the_restore="run a; save_archive; restore b; run b; put_archive_back; run b",
    # Row 8 needs two archives, so its story is the last test of test_copies.py.
    row_9_an_old_file="run a; run a; restore_file b a; has_all b 1 -> yes; restore c; run c; has_all b 2 -> no",
)
def test_whether_a_bank_has_all_writes_of_a_head(story):
    tell(story)


@stories(
    row_1_a_restore="run a; restore b; fits b 1 -> no",
    row_2_a_copy_has_paid="run a; copy a b; run b; pay a; pay a; fits a 1 -> no",
    row_3_a_copy_has_shipped_its_write="run a; run a; copy a b; pay a; run a; copy_notes b a; fits a 1 -> yes",
    row_4_without_notes="run a; copy a b; run b; forget a; forget a; fits a 1 -> no; lose_notes a; fits a 1 -> yes",
    row_5_a_copy_has_only_started="run a; copy a b; open b; close b; forget a; forget a; fits a 1 -> yes",
    row_6_further_writes="""
        run a; copy a b; run b; forget a; forget a; fits a 1 -> no; pay a; forget a; fits a 1 -> yes""",
    row_7_an_older_archive="""
        run a; save_archive; run a; forget a; put_archive_back; fits a 1 -> yes
        run a; forget a; fits a 1 -> no""",
)
def test_whether_a_bank_may_have_had_the_end_of_a_timeline(story):
    tell(story)


def test_a_folder_warns_if_it_takes_over_on_a_guess():
    for copy, warns in ("copy a b; run b", True), ("", False):
        world = tell(f"run a; {copy}; forget a; forget a; pay a; forget a; run a").world
        assert any("may lack the last writes of timeline 1" in warning for warning in world.warnings) == warns
