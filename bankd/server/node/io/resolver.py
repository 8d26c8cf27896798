"""Resolve host names in threads, so that a DNS server that does not answer delays nothing else.

The system's getaddrinfo cannot be cancelled, and may take half a minute. Therefore:

- Look-ups do not share threads with the disk. At most LOOKUPS_MAX names are looked up at the same time, and a further
  look-up fails immediately.
- Each name has one thread, however many tasks ask for it. When an attempt to connect gives up, its look-up continues,
  and the next attempt uses the answer. So a slow server delays a connection, but does not prevent it.
- The process ends without waiting for the threads (trio's threads are daemons).

trio calls the resolver only for names, never for numeric addresses.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

import attrs
import trio

LOOKUPS_MAX: Final = 64
ANSWER_KEPT_S: Final = 10.0  # how long an unclaimed answer waits for the next attempt

LookUp = Callable[..., list[Any]]  # as socket.getaddrinfo
Query = tuple[object, ...]  # its arguments


@attrs.define(eq=False)
class _Lookup:
    """One call of getaddrinfo. Once `ended` is set, it has either `addresses` or a `failure`."""

    ended: trio.Event = attrs.field(factory=trio.Event)
    ended_s: float = 0.0
    addresses: list[Any] = attrs.field(factory=list)
    failure: Exception | None = None


class Resolver(trio.abc.HostnameResolver):
    """A resolver for one run of trio. `look_up` may block, and is called in threads."""

    def __init__(self, look_up: LookUp) -> None:
        self._look_up = look_up
        self._lookups: dict[Query, _Lookup] = {}  # in progress, or answered and not taken yet
        self._token = trio.lowlevel.current_trio_token()

    async def getaddrinfo(
        self,
        host: bytes | None,
        port: bytes | str | int | None,
        family: int = 0,
        type: int = 0,
        proto: int = 0,
        flags: int = 0,
    ) -> list[Any]:
        """Resolve a name, as `socket.getaddrinfo` does.

        Cancellation: immediate; the look-up continues.

        Raises:
          OSError: there is no such name, or too many others are being looked up.
        """
        query = (host, port, family, type, proto, flags)
        self._forget_old_answers()
        lookup = self._lookups.get(query) or self._begin(query)
        await lookup.ended.wait()
        if self._lookups.get(query) is lookup:
            del self._lookups[query]  # the next caller starts a new look-up
        if lookup.failure is not None:
            raise lookup.failure
        return lookup.addresses

    async def getnameinfo(self, sockaddr: object, flags: int) -> tuple[str, str]:
        raise NotImplementedError("a node asks for no names of addresses")

    def _begin(self, query: Query) -> _Lookup:
        if len(self._lookups) >= LOOKUPS_MAX:
            raise OSError(f"{LOOKUPS_MAX} other names are being looked up (does the DNS server answer?)")
        lookup = _Lookup()
        # trio requires a callback for the thread's result. It has nothing to do, because `_run` reports the result.
        trio.lowlevel.start_thread_soon(partial(self._run, query, lookup), lambda _: None, name="resolver")
        self._lookups[query] = lookup
        return lookup

    def _run(self, query: Query, lookup: _Lookup) -> None:
        """Do the look-up. This runs in a thread."""
        try:
            lookup.addresses = self._look_up(*query)
        except Exception as error:
            lookup.failure = error
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(self._ended, lookup)

    def _ended(self, lookup: _Lookup) -> None:
        lookup.ended_s = trio.current_time()
        lookup.ended.set()

    def _forget_old_answers(self) -> None:
        now_s = trio.current_time()
        for query, lookup in list(self._lookups.items()):
            if lookup.ended.is_set() and now_s - lookup.ended_s > ANSWER_KEPT_S:
                del self._lookups[query]
