"""What a start does with what it found. tests/recovery/test_start_forecast.py compares the same decisions with
real starts.
"""

import attrs
import pytest

from bankd.core.raft.messages import Entry, EntryType, HardState
from bankd.errors import MustRefill
from bankd.storage.log.damaged_log import RefillMarker
from bankd.storage.log.recovery import Recovered
from bankd.storage.replica.start_decision import Action, Decision, StartFacts, decide_start
from bankd.types import LogIndex, NodeId, Term

N1 = NodeId("n1")
THREE = frozenset(map(NodeId, ("n1", "n2", "n3")))
LOG = Recovered(HardState(Term(2)), tuple(Entry(LogIndex(at), Term(2), EntryType.NOOP, b"") for at in (1, 2, 3)))
SOUND = StartFacts(node_id=N1, voters=THREE, log=LOG)
REPLACE, REPLACE_ALL = Decision(Action.REPLACE_LOG), Decision(Action.REPLACE_LOG, state_is_void=True)
ALONE = Decision(Action.REFUSE, refusal="n1 is the only voter, so no leader can refill it")
FORGOT = MustRefill("it forgot", state_is_void=True)
NEW_DIRECTORY = MustRefill("it forgot", state_is_void=False, began_anew=True)
UNFINISHED = RefillMarker("it forgot", state_is_void=False, first_sequence=9)
DAMAGED = RefillMarker("not known", state_is_void=True, first_sequence=0)

# what was found, the decision with two other voters, and without any
CASES = [
    ("a sound log", {}, Decision(Action.CONTINUE_LOG), None),
    ("a log that holds the snapshot's entry", {"snapshot": (2, 2)}, Decision(Action.CONTINUE_LOG), None),
    ("a log that is too short", {"snapshot": (4, 2)}, Decision(Action.BEGIN_LOG_AFTER_SNAPSHOT), None),
    ("a log with another entry there", {"snapshot": (2, 1)}, Decision(Action.BEGIN_LOG_AFTER_SNAPSHOT), None),
    ("a damaged log", {"log": None, "snapshot": (2, 2)}, REPLACE, ALONE),
    ("a loss", {"loss": FORGOT}, REPLACE_ALL, ALONE),
    ("a loss of a directory with nothing worth keeping", {"loss": NEW_DIRECTORY}, REPLACE, None),
    ("an interrupted replacement", {"unfinished": UNFINISHED}, REPLACE, None),
    ("a damaged marker", {"unfinished": DAMAGED}, REPLACE_ALL, ALONE),
]


@pytest.mark.parametrize(("found", "decision", "alone"), [row[1:] for row in CASES], ids=[row[0] for row in CASES])
def test_log_is_replaced_only_if_a_leader_can_refill_the_node(found, decision, alone):
    assert decide_start(attrs.evolve(SOUND, **found)) == decision
    assert decide_start(attrs.evolve(SOUND, voters=frozenset({N1}), **found)) == (alone or decision)


def test_one_of_two_voters_cannot_be_refilled():
    found = StartFacts(node_id=N1, voters=frozenset({N1, NodeId("n2")}))
    assert decide_start(found).refusal == "n1 is one of only 2 voters, so no leader can refill it"
