"""Decide which of the instances of an embedded bank may write to their common archive. This module does no I/O.

An *instance* is one start of a node that was opened with `backup=`, and waits for the archive. The instances of a bank
*take turns* on one timeline. The one that has stored the last log object is the `Owner`, and the others are *standbys*,
which copy its log (following.py). A standby takes over with a *claim*: a log object with one no-op and a new owner,
under the name that the owner's next upload needs. So a conditional put decides, and the archive cannot fork.

The owner answers reads for LEASE_S after it has last found that name free. So its successor stores and confirms nothing
until GRACE_S after the claim, unless the owner has closed. That needs clocks that run at about the same rate, and of
which one goes on while a process is frozen.

Safety needs no more than this. The rules below send the bank to the instance that gets the writes, and keep instances
from taking it from each other in turn. `holder_of` compares the wall clocks of two machines, so a wrong clock can delay
a write's takeover, or hasten it. Reads must not disturb an owner whatever the clocks say, so they rely on `Watch`.

| the owner (`Holder`) | a standby claims for a read | for an overdue expiry      | for a new write                |
|----------------------|-----------------------------|----------------------------|--------------------------------|
| NOBODY               | yes                         | yes                        | yes                            |
| SILENT, READER       | no                          | unless its clock is ahead  | yes                            |
| ARRIVING             | no                          | later                      | later                          |
| PAYER                | no                          | unless its clock is ahead  | yes, but see `denial_of_claim` |
| KEEPER               | no                          | no                         | no                             |

Instances are ordered by their first write (`Owner.rank`). A newer one may always take the bank from an older one. An
older one is *replaced* while the newer one is the KEEPER: at first, and again once that has had to take the bank back.
In between, the older one's next write takes the bank, because the traffic may have been switched back to it.
The writes of an outbox's worker show no traffic: they claim nothing, and do not prolong a KEEPER's time (standby.py).
"""

from enum import Enum, auto
from math import inf
from typing import Final

import attrs
from fastcrc.crc32 import iscsi as crc32c

from bankd.base.text.times import rfc3339
from bankd.errors import ArchiveUnusable, BankReplaced
from bankd.shipper.notes import Tenure
from bankd.storage.archive.objects import OWNER_NAME_BYTES_MAX, Former, Owner, Point, Site
from bankd.values.backup_tickets import LEASE_S, Standing

GRACE_S: Final = 1.2 * LEASE_S
RENEW_S: Final = 30.0  # between two writes of CURRENT, which show that the owner runs
SILENT_S: Final = 65.0  # An owner without a sign for so long counts as gone.
# A platform lets the old instance finish its work for a while, which must not get it the bank back. So the new one is
# the KEEPER for this long. In case it dies meanwhile, RENEW_S and SILENT_S are shorter.
PROBATION_S: Final = 60.0
PROBATION_RENEW_S: Final = 3.0
PROBATION_SILENT_S: Final = 10.0
ARRIVING_S: Final = 10.0  # how long an instance that has claimed for a write gets to store it
SETTLING_S: Final = 3.0  # how long any new owner gets to record an overdue expiry
TURNS_S: Final = 60.0  # Two instances may take the bank from each other twice in this time.
QUIET_S: Final = 60.0  # An owner that has taken the bank back is the KEEPER until it has had no write for so long.
FORMERS: Final = 2
BLIND_S: Final = 5.0  # A standby that has not seen the archive for so long may share an outage with the owner.
AHEAD_S: Final = 5.0  # how far a standby's clock may be ahead of the store's, for it to judge that a hold is due

_NS: Final = 10**9


class Holder(Enum):
    NOBODY = auto()  # The owner has closed, was seen to be gone (`Watch`), or was an earlier start in the same folder.
    SILENT = auto()  # Its last sign is old, by this machine's clock.
    READER = auto()  # It runs, and has not paid.
    ARRIVING = auto()  # It has just claimed for a write.
    PAYER = auto()  # It runs, and has paid.
    KEEPER = auto()  # It is a payer that keeps this older instance out.


@attrs.define(eq=False)
class Watch:
    """Measures by one monotonic clock how long an owner has given no sign, although the store has worked."""

    _sign: object = None
    _since_s: float = inf
    _looked_s: float = -inf

    def note_look(self, now_s: float) -> None:
        """Note that the store has answered."""
        if now_s > self._looked_s + BLIND_S:
            self._since_s = now_s
        self._looked_s = now_s

    def is_gone(self, sign: object) -> bool:
        """Take the owner's newest sign, as of the last look, and return whether it has stayed the same for too long."""
        if sign != self._sign:
            self._sign, self._since_s = sign, self._looked_s
        return self._looked_s - self._since_s > SILENT_S


