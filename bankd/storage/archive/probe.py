"""Test the store of a backup archive, so that a wrong store fails before the bank takes payments.

The test makes each kind of request that the shipper will need. It also races conditional puts. Some stores check
If-None-Match when a put arrives, and store the object a moment later, without a lock. Two puts that overlap then both
succeed, and the seal of a new bank can overwrite a payment that the old bank has acknowledged.

A race can miss that fault, and shippers and platforms retry until a start succeeds. So a store that has failed once
gets the object RACE_FAILED, and stays refused until an operator deletes that object.
"""

import time
from contextlib import suppress
from secrets import token_hex
from typing import Final

from bankd.errors import ArchiveUnreachable, ArchiveUnusable
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.folder_store import FolderStore
from bankd.storage.archive.objects import PROBE, RACE_FAILED, RACES, ObjectMissing
from bankd.storage.archive.together import together
from bankd.storage.replica.jobs import Work

RACES_PER_PROBE: Final = 3  # The first one opens the connections, so the puts of the others arrive closer together.
RACERS: Final = 8  # as many as fetching.py sends at once
# Deleting an object during its race would let a second put win. So a prune leaves it for longer than clocks differ.
RACE_KEPT_S: Final = 7 * 24 * 3600

_CONTENT: Final = b"bank-cluster tests here that nothing is overwritten\n"


def probe(catalog: Catalog) -> Work[None]:
    """Raise ArchiveUnusable if a shipper cannot work with the store. Call `Catalog.bank` first, which tries a listing.

    Drive it with `run_requests` or `take_step` (fetching.py), or the puts of a race do not overlap.

    The PROBE object is left in the store. So are the objects of the races, if the shipper may not delete.
    """
    # This usually asks for a missing object, which is a test, too: S3 answers 403 instead of 404 if the credentials may
    # not list the name.
    if (yield from catalog.has(RACE_FAILED)):
        raise _not_atomic(catalog)
    yield from _try_each_request(catalog)
    # A folder has no connections to open, and each of its puts costs two syncs.
    races = 1 if isinstance(catalog.store, FolderStore) else RACES_PER_PROBE
    names = [f"{RACES}/{int(time.time())}-{token_hex(16)}" for _ in range(races)]
    is_atomic = yield from _race(catalog, names)
    with suppress(ArchiveUnreachable, ArchiveUnusable):
        yield from together(*map(catalog.delete, names))
    if not is_atomic:
        yield from catalog.replace(RACE_FAILED, b"two conditional puts of one name have both succeeded here\n")
        raise _not_atomic(catalog)


def read_clock(catalog: Catalog) -> Work[int]:
    """Return the store's time in ns since 1970. S3 rounds it down to a second."""
    yield from catalog.replace(PROBE, _CONTENT)
    return (yield from catalog.stored_ns(PROBE))


def leftovers(catalog: Catalog, now_s: float) -> Work[list[str]]:
    """Return the old objects of races that their shippers could not delete."""
    times = {name: name.partition("-")[0] for name in (yield from catalog.names(RACES))}
    return [f"{RACES}/{name}" for name, at in times.items() if at.isdecimal() and int(at) < now_s - RACE_KEPT_S]


def _try_each_request(catalog: Catalog) -> Work[None]:
    location = catalog.store.location
    # `create` must refuse a name that exists, so it cannot succeed twice.
    if (yield from catalog.create(PROBE, _CONTENT)) and (yield from catalog.create(PROBE, _CONTENT)):
        raise ArchiveUnusable(
            f"{location} ignores If-None-Match, so one history could overwrite another "
            "(use a store with conditional writes, or a folder)"
        )
    # A bucket policy may allow only conditional puts, but the shipper must overwrite its progress marker, CURRENT.
    yield from catalog.replace(PROBE, _CONTENT)
    try:
        stored = yield from catalog.get(PROBE, len(_CONTENT) + 1)  # With KMS, reading needs its own permission.
    except ObjectMissing:
        stored = None
    if stored != _CONTENT:
        raise ArchiveUnusable(f"{location} does not return what was stored (check AWS_ENDPOINT_URL, and any cache)")


def _race(catalog: Catalog, names: list[str]) -> Work[bool]:
    """Send several puts of each new name at once. Return False if the store says that two have created one name.

    A put that fails is no winner: a sound store may answer the losers with 409 or 429, and the winner's response may
    get lost. Raises ArchiveUnreachable only if all puts fail, because the races have then shown nothing.
    """
    failures: list[ArchiveUnreachable] = []

    def put(name: str, racer: int) -> Work[bool]:
        try:  # The bodies differ, so that the store cannot take one put for a retry of another.
            return (yield from catalog.create(name, b"racer %d\n" % racer))
        except ArchiveUnreachable as error:
            failures.append(error)
            return False

    for name in names:
        wins = yield from together(*[put(name, racer) for racer in range(RACERS)])
        if sum(wins) > 1:
            return False
    if len(failures) == len(names) * RACERS:
        raise failures[-1]
    return True


def _not_atomic(catalog: Catalog) -> ArchiveUnusable:
    location = catalog.store.location
    return ArchiveUnusable(
        f"{location} has let two overlapping puts with If-None-Match both succeed, so it can overwrite an acknowledged "
        f"payment (upgrade the store, or move the archive to another store or a folder; then delete {RACE_FAILED} in "
        "the archive)"
    )
