"""Fetch many objects. A store far away takes long for each request, so several are made at once."""

from collections import deque
from collections.abc import Callable, Generator, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final, TypeVar

from bankd.core.ledger.filed import HistoryFile
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.history.format import content_hash
from bankd.storage.replica.jobs import run_blocking

T = TypeVar("T")
R = TypeVar("R")

REQUESTS_AT_ONCE: Final = 8


def side_by_side(call: Callable[[T], R], items: Iterable[T]) -> Generator[R, None, None]:
    """Yield the result for each item in order, while threads work on the next few."""
    threads = ThreadPoolExecutor(REQUESTS_AT_ONCE)
    try:
        started: deque[Future[R]] = deque()
        for item in items:
            started.append(threads.submit(call, item))
            if len(started) == REQUESTS_AT_ONCE:
                yield started.popleft().result()
        while started:
            yield started.popleft().result()
    finally:
        threads.shutdown(wait=False)  # After Ctrl-C, a thread may retry until the caller closes the store.


def get_history_file(catalog: Catalog, file: HistoryFile) -> bytes:
    """Return the content of a history file. Raises ArchiveDamaged."""
    name, found = objects.history_name(file), content_hash()
    content = run_blocking(catalog.get(name))
    found.update(content)
    if found.digest() != file.content_id:
        advice = "if the bank still runs, delete this object, and the next base stores it again"
        raise objects.damaged(name, f"the hash in its name, not {found.hexdigest()} ({advice})")
    return content
