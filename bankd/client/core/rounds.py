"""Decide whether and when a client without a connection tries the nodes again, and remember why they have failed.

A *round* tries each known node once (endpoints.py). When all have failed, the first of these cases decides:

    case                                               the waiting calls
    some are excused, and at most another bank refuses wait, and the round tries the excused nodes again
    a Hello is late, and a new round cannot help       wait for that Hello
    a node refused the client, or no try is left       fail with `failure`
    otherwise                                          wait for a new round at `retry_at`, without the late nodes

A node *refuses* the client if a retry cannot help, as with a wrong token or another cluster. But another bank may
only have taken an old address. It counts as a node that is down if that address is stray (known_cluster.py), or if more
nodes of the client's own bank answer. As many are enough, unless it is this bank with another id or name. So the client
outlasts an election, also if it has not learned the new address of a member yet.
"""

from collections.abc import Set
from math import inf
from typing import Final

import attrs

from bankd.client.core.endpoints import Endpoints
from bankd.client.retry import Backoff
from bankd.client.toolkit.options import ClientOptions
from bankd.client.toolkit.tokens import TOKEN_UNUSABLE
from bankd.errors import BankError, Code, Refusal
from bankd.wire.hello import OTHER_BANK_NUMBER, OTHER_CLUSTER_ID, RENAMED_BANK

# Another bank has other certificates, or none, so its node often fails before it can say who it is.
_OF_OTHER_BANKS: Final = ("WRONG_CLUSTER", "TLS_FAILED", "TLS_REQUIRED", "TLS_NOT_SET_UP")


class Rounds:
    """The failed tries of one connector to reach a node."""

    def __init__(self, options: ClientOptions, endpoints: Endpoints, backoff: Backoff) -> None:
        self.failure: Refusal | None = None  # why the last connection failed; None once a node has answered
        self.retry_at = -inf  # no connection is opened before this time
        self.has_renewed_token = False  # after a refusal, in this round
        self.partly_tried: set[str] = set()  # names of which some addresses have failed since the last Hello
        self._failed_rounds = 0  # in a row
        self._has_retried_refused = False  # the excused nodes beside another bank, in this round
        self._own_nodes: dict[str, str] = {}  # by each address whose last connection was greeted, and has not failed
        self._other_banks: dict[str, Refusal] = {}  # by each address whose last connection has met one
        self._known = options.known
        self._endpoints = endpoints
        self._backoff = backoff
        self._outages = options.outages
        self._is_shared_folder = options.shared_folder is not None

    @property
    def allows_second_try(self) -> bool:
        return self._backoff.allows(1)

    @property
    def _is_refused(self) -> bool:
        return self.failure is not None and not self.failure.retryable

    @property
    def _may_be_restored(self) -> bool:
        """Whether one of the other banks is the client's own, with another cluster id or name."""
        return any(OTHER_CLUSTER_ID in one.message or RENAMED_BANK in one.message for one in self._other_banks.values())

    def greeted(self, address: str, node_id: str) -> None:
        """Start the count again, because a node has sent its Hello."""
        self._failed_rounds = 0
        self.has_renewed_token = self._has_retried_refused = False
        self.partly_tried.clear()
        self._own_nodes[address] = node_id
        self._other_banks.pop(address, None)
        if self.failure is not None and self._is_outnumbered(self.failure):
            self.failure = _as_down(self.failure.message)

    def note_failure(self, address: str, failure: Refusal) -> None:
        """Record why a connection has failed.

        An earlier refusal is kept, because it explains more, unless a former host of a shared folder may have sent it.
        """
        self._own_nodes.pop(address, None)
        self._other_banks.pop(address, None)
        if failure.reason in _OF_OTHER_BANKS:
            self._other_banks[address] = failure
            if self._is_stray(address, failure) or self._is_outnumbered(failure):
                failure = _as_down(failure.message)
        elif failure.reason == "NO_ENDPOINT" and self._other_banks:  # The bank may have been replaced after all.
            failure = _as_down(f"{failure.message}; {next(iter(self._other_banks.values())).message}")
        if not self._is_refused or self._is_shared_folder:
            self.failure = failure

    def _is_stray(self, address: str, failure: Refusal) -> bool:
        if OTHER_CLUSTER_ID in failure.message:  # It may be this bank, restored at the address of a standby.
            return False
        is_stranger = OTHER_BANK_NUMBER in failure.message and not self._known.was_own(address)
        return is_stranger or self._known.is_stray(address)

    def _is_outnumbered(self, failure: Refusal) -> bool:
        """A removed member is never tried again, and does not count. Nor does a stranger at an unused address."""
        own = {node for address, node in self._own_nodes.items() if address in self._endpoints.known}
        # Only another number shows that it is not this bank, restored or recovered, beside an old machine.
        strangers = {address for address, one in self._other_banks.items() if OTHER_BANK_NUMBER in one.message}
        others = sum(address not in strangers or self._known.was_own(address) for address in self._other_banks)
        wins_tie = bool(own) and not self._may_be_restored
        return failure.reason in _OF_OTHER_BANKS and len(own) + wins_tie > others

    def note_token(self, failure: Refusal | None) -> None:
        """Record why the program's function gave no token. None means that it has given one."""
        if failure is not None or (self.failure is not None and self.failure.reason == TOKEN_UNUSABLE):
            self.failure = failure

    def retry_excused(self) -> bool:
        """Allow the excused nodes to be tried again in this round. Return whether there are any."""
        if self.failure is not None and self._is_refused:
            if self.failure.reason not in _OF_OTHER_BANKS or self._may_be_restored or self._has_retried_refused:
                return False
            self._has_retried_refused = True  # A lookup that hangs is excused each time.
        return self._endpoints.retry_excused()

    def with_other_bank(self, error: BankError) -> BankError:
        """Add to an error for want of a leader what a node has said that counted as down. It may be the cause."""
        if error.reason != "NO_LEADER" or not self._other_banks:
            return error
        message = f"{error.refusal.message}; {next(iter(self._other_banks.values())).message}"
        return type(error)(attrs.evolve(error.refusal, message=message))

    def end(self, late: Set[str], now: float) -> bool:
        """End a round in which every node has failed, or is `late` with its Hello. Return whether calls should wait."""
        if late and not self._is_new_round_useful(late):
            return True
        if self.failure is not None and not self._is_refused and not late and not self._is_shared_folder:
            self._outages.begin(self.failure.message)  # In a shared folder, this is how the host usually changes.
        self._failed_rounds += 1
        self.has_renewed_token = self._has_retried_refused = False
        self._endpoints.begin_round(without=late)
        wait_s = 0.0 if self.failure is None else self.failure.retry_after_ms / 1000
        self.retry_at = now + self._backoff.delay_s(self._failed_rounds, at_least_s=wait_s)
        return self._backoff.allows(self._failed_rounds) and not self._is_refused

    def _is_new_round_useful(self, late: Set[str]) -> bool:
        has_other_node = any(address not in late for address in self._endpoints.known)
        return has_other_node and not self._is_refused and self._backoff.allows(self._failed_rounds + 1)


def _as_down(message: str) -> Refusal:
    return Refusal(Code.UNAVAILABLE, "NO_ENDPOINT", message, retryable=True)
