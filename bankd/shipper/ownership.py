"""Decide which of the instances of an embedded bank may write to their common archive. This module does no I/O.

An *instance* is one start of a node that was opened with `backup=`, and waits for the archive. The instances of a bank
*take turns* on one timeline. The one that has stored the last log object is the `Owner`, and the others are *standbys*,
which copy its log (following.py). A standby takes over with a *claim*: a log object with one no-op and a new owner,
under the name that the owner's next upload needs. So a conditional put decides, and the archive cannot fork.

The owner answers reads for LEASE_S after it has last found that name free. So its successor stores and confirms nothing
until GRACE_S after the claim, unless the owner has closed. That needs clocks that run at about the same rate, and of
which one goes on while a process is frozen.

Safety needs no more than this. The rules below only keep instances from taking the bank from each other in turn. They
compare the wall clocks of two machines, so a wrong clock can delay a takeover, or cause one that is not needed.

| the owner (`Holder`) | a standby claims for a read | for an overdue expiry | for a new write                |
|----------------------|-----------------------------|-----------------------|--------------------------------|
| NOBODY               | yes                         | yes                   | yes                            |
| READER               | no                          | yes                   | yes                            |
| ARRIVING             | no                          | later                 | later                          |
| PAYER                | no                          | yes                   | yes, but see `denial_of_claim` |

An instance that has paid, and finds that another one is the PAYER, is *replaced* for as long as that stays so.
"""

from enum import Enum, auto
from typing import Final

from fastcrc.crc32 import iscsi as crc32c

from bankd.base.text.times import rfc3339
from bankd.errors import BankReplaced
from bankd.shipper.notes import Tenure
from bankd.storage.archive.objects import OWNER_NAME_BYTES_MAX, Former, Owner, Site
from bankd.values.backup_tickets import LEASE_S, Standing

GRACE_S: Final = 1.2 * LEASE_S
RENEW_S: Final = 30.0  # between two writes of CURRENT, which show that the owner runs
SILENT_S: Final = 65.0  # An owner without a sign for so long counts as gone.
# A deploy is most likely to fail soon. So for PROBATION_S after a takeover, these two times are shorter.
PROBATION_S: Final = 300.0
PROBATION_RENEW_S: Final = 3.0
PROBATION_SILENT_S: Final = 10.0
ARRIVING_S: Final = 10.0  # how long an instance that has claimed for a write gets to store it
SETTLING_S: Final = 3.0  # how long any new owner gets to record an overdue expiry
TURNS_S: Final = 60.0  # Two instances may take the bank from each other twice in this time.
FORMERS: Final = 2

_NS: Final = 10**9


class Holder(Enum):
    NOBODY = auto()  # The owner has closed, is gone, or was an earlier start in the same folder.
    READER = auto()  # It runs, and has not paid.
    ARRIVING = auto()  # It has just claimed for a write.
    PAYER = auto()  # It runs, and has paid.


def holder_of(owner: Owner | None, *, is_closed: bool, seen_ns: int, now_ns: int, own: Tenure) -> Holder:
    """Classify the owner of a timeline. `seen_ns` is the time of its last log object or CURRENT."""
    if owner is None or is_closed or owner.id == own.id:
        return Holder.NOBODY
    seen_ns = max(seen_ns, owner.since_ns)
    silent_s_max = PROBATION_SILENT_S if _is_on_probation(owner, seen_ns + int(PROBATION_SILENT_S * _NS)) else SILENT_S
    if now_ns - seen_ns > silent_s_max * _NS:
        return Holder.NOBODY
    if owner.has_paid:
        return Holder.PAYER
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
    return standing in (Standing.EXPIRES, Standing.WRITES) and holder is not Holder.ARRIVING


def new_owner(
    instance: int,
    site: Site,
    now_ns: int,
    *,
    after: Owner | None = None,
    is_taken: bool = False,
    wants_to_pay: bool = False,
) -> Owner:
    """Return the owner that follows `after`. `is_taken` says that this was another folder, which has not closed."""
    formers = () if after is None else after.formers
    if after is not None and is_taken and after.has_paid:
        formers = (*formers, Former(_crc_of(after.name), now_ns))[-FORMERS:]
    return Owner(instance, _name_of(site), now_ns, wants_to_pay, formers=formers)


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
        "same id; this instance goes on by itself if that one ends)"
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
