"""Find the rows of a file that look like recent payments, and decide whether the file was plainly paid before.

A row looks like a payment that has its source, its target and its amount. Payments under the ids of the file never
count, and neither do rows whose id is on record, because these move nothing. So an interrupted file can be sent again.

A file was plainly paid in two cases:
- The id of a row differs from that of its look-alike only in the way a number is written, as 101 and 000101 do.
- It has no ids, and repeats all payments of an earlier file, some on the same value date. Only a date in the file
  counts, and not the day of sending: a script may send equal payments several times a day. The payments of an earlier
  file are known by the common part of their computed ids, or else by their log entry.

The only I/O is to ask the ledger for single ids.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from decimal import Decimal
from functools import cached_property
from itertools import compress, count, islice
from typing import Final, NamedTuple

from bankctl.batch.computed_ids import HASH_DIGITS
from bankctl.batch.payment import Payment
from bankctl.batch.plan import Plan
from bankctl.batch.sent_before import day_of
from bankctl.batch.source.numbers import FLOAT_DIGITS_MAX
from bankd.client import Transfer, TransferRequest

ASKED_MAX: Final = 200  # lookups of an earlier file's ids; if this many payments match, the rest are assumed to
GAP_MAX: Final = 10  # Transactions and rows with ids leave gaps in the numbers. After a longer one, the file has ended.
FORMS_MAX: Final = 4  # of one id: as it is, and as three tools round it

_COMPUTED: Final = re.compile(
    rf"(?P<file>(?P<prefix>.*?)batch-(?:(?P<run>.+)-)?(?P<digest>[0-9a-f]{{{HASH_DIGITS}}}))-[0-9]+(?:#[0-9]+)?"
)
_NUMBER: Final = re.compile(r"'?\+?((?:[0-9]{1,3}(?:,[0-9]{3})+|[0-9]+)(?:\.[0-9]+)?(?:[eE]\+?[0-9]{1,2})?)(#[0-9]+)?")
_LEADING_ZEROS: Final = re.compile(r"(?<![0-9])0+(?=[0-9])")

Key = tuple[str, str, int]  # a source, a target and an amount
Ask = Callable[[str], Transfer | None]  # returns what is recorded under an id


class Lookalike(NamedTuple):
    """A row that would be sent for the first time, and the payments that look like it, the newest first."""

    payment: Payment
    row_id: str
    twins: Sequence[Transfer]


class Lookalikes:
    """Compares a file with `recent`, which has recorded transfers by their ids."""

    def __init__(self, plan: Plan, recent: Mapping[str, Transfer], ask: Ask) -> None:
        self._plan = plan
        self._recent = recent
        self._ask = ask
        self.row_ids = [
            f"{request.tx_id}#{payment.leg}" if payment.leg else str(request.tx_id)
            for payment, request in zip(plan.payments, plan.requests, strict=True)
        ]
        own = set(self.row_ids)
        self._others = [one for one in recent.values() if one.ok and one.tx_id not in own]
        self._others.sort(key=lambda one: -one.index)
        twins: defaultdict[Key, list[Transfer]] = defaultdict(list)
        for other in self._others:
            twins[key_of(other)].append(other)
        self.rows = [
            Lookalike(payment, row_id, twins[key])
            for payment, key, row_id in zip(plan.payments, map(key_of, plan.requests), self.row_ids, strict=True)
            if key in twins and row_id not in recent
        ]
        # Equal rows share one `twins` list. Deduplicate the lists by identity, so that each payment appears once.
        self.payments = [one for same in {id(row.twins): row.twins for row in self.rows}.values() for one in same]

    def find_respelled(self) -> tuple[Lookalike, Transfer] | None:
        """Return a row and a payment whose ids differ only in the way a number is written. Raises BankError."""
        named = [row for row in self.rows if row.payment.tx_id]
        if not named:
            return None
        ways = possible_forms(self.row_ids)
        earlier = {(key_of(one), form): one for one in self.payments for form in compress(forms(one.tx_id), ways)}
        pairs = ((row, earlier.get((key_of(row.twins[0]), forms(row.row_id)[0]))) for row in named)
        found = ((row, twin) for row, twin in pairs if twin is not None)
        return next(((row, twin) for row, twin in islice(found, ASKED_MAX) if self._ask(row.row_id) is None), None)

    def find_repeated_file(self, run: str | None) -> tuple[Lookalike, Transfer] | None:
        """Return a row, and its payment on the same value date in a file that this one repeats. Raises BankError.

        With `run`, only a file that was sent under the same name counts.
        """
        days = ((row, day) for row in self.rows for day in (row.payment.swapped_date, row.payment.value_date) if day)
        dated = {(key_of(row.twins[0]), day): row for row, day in days}
        files: dict[str | int, tuple[Lookalike, Transfer]] = {}
        for twin in self.payments if dated else ():
            row = dated.get((key_of(twin), day_of(twin)))
            if row and not row.payment.tx_id and (run is None or run_of(twin) == run):
                files.setdefault(file_of(twin), (row, twin))
        if not files or self._is_begun():
            return None
        return next((found for file, found in files.items() if self._repeats(file)), None)

    def find_other_use(self, run: str, id_prefix: str) -> tuple[Transfer, str] | None:
        """Return a payment that shows a conflicting use of the batch name, and its id prefix. Raises BankError.

        Under the sender's own id prefix, the conflict is a different list with the same name. `--run` records no
        marker, so only the computed ids of its payments reveal that. Under another prefix, the name may be reused, and
        the conflict is the same list, which would be paid twice. A file that was already begun under its present ids
        has no conflict.
        """
        pairs = {(row.source, row.target) for row in self._plan.requests}
        own = _COMPUTED.fullmatch(next(self._computed_ids(), ""))
        for other in self._others:
            found = _COMPUTED.fullmatch(other.tx_id) if (other.source, other.target) in pairs else None
            if found and found["run"] == run:
                is_same_list = own is not None and own["digest"] == found["digest"]
                if is_same_list or found["prefix"] == id_prefix:
                    return None if self._is_begun() else (other, found["prefix"])
        return None

    def _computed_ids(self) -> Iterator[str]:
        return (row_id for row_id, row in zip(self.row_ids, self._plan.payments, strict=True) if not row.tx_id)

    def _is_begun(self) -> bool:
        computed = [*self._computed_ids()]
        return not self._recent.keys().isdisjoint(computed) or any(self._ask(one) is not None for one in computed[:1])

    @cached_property
    def _own_keys(self) -> Counter[Key]:
        return Counter(map(key_of, self._plan.requests))

    @cached_property
    def _files(self) -> Mapping[str | int, list[Transfer]]:
        files = defaultdict(list)
        for other in self._others:
            files[file_of(other)].append(other)
        return files

    def _repeats(self, file: str | int) -> bool:
        """Whether this file has all payments of an earlier file.

        A payment that is alone in its log entry counts as a file only if this file has a single row, too.
        """
        known = self._files[file]
        keys = Counter(map(key_of, known))
        if any(number > self._own_keys[key] for key, number in keys.items()):
            return False
        if isinstance(file, int):
            return len(known) > 1 or len(self.row_ids) == 1
        for payment in self._unlisted_payments(file, known):
            keys[key := key_of(payment)] += 1
            if keys[key] > self._own_keys[key]:
                return False
        return True

    def _unlisted_payments(self, file: str, known: Collection[Transfer]) -> Iterator[Transfer]:
        """Yield the payments of an earlier file that the search did not find. Their ids count from 1."""
        known_ids = {one.tx_id for one in known}
        numbers = {int(tx_id.rpartition("-")[2].partition("#")[0]) for tx_id in known_ids}
        whole, last = {one.tx_id for one in known if not one.legs}, max(numbers)
        unknown = ((number, f"{file}-{number}") for number in count(1) if f"{file}-{number}" not in whole)
        for number, tx_id in islice(unknown, ASKED_MAX):
            if number > last + GAP_MAX:
                return
            if (first := self._ask(f"{tx_id}#1") or self._ask(tx_id)) is not None:
                last = max(last, number)
                ids = [first.tx_id, *(f"{tx_id}#{leg}" for leg in range(2, first.legs + 1))]
                found = (self._ask(one) for one in ids if one not in known_ids)
                yield from (one for one in found if one is not None and one.ok)


def key_of(payment: Transfer | TransferRequest) -> Key:
    return payment.source, payment.target, payment.amount


def file_of(payment: Transfer) -> str | int:
    """Return what identifies a payment's file: the common part of its computed id, or else its log index."""
    computed = _COMPUTED.fullmatch(payment.tx_id)
    return computed["file"] if computed else payment.index


