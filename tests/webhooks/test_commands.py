"""`bankctl webhook` with real processes: the guide, random kills, failovers, tokens, archives and a restored node."""

import json
import os
import random
import shlex
import shutil
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path
from threading import Event, Thread

import pytest

from bankd import legs, open_bank
from bankd.errors import Exit
from bankd.local import LocalCluster, free_ports
from tests import ROOT
from tests.bankctl.harness import bankctl
from tests.contract.node_js import make
from tests.project.pages import blocks
from tests.requirements import needs
from tests.waiting import GIVE_UP_S, wait_until
from tests.web.conftest import TOKENS, secured_node
from tests.webhooks.receivers import endless, hang, hang_up, name_of, order_of

pytestmark = pytest.mark.tools

GUIDE = ROOT / "docs/guide/webhooks.md"
# bankctl, with shorter pauses and timeouts.
HURRIED = """
import sys
from bankctl.__main__ import main
from bankd.client.drivers import watch
from bankd.webhooks import receiver, sender
watch.WAIT_S = 0.5
receiver.TIMEOUT_S = 0.5
sender.BACKOFF_S_MIN = sender.BANK_RETRY_S = sender.SAVE_S = 0.02
sender.BACKOFF_S_MAX = 0.2
sys.exit(main())
"""


@pytest.fixture(autouse=True)
def _empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@contextmanager
def started(*command, **environ):
    """Run Python with these arguments during the block. Its output goes to the file `printed`."""
    with (
        open("printed", "a") as printed,
        subprocess.Popen([sys.executable, *command], stdout=printed, stderr=printed, env=os.environ | environ) as run,
    ):
        try:
            yield run
        finally:
            run.kill()


def sending(*flags):
    return started("-c", HURRIED, "webhook", "run", "shop.webhook", *flags)


def add(receiver, *flags, start="start"):
    ran = bankctl("webhook", "add", "shop.webhook", "--url", receiver.url, "--from", start, "-o", "json", *flags)
    assert ran.exit is Exit.OK, ran.err
    receiver.secret = ran.json["secret"]


def status(*flags):
    return bankctl("webhook", "status", "shop.webhook", "-o", "json", *flags)


def wait_until_sent(*flags):
    wait_until("no event waits", lambda: (ran := status(*flags)).exit is Exit.OK and ran.json.get("waiting") == "0")


def test_the_receiver_and_the_application_of_the_guide_work_as_shown():
    receiver_code, application = blocks(GUIDE, "python")
    assert len([line for line in receiver_code.splitlines() if line]) == 10
    Path("app.py").write_text(receiver_code)
    [port] = free_ports(1)
    [line] = [line for line in GUIDE.read_text().splitlines() if "$(bankctl" in line]
    with open_bank("my-bank", shared=True) as bank:
        bank.create_account("ann", initial_balance=100_00)
        bank.create_account("shop")
        words = shlex.split(line.partition("$(bankctl ")[2].removesuffix(")").replace("5000", str(port)))
        [secret] = bankctl("--data", "my-bank", *words).lines
        bank.transfer("ann", "shop", 29_00, tx_id="order-7")
    with started("-u", "-m", "flask", "run", "-p", str(port), WEBHOOK_SECRET=secret), started("-c", application):
        wait_until_sent("--data", "my-bank")
    assert Path("printed").read_text().count(" payment.succeeded order-7\n") == 1


def test_an_event_has_the_fields_that_the_guide_shows_and_node_js_verifies_it(receiver):
    node = needs("node", package="nodejs")
    make("clients/typescript/node_modules/.package-lock.json")
    with open_bank("my-bank", shared=True) as bank:
        bank.create_account("ann", initial_balance=100_00)
        bank.create_account("shop")
        add(receiver, "--data", "my-bank", start="now")
        secrets = [receiver.secret, bankctl("webhook", "rotate", "shop.webhook").out.strip(), "whsec_d3Jvbmc="]
        bank.transfer("ann", "shop", 29_00, tx_id="order-7")
        bank.transfer("ann", "shop", 1, tx_id="é", memo='Grüße "🎟" \\')
        with sending("--data", "my-bank"):
            wait_until_sent("--data", "my-bank")

    def without_moments(fields):
        return {name: "" if name in ("timestamp", "position", "time", "index") else one for name, one in fields.items()}

    shown, got = (
        json.loads(one, object_hook=without_moments) for one in (blocks(GUIDE, "json")[0], receiver.requests[0].body)
    )
    assert got == shown
    script = """
        const { Webhook } = require("standardwebhooks");
        const [secrets, requests] = JSON.parse(require("node:fs").readFileSync(0));
        for (const secret of secrets) for (const [body, headers] of requests) {
            try { console.log(new Webhook(secret).verify(body, headers).data.tx_id); } catch { console.log("refused"); }
        }"""
    given = json.dumps([secrets, [(request.body.decode(), request.headers) for request in receiver.requests]])
    ran = subprocess.run(
        [node, "-e", script], input=given, cwd=ROOT / "clients/typescript", capture_output=True, text=True
    )
    assert ran.stdout.split() == ["order-7", "é", "order-7", "é", "refused", "refused"], ran.stderr


