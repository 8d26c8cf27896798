"""Set up each new connection: its TLS, the token in its Hello, and its head start.

connector.py chooses the address, and the driver opens the socket.

Rules
- Each connection asks for the client's access token again, because the application may supply it through a callback.
- Without TLS, a token is sent only to this machine, whatever addresses the nodes report.
- A connection has a *head start*: the time to get its node's Hello before the next node is tried, too. With a short
  timeout, the head start is shorter. Otherwise a new client would spend its whole call on a frozen first node.
- An address that is probably out of reach gets the shortest head start, so it hardly delays a failover.
- A survey (survey.py) dials all nodes at once. There the head start only delays the next IP address of the same host.
"""

from typing import Final

import attrs

from bankd.base.text.address import is_loopback
from bankd.client.core.connection import CONNECT_S_MAX, Connection, ConnectionState
from bankd.client.toolkit.options import ClientOptions
from bankd.errors import Code, NotAllowed, Refusal

HEAD_START_SHARE: Final = 0.25  # of a call's timeout; two frozen nodes then leave half of it
HEAD_START_S_MIN: Final = 0.04
SURVEY_HEAD_START_S_MAX: Final = 0.25  # leaves time for a host's other addresses before the survey ends


class Dialer:
    """Makes the `Connection` objects of one connector. With `traced` they send the traces of calls."""

    def __init__(self, options: ClientOptions, *, traced: bool) -> None:
        self.timeout_s = options.timeout_s  # of the latest call
        self._token = options.token
        self._caller_role, self._caller_name = options.caller_role, options.caller_name
        self._credentials = options.credentials  # for TLS; None without it
        self._outages = options.outages
        self._known = options.known  # what the client knows about its cluster, including the Hello to send
        self._traced = traced

    def may_dial(self, address: str) -> bool:
        """Return False if the token would leave this machine in plain text."""
        return not self._token or self._credentials is not None or is_loopback(address)

    def fetch_token(self) -> Refusal | None:
        """Refresh the token that `greet` will send. Return why the token callback has failed, or None."""
        try:
            self._token()
        except NotAllowed as error:
            return error.refusal
        return None

    def may_renew_token(self, refusal: Refusal) -> bool:
        """Return whether a node has refused the token, and the token callback may have a newer one."""
        return refusal.code is Code.UNAUTHENTICATED and self._token.is_renewable

    def dial(
        self, address: str, now: float, *, is_out_of_reach: bool, resumes_lookup: bool, is_for_survey: bool
    ) -> Connection:
        """Return a connection for the driver to open.

        With `resumes_lookup`, the driver tries the host's next IP address instead of resolving the name again.
        """
        tls = None if self._credentials is None else self._credentials.dial(self._known.hello.cluster)
        head_start_s_max = SURVEY_HEAD_START_S_MAX if is_for_survey else CONNECT_S_MAX
        head_start_s = min(max(self.timeout_s * HEAD_START_SHARE, HEAD_START_S_MIN), head_start_s_max)
        if is_out_of_reach:
            head_start_s = HEAD_START_S_MIN
        connection = Connection(address, now, tls, traced=self._traced, head_start_s=head_start_s)
        connection.resumes_lookup = resumes_lookup
        # If this count rises later, another connection has found the node unresponsive (outages.py).
        connection.silences_before = self._outages.silences.get(address, 0)
        return connection

    def greet(self, connection: Connection) -> None:
        """Queue the client's Hello on a connection that the driver has opened."""
        if connection.state is not ConnectionState.CLOSED:
            hello = attrs.evolve(self._known.hello, caller_role=self._caller_role, caller_name=self._caller_name)
            connection.send_hello(attrs.evolve(hello, credentials=self._token.text.encode()))