def run_of(payment: Transfer) -> str | None:
    computed = _COMPUTED.fullmatch(payment.tx_id)
    return computed["run"] if computed else None


def possible_forms(tx_ids: Sequence[str]) -> list[bool]:
    """Return, for each position in `forms`, whether that kind of rounding may have been applied to these ids.

    A tool that rounds one long id rounds them all. So if a kind of rounding would still change some id, the file has
    not been through it. In that case 2026122700000010 is simply the next id after 2026122700000009, and must not be
    taken for its rounded form.
    """
    long = [found for tx_id in tx_ids if len(tx_id) > FLOAT_DIGITS_MAX and len(found := forms(tx_id)) > 1]
    return [all(found[place] == found[0] for found in long) for place in range(FORMS_MAX)]


def forms(tx_id: str) -> list[str]:
    """Return the id with its numbers normalized, followed by its rounded forms if it is too long for a float."""
    match = _NUMBER.fullmatch(tx_id)
    if match is None:
        return [_LEADING_ZEROS.sub("", tx_id)]
    whole, _, fraction = f"{Decimal(match[1].replace(',', '')):f}".partition(".")
    numbers = [f"{whole}.{fraction}".rstrip("0").removesuffix(".")]
    if len(whole) > FLOAT_DIGITS_MAX:  # Excel cuts the further digits off, LibreOffice rounds, and pandas has a float.
        rounded = (f"{Decimal(whole):.{FLOAT_DIGITS_MAX}g}", repr(float(whole)))
        numbers += [whole[:FLOAT_DIGITS_MAX].ljust(len(whole), "0"), *(f"{Decimal(one):.0f}" for one in rounded)]
    return [number + (match[2] or "") for number in numbers]