def holder_of(owner: Owner | None, end: Point, *, is_closed: bool, now_ns: int, own: Tenure) -> Holder:
    """Classify the owner of a timeline, whose `end` is that of its last log object or CURRENT."""
    if owner is None or is_closed or owner.id == own.id:
        return Holder.NOBODY
    seen_ns, called_ns = max(end.seen_ns, owner.since_ns), max(owner.called_ns, owner.since_ns)
    silent_s_max = PROBATION_SILENT_S if _is_on_probation(owner, seen_ns + int(PROBATION_SILENT_S * _NS)) else SILENT_S
    if now_ns - seen_ns > silent_s_max * _NS:
        return Holder.SILENT
    if owner.has_paid:
        keeps = _is_on_probation(owner, now_ns) or (owner.has_returned and now_ns - called_ns < QUIET_S * _NS)
        return Holder.KEEPER if keeps and 0 < own.rank < owner.rank else Holder.PAYER
    return Holder.ARRIVING if owner.wants_to_pay and now_ns - owner.since_ns < ARRIVING_S * _NS else Holder.READER


def renewal_s(owner: Owner | None, now_ns: int) -> float:
    """Return the time between two writes of CURRENT."""
    return PROBATION_RENEW_S if owner is not None and _is_on_probation(owner, now_ns) else RENEW_S


def _is_on_probation(owner: Owner, time_ns: int) -> bool:
    return bool(owner.formers) and time_ns - owner.formers[-1].until_ns < PROBATION_S * _NS


def must_claim(standing: Standing, holder: Holder) -> bool:
    """Apply the table in the module's docstring."""
    if standing is Standing.READS:
        return holder is Holder.NOBODY
    return standing in (Standing.EXPIRES, Standing.WRITES) and holder not in (Holder.ARRIVING, Holder.KEEPER)


def new_owner(
    instance: int,
    site: Site,
    now_ns: int,
    rank: int,
    *,
    after: Owner | None = None,
    is_taken: bool = False,
    wants_to_pay: bool = False,
) -> Owner:
    """Return the owner that follows `after`. `is_taken` says that this was another folder, which has not closed."""
    formers = () if after is None else after.formers
    if after is not None and is_taken and after.has_paid:
        formers = (*formers, Former(_crc_of(after.name), now_ns))[-FORMERS:]
    return Owner(instance, _name_of(site), now_ns, wants_to_pay, formers=formers, rank=rank)


def denial_of_claim(payer: Owner, site: Site, now_ns: int) -> BankReplaced | None:
    """Return why a standby must leave the bank to a payer, or None.

    A platform may restart each instance that fails because it was replaced. The new start knows nothing of that, but
    has the same host and folder.
    """
    recent = [former.name_crc for former in payer.formers if now_ns - former.until_ns < TURNS_S * _NS]
    if len(recent) < FORMERS or _crc_of(_name_of(site)) not in recent:
        return None
    return BankReplaced(
        f"two instances get writes, and have taken the bank from each other: {_described(payer)} keeps it, and this "
        f"one on {site} does not (send all writes to one instance)"
    )


def replaced_by(payer: Owner, site: Site) -> BankReplaced:
    """Return the error for the calls of an instance that is replaced."""
    return BankReplaced(
        f"{_described(payer)} has taken the bank over from this one on {site} (send the call there, a write with the "
        "same id; this instance goes on by itself if that one ends, or a minute after the traffic has left it)"
    )


def wrong_clock(ahead_s: float, site: Site) -> ArchiveUnusable:
    """Return the error for a standby whose clock is so far ahead that it would expire holds which are not due."""
    return ArchiveUnusable(
        f"the clock of {site.host} is {ahead_s:.0f} s ahead of the store's, so this instance cannot tell which holds "
        "of another one are due (set the clock that is wrong; to read anyway, use read=Stale())"
    )


def _described(owner: Owner) -> str:
    return f"the instance on {owner.name}, which has owned the archive since {rfc3339(owner.since_ns)},"


def _name_of(site: Site) -> str:
    """Shorten a long folder's path at its start, because the host and the last folders tell instances apart."""
    host = site.host.encode()[: OWNER_NAME_BYTES_MAX * 2 // 3]
    folder = site.folder.encode()[-(OWNER_NAME_BYTES_MAX - len(host) - 1) :]
    return str(Site(host.decode(errors="ignore"), folder.decode(errors="ignore")))


def _crc_of(name: str) -> int:
    return crc32c(name.encode())
