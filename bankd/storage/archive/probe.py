"""Test the store of a backup archive, so that a wrong store fails before the bank takes payments.

The test makes each kind of request that the shipper will need.
"""

from typing import Final

from bankd.errors import ArchiveUnusable
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import PROBE, ObjectMissing
from bankd.storage.replica.jobs import Work

_CONTENT: Final = b"bank-cluster tests here that nothing is overwritten\n"
_NEVER_STORED: Final = f"{PROBE}-ABSENT"


def probe(catalog: Catalog) -> Work[None]:
    """Raise ArchiveUnusable if a shipper cannot work with the store. Call `Catalog.bank` first, which tries a listing.

    The PROBE object is left in the store, because a shipper may lack the permission to delete.
    """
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
    # Also ask for a missing object: S3 answers 403 instead of 404 if the credentials may not list its name.
    if stored != _CONTENT or (yield from catalog.has(_NEVER_STORED)):
        raise ArchiveUnusable(f"{location} does not return what was stored (check AWS_ENDPOINT_URL, and any cache)")