def test_status_says_what_an_operator_must_do(receiver):
    data = ("--data", "my-bank")
    with open_bank("my-bank", shared=True) as bank:
        bank.create_account("ann")
        add(receiver, *data)
        assert (status(*data).exit, status(*data).json["running"], status(*data).json["waiting"]) == (8, False, "1")
        receiver.answer = lambda event: 500 if name_of(event) == "ann" else 204
        with sending(*data) as run:
            wait_until("it is stuck", lambda: status(*data).json["stuck"])
            ran = bankctl("webhook", "status", "shop.webhook", *data)
            assert (ran.exit, ran.lines[0].split()) == (Exit.UNHEALTHY, ["state", "stuck"])
            assert ran.lines[-1].endswith("the receiver answered 500 Internal Server Error")
            second = bankctl("webhook", "run", "shop.webhook", *data)
            assert (second.exit, "another process runs this webhook" in second.err) == (Exit.USAGE, True)
            assert bankctl("webhook", "skip", "shop.webhook").out == f"event {receiver.requests[0].id} is skipped\n"
            bank.create_account("bob")
            wait_until_sent(*data)
            ran = status("--endpoints", f"127.0.0.1:{free_ports(1)[0]}", "--timeout", "300ms")
            assert ("the lag is unknown" in ran.err, "waiting" in ran.json) == (True, False)
            run.terminate()
            assert run.wait(GIVE_UP_S) == -signal.SIGTERM
    assert (receiver.names, status(*data).exit) == (["ann", "bob"], Exit.UNHEALTHY)
    assert "Traceback" not in Path("printed").read_text()
    assert receiver.secret not in Path("printed").read_text() + ran.out


@pytest.mark.processes
def test_a_reader_can_have_a_webhook_and_a_tenant_is_told_why_not(receiver, tmp_path):
    def as_caller(name, *words):
        return bankctl(*words, "--endpoints", url, environ={"BANKCTL_TOKEN": TOKENS[name]})

    with secured_node(tmp_path) as url:
        as_caller("admin", "account", "create", "other:ann")
        adding = ("webhook", "add", "shop.webhook", "--url", receiver.url, "--from", "start")
        refused = [as_caller("acme", *adding)]
        assert not Path("shop.webhook").exists()
        receiver.secret, receiver.answer = as_caller("reader", *adding).out.strip(), lambda event: 410
        refused.append(as_caller("acme", "webhook", "run", "shop.webhook"))
        assert receiver.requests == []
        as_caller("reader", "webhook", "run", "shop.webhook")
    assert receiver.names == ["other:ann"]
    for ran in refused:
        assert ran.exit is Exit.NOT_ALLOWED
        assert "can watch only one of them at a time" in ran.err
        assert "use a token without --read-prefix" in ran.err


@pytest.mark.nightly
@pytest.mark.processes
def test_a_running_webhook_says_which_events_a_restored_node_has_lost(receiver, tmp_path):
    with LocalCluster(tmp_path / "cluster", nodes=1) as cluster:
        cluster.start()
        [node], at = cluster.nodes.values(), ("--endpoints", cluster.endpoints[0])
        bankctl("account", "create", "kept", *at)
        bankctl("snapshot", "save", "bank.snap", *at)
        bankctl("account", "create", "lost", *at)
        add(receiver, *at)
        # The event is still failing at the restore, so the receiver must not get it afterwards.
        receiver.answer = lambda event: 500 if name_of(event) == "lost" else 204
        with sending(*at) as run:
            wait_until("both have arrived", lambda: len(receiver.events) == 2)
            node.terminate()
            shutil.rmtree(tmp_path / "cluster" / node.name)
            subprocess.run([sys.executable, "-m", "bankd", "restore", "bank.snap", node.config_path], check=True)
            node.start()
            assert run.wait(GIVE_UP_S) == Exit.UNHEALTHY
        kept, lost = [event["position"] for event in receiver.events.values()]
        assert f"after position {kept}; the receiver may have those up to {lost} " in Path("printed").read_text()
        assert bankctl("webhook", "skip", "shop.webhook").out == "the next run first sends bank.restored\n"
        bankctl("account", "create", "new", *at)
        with sending(*at):
            wait_until_sent(*at)
    assert receiver.names == ["kept", "lost", "bank.restored", "new"]


