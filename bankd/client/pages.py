"""Define `Page`, the base class of the results of paginated calls, such as `AccountsPage` and `TransfersPage`."""

from collections.abc import Iterator
from typing import ClassVar, Generic, TypeVar

from bankd.client.toolkit.answers import warn_of_truth

T = TypeVar("T")


class Page(Generic[T]):
    """A result that a program can iterate over, index and count, like the tuple of its items."""

    __slots__ = ()
    _ITEMS: ClassVar[str]  # the name of the field with the items

    def __iter__(self) -> Iterator[T]:
        yield from getattr(self, self._ITEMS)

    def __getitem__(self, position: int) -> T:
        items: tuple[T, ...] = getattr(self, self._ITEMS)
        return items[position]

    def __len__(self) -> int:
        return len(getattr(self, self._ITEMS))

    def __bool__(self) -> bool:
        """Return True, with a RuntimeWarning if the page is empty.

        Applications use `if page:` to test for None, so an empty page must stay true. The warning is for a caller that
        expects an empty page to be false, like an empty list.
        """
        if len(self) == 0:
            warn_of_truth("this list is empty", "`len(page)`")
        return True
