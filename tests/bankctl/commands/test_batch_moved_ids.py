"""A file whose ids have moved to other rows is refused whole. Every other id conflict concerns only its row."""

import pytest

from bankctl.batch.guard.recent import DAY_NS
from bankd.client import SyncBankClient
from bankd.errors import Code, Exit, NotAllowed, Refusal
from tests.bankctl.commands.club import bank as bank
from tests.bankctl.commands.club import got
from tests.bankctl.commands.club import send as send

COACH, HALL, REFEREE = "club,coach,180.00,", "club,hall,420.00,", "club,referee,35.00,"


def numbered(*rows):
    return "tx_id,from,to,amount,memo\n" + "".join(f"p-{number},{row}\n" for number, row in enumerate(rows, 1))


@pytest.mark.parametrize("flags", ["", "--refuse-lookalikes", "--allow-lookalikes", "--dry-run", "--batch-id new"])
def test_inserted_row_pays_no_row_twice(send, bank, flags):
    send(numbered(COACH, HALL), "")
    ran = send(numbered(REFEREE, COACH, HALL), flags)
    assert (ran.exit, got(bank)) == (Exit.ID_CONFLICT, [180_00, 420_00, 0])
    assert ran.err.endswith(
        "error: IDS_MOVED: the ids have moved to other rows: p-1 is recorded for the payment in line 3 "
        "(nothing was sent; send only the unpaid rows, in a file of their own with new ids)\n"
    )


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (numbered(COACH, HALL), numbered(HALL, COACH, REFEREE)),
        (numbered(COACH, HALL, REFEREE), numbered(HALL, REFEREE)),
        (numbered(COACH, COACH), numbered(REFEREE, COACH, COACH)),
        (numbered(f"{COACH}may"), numbered(f"{COACH}april", f"{COACH}may")),
        (numbered(f"{COACH}may"), numbered(REFEREE, f"{COACH}May")),
        (numbered(COACH), f"{numbered(REFEREE)},{COACH}\n"),
        (
            f"tx_id,from,to,amount,memo,transaction\np-1,{COACH},a\np-1,{HALL},a\n",
            f"tx_id,from,to,amount,memo,transaction\np-1,{REFEREE},\np-2,{COACH},a\np-2,{HALL},a\n",
        ),
    ],
    ids=["swapped", "deleted", "equal rows", "only memos differ", "memo edited", "id lost", "transaction"],
)
def test_ids_that_moved_long_ago_are_found(send, bank, server, first, second):
    server.bank.clock_ns -= 365 * DAY_NS
    send(first, "")
    before = got(bank)
    assert (send(second, "-o json").error["reason"], got(bank)) == ("IDS_MOVED", before)


@pytest.mark.parametrize(
    ("first", "second", "paid"),
    [
        ((COACH, HALL), (COACH, "club,hall,421.00,", REFEREE), [180_00, 420_00, 35_00]),
        ((COACH, COACH), ("club,coach,181.00,", COACH, REFEREE), [360_00, 0, 35_00]),
        ((f"{COACH}a", f"{COACH}b"), (f"{COACH}c", f"{COACH}d", REFEREE), [360_00, 0, 35_00]),
    ],
    ids=["amount edited", "its equal stays under its own id", "memos edited"],
)
def test_conflict_without_a_move_stops_only_its_row(send, bank, first, second, paid):
    send(numbered(*first), "")
    assert (send(numbered(*second), "").exit, got(bank)) == (Exit.ID_CONFLICT, paid)


def test_each_id_is_looked_up_if_the_dry_run_is_denied(send, bank, monkeypatch):
    def deny(*_, **__):
        raise NotAllowed(Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", "not allowed"))

    monkeypatch.setattr(SyncBankClient, "dry_run", deny)
    send(numbered(COACH, HALL), "")
    assert ("IDS_MOVED" in send(numbered(REFEREE, COACH, HALL), "").err, got(bank)) == (True, [180_00, 420_00, 0])


@pytest.mark.slow
def test_row_that_is_inserted_near_the_end_of_a_long_file_is_found(send, bank, server):
    server.bank.clock_ns -= 365 * DAY_NS
    rows = ["club,hall,0.01,"] * 1999
    send(numbered(*rows, COACH), "")
    assert ("IDS_MOVED" in send(numbered(*rows, REFEREE, COACH), "").err, got(bank)) == (True, [180_00, 19_99, 0])
