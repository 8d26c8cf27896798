"""What an `except` clause catches, and errors on their way to another process."""

import copy
import json
import pickle
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

import pytest

from bankd import errors
from bankd.errors import BankError, Code, HandshakeRefused, InsufficientFunds, Refusal

REFUSAL = Refusal(
    Code.FAILED_PRECONDITION,
    "INSUFFICIENT_FUNDS",
    "a has 1, 5 needed",
    retryable=True,
    metadata={"available": "1", "needed": "5"},
    retry_after_ms=7,
    leader_id="n1",
    leader_address="n1:1",
)
MADE_IN_THEIR_OWN_WAY = {
    "ConfigInvalid": lambda: errors.ConfigInvalid(["one fault", "another"]),
    "MustRefill": lambda: errors.MustRefill("lost", state_is_void=True, copied=True),
    "OutOfMemory": errors.OutOfMemory,
    "NodeCopied": lambda: errors.NodeCopied("n2", "10.0.0.2:7401", "n2/COPY"),
    "NodeRemoved": lambda: errors.NodeRemoved("n2", "17"),
}


def every_error():
    for name, kind in vars(errors).items():
        if not isinstance(kind, type) or not issubclass(kind, Exception) or name.startswith("_"):
            continue
        if name in MADE_IN_THEIR_OWN_WAY:
            yield MADE_IN_THEIR_OWN_WAY[name]()
        else:
            yield kind(REFUSAL if issubclass(kind, BankError | HandshakeRefused) else "what went wrong")


def caught_by(parent):
    return {type(error).__name__ for error in every_error() if isinstance(error, parent)} - {parent.__name__}


@pytest.mark.parametrize(
    ("parent", "children"),
    [
        (
            errors.LimitExceeded,
            "CeilingExceeded VelocityExceeded "
            "TooManyCurrencies TooManyHolds TooManyHoldExtensions TooManyHoldParts TooManyLabels",
        ),
        (errors.AccountNotFound, ""),
        (errors.NotFound, "AccountNotFound HoldNotFound SnapshotNotFound TransferNotFound"),
        (errors.InvalidAccount, "AccountClosed CurrencyMismatch SourcesClosed"),
        (errors.InsufficientFunds, "AccountExpired NoSources SourcesClosed"),
    ],
)
def test_parent_catches_only_what_its_name_says(parent, children):
    assert caught_by(parent) == set(children.split())


def test_error_catches_both_families_and_bank_error_no_write_that_stands():
    assert caught_by(errors.Error) == {"BankError", "NodeError", *caught_by(BankError), *caught_by(errors.NodeError)}
    assert "BackupBehind" not in caught_by(BankError)


@pytest.mark.parametrize("error", list(every_error()), ids=lambda error: type(error).__name__)
@pytest.mark.parametrize("duplicate", [copy.copy, copy.deepcopy, lambda error: pickle.loads(pickle.dumps(error))])
@pytest.mark.slow
def test_copy_of_an_error_says_all_that_the_error_says(error, duplicate):
    error.add_note("while paying the rent")
    other = duplicate(error)
    assert (type(other), str(other), other.args) == (type(error), str(error), error.args)
    assert vars(other) == vars(error)


@pytest.mark.parametrize(
    "error", [one for one in every_error() if isinstance(one, BankError)], ids=lambda error: type(error).__name__
)
def test_error_is_made_again_from_its_args_in_json_as_celery_does(error):
    other = type(error)(*json.loads(json.dumps(error.args)))
    assert other.refusal == REFUSAL
    assert other.code is Code.FAILED_PRECONDITION
    assert str(other) == other.args[0] == "a has 1, 5 needed"
    assert repr(other) == f"{type(error).__name__}('a has 1, 5 needed')"


@pytest.mark.parametrize("fields", [(), ({"code": "OF_A_LATER_VERSION", "new_field": 1},)])
def test_error_that_another_version_stored_keeps_its_message(fields):
    assert InsufficientFunds("too little", *fields).refusal == Refusal(Code.UNKNOWN, "UNKNOWN", "too little")


def test_invalid_configuration_is_made_again_from_its_args():
    assert errors.ConfigInvalid(*errors.ConfigInvalid(["one fault", "another"]).args).faults == ["one fault", "another"]


def pay():
    raise InsufficientFunds(REFUSAL)


@pytest.mark.slow
def test_refused_transfer_is_raised_out_of_a_process_pool():
    with (
        ProcessPoolExecutor(1, mp_context=get_context("spawn")) as pool,
        pytest.raises(InsufficientFunds) as refused,
    ):
        pool.submit(pay).result()
    assert (refused.value.available, refused.value.needed, refused.value.refusal) == (1, 5, REFUSAL)
