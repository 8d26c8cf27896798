"""Decide whether a node waits for its backup, and drive its `BackupGate` (backup_gate.py).

`backup_wait` is on while the folder has its note (storage/files/wait_note.py), or while a client is connected that has
asked for the mode in its Hello. The second rule protects a process that has passed True if another one passes False,
and so deletes the note. Only a node without peers can have the mode.
"""

from typing import TYPE_CHECKING, Final

from bankd.core.replica import refusals
from bankd.errors import Code, NoBackup, Refusal
from bankd.server.node.io.environment import Environment
from bankd.server.node.io.replies import Replies
from bankd.server.node.replica_driver.calls import PendingCall
from bankd.storage.files import wait_note
from bankd.storage.files.disk import OsDisk
from bankd.wire.methods import Feature
from bankd.wire.operator_calls import ConfirmBackup

if TYPE_CHECKING:
    from bankd.server.node.replica_driver.node import Node

_NOT_BACKED_UP: Final = Refusal(Code.FAILED_PRECONDITION, NoBackup.reason, "cluster.backed_up is not set on the leader")
_STOPPING: Final = Refusal(Code.UNAVAILABLE, "SHUTTING_DOWN", "this node stops before its backup has confirmed", True)


class BackupMode:
    """What one node is asked to wait for. `is_backed_up` is the setting `cluster.backed_up`."""

    def __init__(self, node: "Node", environment: Environment, *, is_backed_up: bool) -> None:
        self._node = node
        self._gate = node.backup_gate
        self._is_backed_up = is_backed_up
        self._folder = node.data_dir.path if isinstance(environment.disk, OsDisk) else None
        # The clients of a server must not be able to halt it. Those of an embedded bank may do anything anyway.
        self._obeys_clients = environment.is_shared or not environment.owns_process
        self._has_note = False
        self._asking_clients: list[Replies] = []
        # No client has been told of a write that the archive lacks. This carries over only from the previous start.
        self._is_clean = False
        if self._folder is not None and not node.links:
            self._is_clean = 0 < wait_note.read_clean_start(self._folder) == node.starts.boots - 1
        self.read_note()

    @property
    def features(self) -> int:
        """The bits for the node's Hello."""
        return (Feature.BACKED_UP if self._is_backed_up else 0) | (Feature.BACKUP_WAIT if self._gate.is_on else 0)

    def read_note(self) -> None:
        """Look for the folder's note. A process that changes the note connects afterwards, which calls this."""
        if self._folder is not None and not self._node.links:
            self._has_note = wait_note.exists(self._folder)
            self._update()
            self._write_note()

    def keep_on_for(self, client: Replies) -> None:
        """Turn the mode on until this client's connection has closed."""
        if self._obeys_clients and not self._node.links:
            self._asking_clients.append(client)
            self._update()

    def take(self, call: PendingCall) -> None:
        """Take a call of WaitForBackup or ConfirmBackup on the leader."""
        gate = self._gate
        if not gate.is_active:
            self._node.loop.wake()  # The next turn asks for every tick while calls wait.
        if isinstance(call.request, ConfirmBackup) and (self._is_backed_up or gate.is_on):
            gate.confirm(call, call.request)
            if gate.is_on and gate.is_confirmed and not self._is_clean:
                self._is_clean = True
                self._write_note()
        elif self._is_backed_up:
            gate.wait(call)
        else:
            self._node.answer(call, _NOT_BACKED_UP)

    def tick(self) -> None:
        node = self._node
        if not self._gate.is_active:
            return
        self._update()
        if node.draining:
            self._gate.refuse_all(_STOPPING)
        elif not node.replica.leads:  # The shipper polls the new leader, so the clients must wait there.
            self._gate.refuse_all(refusals.not_leader(node.replica.raft.leader_id))
        elif node.has_caught_up:  # Until then, a shipper may have had no chance to poll.
            self._gate.tick()

    def _update(self) -> None:
        self._asking_clients = [client for client in self._asking_clients if not client.closed]
        self._gate.switch(is_on=self._has_note or bool(self._asking_clients))
        self._is_clean &= self._gate.is_on

    def _write_note(self) -> None:
        if self._folder is not None and self._has_note:
            wait_note.write_clean_start(self._folder, self._node.starts.boots if self._is_clean else 0)
