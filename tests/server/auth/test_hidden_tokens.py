"""A token that is given in the wrong place is in no error and in no line of the log."""

import logging

import pytest

from bankd.cli.main import main
from bankd.client import SyncBankClient
from bankd.client.toolkit.tokens import hidden
from bankd.embedded import open_bank
from bankd.errors import BankError, OutcomeUnknown, without_tokens
from bankd.server.auth.callers import make_token
from bankd.server.process.logging_setup import JsonFormatter, TextFormatter
from tests.bankctl.harness import bankctl

TOKEN = make_token(bytes(range(200, 232)))
SECRET = TOKEN[5:25]


@pytest.mark.parametrize(
    "words",
    ["balance a --token={}", "balance a --ca {}", "balance a --endpoints bank://h?token={}", "{}", "context use {}"],
)
def test_bankctl_does_not_repeat_it(words, tmp_path):
    for form in ("text", "json"):
        ran = bankctl(*words.format(TOKEN).split(), "-o", form, environ={"XDG_CONFIG_HOME": str(tmp_path)})
        assert (ran.exit, SECRET in ran.out + ran.err) == (2, False)


@pytest.mark.parametrize("words", ["token revoke {}", "token list --file {}", "check {}", "{}"])
def test_bankd_does_not_repeat_it(words, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    main(["token", "add", "web", "--role", "reader"])
    assert main(words.format(TOKEN).split()) != 0
    assert SECRET not in "".join(capsys.readouterr())


@pytest.mark.parametrize("formatter", [JsonFormatter(), TextFormatter()])
def test_the_log_does_not_repeat_it(formatter):
    line = formatter.format(logging.makeLogRecord({"msg": "handshake_refused why=%r", "args": (TOKEN,)}))
    assert "why='bank_[hidden]'" in line


def test_the_error_of_a_call_does_not_repeat_it():
    assert str(BankError(f"the cluster is not {TOKEN}")) == "the cluster is not bank_[hidden]"


def test_no_field_of_an_error_has_a_token_that_was_given_as_an_account():
    with open_bank(":memory:") as bank, pytest.raises(BankError) as caught:
        bank.get_balance(TOKEN)
    error = caught.value
    assert error.metadata["account"] == "bank_[hidden]"
    assert SECRET not in repr([error.args, error.refusal, error.to_dict()])


def test_the_id_of_a_write_stays_for_its_retry():
    assert OutcomeUnknown("no answer", {"metadata": {"client_tx_id": TOKEN}}).tx_id == TOKEN


@pytest.mark.parametrize(("given", "sent"), [(f"{TOKEN}\n", TOKEN), (f" {TOKEN}\r\n", TOKEN), ("\n", "\n")])
def test_the_line_end_of_a_token_is_dropped_but_a_blank_token_is_no_missing_one(given, sent):
    assert hidden(given)() == sent


def test_every_token_is_hidden_whole_and_cut_short():
    for last in range(256):
        token = make_token(bytes([*range(200, 231), last]))
        assert without_tokens(f"{token} {token[:40]}...") == "bank_[hidden] bank_[hidden]..."


@pytest.mark.parametrize(
    "text",
    [
        "bank_certificate_expiry_timestamp_seconds",
        "bank_DE89370400440532013000",
        "bank_0b7e6f5c-1111-4222-8333-a44444444444",
        "bank_0B7E6F5C-1111-4222-8333-A44444444444-fee",
        "deutschebank_Settlement_Frankfurt_EUR_2026_November",
    ],
)
def test_metrics_and_ids_of_accounts_stay(text):
    assert without_tokens(text) == text


@pytest.mark.parametrize(
    "make",
    [
        lambda: SyncBankClient(f"{TOKEN}@127.0.0.1"),
        lambda: SyncBankClient("127.0.0.1", ca=TOKEN),
        lambda: SyncBankClient("127.0.0.1", token=f"{TOKEN}\udcff"),
        lambda: SyncBankClient.from_url(f"banks://127.0.0.1?token={TOKEN}"),
        lambda: SyncBankClient.from_url(f"bank://127.0.0.1?{TOKEN}"),
        lambda: SyncBankClient.from_url(f"bank://127.0.0.1?timeout={TOKEN}"),
    ],
)
def test_a_client_does_not_repeat_it(make):
    with pytest.raises(ValueError, match=r"token|hidden") as caught:
        make()
    assert SECRET not in f"{caught.value!r} {caught.value.__context__!r}"
