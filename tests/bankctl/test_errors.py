import pytest

from bankctl.errors import exit_code, failure_of
from bankd import errors
from bankd.errors import BankError, Code, Exit, Refusal
from bankd.wire.schemas import too_low

TABLE = [
    (errors.TransferRefused, Exit.REFUSED),
    (errors.AccountExists, Exit.REFUSED),
    *(
        (kind, Exit.REFUSED)
        for parent in (errors.TransferRefused, errors.InvalidAccount, errors.LimitExceeded)
        for kind in parent.__subclasses__()
    ),
    (errors.AccountExpired, Exit.REFUSED),
    (errors.SourcesClosed, Exit.REFUSED),
    (errors.InvalidArgument, Exit.USAGE),
    (errors.NoSources, Exit.USAGE),
    (errors.NotATransfer, Exit.USAGE),
    (errors.NotFound, Exit.NOT_FOUND),
    (errors.AccountNotFound, Exit.NOT_FOUND),
    (errors.TransferNotFound, Exit.NOT_FOUND),
    (errors.HoldNotFound, Exit.NOT_FOUND),
    (errors.SnapshotNotFound, Exit.NOT_FOUND),
    (errors.NotAllowed, Exit.NOT_ALLOWED),
    (errors.Unavailable, Exit.UNAVAILABLE),
    (errors.Overloaded, Exit.UNAVAILABLE),
    (errors.DeadlineExceeded, Exit.UNAVAILABLE),
    (errors.OutcomeUnknown, Exit.OUTCOME_UNKNOWN),
    (errors.ReplacedUnavailable, Exit.UNAVAILABLE),
    (errors.ReplacedOutcomeUnknown, Exit.OUTCOME_UNKNOWN),
    (errors.IdConflict, Exit.ID_CONFLICT),
]


def refusal(**fields):
    return Refusal(**{"code": Code.UNKNOWN, "reason": "REASON", "message": "it did not work", **fields})


@pytest.mark.parametrize(("kind", "code"), TABLE)
def test_every_kind_of_error_has_its_exit_code(kind, code):
    assert exit_code(kind(refusal())) is code


def test_no_kind_of_error_is_forgotten():
    def below(kind):
        return {kind}.union(*map(below, kind.__subclasses__()))

    internal = ("bankd.sql", "bankd.server")  # Their own subclasses never reach bankctl.
    of_clients = {kind for kind in below(BankError) if not kind.__module__.startswith(internal)}
    assert of_clients - {BankError} == {kind for kind, _ in TABLE}


@pytest.mark.parametrize("code", [Code.FAILED_PRECONDITION, Code.OUT_OF_RANGE, Code.UNIMPLEMENTED])
def test_what_a_node_cannot_serve_as_things_are_is_unavailable(code):
    assert failure_of(BankError(refusal(code=code))).exit is Exit.UNAVAILABLE


def test_an_error_that_fits_no_kind_is_the_servers_fault():
    assert failure_of(BankError(refusal(code=Code.ABORTED))).exit is Exit.INTERNAL


def test_a_disk_that_lost_something_is_unhealthy():
    assert failure_of(BankError(refusal(code=Code.DATA_LOSS))).exit is Exit.UNHEALTHY


def test_amounts_in_a_refusal_are_shown_as_people_write_them():
    metadata = {"from": "acct1", "available": "1250", "needed": "3000", "client_tx_id": "t1"}
    failure = failure_of(errors.InsufficientFunds(refusal(reason="INSUFFICIENT_FUNDS", metadata=metadata)))
    assert failure.sentence == (
        "acct1 has 12.50, 30.00 needed (transfer t1 is recorded as refused; use a new id to try again)"
    )


def test_a_refusal_that_says_less_is_shown_as_it_came():
    assert failure_of(errors.InsufficientFunds(refusal())).sentence == "it did not work"


def test_the_advice_to_upgrade_the_cluster_is_given_once():
    assert failure_of(BankError(too_low(6, "hold", 8))).sentence.count("upgrade") == 1
