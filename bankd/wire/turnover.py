"""Validate a question for the turnover of a period (K51), in a client before it is sent and in the node."""

from collections import Counter
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

import attrs

from bankd.core.days import DAY_NS, ended_everywhere_ns, is_day
from bankd.core.ledger.queries import TURNOVER_CHANGES_MAX, AccountGroup, Boundary, GetTurnover
from bankd.core.ledger.reads.patterns import WILDCARDS_MAX, is_wildcard
from bankd.core.ledger.validation import texts_well_formed, validate_time
from bankd.errors import Code, Refusal
from bankd.pb import ledger_pb2
from bankd.types import ID_BYTES_MAX
from bankd.wire.methods import NO_FEATURES, Feature
from bankd.wire.reads import Read, decode_read_mode, needed_mode

PATTERNS_MAX: Final = 5_000  # in all groups together; also the most groups
NAME_BYTES_MAX: Final = 256
PARTS_MAX: Final = 366  # of a period that is split: the days of a year
LAST_DAY: Final = "2554-07-22"  # No later day begins, in any time zone, at a time that fits into 64 bits.

TOO_MANY_CHANGES: Final = Refusal(
    Code.INVALID_ARGUMENT,
    "TURNOVER_TOO_LARGE",
    f"a turnover has at most {TURNOVER_CHANGES_MAX} changes, one for each group, currency and part of the period "
    "(ask for a shorter period)",
)


def check_groups(_name: str, groups: Sequence[AccountGroup]) -> Refusal | None:
    wildcards = [one for group in groups for one in group.wildcards]
    patterns = [one for group in groups for one in group.patterns] + wildcards
    why = _fault_of_groups([group.name for group in groups], patterns) or _fault_of_wildcards(wildcards)
    return Refusal(Code.INVALID_ARGUMENT, "GROUPS_INVALID", why) if why else None


def _fault_of_groups(names: Sequence[str], patterns: Sequence[str]) -> str:
    for what, texts, bytes_max in (("name", names, NAME_BYTES_MAX), ("pattern", patterns, ID_BYTES_MAX + 1)):
        if len(texts) > PATTERNS_MAX:
            return f"the groups have at most {PATTERNS_MAX} {what}s, not {len(texts)}"
        if not (all(texts) and texts_well_formed(texts, bytes_max)):
            wrong = next(one for one in texts if not (one and texts_well_formed((one,), bytes_max)))
            return f"a {what} of a group has 1 to {bytes_max} bytes and no control characters, unlike {wrong[:40]!r}"
        if len(set(texts)) < len(texts):
            return f"the {what} {Counter(texts).most_common(1)[0][0]!r} is in the groups more than once"
    return ""


def _fault_of_wildcards(wildcards: Sequence[str]) -> str:
    if len(wildcards) > WILDCARDS_MAX:
        return f"the groups have at most {WILDCARDS_MAX} wildcards, not {len(wildcards)}"
    for one in wildcards:
        if not is_wildcard(one):
            return f"a wildcard has a * between two colons, and elsewhere only at its end, unlike {one!r}"
    return ""


def features_of_groups(query: GetTurnover) -> Feature:
    return Feature.WILDCARDS if any(group.wildcards for group in query.groups) else NO_FEATURES


def check_together(query: GetTurnover) -> Refusal | None:
    """Return why the fields of this query do not fit each other, or None."""
    if why := _fault_of_page(query):
        return Refusal(Code.INVALID_ARGUMENT, "GROUPS_INVALID", why)
    boundaries = [one for one in (query.since, *query.splits, query.until) if one is not None]
    if why := _fault_of_period(query, boundaries):
        return Refusal(Code.INVALID_ARGUMENT, "PERIOD_INVALID", why)
    return None


def _fault_of_page(query: GetTurnover) -> str:
    if query.group is not None and not query.groups:
        return "group names one of the groups, and there are none"
    if query.group and query.group not in [group.name for group in query.groups]:
        return f"no group has the name {query.group[:NAME_BYTES_MAX]!r}"
    if query.splits and not query.lists_groups:
        return "only the lines of groups have changes, so splits need groups, and no group"
    if query.lists_groups and query.after and not (query.after.isascii() and query.after.isdigit()):
        return f"with groups, after must be the next_after of the last page, not {query.after!r}"
    return ""


def _fault_of_period(query: GetTurnover, boundaries: Sequence[Boundary]) -> str:
    if len(query.splits) >= PARTS_MAX:
        return f"a period has at most {PARTS_MAX} parts, not {len(query.splits) + 1}"
    for one in boundaries:
        if (refusal := validate_time("time_ns", one.time_ns)) is not None:
            return refusal.message
        if (one.date or query.by_value_date) and not is_day(one.date):
            return f"a boundary needs a date such as 2026-12-01, not {one.date[:40]!r}"
        # A day begins 12 to 60 hours before it has ended everywhere, and the boundary may be a day before that.
        if one.date and not 0 < ended_everywhere_ns(one.date) - one.time_ns < 4 * DAY_NS:
            return f"in no time zone is {one.date} the first day that begins at or after time_ns {one.time_ns}"
    for one, later in pairwise(boundaries):
        if one.time_ns > later.time_ns or (query.by_value_date and one.date > later.date):
            return "since, splits and until must be in the order of time"
    return ""


def complete_get_turnover(query: GetTurnover, request: ledger_pb2.GetTurnoverRequest) -> Read | Refusal:
    if query.until is not None and is_day(query.until.date) and query.until.date > LAST_DAY:
        query = attrs.evolve(query, until=None)  # A far end such as 9999-12-31 means no end, whatever its time is.
    mode = needed_mode(decode_read_mode(request.read), query.at_index, is_slow=True)
    return check_together(query) or Read(query, mode)
