"""Remember which cluster a client speaks to, and where its members are.

The client stays with the cluster whose node answers first. It refuses a cluster with another id, and that cluster
refuses the client. So a client never resends its writes to a cluster that was restored from a backup, even if the name
is the same.

Limits: a client that is started again, or made for one call, does not remember its cluster.
"""

from typing import NamedTuple

import attrs

from bankd import __version__
from bankd.client.toolkit.options import ClientOptions
from bankd.errors import HandshakeRefused
from bankd.types import ClusterId, LogIndex
from bankd.wire.hello import Hello, PeerRole, check_hello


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
