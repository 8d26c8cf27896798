"""A reason is one string enum, in results and in errors."""

import copy
import json
import pickle

import pytest

from bankd import errors
from bankd.errors import Code, Refusal
from bankd.types import RECORDED_REASONS, Reason, TransferStatus


def test_result_and_error_have_the_same_member(bank):
    for name in "ann", "bob":
        bank.create_account(name)
    refused = bank.try_transfer("ann", "bob", 1)
    for reason in refused.reason, refused.error.reason, pickle.loads(pickle.dumps(refused.error)).reason:
        assert reason is Reason.INSUFFICIENT_FUNDS
        assert reason in {Reason.INSUFFICIENT_FUNDS}
        assert reason in {"INSUFFICIENT_FUNDS"}
    assert json.dumps(refused.reason) == '"INSUFFICIENT_FUNDS"'


def test_error_that_the_ledger_does_not_record_has_a_member_too(bank):
    with pytest.raises(errors.AccountNotFound) as missing:
        bank.get_balance("ann")
    with pytest.raises(errors.InvalidArgument) as invalid:
        bank.transfer("ann", "bob", 0)
    assert missing.value.reason is Reason.ACCOUNT_NOT_FOUND
    assert (type(invalid.value.reason), invalid.value.reason) == (Reason, "AMOUNT_NOT_POSITIVE")
    assert errors.DataDirLocked.reason is Reason.DATA_DIR_LOCKED
    assert Reason.ACCOUNT_NOT_FOUND.status is TransferStatus.UNKNOWN


def test_json_of_a_result_and_of_an_error_has_plain_strings(bank):
    """YAML and msgpack refuse a subclass of str."""
    bank.create_account("ann", initial_balance=1)
    bank.create_account("bob", state="frozen")
    refused = bank.try_transfer("ann", "bob", 1)
    found = refused.to_dict()["reason"], refused.error.to_dict()["reason"], refused.error.args[1]["reason"]
    assert {(type(reason), reason) for reason in found} == {(str, "ACCOUNT_FROZEN")}


def test_reason_that_is_not_listed_works_like_the_others():
    reason = errors.BankError(Refusal(Code.UNAVAILABLE, "SOMETHING_NEW", "")).reason
    for one in reason, pickle.loads(pickle.dumps(reason)), copy.deepcopy(reason):
        assert (type(one), one.name, f"{one}", one.status) == (Reason, "SOMETHING_NEW", "SOMETHING_NEW", 0)
        assert one in {"SOMETHING_NEW"}
    assert reason not in set(Reason)


def test_rows_store_the_same_numbers_as_ever():
    assert " ".join(f"{number}={reason}" for number, reason in RECORDED_REASONS.items()) == (
        "1=OK 2=INSUFFICIENT_FUNDS 3=INVALID_ACCOUNT 4=LIMIT_EXCEEDED 5=INVALID_REVERSAL 6=ACCOUNT_CLOSED "
        "7=CURRENCY_MISMATCH 8=ACCOUNT_FROZEN 9=CEILING_EXCEEDED 10=OTHER_LEG_REFUSED 11=CHECK_FAILED "
        "12=ACCOUNT_EXISTS 13=ACCOUNT_NOT_EMPTY 14=TOO_MANY_LABELS 15=UNKNOWN_CURRENCY 16=CURRENCY_EXISTS "
        "17=TOO_MANY_CURRENCIES 18=HOLD_NOT_OPEN 19=HOLD_EXCEEDED 20=TOO_MANY_HOLDS 21=TOO_MANY_HOLD_PARTS "
        "22=VELOCITY_EXCEEDED 23=PERIOD_CLOSED 24=PERIOD_NOT_OVER 25=ACCOUNT_EXPIRED 26=TOO_MANY_HOLD_EXTENSIONS"
    )
    assert Reason(8) is Reason("ACCOUNT_FROZEN") is Reason.ACCOUNT_FROZEN
    assert all(reason.value == reason.name for reason in Reason)
