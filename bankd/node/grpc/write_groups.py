"""Let the writes of many gRPC callers share few log entries.

Writes that arrive together are a group. While GROUPS_MAX groups wait for their answers, further writes are held, and
become the next group. A lone caller never waits for others.
"""

from collections import OrderedDict
from typing import Final

from bankd.node.grpc.call import Group, RetriedCall

GROUPS_MAX: Final = 2  # one is on its way to the followers while the leader writes another
GROUP_WRITES_MAX: Final = 256  # held writes join a group only up to this size


class WriteGroups:
    def __init__(self) -> None:
        self.next = Group()  # the node gets it with the next submit
        self.held: OrderedDict[RetriedCall, None] = OrderedDict()  # the oldest first
        self._waiting = 0  # groups that wait for answers

    @property
    def must_hold(self) -> bool:
        """Whether a new write has to wait."""
        return bool(self.held) or self._waiting >= GROUPS_MAX

    @property
    def can_release(self) -> bool:
        """Whether a write that is held may join the next group."""
        return bool(self.held) and self._waiting < GROUPS_MAX and self.next.count < GROUP_WRITES_MAX

    def join(self, call: RetriedCall) -> None:
        call.group = self.next
        self.next.count += 1

    def close_next(self) -> None:
        """Note that the node gets the next group now. That group must not be empty."""
        self._waiting += 1
        self.next = Group()

    def leave(self, call: RetriedCall) -> bool:
        """Remove a call that was answered or given up. Return whether that makes room for writes that are held."""
        group, call.group = call.group, None
        if group is None:
            return False
        group.count -= 1
        if group.count or group is self.next:
            return False
        self._waiting -= 1
        return bool(self.held)
