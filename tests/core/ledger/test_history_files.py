"""A ledger whose oldest transfers are in history files answers as one that has them all in memory."""

import pytest

from bankd.core.ledger.state.blocks import StateInvalid
from tests.core.ledger.bank import Bank, create
from tests.core.ledger.history_files import Files, SpilledLedger
from tests.core.ledger.traffic import compare, restored, statement
from tests.core.ledger.traffic import small as small
from tests.markers import marked


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *marked(pytest.mark.seeds, range(1, 5))])
def test_answers_digests_and_histories_are_the_same_with_and_without_files(seed):
    compare(Files(), seed)


def spilled_bank():
    """Two files are written, and one transfer is in memory."""
    bank = Bank(SpilledLedger())
    bank.apply(create("a", 100), create("b"))
    for number in range(17):
        bank.transfer(f"t{number}", "a", "b", 1)
    bank.ledger.spill()
    bank.ledger.forget()
    return bank


@pytest.mark.parametrize(
    ("files", "words"),
    [
        (0, "transfers before the first entry"),
        (1, "transfers before the first entry"),
        (3, "17 transfers, and 24 in history files"),
    ],
)
def test_a_state_with_other_history_files_gives_no_ledger(files, words):
    bank = spilled_bank()
    _, blocks = bank.ledger.blocks()
    with pytest.raises(StateInvalid, match=words):
        restored(bank.ledger.files.spilled(files), blocks)


def test_transfers_in_memory_that_cannot_have_led_to_the_balances_give_no_ledger():
    spilled, blocks = spilled_bank().ledger.blocks()
    blocks[-1].amounts[0] = 2**63 - 1
    with pytest.raises(StateInvalid, match="do not lead to the balances"):
        restored(spilled, blocks)


@pytest.mark.slow
def test_the_history_of_a_busy_account_is_moved_seldom_while_transfers_are_forgotten():
    """Moving it in each step would take the node's time for minutes."""
    bank = Bank(SpilledLedger())
    bank.apply(create("a", 200), create("b"))
    for number in range(129):
        bank.transfer(f"t{number}", "a", "b", 1)
    statement(bank.ledger, {"account": "a"})
    index = bank.ledger.ledger._history._index
    lengths = []
    bank.ledger.spill()
    while bank.ledger.can_forget:
        bank.ledger.forget(1)
        lengths.append(len(index._rows(1)))
        assert statement(bank.ledger, {"account": "a", "newest_first": True})[0] == 200 - 129
    assert len(lengths) > 40
    assert len(set(lengths)) < 10


def test_a_ledger_with_files_takes_no_older_list_of_files():
    """A snapshot of this node may become durable after one of the leader has replaced the state."""
    bank = spilled_bank()
    newest = bank.ledger.spilled
    bank.ledger.ledger.note_spilled(bank.ledger.files.spilled(1))
    assert bank.ledger.spilled is newest
