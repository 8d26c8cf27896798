"""Check, restore and prune the archive of a continuous backup. None of that needs a running bank.

    archive = Archive("s3://acme/bank")
    archive.check(max_age=timedelta(minutes=2)).ok
    archive.restore("drill")

`bankctl backup` and `bankd restore` are thin wrappers around this package. bankd/storage/archive defines the format of
an archive, and bankd/shipper uploads to it. Their `__init__.py` files, and the glossary in docs/concepts.md, define the
terms.
"""

from bankd.backup.archive import Archive
from bankd.backup.results import Checked, Contents, Pruned, Restored, TimelineInfo

__all__ = ["Archive", "Checked", "Contents", "Pruned", "Restored", "TimelineInfo"]
