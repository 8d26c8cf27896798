"""Make the same calls as a dry run and for real."""

import pytest

from bankd.client.core import dry_run as requests
from bankd.client.core.pending import ClientCall
from bankd.core.ledger import core, partial_ledger
from bankd.core.ledger.commands import CreateAccount, RequestConflict, SubmitTransfers, Unreadable
from bankd.core.ledger.missing_currency import whole_outcome
from bankd.core.ledger.partial_writes import other_payments
from bankd.core.ledger.reads import dry_runs
from bankd.core.ledger.state import transfers
from bankd.errors import IdConflict, Refusal
from bankd.pb import dry_run_pb2
from bankd.server.auth.roles import Rights, Role
from bankd.server.node.admission.writes import authorize_dry_run
from bankd.types import LINEARIZABLE
from bankd.wire import client_codec
from bankd.wire.dry_run import METHODS
from bankd.wire.methods import Method
from bankd.wire.requests import decode_request
from bankd.wire.responses import encode_response
from bankd.wire.transactions import transactions_request
from tests.core.ledger.bank import create


@pytest.fixture(autouse=True)
def small(monkeypatch):
    """Limits that a few transfers reach."""
    monkeypatch.setattr(partial_ledger, "STEP_ROWS", 2)
    monkeypatch.setattr(dry_runs, "STEP_ROWS", 2)
    monkeypatch.setattr(requests, "LEGS_MAX", 6)
    monkeypatch.setattr(transfers, "REVERSALS_MAX", 2)


def step_of(command):
    """Its only result is the bytes of its answer."""
    if isinstance(command, CreateAccount):
        body = client_codec.encode_create_account(command.account, command.initial_balance, command.request_id)
    elif isinstance(command, SubmitTransfers):
        body = client_codec.encode_submit_transfers(*command.columns)
    else:
        body = transactions_request(command.transactions).SerializeToString()
    return requests.Step(command, ClientCall(METHODS[type(command)], body, lambda answer: [answer]))


def answer(ledger, body, meanwhile=lambda: None, clock_ns=None, caller=""):
    """Answer as a node does. `meanwhile` happens between any two steps."""
    request = decode_request(Method.DRY_RUN, body)
    if isinstance(request, Refusal):
        return request
    request = authorize_dry_run(request, Rights(Role.ADMIN, caller=caller))
    while not ledger.prepare(request.query, clock_ns):
        meanwhile()
    return encode_response(Method.DRY_RUN, request, ledger.read(request.query))


def dry_run(ledger, commands, at_index=0, meanwhile=lambda: None, **of_node):
    run = requests.DryRunRequests(list(map(step_of, commands)), LINEARIZABLE, at_index)
    for call in run.calls():
        call.decode(answer(ledger, call.body, meanwhile, **of_node))
    run.results = [RequestConflict(one.differs) if isinstance(one, IdConflict) else one for one in run.results]
    return run


def real_answers(bank, commands, clock_ns=0):
    """Apply the commands as the next entry, at the time of the clock or of the last entry, as a dry run does.

    As in a leader, the payments that only lack their currency stay out of the entry (K67).
    """
    ledger, index, outcomes = bank.ledger, bank.ledger.applied_index, []
    with pytest.MonkeyPatch.context() as patch:
        for command in commands:
            missing = ledger.missing_currencies(command)
            logged = other_payments(command, missing) if missing else command
            getattr(ledger, "ledger", ledger).applied_index = index  # All commands belong to the same entry.
            [outcome] = ledger.apply(index + 1, clock_ns, [Unreadable() if logged is None else logged])
            patch.setattr(core, "apply_expiries", lambda recorder: None)  # An entry expires holds only once.
            outcomes.append(whole_outcome(command, logged and outcome, missing) if missing else outcome)
    return [
        one if isinstance(one, RequestConflict) else encode_response(METHODS[type(command)], None, one)
        for command, one in zip(commands, outcomes, strict=True)
    ]


def banks_after(traffic, entries, *banks):
    first = [create("a", 100), create("b", 100), create("c", 100)]
    for commands in [first, *[[traffic.command()] for _ in range(entries)]]:
        for bank in banks:
            bank.apply(*commands)
    return banks


def request_of(*commands, **fields):
    calls = [{step.call.method.name.lower(): step.call.body} for step in map(step_of, commands)]
    return dry_run_pb2.Request(calls=calls, **fields).SerializeToString()
