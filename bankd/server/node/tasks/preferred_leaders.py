"""Hand the leadership to one of `raft.preferred_leaders`. core/raft/preference.py decides when."""

import logging
from typing import Final

import trio

from bankd.base.config.settings import RaftSection
from bankd.core.raft.preference import LeaderPreference
from bankd.server.node.replica_driver.node import Node
from bankd.server.node.tasks.resource_watch import members_unfit_to_lead
from bankd.types import NodeId

log = logging.getLogger("bankd.node.preferred_leaders")

# A follower counts as keeping up if it acknowledges entries within one check interval. A leadership transfer needs
# about three such round trips, and must finish within an election timeout.
CHECKS_PER_ELECTION_TIMEOUT: Final = 4


async def keep_preferred_leader(settings: RaftSection, node: Node) -> None:
    """Run until the node shuts down. Also warn once about each listed name that is not a member."""
    raft = node.replica.raft
    preferred = settings.preferred_leaders
    # A node that is preferred itself gets no candidates, and so never hands over.
    preference = LeaderPreference(raft, () if raft.node_id in preferred else preferred)
    warned: set[NodeId] = set()
    while not node.draining:
        if node.has_caught_up:  # Until then, its list of members may be old.
            unknown = set(preferred) - raft.configuration.members
            for name in sorted(unknown - warned):
                why = "raft.preferred_leaders names a node that is no member (unless it is rejoining, correct the list)"
                log.warning("preferred_leader_unknown node=%s name=%s why=%r", raft.node_id, name, why)
            warned = unknown
        failures_before = preference.failures
        target = preference.check(trio.current_time(), members_unfit_to_lead(node))
        if preference.failures > failures_before:
            log.info("preferred_leader_backoff node=%s wait_s=%.0f", raft.node_id, preference.wait_s)
        if target is not None:
            log.info("preferred_leader_handover node=%s target=%s", raft.node_id, target)
            await node.transfer_leadership(settings.election_timeout_s, target)
        await trio.sleep(settings.election_timeout_s / CHECKS_PER_ELECTION_TIMEOUT)
