"""Decide whether a node with an empty data directory bootstraps ("begins") a new bank, joins one, or waits.

The directory may be new, or may have replaced a lost one, in which case bootstrapping would create a second, empty
bank. So a *first member*, which is a node listed in `cluster.bootstrap`, first asks every address in its configuration
file, and bootstraps only if no response reveals an earlier bank. That check cannot help while the other nodes are down.
A node therefore bootstraps by itself only at a first start on loopback (start_note.py). Otherwise it waits
until one of these happens:

    a node that knows a leader accepts it     it joins that bank, which can then add it
    a person runs `bankd begin` on its host   it begins the bank, if every address answers and none knows a bank
    a node that waited with it has begun      it begins on the same condition, so one `bankd begin` is enough

A waiting node holds the lock of its directory, and writes nothing there. It listens, and refuses every handshake
(`Hello`) with a message that says what it is waiting for. So no client pins its cluster id to it, and no peer counts
it.

A node joins only through an address in its configuration, and never through a member that dials it. That member's bank
may have had this machine before, while the node is now meant to begin another bank, whose clients would pay in the old.

Limits: a bank whose running members are at none of the addresses is noticed only if one of them dials this node.
"""

import logging
import os
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

import trio
from trio_util import move_on_when

from bankd.base.config import Config
from bankd.base.text.shell import shell_command
from bankd.errors import (
    WAITING_REASONS,
    WAITS_TO_BEGIN,
    WAITS_TO_JOIN,
    Code,
    DiskFailed,
    HandshakeRefused,
    ProtocolError,
    Refusal,
)
from bankd.server.node.admission.access import check_stream
from bankd.server.node.io.encryption import Encryption
from bankd.server.node.io.environment import Environment
from bankd.server.node.io.handshake import receive_first_frames
from bankd.server.node.io.tls_stream import do_now
from bankd.server.node.io.transport import Transport
from bankd.server.node.monitor.health import Health
from bankd.server.node.peers.joining import ANSWER_S, PAUSE_S, Answer, admission_by, ask, hello_of_empty_node
from bankd.server.node.start_note import claim_first_start, why_begin_is_needed
from bankd.server.process.service_manager import STARTED
from bankd.storage.files.file_names import BEGIN
from bankd.storage.replica.start import Admission, as_joining, cluster_id_of
from bankd.wire.frames import FrameDecoder, FrameKind, encode_frame
from bankd.wire.hello import (
    FIRST_CONFIGURATION,
    NODE_ID_REUSED,
    NODE_ID_TAKEN,
    PROGRAM_TOO_OLD,
    Hello,
    PeerRole,
    decode_hello,
)
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import encode_refusal

log = logging.getLogger("bankd.node.joining")

# Only a node with data refuses for these reasons. Others, such as those of TLS, say nothing about a bank.
REFUSALS_OF_A_BANK: Final = frozenset({NODE_ID_REUSED, NODE_ID_TAKEN, PROGRAM_TOO_OLD, "WRONG_CLUSTER"})
FIRST_ANSWER_S: Final = 1.5  # A silent address must delay a first start by less than 2 s, also on a busy machine.
LISTEN_S_MIN: Final = 3.0  # how long to listen before `bankd begin` counts; members of a bank dial each second
HELLO_S_MAX: Final = 5.0
CONNECTIONS_MAX: Final = 64  # at a time; each lasts for one Hello
QUOTED_CHARS_MAX: Final = 500  # of another node's refusal, so that ours fits into a first frame
NAME_A_MEMBER: Final = (
    " (to join it, cluster.bootstrap or cluster.join must name a running member, so correct that, and restart this "
    "node; to begin another bank here, restart it with another cluster.name)"
)