def test_no_flag_lets_a_sender_host_a_folder_that_no_process_ships(receiver):
    with open_bank("old", shared=True, backup="archive") as bank:
        bank.create_account("ann")
        add(receiver, "--data", "old")
    ran = bankctl("webhook", "run", "shop.webhook", "--data", "old", "--no-backup-wait", "--timeout", "500ms")
    assert ("--no-backup-wait is ignored" in ran.err, "the webhook waits: no process ships" in ran.err) == (True, True)
    assert receiver.requests == []


@pytest.mark.nightly
@pytest.mark.faults
@pytest.mark.parametrize("flags", [[], ["--no-backup-wait"]])
def test_a_webhook_beside_an_application_outlasts_its_restart_a_deploy_and_the_rollback(receiver, flags):
    def has_waited(cause):
        wait_until("the sender waits", lambda: f"the webhook waits: {cause}" in Path("printed").read_text())

    with open_bank("old", shared=True, backup="archive") as bank:
        bank.create_account("ann")
        add(receiver, "--data", "old")
    with sending("--data", "old", *flags):
        has_waited("no process ships")
        with open_bank("old", shared=True, backup="archive") as old:
            old.create_account("bob")
            wait_until_sent("--data", "old")
            with open_bank("new", backup="archive") as new:
                new.create_account("cy")
                has_waited("another instance")
        with open_bank("new", backup="archive") as new:
            new.create_account("dan")
        with open_bank("old", shared=True, backup="archive") as old:
            old.create_account("eve")
            wait_until_sent("--data", "old")
    assert receiver.names == ["ann", "bob", "cy", "dan", "eve"]


@pytest.mark.faults
@pytest.mark.processes
@pytest.mark.parametrize(
    ("seed", "concurrency"), [(1, 1), *(pytest.param(*one, marks=pytest.mark.nightly) for one in [(2, 1), (3, 8)])]
)
def test_every_event_arrives_in_order_through_kills_failovers_and_a_bad_receiver(receiver, tmp_path, seed, concurrency):
    draw, answers, people = random.Random(seed), random.Random(seed), ["ann", "bob", "cy", "fees"]
    bad = [500, 404, 302, hang, hang_up, endless(200), endless(500)]
    receiver.answer = lambda event: answers.choice(bad) if answers.random() < 0.05 else 204
    sent, done = [], Event()

    def pay():
        payments = random.Random(seed)
        while not done.wait(0.01):
            if len(sent) > len(receiver.events) + 20:
                continue
            source, target = payments.sample(people[:3], 2)
            order = [legs.transfer(source, target, payments.randrange(2, 800)), legs.transfer(target, "fees", 1)]
            sent.append(bank.try_submit(order[: payments.randrange(1, 3)], tx_id=f"order-{len(sent)}"))

    with LocalCluster(tmp_path / "cluster") as cluster:
        cluster.start()
        at = ("--endpoints", ",".join(cluster.endpoints))
        with cluster.client(timeout_s=GIVE_UP_S) as bank:
            for name in people:
                bank.create_account(name, initial_balance=1000)
            add(receiver, *at)
            (payer := Thread(target=pay)).start()
            try:
                for number in range(3 if seed == 1 else 16):
                    requests = len(receiver.requests)
                    with sending(*at, "--concurrency", str(concurrency)):
                        wait_until("it sends", lambda: len(receiver.requests) > requests)  # noqa: B023
                        if number % 4 == 1:
                            (leader := cluster.nodes[cluster.wait_leader()]).kill()
                            paid = len(sent)
                            wait_until("a later payment arrives", lambda: f"order-{paid + 1}" in receiver.names)  # noqa: B023
                            leader.start()
                        time.sleep(draw.uniform(0, 0.3))  # the moment of the kill
            finally:
                done.set()
                payer.join()
            with sending(*at, "--concurrency", str(concurrency)):
                wait_until_sent(*at)
            assert receiver.balances() == {one.account: one.balance for one in bank.iter_accounts()}
    events = [*receiver.events.values()]
    if concurrency > 1:
        events.sort(key=lambda event: order_of(event["position"]))
    payments = [(one.tx_id, "payment.succeeded" if one.ok else "payment.refused") for one in sent]
    assert [(name_of(one), one["type"]) for one in events] == [(name, "account.opened") for name in people] + payments
    assert (receiver.accepted, receiver.forged) == (receiver.events.keys(), 0)
    assert len(receiver.requests) > len(events) == len({request.body for request in receiver.requests})
    assert "Traceback" not in Path("printed").read_text()
