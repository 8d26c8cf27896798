"""Keep one connection for new calls: find a node, follow the leader, and leave silent nodes.

Invariant: at most one connection is `current`, which takes new calls, or is being opened. Each other one is
draining, and ends with its last answer; or it is late with its Hello; or it is the probe of a search for the leader.
Late ones exist only while none is `current`, and a probe only while one is.

Rules
- If a node names another one as leader, the client connects to that one, as far as `Endpoints` allows. Once the hints
  are used up, any node will do, because every node forwards calls.
- A node that knows no leader is asked once more, because an election takes a moment. Then the client tries the next
  node, since this one may be cut off from the others.
- A node that accepts a connection and is late with its Hello may be busy, perhaps with the connections of many other
  clients. So the client tries the next node and keeps waiting for this one, too, and uses the first that sends a Hello.
  Reconnecting again and again would take the time that the nodes need for their handshakes.
- With a short timeout, the next node is tried earlier. Otherwise a new client whose first node is frozen would spend
  its whole call there.
- When every known node has failed, the next round begins after a backoff. It leaves out the nodes that are late.
- Each connection asks for the token again. If a function supplies it, one refusal is not held against the node.
- The client stays with the cluster whose node answers first. It refuses a cluster with another id, and that cluster
  refuses the client. So a client never resends its writes to a cluster that was restored from a backup, even if the
  name is the same.
- The client of a shared folder learns no addresses, and stays with one data directory. All banks of one node with the
  same name have the same cluster id.
- Without TLS, a token is sent only to this machine, whatever addresses the nodes report.
- A forwarded answer shows that the node is not the leader. The client then looks for the leader on a second connection
  (leader_search.py). Calls never wait for that search, because the leader may be out of reach.
- An address that is probably out of reach gets the shortest head start, so it hardly delays a failover.

Limits: a client that is started again, or made for one call, does not remember its cluster.
"""

from contextlib import suppress
from math import inf
from typing import Final, NamedTuple

import attrs

from bankd import __version__
from bankd.base.text.address import is_loopback
from bankd.client.core.connection import CONNECT_S_MAX, Connection, ConnectionState
from bankd.client.core.endpoints import Endpoints
from bankd.client.core.leader_search import LeaderSearch
from bankd.client.core.pending import Request
from bankd.client.retry import Backoff
from bankd.client.toolkit.options import ClientOptions
from bankd.client.toolkit.tokens import TOKEN_UNUSABLE
from bankd.errors import Code, HandshakeRefused, NotAllowed, Refusal
from bankd.types import ClusterId, LogIndex
from bankd.wire.frames import Frame
from bankd.wire.hello import Hello, PeerRole, check_hello

HEAD_START_SHARE: Final = 0.25  # of a call's timeout; two frozen nodes then leave half of it
HEAD_START_S_MIN: Final = 0.04


@attrs.frozen
class OpenConnection:
    """The driver must connect to `connection.address`, and then call the core's `connected` or `disconnected`."""

    connection: Connection


@attrs.frozen
class CloseConnection:
    """The driver must close the connection, even if it is still being opened. The core expects no report."""

    connection: Connection


Action = OpenConnection | CloseConnection


class Members(NamedTuple):
    addresses: tuple[str, ...]
    configuration_index: LogIndex


class KnownCluster:
    """Which cluster a client speaks to, and where its members are. Connectors in several threads may share this."""

    def __init__(self, options: ClientOptions) -> None:
        self.hello = Hello(
            PeerRole.CLIENT,
            cluster=options.cluster or "",
            cluster_id=options.cluster_id,
            software=f"bank-cluster {__version__}",
        )
        self.members = Members((), LogIndex(0))
        self._first_answers: list[Hello] = []  # Several may come at once. `append` is atomic, so it picks the first.

    @property
    def cluster_id(self) -> ClusterId:
        return self.hello.cluster_id

    def stay_with(self, theirs: Hello) -> None:
        """Accept only the cluster of this node from now on. Raises HandshakeRefused if another one answered first."""
        if theirs.cluster_id and not self.cluster_id:
            self._first_answers.append(theirs)
            first = self._first_answers[0]
            self.hello = attrs.evolve(self.hello, cluster=first.cluster, cluster_id=first.cluster_id)
        if (refusal := check_hello(self.hello, theirs)) is not None:
            raise HandshakeRefused(refusal)

    def learn_members(self, theirs: Hello) -> None:
        if theirs.endpoints and theirs.configuration_index >= self.members.configuration_index:
            self.members = Members(tuple(one.address for one in theirs.endpoints), theirs.configuration_index)


