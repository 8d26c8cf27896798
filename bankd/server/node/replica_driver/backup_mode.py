"""Decide which calls of a node wait for its backup, and pass them to its `BackupGate` (backup_gate.py).

A folder that has an archive, by its notes or by `cluster.backed_up`, waits for it, unless the node was started with
`backup_wait=False`. In a shared folder each process chooses for its own calls, with a bit in its Hello, so the choice
of the host binds only the clients at its port. Only the confirmations of one archive count
(storage/files/awaited_archive.py), because a restore reads that one, and not a second copy.

Two kinds of fresh reads do not wait: those of a folder that was just restored, so that a rehearsal can look at it, and
those of a client that has declared its reads stale, as `bankctl --data` does on a stopped bank.

A node *takes turns* with other instances of its bank (shipper/ownership.py) if it waits, and a process has opened it
with `backup=`. That ends with the first write that does not wait, because the archive may lack it.

A shipper that reaches the node over the network cannot write notes into the folder, so the node writes them for it.

A node waits only if it is the only voter, because a cluster commits on several disks. A learner does not count, since
no commit waits for it. A server with `cluster.backed_up` may gain and lose members while it runs, and waits whenever it
is the only voter. Any other node that waits refuses to add a member.

A cluster's node keeps one note: that the archive in `cluster.backed_up` has existed. Without that note, a shipper on an
unmounted disk would begin a new archive, and confirm `bank.backup.wait` for writes that the real archive lacks.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from bankd.core.replica import refusals
from bankd.core.replica.effects import Result
from bankd.errors import Code, NoBackup, NodeError, Refusal
from bankd.server.node.io.environment import Environment
from bankd.server.node.io.replies import Replies
from bankd.server.node.replica_driver.backup_gate import BackupGate, shows_writes
from bankd.server.node.replica_driver.calls import PendingCall
from bankd.storage.files import awaited_archive, shipper_files
from bankd.storage.files.disk import OsDisk
from bankd.storage.files.shipper_files import forget_archives, has_archive, index_if_just_restored, lock_name
from bankd.storage.replica.jobs import JobQueue, Work
from bankd.values.backup_tickets import ConfirmBackup
from bankd.wire.methods import Feature
from bankd.wire.reads import Read
from bankd.wire.requests import Request, Write

_NOT_BACKED_UP: Final = Refusal(Code.FAILED_PRECONDITION, NoBackup.reason, "cluster.backed_up is not set on the leader")
_OTHER_ARCHIVE: Final = Refusal(Code.FAILED_PRECONDITION, NoBackup.reason, "the folder waits for another archive")
_NOT_NAMED: Final = Refusal(Code.FAILED_PRECONDITION, NoBackup.reason, "cluster.backed_up names another archive")


class BackupMode:
    """What one node is asked to wait for.

    `start` is the number of this start of the node, and `backed_up` is the setting `cluster.backed_up`.
    `write_index` returns the log index of the last applied write of a client.
    """

    def __init__(
        self,
        gate: BackupGate,
        environment: Environment,
        folder: Path,
        *,
        start: int,
        backed_up: str,
        is_only_voter: Callable[[], bool],
        write_index: Callable[[], int],
    ) -> None:
        self.jobs = JobQueue(jobs_max=1)
        self._gate = gate
        self._folder = folder
        self._start = start
        self._backed_up = backed_up
        self._named_archive = lock_name(backed_up) if backed_up else None  # as a shipper names it in its calls
        self._is_only_voter = is_only_voter
        self._write_index = write_index
        self._is_shared = environment.is_shared
        self._waits_by_default = environment.backup_wait
        self._has_folder = isinstance(environment.disk, OsDisk)
        self._may_wait = self._has_folder  # and the node is the only voter
        # Only a process that has opened the folder can change its notes.
        self._may_get_new_notes = environment.is_shared or not environment.owns_process
        self._follows_members = self._may_wait and bool(backed_up) and not self._may_get_new_notes
        self._has_archive = False
        # At its first opening with an archive, a folder gets its notes only after the node has begun to take calls.
        self._opened_with = environment.archive
        self._archive = environment.archive  # whose shippers may confirm
        self._is_archive_begun = False  # A note in the folder says that `_archive` has existed.
        self._is_named_archive_begun = self._has_folder and backed_up in shipper_files.archives_of(folder)
        self._noted_beginnings: set[int] = set()  # each `archive_began_ns` that `_note_shipper` has had for `_archive`
        self._restored_index: int | None = None  # set while the folder is as its restore has left it
        self._has_had_shipper = False
        self._other_choosers: set[Replies] = set()  # the clients whose choice differs from `_waits_by_default`
        self._stale_readers: set[Replies] = set()
        self._may_answer_early = not environment.backup_wait  # at any time during this start
        self._may_take_turns = self._opened_with is not None
        self._has_answered_early = not environment.backup_wait
        self._is_clean = False  # No client has been told of a write that the archive lacks.
        if self._may_wait and not is_only_voter() and not self._follows_members:
            self._become_cluster()
        self._read_notes()
        if self._archive is not None and not self._may_answer_early:
            # This carries over only from the previous start, because any other one may have answered early.
            self._is_clean = 0 < awaited_archive.read_clean_start(folder / self._archive) == start - 1
        self._write_clean_start()

    @property
    def features(self) -> int:
        """The bits for the node's Hello."""
        is_begun = self._is_archive_begun if self._gate.is_on else self._is_named_archive_begun
        return (
            (Feature.BACKED_UP if self._named_archive else 0)
            | (Feature.BACKUP_WAIT if self._gate.is_on else 0)
            | (Feature.ARCHIVE_BEGUN if is_begun else 0)
            | (Feature.CHOOSES_BACKUP_WAIT if self._is_shared else 0)
        )

    @property
    def main_archive(self) -> str:
        """The `lock_name` of the archive that the folder waits for, or is about to, or ""."""
        return self._opened_with or self._archive or ""

    @property
    def takes_turns(self) -> bool:
        return self._may_take_turns and self._gate.is_on and not self._has_answered_early

    @property
    def forbids_new_members(self) -> bool:
        """Whether the node waits, and has no setting that would still apply to a cluster."""
        return self._gate.is_on and not self._follows_members

    def _become_cluster(self) -> None:
        """Stop waiting. Delete the notes, which would be out of date if the cluster ever shrank to one node."""
        self._may_wait = False
        self._noted_beginnings.clear()
        forget_archives(self._folder, still_begun=self._backed_up)

    def read_notes(self) -> None:
        """Look whether the folder's notes have changed. A process that changes them connects, which calls this."""
        if self._may_get_new_notes:
            self._may_wait &= self._is_only_voter()
            self._read_notes()
            self._write_clean_start()

    def _read_notes(self) -> None:
        is_given_archive = self._opened_with is not None or self._named_archive is not None
        self._has_archive = self._may_wait and (is_given_archive or has_archive(self._folder))
        self._is_clean &= self._has_archive
        is_untouched = self._has_archive and not self._has_had_shipper
        self._restored_index = index_if_just_restored(self._folder) if is_untouched else None
        self.update()
        self._read_archive()

    def add_client(self, client: Replies, features: int) -> None:
        """Take note of what a client of a shared folder has chosen in its Hello."""
        if not self._is_shared:  # The clients of a server must not be able to halt it, or to skip its backup.
            return
        self._may_take_turns |= bool(features & Feature.TAKES_TURNS)
        if features & Feature.READS_STALE:
            self._stale_readers.add(client)
        if not self._waits_by_default:
            if features & (Feature.CHOOSES_BACKUP_WAIT | Feature.BACKUP_WAIT):
                self._other_choosers.add(client)
        elif features & Feature.NO_BACKUP_WAIT:
            with suppress(OSError):  # If the folder would still look clean, this client must wait, too.
                self._allow_early_answers()
                self._other_choosers.add(client)
        self.update()

    def _allow_early_answers(self) -> None:
        if self._is_clean and self._archive is not None:
            awaited_archive.erase_clean_start(self._folder / self._archive)
        self._is_clean, self._may_answer_early = False, True

    def update(self) -> None:
        """Forget the clients that have left, and switch the gate on if any client may have to wait."""
        if self._follows_members:
            self._follow_members()
        self._other_choosers = {client for client in self._other_choosers if not client.closed}
        self._stale_readers = {client for client in self._stale_readers if not client.closed}
        self._gate.switch(is_on=self._has_archive and (self._waits_by_default or bool(self._other_choosers)))
        if self._gate.follows and not self.takes_turns:
            self._gate.set_following(follows=False)
            self._gate.start_over()

    def _follow_members(self) -> None:
        is_alone = self._is_only_voter()
        if is_alone == self._may_wait:
            return
        if is_alone:
            self._may_wait = True
        else:
            self._become_cluster()
        self._read_notes()

    # The calls of clients, while the gate is on

    def check(self, client: Replies, request: Request) -> Refusal | None:
        """Return why a new call cannot begin, or None."""
        # A standby's state may be outdated, so even a write that need not wait must first take the archive over.
        if self._waits(client, request) or (
            isinstance(request, Write) and self.takes_turns and self._gate.knows_other_owner
        ):
            return self._gate.check(request)
        if isinstance(request, Write) and not self._has_answered_early:
            self._has_answered_early = True
            self.update()
        return None

    def holds(self, call: PendingCall, result: Result) -> bool:
        """Let the gate take over an answer that must wait for the archive. Return whether it did so."""
        if not (self._waits(call.replies, call.request) or (isinstance(call.request, Write) and self.takes_turns)):
            return False
        if shows_writes(call.request):
            return self._gate.holds(call, result)
        return self.takes_turns and self._gate.holds_stale_changes(call, result)

    def _waits(self, client: Replies, request: Request) -> bool:
        if isinstance(request, Read):
            is_as_restored = self._restored_index is not None and self._write_index() <= self._restored_index
            if is_as_restored or client in self._stale_readers:
                return False
        return not self._waits_by_default if client in self._other_choosers else self._waits_by_default

    # The calls about the backup

    def take(self, call: PendingCall) -> Refusal | None:
        """Pass a call of WaitForBackup or ConfirmBackup to the gate, or return why this node has no use for it."""
        gate = self._gate
        if not self._has_archive:  # A first opening would otherwise wait for its shipper's next poll.
            self.read_notes()
        if self._named_archive is None and not gate.is_on:
            return _NOT_BACKED_UP
        if isinstance(call.request, ConfirmBackup):
            if not gate.is_on and call.request.archive != self._named_archive:
                return _NOT_NAMED  # A spare shipper would confirm writes that the real archive lacks.
            if call.request.archive != self._archive:
                self._read_archive()  # The folder may have named this archive since the last look.
            if gate.is_on and call.request.archive != self._archive:
                return gate.note_other_shipper() or _OTHER_ARCHIVE
            if call.request.followed_index and not self.takes_turns:
                return refusals.standby()  # The shipper does not know yet that this node no longer takes turns.
            self._has_had_shipper, self._restored_index = True, None
            self._note_shipper(call.request)  # This precedes the answers that the confirmation releases.
            gate.confirm(call, call.request)
            if gate.is_on and gate.is_confirmed and not (self._is_clean or self._may_answer_early):
                self._is_clean = True
                self._write_clean_start()
        elif gate.is_on and self._named_archive and self._archive not in (None, self._named_archive):
            return _NOT_NAMED  # Only the shippers of the folder's archive confirm, and the caller relies on another.
        else:
            gate.wait(call)
        return None

    def _note_shipper(self, request: ConfirmBackup) -> None:
        """Record in the folder that a shipper has joined the awaited or the named archive over the network.

        Otherwise the next shipper would take an unmounted volume for a first archive, and the folder could leave this
        archive without asking whether a restored bank has replaced it. Only such a shipper sends `archive_began_ns`.
        """
        began_ns = request.archive_began_ns
        if began_ns and request.archive == self._named_archive and not self._is_named_archive_begun:
            self._is_named_archive_begun = True
            if self._has_folder and not self._has_archive:  # A single voter writes all its notes below.
                self.jobs.put(self._note_named_archive)
        is_awaited = self._has_archive and request.archive == self._archive
        if not (began_ns and is_awaited) or began_ns in self._noted_beginnings:
            return
        self._noted_beginnings.add(began_ns)
        self._is_archive_begun = True
        with suppress(NodeError):  # A full disk is no reason to stop the backup.
            awaited_archive.choose(self._folder / request.archive)
            if request.archive == self._named_archive:
                shipper_files.note_archive(self._folder, self._backed_up)
            shipper_files.note_served(self._folder / request.archive, began_ns)

    def _note_named_archive(self) -> Work[None]:
        """Write a cluster node's note in a thread, because its event loop must go on if the disk hangs (V2)."""
        with suppress(NodeError):
            yield partial(shipper_files.note_archive, self._folder, self._backed_up)

    def _read_archive(self) -> None:
        """Look which archive the folder names. What an earlier one has confirmed counts for nothing."""
        if not self._has_archive:
            return
        # A server is not opened with `backup=`, so only its configuration can say that its archive has moved.
        # In a shared folder, the notes of the other processes come first.
        is_configured = self._named_archive is not None and not (self._is_shared and has_archive(self._folder))
        archive = self._named_archive if is_configured else awaited_archive.name_of(self._folder)
        if archive is None:
            return
        if archive != self._archive or self._gate.archive is None:
            self._gate.archive = self._backed_up if is_configured else awaited_archive.location_of(self._folder)
        self._is_archive_begun = archive in map(lock_name, shipper_files.archives_of(self._folder))
        if archive == self._archive:
            return
        self._noted_beginnings.clear()
        if self._archive is not None and self._gate.is_on:
            self._gate.start_over()
        self._archive, self._is_clean = archive, False

    def _write_clean_start(self) -> None:
        if self._is_clean and self._archive is not None:
            awaited_archive.write_clean_start(self._folder / self._archive, self._start)
