"""Django's commands, in this process. test_django.py runs them in a project."""

import signal
import sys
import threading
from importlib import import_module
from io import StringIO
from types import SimpleNamespace

import pytest
from django.core.management import CommandError, call_command
from django.test import override_settings

from bankd.sql import Repair
from bankd.sql.core import worker
from bankd.sql.django import Outbox
from bankd.sql.django.management.commands import bankd_repair
from tests.sql.apps import balances_of, on
from tests.waiting import wait_until

pytestmark = on("django-sqlite")


@pytest.fixture(autouse=True)
def _project(app, ledger, monkeypatch):
    module = SimpleNamespace(outbox=app.outbox, mirror=app.mirror(), other=app.new_outbox())
    monkeypatch.setitem(sys.modules, "the_shop", module)
    with override_settings(BANKD_OUTBOX="the_shop.outbox", BANKD_MIRROR="the_shop.mirror"):
        yield


def manage(name, *words):
    """Return the exit code, and the lines of the output and the error."""
    command = import_module(f"bankd.sql.django.management.commands.bankd_{name}").Command()
    try:
        call_command(command, *words, stdout=(output := StringIO()))
    except CommandError as error:
        return error.returncode, [*output.getvalue().splitlines(), str(error)]
    return 0, output.getvalue().splitlines()


def test_commands_repair_a_restore_of_each_store(app, restored):
    app.pay("a")
    app.client = restored
    assert manage("check") == (8, ["only_in_sql a", "the outbox needs an operator: 1 only_in_sql (a)"])
    assert manage("resend") == (0, ["payments resent: 1"])
    assert manage("check") == (0, ["the database and the bank agree"])
    app.pay("b")
    manage("check")
    app.query("DELETE FROM bankd_outbox WHERE tx_id = 'a'")
    assert [manage("check", *words)[0] for words in ([], ["--prefix", "cy"], ["--from-start"])] == [0, 0, 8]
    app.on("done", "deliver", lambda session, tx, data: app.note(session, data))
    assert manage("adopt", "a", "--then", "deliver", "--data", '"sword"') == (0, ["adopted a"])
    assert (app.notes(), balances_of(restored)["bob"]) == (["a", "b", "sword"], 20)


def test_help_of_repair_says_to_stop_the_processes():
    assert "Stop your processes first" in bankd_repair.Command.help


def test_repair_shows_its_progress_and_fails_while_it_asks(app, restored, capsys):
    app.pay("a")
    app.client = restored
    assert (manage("repair", "--dry-run", "-v0")[1][0], balances_of(restored)["bob"]) == ("resend  a", 0)
    assert capsys.readouterr().err == ""
    assert manage("repair") == (0, ["resend  a", "in all: 1 resend", "the database and the bank agree"])
    assert "resending: 1 of 1\n" in capsys.readouterr().err
    app.query("DELETE FROM bankd_outbox")
    code, [question, *_] = manage("repair", "--prefix", "cy", "--prefix", "bob", "--from-start", "--send-new")
    assert (code, question.partition(" (")[0]) == (8, "ask     a  the data for its handler 'note' is lost")


def test_repair_that_a_handler_ends_does_not_exit_with_0(app):
    app.on("done", "sale", lambda *_: sys.exit() if is_restored else None)
    app.outbox.on_lost("sale")(lambda tx: None)
    is_restored = False
    app.pay("a", then="sale")
    app.query("DELETE FROM bankd_outbox")
    is_restored = True
    assert manage("repair")[0] == 1


def test_mistakes_are_reported_without_a_traceback(app):
    app.query("DROP TABLE bankd_checkpoints")
    for words, settings, message in [
        (["check"], {"BANKD_OUTBOX": None}, "set BANKD_OUTBOX to the path of your Outbox"),
        (["check"], {"BANKD_OUTBOX": "the_shop.mirror"}, "the_shop.mirror is a Mirror"),
        (["check"], {"BANKD_OUTBOX": "the_shop.typo"}, "the_shop.typo cannot be imported"),
        (["check"], {}, "DATABASE_FAILED"),
        (["check", "--prefix", "\0"], {}, "ENTRY_INVALID"),
        (["resend", "the_shop.other"], {}, "different names"),
        (["repair", "the_shop.other"], {}, "different names"),
        (["adopt", "a"], {}, "nothing to adopt"),
        (["adopt", "a", "--data", "sword"], {}, "--data is not JSON"),
        (["run"], {"BANKD_OUTBOX": None, "BANKD_MIRROR": None}, "set BANKD_OUTBOX, BANKD_MIRROR or both"),
    ]:
        with override_settings(**settings):
            code, [line] = manage(*words)
        assert (code, message in line) == (1, True), line


def test_run_sends_and_mirrors_until_a_signal_and_leaves_the_second_signal_to_the_system(app, monkeypatch):
    def terminate():
        try:
            wait_until("a is paid and mirrored", lambda: app.balances().get("bob") == 10)
        finally:
            signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)

    def run_and_look(outbox, *, prefix, stop):
        run(outbox, prefix=prefix, stop=stop)
        seen.append((prefix, signal.getsignal(signal.SIGTERM)))

    run, seen, before = Outbox.run, [], signal.getsignal(signal.SIGTERM)
    monkeypatch.setattr(Outbox, "run", run_and_look)
    monkeypatch.setattr(worker, "HEAD_START_NS", 0)
    app.promise("a")
    (thread := threading.Thread(target=terminate)).start()
    assert manage("run", "--prefix", "b") == (0, [])
    thread.join()
    assert (app.notes(), seen, signal.getsignal(signal.SIGTERM)) == (["a"], [("b", signal.SIG_DFL)], before)


def test_run_ends_both_jobs_if_one_cannot_go_on(app):
    app.mirror(transfers=True).catch_up()
    assert manage("run") == (1, ["the mirror has transfers=True: pass that, or call rebuild"])


def test_long_stage_of_a_repair_logs_a_line_every_five_seconds(monkeypatch, capsys):
    def repair(outbox, *, report, **options):
        for clock.now in range(13):
            report("resending", clock.now, 12)
        return Repair()

    clock = SimpleNamespace(now=0, monotonic=lambda: clock.now)
    monkeypatch.setattr(bankd_repair, "time", clock)
    monkeypatch.setattr(Outbox, "repair", repair)
    manage("repair")
    assert capsys.readouterr().err.splitlines() == [f"resending: {done} of 12" for done in (5, 10, 12)]