class Connector:
    """The connections of one client."""

    def __init__(
        self, options: ClientOptions, backoff: Backoff, known: KnownCluster | None = None, *, traced: bool = False
    ) -> None:
        self.actions: list[Action] = []
        self.connections: list[Connection] = []  # all that are not closed
        self.current: Connection | None = None
        self.is_proven = False  # a node has answered a call since the last connection was opened or lost
        self.failure: Refusal | None = None  # why the last connection failed; None once a node has answered
        self.retry_at = -inf  # no connection is opened before this time
        self.timeout_s = options.timeout_s  # of the latest call
        self.search = LeaderSearch()
        self._endpoints = Endpoints(options.endpoints)
        self._partly_tried: set[str] = set()  # names of which some addresses have failed since the last Hello
        self._outages = options.outages
        self._token = options.token
        self._has_renewed_token = False  # after a refusal, in this round
        self._shared_folder = options.shared_folder
        self._follow_leader = options.follow_leader and options.shared_folder is None
        self._credentials = options.credentials
        self._backoff = backoff
        self._known = known or KnownCluster(options)
        self._traced = traced
        self._opening: Connection | None = None
        self._failed_rounds = 0  # in a row

    @property
    def known_addresses(self) -> tuple[str, ...]:
        return self._endpoints.known

    @property
    def cluster_id(self) -> ClusterId:
        """The id of the cluster whose node answered first, or 0 until one has."""
        return self._known.cluster_id

    def ensure_connection(self, now: float) -> bool:
        """Open a connection, unless one is open or opening, or a backoff runs. Return False if waiting cannot help."""
        if self.current or self._opening or now < self.retry_at:
            return True
        self._endpoints.learn(*self._known.members)  # Another thread may have heard of them.
        address = self._endpoints.choose()
        while address is not None and not self._may_know_token(address):
            self._endpoints.failed(address)
            address = self._endpoints.choose()
        if address is None:
            return self._round_failed(now)
        if not self._fetch_token():
            return False
        self._opening = self._open(address, now, resumes_lookup=address in self._partly_tried)
        self.is_proven = False
        return True

    def _open(self, address: str, now: float, *, resumes_lookup: bool) -> Connection:
        tls = None if self._credentials is None else self._credentials.dial(self._known.hello.cluster)
        head_start_s = min(max(self.timeout_s * HEAD_START_SHARE, HEAD_START_S_MIN), CONNECT_S_MAX)
        if self._endpoints.is_out_of_reach(address):
            head_start_s = HEAD_START_S_MIN
        connection = Connection(address, now, tls, traced=self._traced, head_start_s=head_start_s)
        connection.resumes_lookup = resumes_lookup
        connection.silences_before = self._outages.silences.get(address, 0)
        self.connections.append(connection)
        self.actions.append(OpenConnection(connection))
        return connection

    def _may_know_token(self, address: str) -> bool:
        return not self._token or self._credentials is not None or is_loopback(address)

    def _fetch_token(self) -> bool:
        """Get the token for a new connection. If the program's function fails, set `failure` and return False."""
        try:
            self._token()
        except NotAllowed as error:
            self.failure = error.refusal
            return False
        if self.failure is not None and self.failure.reason == TOKEN_UNUSABLE:
            self.failure = None
        return True

    def may_renew_token(self, refusal: Refusal) -> bool:
        """Return whether a node has refused the token, and the program's function may have a newer one."""
        return refusal.code is Code.UNAUTHENTICATED and self._token.is_renewable

    def connected(self, connection: Connection) -> None:
        if connection.state is not ConnectionState.CLOSED:
            connection.send_hello(attrs.evolve(self._known.hello, credentials=self._token.text.encode()))

    def hello_received(self, connection: Connection, frame: Frame, now: float) -> None:
        """Make the connection the current one, or leave it for the leader that the Hello names.

        Raises:
          HandshakeRefused: the node refuses this client, or the client refuses the node.
          ProtocolError: the frame is not a Hello.
        """
        theirs = connection.accept_hello(frame, self._known.hello)
        if self._shared_folder is not None:
            self._shared_folder.check_host(theirs)
        self._known.stay_with(theirs)
        self._endpoints.reached(connection.address)
        if connection is self.search.probe:
            self._probe_greeted(connection, theirs)
            return
        connection.is_late = False
        for other in [other for other in self.connections if other.state is ConnectionState.OPENING]:
            self.close(other)
        self._opening, self.current = None, connection
        self._failed_rounds = 0
        self._has_renewed_token = False
        self._partly_tried.clear()
        self.update_members(theirs)
        if self._follow_leader:
            elsewhere = theirs.leader_address and theirs.leader_id != theirs.node_id
            if elsewhere and self._endpoints.follow(theirs.leader_address, now):
                self.drain(connection)

    def _probe_greeted(self, probe: Connection, theirs: Hello) -> None:
        """Move new calls to the probe if its node leads, and otherwise close it."""
        assert self.current is not None, "a probe ends with the current connection"
        self.update_members(theirs)
        if theirs.leader_id == theirs.node_id:
            self.search.probe = None
            self.drain(self.current)
            self.current, self.is_proven = probe, False
            return
        self.close(probe)
        if theirs.leader_address:
            self.search.follow(theirs.leader_address)

    def keep_late(self, connection: Connection, failure: Refusal) -> bool:
        """Keep waiting for this node's Hello, and allow the next node to be tried meanwhile.

        Return False if no Hello can be expected any more, or if the retry policy allows no second try.
        """
        if connection is self.search.probe:
            return False
        is_first_delay = connection.state is ConnectionState.OPENING and not connection.is_late
        if not (is_first_delay and connection.may_be_greeted and self._backoff.allows(1)):
            return False
        connection.is_late = True
        self.failure = self.failure or failure
        return True

    def end_head_start(self) -> None:
        """Allow the next node to be tried, too, if the connection that is being opened has used its head start."""
        connection = self._opening
        if connection is not None and connection.has_used_head_start and not connection.is_resolving:
            self._move_on(connection)
            self._opening = None

    def _move_on(self, connection: Connection, *, excused: bool = False) -> None:
        """Let the next connection go to another node, or to the next address of the same name."""
        if connection is self._opening and connection.has_more_addresses:
            self._partly_tried.add(connection.address)
            self._endpoints.postpone(connection.address)
        else:
            self._endpoints.failed(connection.address, excused=excused)

    def leave_if_reported_silent(self) -> None:
        """Leave the current node if another connection of the client has found it silent."""
        connection = self.current
        if connection is not None and self._outages.silences.get(connection.address, 0) > connection.silences_before:
            self._endpoints.failed(connection.address, excused=True)
            self.drain(connection)

    def update_members(self, theirs: Hello) -> None:
        """Learn the members from a Hello. A node sends another Hello when they change."""
        if self._follow_leader:
            self._known.learn_members(theirs)
            self._endpoints.learn(*self._known.members)

    def answered(self) -> None:
        """Record that a node has answered a call. This is needed only while `is_proven` is false."""
        self._endpoints.answered()
        self.failure = None
        self.is_proven = True

    def answer_was_forwarded(self, connection: Connection, now: float) -> None:
        """Look for the leader, because this node is not it."""
        if connection is self.current and self._follow_leader:
            self.search.begin(connection.address, now)

    def open_probe(self, now: float) -> None:
        """Open the connection that `search` asks for. If it may not get the token, or there is none, end the search."""
        address, self.search.next_address = self.search.next_address, ""
        if self._may_know_token(address):
            with suppress(NotAllowed):
                self._token()
                self.search.probe = self._open(address, now, resumes_lookup=self.search.resumes_lookup)

    def _leave_current(self) -> None:
        """Give up the current connection, and the search with it: the next Hello names the leader anyway."""
        self.current = None
        self.search.next_address = ""
        if self.search.probe is not None:
            self.close(self.search.probe)

    def redirect(self, connection: Connection, refusal: Refusal, tries: int, now: float) -> bool:
        """Leave a node that names another leader or cannot serve. Return whether its leader hint is followed.

        `tries` is how often the refused call has been tried.
        """
        if connection is not self.current or not self._follow_leader:
            return False
        hint = refusal.leader_address
        if hint and refusal.leader_id != connection.node_id and self._endpoints.follow(hint, now):
            self.drain(connection)
            return True
        is_electing = refusal.reason == "NO_LEADER" and tries % 2 == 1
        if refusal.code is Code.UNAVAILABLE and not hint and not is_electing and len(self._endpoints.known) > 1:
            self._endpoints.failed(connection.address)
            self.drain(connection)
        return False

    def pass_over(self, connection: Connection) -> bool:
        """Leave a node that is too old for a call. Stay, and return False, if there is no other node to try."""
        if not self._follow_leader or not self._endpoints.has_other(connection.address):
            return False
        self._endpoints.failed(connection.address)
        self.drain(connection)
        return True

    def drain(self, connection: Connection) -> None:
        """Send no new calls on this connection, and close it after its last answer."""
        if connection is self.current:
            self._leave_current()
            connection.state = ConnectionState.DRAINING
            self.close_if_drained(connection)

    def close_if_drained(self, connection: Connection) -> None:
        if connection.state is ConnectionState.DRAINING and not connection.calls:
            self.close(connection)

    def connection_lost(self, connection: Connection, failure: Refusal) -> list[Request]:
        """Close a connection that has failed, and return the requests that were waiting on it."""
        if connection.state is ConnectionState.CLOSED:
            return []
        if connection is self.search.probe:  # This says nothing about the connection that serves the calls.
            self._endpoints.missed(connection.address)
            self.close(connection)
            self.search.failed(connection)
            return []
        self.is_proven = False
        if self.may_renew_token(failure) and not self._has_renewed_token:
            self._has_renewed_token = True
            self._endpoints.postpone(connection.address)
        elif connection.state is not ConnectionState.DRAINING:
            # Only one idle loss between two answers is excused, so a node that keeps hanging up counts as failed.
            idle = connection.is_idle and self.failure is None
            self._move_on(connection, excused=idle or connection.is_resolving)
            # Keep a refusal, which explains more than later failures do, unless a former host of a shared folder sent
            # it.
            if self.failure is None or self.failure.retryable or self._shared_folder is not None:
                self.failure = failure
        requests = list(connection.calls.values())
        self.close(connection)
        return requests

    def close(self, connection: Connection) -> None:
        connection.close()
        self.connections.remove(connection)
        self.actions.append(CloseConnection(connection))
        if connection is self.current:
            self._leave_current()
        elif connection is self._opening:
            self._opening = None
        elif connection is self.search.probe:
            self.search.probe = None

    def _round_failed(self, now: float) -> bool:
        """End a round in which every known node failed. Return False if no retry can help, as with a wrong cluster."""
        refused = self.failure is not None and not self.failure.retryable
        if not refused and self._endpoints.retry_excused():
            return self.ensure_connection(now)
        late = {connection.address for connection in self.connections if connection.state is ConnectionState.OPENING}
        if late and (
            refused or late.issuperset(self.known_addresses) or not self._backoff.allows(self._failed_rounds + 1)
        ):
            return True
        if self.failure is not None and not refused and not late and self._shared_folder is None:
            self._outages.begin(self.failure.message)  # In a shared folder, this is how the host usually changes.
        self._failed_rounds += 1
        self._has_renewed_token = False
        self._endpoints.begin_round(without=late)
        wait_s = 0.0 if self.failure is None else self.failure.retry_after_ms / 1000
        self.retry_at = now + self._backoff.delay_s(self._failed_rounds, at_least_s=wait_s)
        return self._backoff.allows(self._failed_rounds) and not refused
