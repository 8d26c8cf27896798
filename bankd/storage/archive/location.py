"""Open the store of a backup archive from the name that a user gives: a folder, or a URL such as s3://acme/bank."""

import os
import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final

from bankd.base.extras import install_command
from bankd.errors import ArchiveUnusable
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.folder_store import FolderStore
from bankd.storage.archive.objects import BANK, PROBE, TIMELINES
from bankd.storage.archive.store import Patience, Store

PREFIX_BYTES_MAX: Final = 900  # S3 allows 1,024 for a whole name.

# The start of anything that was meant as a URL: stray spaces or quotes, and then a scheme with ":/", or just "s3:". One
# slash is enough, because a Path drops the second. A scheme has at least two characters, so "C:/" is a folder.
_SCHEME: Final = re.compile(r"""[\s"']*([A-Za-z][A-Za-z0-9+.-]+:/|[Ss]3:)""")
# A valid URL: "s3://" in either case, the bucket, a prefix of any number of "/segment" parts, and an optional final
# slash. A segment has no "?", "#", "@" or control character.
_S3_URL: Final = re.compile(r"(?i:s3)://(?P<bucket>[A-Za-z0-9._-]{3,255})(?P<prefix>(/[^/?#@\x00-\x1f]+)*)/?")
# What an unset or unexpanded variable leaves behind, such as $ARCHIVE, %ARCHIVE%, {{ archive }} or None.
_UNEXPANDED: Final = re.compile(r"\$[{(A-Za-z_]|%\w+%|\{\{|^(None|null|undefined)$")


def is_archive(location: str) -> bool:
    """Return whether `location` names an archive, as opposed to a backup file or a folder of backup files."""
    return _is_url(location) or any(os.path.exists(Path(location, name)) for name in (BANK, PROBE, TIMELINES))


@contextmanager
def open_catalog(location: str, patience: Patience | None = None) -> Iterator[Catalog]:
    """Yield the catalog of an archive, and close its store afterwards. Raises as `open_store` does."""
    with closing(open_store(location, patience=patience)) as store:
        yield Catalog(store)


def open_store(location: str, *, outside_of: Path | str | None = None, patience: Patience | None = None) -> Store:
    """Return the store, without contacting it.

    `outside_of` is the bank's own folder, inside which an archive is refused. `patience` extends the retries during an
    S3 outage.

    Raises ArchiveUnusable if the name is not valid.
    """
    if not location or (_UNEXPANDED.search(location) and not os.path.exists(location)):
        raise ArchiveUnusable("the name of the archive is empty, or has a variable that was not expanded (correct it)")
    if _is_url(location):
        return _open_bucket(location, patience)
    return FolderStore(Path(os.path.expanduser(location)).absolute(), None if outside_of is None else Path(outside_of))


def _open_bucket(location: str, patience: Patience | None) -> Store:
    url = _S3_URL.fullmatch(location.strip())
    if url is None or {".", ".."} & set(url["prefix"].split("/")):
        raise ArchiveUnusable(  # The message omits the URL, which may contain credentials.
            "the URL of the archive is not of the form s3://BUCKET/PREFIX "
            "(keys and the endpoint belong in AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL)"
        )
    if len(os.fsencode(url["prefix"])) > PREFIX_BYTES_MAX:
        raise ArchiveUnusable(f"the prefix in the archive's URL has more than {PREFIX_BYTES_MAX} bytes (shorten it)")
    try:
        from bankd.storage.archive.s3_store import S3Store
    except ModuleNotFoundError as error:
        if error.name != "boto3":
            raise
        raise ArchiveUnusable(f"an archive on S3 needs the package boto3 ({install_command('s3')})") from None
    return S3Store(url["bucket"], url["prefix"].lstrip("/"), patience)


def _is_url(location: str) -> bool:
    return bool(_SCHEME.match(location)) and not os.path.exists(location)
