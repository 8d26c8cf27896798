"""Results and errors that release 0.12.0 has pickled, for a cache or a task queue, still load.

A pickle names the module of each class in it, so these classes must not move.
"""

import pickle

import pytest

from bankd.types import Reason
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0

PICKLING = """
import pickle, sys
from bankd.client import NEVER, Limit, RetryPolicy, TransferRequest, legs
from bankd.embedded import open_bank

with open_bank(":memory:") as bank:
    bank.create_account("ann", floor=-100, labels={"tier": "gold"}, velocity=[Limit("out", "day", count=9)])
    values = [bank.submit([legs.open("bob"), legs.update("bob", spend_until=NEVER)]), bank.transfer("ann", "bob", 5)]
    values += [bank.get_account("ann"), bank.get_balance("ann"), bank.hold("ann", "bob", 1), bank.trial_balance()]
    values += [bank.statement("ann", since=values[0].time_ns), bank.turnover("2026-01")]
    values += [bank.try_transfer("bob", "ann", 99).error, RetryPolicy(), TransferRequest("ann", "bob", 1)]
    values += [bank.try_transfer("bob", "ann", 99), bank.try_submit([legs.check("bob", balance_max=0)])]
    values += [bank.list_transfers("ann"), bank.list_payments("ann"), bank.dry_run([TransferRequest("bob", "ann", 99)])]
with open(sys.argv[1], "wb") as file:
    pickle.dump(values, file)
print(*(type(value).__name__ for value in values))
"""


@pytest.mark.tools
def test_pickles_of_0_12_0_load(release_0_12_0, tmp_path):
    names = release_0_12_0.output("-c", PICKLING, tmp_path / "values").split()
    values = pickle.loads((tmp_path / "values").read_bytes())
    assert [type(value).__name__ for value in values] == names
    assert (values[1].amount, values[2].labels) == (5, {"tier": "gold"})
    assert all(value.to_dict() for value in values[:8])
    assert [values[number].reason for number in (1, 8, 11, 12)] == [
        Reason.OK,
        Reason.INSUFFICIENT_FUNDS,
        Reason.INSUFFICIENT_FUNDS,
        Reason.CHECK_FAILED,
    ]
