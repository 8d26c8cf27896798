"""Split a dry run into requests, and pass the changes of each request on to the next one (rule K37).

A node remembers nothing between two requests. So each request asks the node to return the accounts, holds and rows that
later requests name, and the client sends these along with the later requests. Each request also names the log index of
the previous answer, so that all requests begin with the same state, whichever node answers.

For example, request 1 pays into an account, and request 2 spends that money. Request 2 then carries the account as
request 1 has left it.

A *key* identifies one of these accounts, holds or rows of the history. A *step* is a call that the real run would make,
and a *group* is the list of steps that go into one request.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, NamedTuple

from bankd.client.core.pending import ClientCall
from bankd.client.core.records import restate
from bankd.client.core.refusals import id_conflict
from bankd.client.results import Transfer
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.commands import RequestConflict, SubmitTransactions
from bankd.core.ledger.excerpt import Names, Write, weight
from bankd.errors import TransferRefused
from bankd.types import DRY_RUN_CALLS_MAX, LEGS_MAX, AtLeast, LogIndex, ReadMode
from bankd.wire.call_table import RPCS
from bankd.wire.client_codec import encode_read_mode
from bankd.wire.dry_run import decode_dry_response, encode_dry_request
from bankd.wire.methods import Method


class Step(NamedTuple):
    """One real call with at most LEGS_MAX legs or transfers, and its command."""

    command: Write
    call: ClientCall[list[Any]]


class DryRunRequests:
    """The requests of one dry run. Each must be answered before the next one is taken from `calls`."""

    def __init__(self, steps: Sequence[Step], mode: ReadMode, at_index: int = 0) -> None:
        self.results: list[Any] = []
        self.indexes: list[int] = []  # the log index of the state that each request began with
        self.is_denied = False  # The caller lacks the permission for one of the real writes.
        self._groups = list(_group_steps(steps))
        self._mode = mode
        self._at_index = at_index  # 0 means the latest state
        self._carried: dict[str, bytes] = {}  # by key, the encoded state that earlier requests have left

    def calls(self) -> Iterator[ClientCall[LogIndex]]:
        for steps, keep in zip(self._groups, _keys_to_keep(self._groups), strict=True):
            named = _keys(steps) & self._carried.keys() if self._carried else ()
            carried = {key: self._carried.pop(key) for key in named}
            calls = [(step.call.method, step.call.body) for step in steps]
            body = encode_dry_request(calls, encode_read_mode(self._mode), self._at_index, keep, carried)
            features = RPCS[Method.DRY_RUN].feature
            for step in steps:
                features |= step.call.features
            yield ClientCall(Method.DRY_RUN, body, partial(self._record_response, steps), features=features)

    def _record_response(self, steps: Sequence[Step], body: bytes) -> LogIndex:
        """Record an answer, and return its log index. Raises ProtocolError before it changes anything."""
        response = decode_dry_response(body, [step.call.method for step in steps])
        answers = zip(steps, response.answers, strict=True)
        self.results += [result for step, answer in answers for result in _results(step, answer)]
        self.indexes.append(response.log_index)
        self.is_denied |= response.is_denied
        self._carried.update(response.carried)
        self._at_index, self._mode = response.log_index, AtLeast(response.log_index)
        return response.log_index


def _results(step: Step, answer: bytes | RequestConflict) -> list[Any]:
    if not isinstance(answer, bytes):
        return [id_conflict(step.call.idempotency_key, answer.differs, None)]
    results = step.call.decode(answer)
    for result in results:
        # A dry run uses up no id. Advice to change the id would be wrong, and could get a payment made under both.
        is_refused = isinstance(result, Transfer | Transaction) and isinstance(result.error, TransferRefused)
        if is_refused and not result.repeated:
            restate(result, retry="")
    return results


def _group_steps(steps: Sequence[Step]) -> Iterator[list[Step]]:
    """Yield the steps of each request. An empty run still gets one request, which fetches its log index."""
    group: list[Step] = []
    legs = 0
    for step in steps:
        # `weight` counts each transfer of a batch as 1, and any other command as 1.
        step_legs = step.command.leg_count if isinstance(step.command, SubmitTransactions) else weight(step.command)
        if group and (legs + step_legs > LEGS_MAX or len(group) == DRY_RUN_CALLS_MAX):
            yield group
            group, legs = [], 0
        group.append(step)
        legs += step_legs
    yield group


def _keys_to_keep(groups: Sequence[Sequence[Step]]) -> list[list[str]]:
    """Return, for each request, those of its keys that a later request names, too."""
    if len(groups) == 1:
        return [[]]
    later: set[str] = set()
    kept = []
    for steps in reversed(groups):
        keys = _keys(steps)
        kept.append(sorted(keys & later))
        later |= keys
    return kept[::-1]


def _keys(steps: Sequence[Step]) -> set[str]:
    names = Names()
    for step in steps:
        names.add(step.command)
    return set(names.as_keys())
