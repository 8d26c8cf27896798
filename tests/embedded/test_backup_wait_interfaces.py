"""`backup_wait` holds for the web server, the outbox, watches, and the gRPC port of a served folder."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import grpc
import pytest
import sqlalchemy as sa
from sqlalchemy.orm import sessionmaker

from bankd import legs, open_bank
from bankd.backup import Archive
from bankd.client import SyncBankClient
from bankd.errors import TRY_LATER, Unavailable
from bankd.local import answers
from bankd.pb import bank_pb2, bank_pb2_grpc
from bankd.sql.sqlalchemy import Outbox, add_tables
from tests.bankctl.harness import bankctl
from tests.embedded.backup_wait import _patient_gate as _patient_gate
from tests.embedded.backup_wait import pay_in_vain, stale_balance
from tests.embedded.backup_wait import store as store
from tests.embedded.helpers import free_address, waiting
from tests.shipper.harness import ends, pay, python
from tests.waiting import GIVE_UP_S, SHORT_S, wait_for_error, wait_until

pytestmark = pytest.mark.slow


def test_watch_shows_a_write_only_when_the_archive_has_it_and_outlasts_the_outage(folder, archive, store):
    with waiting(folder, archive) as bank, ThreadPoolExecutor(1) as watcher:
        position, paid, changes = bank.list_changes().position, pay(bank), None

        def has_first_page():  # A watch retries only from then on.
            nonlocal changes
            changes = bank.watch("bob", after=position, timeout_s=3 * SHORT_S)
            with suppress(*TRY_LATER):
                assert next(changes).index == paid
                return True

        wait_until("the watch has its first page", has_first_page)
        seen = watcher.submit(lambda: (next(changes).index, ends(archive)))
        store.is_down = True
        try:
            for _ in range(4):  # longer than the watch's timeout
                pay_in_vain(bank)
            assert not seen.done()
        finally:
            store.is_down = False  # Otherwise a failure would wait for the watcher forever.
        index, stored = seen.result(GIVE_UP_S)
        assert [index] <= stored


def test_outbox_delivers_only_what_the_archive_has(folder, archive, store, tmp_path):
    add_tables(metadata := sa.MetaData())
    metadata.create_all(engine := sa.create_engine(f"sqlite:///{tmp_path}/shop.db"))
    sessions, delivered = sessionmaker(engine), []
    with waiting(folder, archive, timeout_s=SHORT_S) as bank:
        outbox = Outbox(bank, sessions, name="shop")
        outbox.on_done("sale")(lambda session, tx, data: delivered.append(ends(archive) >= [tx.index]))
        with sessions.begin() as session:
            outbox.add(session, [legs.transfer("ann", "bob", 30)], tx_id="sale", then="sale")
        store.is_down = True

        def is_sent():
            try:
                outbox.send("sale")
            except TRY_LATER:
                return False
            return bool(delivered)

        wait_until("the bank has applied the sale", lambda: is_sent() or stale_balance(bank))
        assert (delivered, stale_balance(bank)) == ([], 30)
        store.is_down = False
        wait_until("the sale is delivered", is_sent)
        assert (delivered, stale_balance(bank)) == ([True], 30)
    engine.dispose()


def post(address, tx_id):
    body = json.dumps({"source": "ann", "target": "bob", "amount": 1}).encode()
    headers = {"Idempotency-Key": tx_id, "Content-Type": "application/json"}
    try:
        with urlopen(Request(f"http://{address}/v1/transfers", body, headers)) as response:
            return json.load(response)
    except HTTPError as error:
        with error:
            return json.load(error)


@pytest.mark.tools
@pytest.mark.processes
def test_web_server_that_hosts_the_folder_answers_only_with_what_the_archive_has(folder, archive, store, tmp_path):
    waiting(folder, archive).close()
    address = free_address()
    with python(tmp_path / "web.log", "-m", "bankd", "web", folder, "--allow-writes", "--listen", address):
        wait_until("the server listens", lambda: answers(address))
        wait_until("it refuses", lambda: "no process ships it" in str(post(address, "alone")))
        with waiting(folder, archive, shared=True) as bank:
            assert [int(post(address, "first")["index"])] == ends(archive)
            assert stale_balance(bank) == 1


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.processes
def test_served_folder_waits_for_backup_run_in_its_grpc_calls(folder, archive, tmp_path):
    waiting(folder, archive).close()
    address, grpc_address = free_address(), free_address()
    serve = ["-m", "bankd", "serve", folder, f"--set=listen.address={address}", f"--set=listen.grpc={grpc_address}"]
    ship = ["-m", "bankctl", "--endpoints", address, "backup", "run", archive, "--interval=1h"]
    ann, bob = bank_pb2.AccountId(id="ann"), bank_pb2.AccountId(id="bob")
    with python(tmp_path / "node.log", *serve), grpc.insecure_channel(grpc_address) as channel:
        stub = bank_pb2_grpc.BankServiceStub(channel)
        wait_until("the node listens", lambda: answers(grpc_address))

        def transfer(tx_id):
            request = bank_pb2.TransferRequest(**{"from": ann}, to=bob, amount=1, client_tx_id={"id": tx_id})
            try:
                return stub.Transfer(request, timeout=GIVE_UP_S, wait_for_ready=True).index
            except grpc.RpcError as error:
                return error.details()

        assert "no process ships it" in transfer("first")
        with python(tmp_path / "shipper.log", *ship):
            wait_until("the shipper confirms", lambda: isinstance(transfer("first"), int))
            assert [transfer("second")] == ends(archive)


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.processes
@pytest.mark.parametrize("flags", [(), ("--shared",)])
def test_served_folder_names_a_shipper_of_another_archive_and_the_way_to_wait_for_it(flags, folder, archive, tmp_path):
    @contextmanager
    def served():
        with python(tmp_path / "node.log", "-m", "bankd", "serve", restored, f"--set=listen.address={address}", *flags):
            wait_until("the node listens", lambda: answers(address))
            with (
                python(log, "-m", "bankctl", "--endpoints", address, "backup", "run", other),
                SyncBankClient(address, timeout_s=GIVE_UP_S) as bank,
            ):
                yield bank

    def refusal(bank):
        try:
            pay(bank, "first")
        except TRY_LATER as error:
            return str(error)

    waiting(folder, archive).close()
    Archive(archive).restore(restored := tmp_path / "restored")
    address, other, log = free_address(), str(tmp_path / "other"), tmp_path / "shipper.log"
    with served() as bank:
        wait_until("the shipper warns", lambda: "another archive" in log.read_text())
        error = wait_for_error(Unavailable, "only a shipper of another archive", bank.transfer, "ann", "bob", 1)
        for text in str(error), log.read_text():
            assert f"backup run {archive}`" in text
            assert "`bankctl --data FOLDER backup keep ARCHIVE`" in text
        wait_until("the new archive has a base", lambda: bankctl("backup", "check", other).exit == 0)
    assert log.read_text().count("another archive") == 1
    assert bankctl("--data", str(restored), "backup", "keep", other).exit == 0
    with served() as bank:
        wait_until("the shipper confirms", lambda: refusal(bank) is None)
        assert [pay(bank)] == ends(other)
    assert "another archive" not in log.read_text()


@pytest.mark.tools
@pytest.mark.processes
@pytest.mark.parametrize("command", ["web", "serve", "serve --shared"])
def test_servers_pay_without_a_shipper_if_they_are_told_to(command, folder, archive, tmp_path):
    waiting(folder, archive).close()
    address = free_address()
    flags = ["--allow-writes", "--listen", address] if command == "web" else [f"--set=listen.address={address}"]
    with python(tmp_path / "server.log", "-m", "bankd", *command.split(), folder, *flags, "--no-backup-wait"):
        wait_until("the server listens", lambda: answers(address))
        if command == "web":
            assert "index" in post(address, "early")
        else:
            with SyncBankClient(address, timeout_s=GIVE_UP_S) as bank:
                pay(bank, "early")
    with open_bank(folder) as bank:
        assert stale_balance(bank) == 1


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.processes
def test_bank_with_an_archive_grows_into_a_cluster_and_never_waits_again(folder, archive, tmp_path):
    @contextmanager
    def serve_first(*flags):
        with python(tmp_path / "n1.log", "-m", "bankd", "serve", folder, f"--set=listen.address={first}", *flags):
            wait_until("the node listens", lambda: answers(first))
            yield

    waiting(folder, archive).close()
    first, second = free_address(), free_address()
    (tmp_path / "n2").mkdir()
    joins = ["--set=node.id=n2", f"--set=listen.address={second}", f"--set=cluster.join={first}"]
    ask = partial(bankctl, "--endpoints", first, "--timeout", f"{GIVE_UP_S}s")
    with python(tmp_path / "n2.log", "-m", "bankd", "serve", tmp_path / "n2", *joins):
        with serve_first():
            assert "--no-backup-wait" in ask("cluster", "add-node", "n2", "--address", second).err
        with serve_first("--no-backup-wait"):
            assert (ran := ask("cluster", "add-node", "n2", "--address", second)).exit == 0, ran.err
        with serve_first():
            assert ask("transfer", "ann", "bob", "0.01").exit == 0
            assert (ran := ask("cluster", "remove-node", "n2", "--yes")).exit == 0, ran.err
            assert ask("transfer", "ann", "bob", "0.01").exit == 0
    with serve_first():
        assert ask("transfer", "ann", "bob", "0.01").exit == 0