class EmptyNode:
    """A node that has no data directory yet. After `decide`, it has an `admission`, or it `may_begin`."""

    def __init__(self, config: Config, environment: Environment, encryption: Encryption, health: Health) -> None:
        self.admission: Admission | None = None  # set if the node joins an existing bank: the ids to store
        self.may_begin = False
        self._config = config
        self._environment = environment
        self._encryption = encryption
        self._health = health
        self._path = Path(config.node.data_dir)
        self._our_hello = hello_of_empty_node(config, environment)
        # The cluster id that bootstrapping would produce.
        self._new_bank_id = cluster_id_of(config.cluster.name, list(config.cluster.bootstrap))
        self._is_first_member = config.node.id in config.cluster.bootstrap
        # The last round's answers by address: a Hello, a refusal, or a string that says why the node was unreachable.
        self._answers: dict[str, Answer] = {}
        self._connections = 0
        self._begin_command = _begin_command(environment.config_file, self._path)
        self._why_not_by_itself = why_begin_is_needed(config, environment.config_file)
        # The first members that had no data when they asked this node, and were told that it waits.
        self._fellow_waiters: set[str] = set()
        # The next three fields are kept from round to round, because a bank still exists when its nodes stop answering.
        self._evidence_of_bank = ""  # why a bank seems to exist, in words that follow "waits"; "" if none does
        self._had_directory = False  # whether a peer knows this node's id with another data directory
        self._was_only_dialed = False  # whether all evidence comes from members that have dialed this node

    async def decide(self, shutdown: trio.Event) -> None:
        """Return when the node has an admission or may begin, or when `shutdown` is set.

        Raises:
          NodeError: possibly in a group: the directory or the address cannot be used.
        """
        with closing(self._environment.disk.lock(self._path)):
            async with move_on_when(shutdown.wait):
                await self._ask_all(FIRST_ANSWER_S)
                if not any(map(self._forbids_first_start, self._answers.values())):
                    self._why_not_by_itself = claim_first_start(self._config, self._environment.config_file)
                    self.may_begin = not self._why_not_by_itself
                if not self.may_begin:
                    await self._listen_and_wait()

    async def _listen_and_wait(self) -> None:
        listeners = await self._environment.listen(self._config.listen.address)
        self._report()
        self._environment.service_manager.notify(STARTED)  # `systemctl start` must return before the person can act.
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(trio.serve_listeners, self._refuse, listeners)
                await self._wait()
                nursery.cancel_scope.cancel()
        finally:
            self._health.waiting = None

    async def _wait(self) -> None:
        """Ask the other nodes in rounds, until this node can join a bank or may begin one.

        `bankd begin` counts only after LISTEN_S_MIN, so that the members of an existing bank can dial this node first.
        """
        listen_until_s = trio.current_time() + LISTEN_S_MIN
        while True:
            self.admission = self._find_admission()
            operator_asked = self._take_begin_file() and trio.current_time() >= listen_until_s
            is_asked = operator_asked or self._was_peer_told_to_begin()
            self.may_begin = is_asked and self._is_first_member and not self._obstacle()
            if self.admission is not None or self.may_begin:
                return
            self._report()
            await trio.sleep(PAUSE_S)
            await self._ask_all(ANSWER_S)

    def _take_begin_file(self) -> bool:
        """Return whether `bankd begin` has left its file. Delete the file, so that it counts for this round only."""
        disk = self._environment.disk
        if BEGIN in disk.listdir(self._path):
            with suppress(DiskFailed):  # The command has just given up, and deleted the file.
                disk.unlink(self._path / BEGIN)
                return True
        return False

    def _was_peer_told_to_begin(self) -> bool:
        """Whether other nodes have just begun, and did so because of `bankd begin`.

        That command works only after its node has asked this one, and a node that hears this one wait does not begin
        by itself. Any other node may have begun by itself, at its first start, while the nodes that had the bank were
        down. To follow it would make a second bank.
        """
        begun = {hello.node_id for hello in self._answers.values() if isinstance(hello, Hello) and _has_begun(hello)}
        return bool(begun) and begun <= self._fellow_waiters

    # What the other nodes say

    async def _ask_all(self, limit_s: float) -> None:
        async def ask_one(address: str) -> None:
            self._answers[address] = answer = await ask(address, self._our_hello, self._environment, limit_s)
            if isinstance(answer, Hello):
                self._note_hello(answer, has_dialed=False)
            elif isinstance(answer, Refusal) and answer.reason in REFUSALS_OF_A_BANK and not self._had_directory:
                self._evidence_of_bank = f"because another node refuses it: {answer.message[:QUOTED_CHARS_MAX]}"
                self._had_directory = answer.reason == NODE_ID_REUSED
                self._was_only_dialed = False

        async with trio.open_nursery() as nursery:
            for address in as_joining(self._config).cluster.join:
                if address != self._config.listen.advertise:
                    nursery.start_soon(ask_one, address)

    def _note_hello(self, theirs: Hello, *, has_dialed: bool) -> None:
        """Record evidence of an existing bank: the other node's cluster is already in use, or has a different id."""
        is_in_use = theirs.leader_id or theirs.refilling or theirs.configuration_index > FIRST_CONFIGURATION
        if theirs.cluster_id and (is_in_use or theirs.cluster_id != self._new_bank_id):
            # A member that answers at a configured address shows that the configuration is right.
            self._was_only_dialed = has_dialed and (self._was_only_dialed or not self._evidence_of_bank)
            self._evidence_of_bank = self._evidence_of_bank or (
                f"to be added by a leader of the bank that {theirs.node_id[:QUOTED_CHARS_MAX]!r} has"
            )

    def _forbids_first_start(self, answer: Answer) -> bool:
        """Whether this answer keeps the node from beginning by itself.

        A cluster that lists this node but has never seen it is no obstacle, because initial members start in any order.
        """
        if isinstance(answer, Refusal):
            return answer.reason in REFUSALS_OF_A_BANK | WAITING_REASONS
        if isinstance(answer, str):
            return False
        is_unlisted = answer.configuration_index > 0 and not answer.address_of(self._our_hello.node_id)
        return is_unlisted or answer.cluster_id != self._new_bank_id

    def _find_admission(self) -> Admission | None:
        """Return the admission to an existing bank, if one of the last answers makes it safe to join, or else None."""
        for address, answer in sorted(self._answers.items()):
            # Join only a bank that has a leader. Otherwise empty nodes could join a member with an outdated log, and
            # elect it with their votes.
            if not isinstance(answer, Hello) or not answer.leader_id:
                continue
            # If this node has lost a directory and is still listed as a member, it must be removed first. Otherwise a
            # leader that never met the lost directory would count this node as the old voter, which has forgotten its
            # votes.
            must_be_removed = self._had_directory and answer.address_of(self._our_hello.node_id)
            if not must_be_removed:
                return admission_by(address, self._our_hello, answer)
        return None

    def _obstacle(self) -> str:
        """Return why no bank may begin now, in words that follow "waits", or ""."""
        if self._evidence_of_bank:
            return self._evidence_of_bank + (NAME_A_MEMBER if self._was_only_dialed else "")
        for address, answer in sorted(self._answers.items()):
            if isinstance(answer, str):
                return f"for {address}, which may have the bank and does not answer: {answer}"
            if isinstance(answer, Refusal) and answer.reason == WAITS_TO_JOIN:
                return f"for the bank that the node at {address} has heard of"
            if isinstance(answer, Refusal) and answer.reason != WAITS_TO_BEGIN:
                return f"for {address}, which refuses it: {answer.message[:QUOTED_CHARS_MAX]}"
        return ""

    # What this node says

    def _report(self) -> None:
        """Say what the node waits for: in its health, to those who connect, and in the log if it has changed."""
        for_operator = (
            f"for `{self._begin_command}`, with any --set flags of this node, if the bank is new, or else for a "
            "restore or its old volume"
        )
        what = self._obstacle() or (for_operator if self._is_first_member else "for a leader that can add it")
        if self._is_first_member and self._why_not_by_itself and not self._evidence_of_bank:
            what += f"; it begins no bank without `bankd begin`, because {self._why_not_by_itself}"
        reason = WAITS_TO_JOIN if self._evidence_of_bank else WAITS_TO_BEGIN
        waiting = Refusal(
            Code.UNAVAILABLE, reason, f"{self._our_hello.node_id} has no data, and waits {what}", retryable=True
        )
        if waiting != self._health.waiting:
            log.warning("waits_without_data node=%s why=%r", self._our_hello.node_id, waiting.message)
        self._health.waiting = waiting

    async def _refuse(self, stream: Transport) -> None:
        """Answer one connection's Hello with what the node waits for."""
        self._connections += 1
        try:
            async with stream:
                if self._connections <= CONNECTIONS_MAX:
                    with trio.move_on_after(HELLO_S_MAX):
                        await self._refuse_hello(stream)
        except* OSError, trio.BrokenResourceError, trio.ClosedResourceError, ProtocolError, HandshakeRefused:
            pass  # The other side logs why it could not connect.
        finally:
            self._connections -= 1

    async def _refuse_hello(self, plain: Transport) -> None:
        accepted = await self._encryption.accept(plain, do_now)
        if not (frames := await receive_first_frames(accepted.stream, FrameDecoder(), accepted.received)):
            return
        theirs = decode_hello(frames[0])
        refusal = self._encryption.check_hello(accepted.stream, theirs) or check_stream(self._config, accepted.stream)
        if refusal is None and theirs.role is not PeerRole.CLIENT and theirs.cluster == self._our_hello.cluster:
            self._note_hello(theirs, has_dialed=True)
            if not theirs.cluster_id and theirs.node_id in self._config.cluster.bootstrap:
                self._fellow_waiters.add(theirs.node_id)
            self._report()
        refusal = refusal or self._health.absence  # the refusal that `_report` has stored
        await accepted.stream.send_all(encode_frame(FrameKind.ERROR, Method.NONE, 0, encode_refusal(refusal)))


def _begin_command(config_file: Path | None, data_dir: Path) -> str:
    """Return the command to advise. It has only the name of the file or folder, because every caller may read it."""
    if config_file is None or os.path.isdir(config_file):
        return shell_command("bankd begin", data_dir.name)
    if not os.path.isfile(config_file):  # A pipe has no name that could be used again.
        return "bankd begin"
    return shell_command("bankd begin", config_file.name)


def _has_begun(theirs: Hello) -> bool:
    """Whether the responding node bootstrapped in its current run. One that has restarted may be years out of date."""
    return theirs.configuration_index == FIRST_CONFIGURATION and theirs.boots == 1
