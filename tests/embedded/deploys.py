"""Instances of one embedded bank in this process, each with a folder and a connection to the store of its own."""

from collections import Counter
from contextlib import ExitStack, suppress
from functools import partial
from inspect import iscoroutinefunction
from pathlib import Path

import pytest
from anyio.from_thread import start_blocking_portal

from bankd import open_bank, open_bank_async
from bankd.backup import Archive
from bankd.embedded import backup
from bankd.errors import ArchiveUnreachable, ArchiveUnusable, BankReplaced, OutcomeUnknown
from bankd.server.node.replica_driver import backup_gate
from bankd.shipper import ownership, threads
from bankd.storage.archive.folder_store import FolderStore
from tests.shipper.harness import ends, open_accounts, pay
from tests.waiting import GIVE_UP_S, wait_for_error, wait_until

KINDS = ["blocking", "blocking shared", "async", "async shared"]
for_each_kind = pytest.mark.parametrize("kind", KINDS)
WRITING = ("create", "replace", "delete")


class Blocking:
    """Makes the calls of an async client in the event loop of another thread."""

    def __init__(self, portal, bank):
        self._portal, self._bank = portal, bank

    def __getattr__(self, name):
        found = getattr(self._bank, name)
        if name == "backup":
            return Blocking(self._portal, found)
        if iscoroutinefunction(found):
            return lambda *arguments, **options: self._portal.call(partial(found, *arguments, **options))
        return found


class Instances:
    """Starts instances by the name of their folder, and lets their requests to the archive fail."""

    def __init__(self, kind, place, archive, monkeypatch, stack):
        self.place, self.archive = place, archive
        self.cut_off, self.read_only = set(), set()  # names
        self.requests = Counter()  # by name
        self.after_put = lambda name, object_name: None
        self._kind, self._monkeypatch, self._stack = kind, monkeypatch, stack
        self._running = {}
        for method in (*WRITING, "get", "get_end", "listing", "stored_ns"):
            monkeypatch.setattr(FolderStore, method, self._faulty(method, getattr(FolderStore, method)))
        self.set_silence_s(10 * GIVE_UP_S)
        self.set_keeping_s(10 * GIVE_UP_S)

    def _faulty(self, method, real):
        def request(store, *arguments, **options):
            name = store._bank_folder and store._bank_folder.name
            self.requests[name] += 1
            if name in self.cut_off:
                raise ArchiveUnreachable("the store is down")
            if name in self.read_only and method in WRITING:
                raise ArchiveUnusable("this key may only read")
            result = real(store, *arguments, **options)
            if method == "create":
                self.after_put(name, arguments[0])
            return result

        return request

    def set_silence_s(self, seconds):
        """Set the time after which a silent owner counts as gone. With 0, a test need not wait for that."""
        for name in "SILENT_S", "PROBATION_SILENT_S", "ARRIVING_S":
            self._monkeypatch.setattr(ownership, name, seconds)

    def set_keeping_s(self, seconds):
        """Set the time for which a new owner keeps its predecessor out."""
        for name in "QUIET_S", "PROBATION_S":
            self._monkeypatch.setattr(ownership, name, seconds)

    def start(self, name, **options):
        options = {"backup": self.archive, "timeout_s": GIVE_UP_S, "shared": "shared" in self._kind} | options
        self._running[name] = stack = self._stack.enter_context(ExitStack())
        if "async" not in self._kind:
            return stack.enter_context(open_bank(self.place / name, **options))
        portal = stack.enter_context(start_blocking_portal("trio" if "shared" in self._kind else "asyncio"))
        bank = stack.enter_context(portal.wrap_async_context_manager(open_bank_async(self.place / name, **options)))
        return Blocking(portal, bank)

    def start_first(self, name="old", **options):
        """Start a new bank, which pays with the id "first"."""
        open_accounts(bank := self.start(name, **options))
        pay(bank, "first")
        return bank

    def close(self, name):
        self._running.pop(name).close()

    def kill(self, name):
        """End an instance without a further request to the archive."""
        self.cut_off.add(name)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(backup, "FINISH_S", 0.0)
            self.close(name)
        self.cut_off.remove(name)

    def pay_in_vain(self, name, bank, tx_id):
        """Cut an owner off from the store, and put a payment into its log that it can never acknowledge."""
        self.cut_off.add(name)
        wait_for_error(OutcomeUnknown, "BACKUP_BEHIND", bank.transfer, "ann", "bob", 1, tx_id=tx_id)

    def run(self, name, *tx_ids, **options):
        """Start an instance, pay with each id, and close it."""
        bank = self.start(name, **options)
        for tx_id in tx_ids:
            pay(bank, tx_id)
        self.close(name)

    def assert_archive_has(self, *tx_ids, timelines=1):
        """End all instances. The archive must be sound, and have exactly these payments."""
        for name in list(self._running):
            self.kill(name)
        assert Archive(self.archive).check(replay=True).faults == ()
        assert len(ends(self.archive)) == timelines
        Archive(self.archive).restore(self.place / "restored")
        with open_bank(self.place / "restored", timeout_s=GIVE_UP_S) as bank:
            assert paid_ids(bank) == list(tx_ids)


@pytest.fixture
def kind():
    return KINDS[0]


@pytest.fixture
def instances(kind, tmp_path, archive, monkeypatch):
    monkeypatch.setattr(threads, "RETRY_S_MAX", 0.1)
    monkeypatch.setattr(backup_gate, "NO_SHIPPER_S", GIVE_UP_S)
    monkeypatch.setattr(backup_gate, "OVERDUE_S", GIVE_UP_S)
    with ExitStack() as stack:
        yield Instances(kind, tmp_path, archive, monkeypatch, stack)


def paid_ids(bank, **options):
    return [transfer.tx_id for transfer in bank.list_transfers("bob", limit=1000, **options).transfers]


def pay_when_possible(bank, tx_id):
    """Repeat a payment until the instance is no longer replaced."""

    def is_paid():
        with suppress(BankReplaced):
            return pay(bank, tx_id)

    wait_until(f"{tx_id} is paid", is_paid)


def files_of(folder):
    return {path: path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()}
