"""The console's search box. It tries each meaning of a text: 1042 may be an account, an id, a reference or an amount.

Each `read_as_...` method searches for one interpretation, and adds its results to the page as `Section`s.

A *name* is a colon-separated part of an account id, such as `ann` in `wallet:ann:paid`. Its *owner* is the id up to
that part, here `wallet:ann:`. Each search may use a fraction of the page's search time (`time_share`), so it can end
unfinished.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import date
from itertools import product
from typing import Final

import attrs
from starlette.datastructures import QueryParams

from bankd.base.text.currency_signs import is_known_sign, split_signs
from bankd.client import Account, Payment, PaymentState
from bankd.errors import InvalidArgument, NotAllowed
from bankd.types import ID_BYTES_MAX, OPENING_ACCOUNT
from bankd.web.console import notation
from bankd.web.console.amounts import Amount, names_currency
from bankd.web.console.days import split_day
from bankd.web.console.filters import read_filter, read_label, without_punctuation
from bankd.web.console.finding import ROWS, Found, find_accounts, find_named, has_name, owner_of
from bankd.web.console.lists import PREVIEW_ROWS
from bankd.web.console.page import Values, Visit
from bankd.web.console.payment import hidden_wholes
from bankd.web.console.payment_list import find_payments

SEARCH_CHARS_MAX: Final = 1000  # No id, reference or label is as long.
SHARE: Final = 0.15  # the fraction of the page's search time that one search gets by default
EXACT_SHARE: Final = 0.5  # With this much time, a search by reference or label may cover the whole history.
TOTALS_SHARE: Final = 0.75  # A search by a payment's total is slow, because the client must add up the legs itself.

# The states of payments that a word asks for, as in `lena refused`.
_OUTCOMES_BY_WORD: Final = {
    **dict.fromkeys(("refused", "declined", "rejected", "failed"), (PaymentState.REFUSED,)),
    **dict.fromkeys(("held", "pending"), (PaymentState.HELD,)),
    "released": (PaymentState.RELEASED,),
    "expired": (PaymentState.EXPIRED,),
    "refunded": (PaymentState.REFUNDED, PaymentState.PARTLY_REFUNDED),
    "refund": (PaymentState.REFUND,),
}
# Words that select nothing, as in `ann was charged 21.60`. A customer who was "charged" may have seen only a hold.
_FILLER: Final = re.compile(r"charged?|paid|payment|spent|debited|captured|twice|was|were")
_FILLER_OR_NAME: Final = re.compile(r"got|is|an?|the|at|by|for|from|of|on|to")  # A customer may be called An or To.
_COMMA_BEFORE_NUMBER: Final = re.compile(r"(?<=[^\W\d]),(?=\d)")  # as in `ann,21.60`

# These two patterns only decide whether to show a hint for text that could not be parsed.
#
# An amount has one of two forms. It is a word that starts with a digit, perhaps after symbols such as $, but not with
# the eight hex digits of a UUID. Or it has a point or a comma between two digits.
_LOOKS_LIKE_AMOUNT: Final = re.compile(r"(?:\A|\s)\W*\d(?![0-9a-fA-F]{7})|\d[.,]\d")
# A date is a word about time, or a day of one or two digits followed by a month as a number or as an abbreviation.
_LOOKS_LIKE_DATE: Final = re.compile(
    r"\b(?:last|ago|week|weekend|month|morning|evening|mon|tue|wed|thu|fri|sat|sun"
    r"|january|february|march|april|may|june|july|august|september|october|november|december)\b"
    r"|(?<![\w.,])\d\d?(?:[./]\d\d?[./]| (?:jan|feb|mar|apr|jun|jul|aug|sep|oct|nov|dec)\b)",  # 31.12. or 31 Dec
    re.IGNORECASE,
)


@attrs.frozen
class Section:
    """The results of one interpretation of the search text. The list continues at the page `path` with `query`."""

    heading: str
    path: str
    query: Mapping[str, str]
    found: Found[Account] | Found[Payment]
    prefixes: Sequence[str] = ()  # The results link to the page of each of these account prefixes.
    is_whole: bool = False  # The rows are whole payments, and not the lines of the account or prefix in `query`.


async def search(visit: Visit) -> Values:
    """Return the values for the page of results of the search text `q`."""
    text = visit.text("q").strip()
    if len(text) > SEARCH_CHARS_MAX:
        raise ValueError(f"a search has at most {SEARCH_CHARS_MAX:,} characters")
    results = _Results(visit)
    if text:
        await results.read_as_identifier(text)
        await results.read_as_description(text)
        await results.read_as_sentence(text)
    return {
        "text": text,
        "sections": [section for section in results.sections if section.found.rows],
        "unfinished": [section for section in results.sections if section.found.next and not section.found.rows],
        "searched": [section.heading for section in results.sections if not section.found.next],
        "unread": results.unread,
        # the prefix to which a tenant's searches were narrowed, or ""
        "within": max((section.found.within for section in results.sections), default=""),
    }


@attrs.define
class _Results:
    """Runs the searches for one request, and collects their results."""

    visit: Visit
    sections: list[Section] = attrs.field(factory=list)
    unread: list[str] = attrs.field(factory=list)  # hints for the user about text that could not be parsed
    _outcome: str = ""  # the state that all payments must have, or ""
    _time_share: float = 1  # scales the time of each search, so that several outcomes share one budget
    _names: set[str] = attrs.field(factory=set)  # the words of the text that have matched the name of an account
    _shown: set[str] = attrs.field(factory=set)  # the ids of the payments in `sections`

    @property
    def has_rows(self) -> bool:
        return any(section.found.rows for section in self.sections)

    async def read_as_description(self, text: str) -> None:
        """Search for the text as a day, an amount, a name, and words of a memo.

        A day such as "yesterday" is split off, and the rest is tried as an amount, as a name with words, and as words.
        Only if nothing is found are other combinations tried. A word that has found nothing as a day or as the name of
        an account is then tried as text.
        """
        rest, day = split_day(text, notation.today())
        if _LOOKS_LIKE_DATE.search(rest):
            self.unread.append("write a day as yesterday, last Tuesday or 2026-11-30")
        await self.read_as_amount(rest, day)
        # The name comes before the words, or another customer's "Annual fee" would hide Ann's fee from `ann fee`.
        await self._read_as_name_and_words(rest, day)
        await self.read_as_words(rest, day)
        if day is not None:
            await self.read_as_words(text, None)  # In "Black Friday", the day is a word of the memo.
        await self._read_as_id_part(rest, day)
        if not self.has_rows:
            await self.read_as_combinations(rest, day)
            if day is not None:  # as in `Black Friday 21.60` and `ann Good Friday 19.00`
                if not self.has_rows:
                    await self._read_as_name_and_words(text, None)
                await self.read_as_combinations(text, None)
            if day is not None and not self.has_rows:  # A customer may be called Friday.
                await self.read_as_name_and_amount(text, None)

    async def read_as_sentence(self, text: str) -> None:
        """Search again without the words that memos and ids seldom have, if they name a state or nothing was found."""
        outcomes: list[str] = []
        kept = []
        for word in _COMMA_BEFORE_NUMBER.sub(", ", text).split():
            plain = without_punctuation(word).lower()
            if plain in _OUTCOMES_BY_WORD:
                outcomes += _OUTCOMES_BY_WORD[plain]
            elif not self._is_filler(word):
                kept.append(word)
        rest = without_punctuation(kept[0]) if len(kept) == 1 else " ".join(kept)
        if not outcomes and (self.has_rows or rest in ("", text)):
            return
        distinct = dict.fromkeys(outcomes or [""])
        for outcome in distinct:
            again = attrs.evolve(self, sections=[], unread=[], outcome=outcome, time_share=1 / len(distinct))
            if not outcome:
                await again.read_as_identifier(rest)
            await again.read_as_description(rest)
            self.sections += again.sections

    def _is_filler(self, word: str) -> bool:
        plain = without_punctuation(word).lower()
        is_name = word in self._names or word.endswith(",")  # as in `an paid 7.77` and `an,7.77`
        return bool(_FILLER.fullmatch(plain) or (_FILLER_OR_NAME.fullmatch(plain) and not is_name))

    async def _read_as_id_part(self, text: str, day: date | None) -> None:
        """Search `p1` for the payment `payout:p1`. That takes a scan, because only whole ids have an index."""
        if len(text.split()) != 1 or text in self._shown or (self._is_amount(text) and not text.isdigit()):
            return
        had_rows = self.has_rows
        with suppress(ValueError):  # `read_as_words` has already added a hint for this error.
            time_share = SHARE if had_rows else EXACT_SHARE
            await self._search_payments("with this part in their id", {"id_part": text}, day, time_share)
            if had_rows and not self.sections[-1].found.rows:
                self.sections.pop()  # In a large bank, each search for a name would end with an offer to scan on.

    async def read_as_identifier(self, text: str) -> None:
        """Search for the text as a transaction id, an account name or prefix, a reference, and a label."""
        # A text that is not a valid id, prefix or reference matches nothing, so these errors are ignored.
        ignoring_errors = suppress(ValueError, InvalidArgument, NotAllowed)
        with ignoring_errors:
            payment = await self.visit.bank.get_payment(text)
            self._add("The transaction with this id", {}, Found([payment] if payment else [], "", timed_out=False))
        with ignoring_errors:
            if len(text.split()) == 1 and "=" not in text:
                await self._named_accounts(text)
            else:
                await self._search_accounts("that begin with this", {"prefix": text})
        with ignoring_errors:
            await self._search_payments("with this reference", {"reference": text}, time_share=EXACT_SHARE)
        if "=" in text:
            with self._noting_errors():
                await self._search_accounts("with this label", {"label": text})
                await self._search_payments("with this label", {"label": text}, time_share=EXACT_SHARE)

    async def _named_accounts(self, name: str) -> None:
        """Search for accounts by name.

        The results form three sections: the ids that have exactly this name, the other ids that begin with the text,
        and the ids with a later name that begins with it. Exact names come first, or the customers 420 to 429 would
        hide the customer 42.

        In `has_name` and in queries, "42:" matches only that whole part, and "42" also matches 420.
        """

        def is_partial_match(account: Account) -> bool:
            return (
                has_name(account, name) and not has_name(account, f"{name}:") and not account.account.startswith(name)
            )

        exact = await self._with_whole_name(name, PREVIEW_ROWS)
        inexact = await find_named(self.visit.bank, name, is_partial_match, limit=PREVIEW_ROWS, time_share=SHARE)
        # The page offers to continue each unfinished search. If `inexact` gets that offer, an empty `exact` needs none.
        if exact.rows or not inexact.timed_out:
            prefixes = [owner for owner in _owners(exact, name) if owner.endswith(":")]
            self.sections.append(Section("Accounts with this name", "accounts", {"name": f"{name}:"}, exact, prefixes))
        with suppress(ValueError, InvalidArgument):  # an invalid prefix
            await self._search_accounts(
                "that begin with this", {"prefix": name}, keep=lambda account: not has_name(account, f"{name}:")
            )
        self.sections.append(Section("Accounts with a name that begins with this", "accounts", {"name": name}, inexact))

    async def _with_whole_name(self, name: str, limit: int) -> Found[Account]:
        """Find the accounts in whose id a colon-separated part equals the name.

        Ids that begin with the name come first. Otherwise `branch:1:fees` would hide `fees`.
        """

        def is_whole(account: Account) -> bool:
            return has_name(account, f"{name}:")

        time_share = SHARE * self._time_share
        leading: list[Account] = []
        for prefix in filter(self.visit.may_list, (name, f"{name}:")):
            with suppress(ValueError, InvalidArgument):  # an invalid prefix
                leading += (await find_accounts(self.visit.bank, prefix=prefix, limit=1, time_share=time_share)).rows
        named = await find_named(self.visit.bank, name, is_whole, limit=limit, time_share=time_share)
        by_id = {one.account: one for one in (*filter(is_whole, leading), *named.rows)}
        return attrs.evolve(named, rows=[*by_id.values()])

    async def read_as_name_and_amount(self, text: str, day: date | None) -> bool:
        """Search `ann 21.60` and `21.60 ann` in Ann's accounts. Return whether the text names any accounts."""
        words = text.split()
        if len(words) < 2:
            return False
        for word, rest in [(words[0], words[1:]), (words[-1], words[:-1])]:
            name = word.removesuffix(":")
            amount = " ".join(rest)
            query = {"amount": amount}
            if (
                not is_known_sign(name)  # In `EUR 21.60`, the word is a currency and not a customer.
                and self._is_amount(amount)
                and await self._search_customer(name, {"of this amount": query}, day)
            ):
                return True
        return False

    async def read_as_combinations(self, text: str, day: date | None) -> None:
        """Search for words with an amount, and for words with a name at their end."""
        if not (self._names and self.has_rows):  # A name counts as a word only while nothing is found.
            await self._read_as_words_and_amount(text, day)
        amount, words = self._split_amount(text)
        *others, last = words or text.split() or [""]
        if others and not self.has_rows:  # The name may come last, as in `rent ann` and `rent ann 21.60`.
            await self._read_as_name_and_words(" ".join([last, *others, amount]), day)

    async def _read_as_name_and_words(self, text: str, day: date | None) -> None:
        """Search `ann rent`, `ann today` and `ann rent 21.60` in Ann's accounts."""
        name, _, words = " ".join(text.split()).partition(" ")
        if not name or not (words or day or self._outcome) or self._is_amount(text) or self._is_amount(words):
            return
        searches = {f"with the words “{words}”" if words else "made": {"words": words}}
        amount, other_words = self._split_amount(words)
        if amount:  # The number may be an amount, or a word of the memo, as in `ann invoice 1042`. Search for both.
            searches[_describe(amount, other_words)] = {"amount": amount, "words": " ".join(other_words)}
        with suppress(ValueError, InvalidArgument):  # `read_as_words` has already added a hint for this error.
            await self._search_customer(name.removesuffix(":"), searches, day)

    async def _read_as_words_and_amount(self, text: str, day: date | None) -> None:
        """Search `water 21.60` and `21.60 water` by the memo and the total."""
        if self._is_amount(text):
            return
        amount, words = self._split_amount(text)
        if not amount:
            return
        query = {"amount": amount, "words": " ".join(words)}
        description = _describe(amount, words)
        # If Ann is a customer, `ann 21.60` must not match another customer's "annual fee".
        if names := [word for word in words if word.removesuffix(":") in self._names]:
            query["whole"] = " ".join(map(without_punctuation, names))
            and_others = " and the other words" if names != words else ""
            description = f"of {amount} with the whole word “{query['whole']}”{and_others}"
        with suppress(ValueError, InvalidArgument):  # `read_as_words` has already added a hint for this error.
            await self._search_payments(description, query, day)

    def _split_amount(self, text: str) -> tuple[str, list[str]]:
        """Return the amount in a text, and the other words. Return ("", []) if either is missing."""
        words = text.split()
        # The amount has two words if its currency is a word of its own. Try the ends of the text before its middle.
        ends = [(start, count) for count in (2, 1) for start in (max(len(words) - count, 0), 0)]
        middle = [(start, count) for count in (2, 1) for start in range(1, len(words) - count)]
        for start, count in ends + middle:
            amount, rest = " ".join(words[start : start + count]), words[:start] + words[start + count :]
            if rest and self._is_amount(amount):
                return amount, rest
        return "", []

    def _is_words_and_amount(self, text: str) -> bool:
        """Whether the text consists of words and an amount, such as `water 49.90`.

        A currency does not count as a word: in a bank without dollars, `49.90 USD` is an invalid amount. Nor does a
        label such as `order=7`, because no search combines a label with an amount.
        """
        _, words = self._split_amount(text)
        has_currency = any(names_currency(word, self.visit.currencies) for word in words)
        return any(map(str.isalpha, "".join(words))) and not has_currency and "=" not in text

    async def _search_customer(self, typed: str, searches: Mapping[str, Mapping[str, str]], day: date | None) -> bool:
        """Search the payments of each owner with this name. Return whether there is such an owner.

        `searches` maps the description of each search to its filters. All searches together get TOTALS_SHARE.
        """
        for name in dict.fromkeys([typed, without_punctuation(typed)]):  # An id may end with a point, too.
            named = await self._with_whole_name(name, ROWS)
            if owners := _owners(named, name):
                self._names.add(typed)
                break
        for owner, (description, wanted) in product(owners, searches.items()):
            parameter = "prefix" if owner.endswith(":") else "id"  # An owner such as `wallet:ann` is a single account.
            query = {parameter: owner, **wanted}
            time_share = TOTALS_SHARE / (len(owners) * len(searches))
            await self._search_payments(f"{description} for {owner}", query, day, time_share)
        if self.visit.readable and not owners and len(typed.encode()) <= ID_BYTES_MAX:
            return await self._search_counterparty(typed, searches, day)
        if named.next:
            others = attrs.evolve(named, rows=[])
            heading = f"Further accounts with the name {name}, whose payments were not searched"
            self.sections.append(Section(heading, "accounts", {"name": f"{name}:"}, others))
        return bool(owners)

    async def _search_counterparty(
        self, typed: str, searches: Mapping[str, Mapping[str, str]], day: date | None
    ) -> bool:
        """Search a tenant's payments by the name of their other account, which the tenant cannot list."""
        name = without_punctuation(typed)
        for description, wanted in searches.items():
            await self._search_payments(f"{description} from or to {name}", {"party": name, **wanted}, day)
            if self.sections[-1].found.rows:
                self._names.add(typed)
        return typed in self._names

    def _is_amount(self, text: str) -> bool:
        try:
            Amount.read(text, self.visit.currencies)
        except ValueError:
            return False
        return True

    async def read_as_amount(self, text: str, day: date | None) -> None:
        """Search for the text as an amount, alone or with a name. Add a hint if it only looks like an amount."""
        has_customer = await self.read_as_name_and_amount(text, day)
        try:
            amount = Amount.read(text, self.visit.currencies)
        except ValueError as error:
            _, signs = split_signs(text)
            is_understood = has_customer or self._is_words_and_amount(text)
            if not is_understood and (_LOOKS_LIKE_AMOUNT.search(text) or any(map(is_known_sign, signs))):
                self.unread.append(str(error))
            return
        await self._search_payments("of this amount", {"amount": text}, day, TOTALS_SHARE)
        if self.sections[-1].found.timed_out:  # A search for single legs reaches much further back in the same time.
            for minor_units in amount.minor_units:  # "21" may be 2100 cents or 21 yen.
                await self._search_payments(
                    "with a single leg of this amount", {"amount": text, "leg": str(minor_units)}, day
                )

    async def read_as_words(self, text: str, day: date | None) -> None:
        with self._noting_errors():
            await self._search_payments("with these words" if text else "made", {"words": text}, day)

    @contextmanager
    def _noting_errors(self) -> Iterator[None]:
        try:
            yield
        except (ValueError, InvalidArgument) as error:
            self.unread.append(str(error))

    async def _search_accounts(
        self, description: str, query: Mapping[str, str], keep: Callable[[Account], bool] | None = None
    ) -> None:
        prefix = query.get("prefix", "")
        if not self.visit.may_list(prefix):
            return
        labels = read_label(query.get("label", ""))
        found = await find_accounts(
            self.visit.bank, prefix=prefix, labels=labels, keep=keep, limit=PREVIEW_ROWS, time_share=SHARE
        )
        self.sections.append(Section(f"Accounts {description}", "accounts", query, found, [prefix] if prefix else []))

    async def _search_payments(
        self, description: str, query: Mapping[str, str], day: date | None = None, time_share: float = SHARE
    ) -> None:
        """Add a `Section` with the heading "Payments DESCRIPTION". `query` has the filters as URL parameters."""
        if self._outcome:
            description = f"{description} with the outcome “{self._outcome}”"
            query = {**query, "show": self._outcome}
        if day is not None:
            description = f"{description} on {day:%A}, {notation.day(day)}"
            query = {**query, "from": str(day), "to": str(day)}
        wanted = read_filter(attrs.evolve(self.visit, query=QueryParams(query)))
        found = await find_payments(
            self.visit.bank,
            wanted,
            account=query.get("id"),
            limit=PREVIEW_ROWS,
            time_share=time_share * self._time_share,
        )
        # A payment of 21.60 from two accounts must not show as the 10.00 that one of them paid.
        prefix, amount = query.get("prefix", ""), query.get("amount", "")
        parts = [line for line in found.rows if hidden_wholes(line, prefix, amount, self.visit.currencies)]
        own_lines = [line for line in found.rows if line not in parts]
        self._add(f"Payments {description}", query, attrs.evolve(found, rows=own_lines))
        if parts:
            wholes = [whole for line in parts if (whole := await self.visit.bank.get_payment(line.tx_id))]
            heading = f"Payments {description}, together with other accounts"
            self._add(heading, query, Found(wholes, "", timed_out=False), is_whole=True)

    def _add(self, heading: str, query: Mapping[str, str], found: Found[Payment], *, is_whole: bool = False) -> None:
        """Add results, except for payments that are already shown. A duplicate would look like a double charge."""
        new = [payment for payment in found.rows if payment.tx_id not in self._shown]
        self._shown.update(payment.tx_id for payment in new)
        path = "account" if "id" in query else "payments"
        self.sections.append(Section(heading, path, query, attrs.evolve(found, rows=new), is_whole=is_whole))


def _describe(amount: str, words: Sequence[str]) -> str:
    return f"of {amount} with the other words (“{' '.join(words)}”)"


def _owners(named: Found[Account], name: str) -> list[str]:
    return [*dict.fromkeys(owner_of(account, name) for account in named.rows if account.account != OPENING_ACCOUNT)]
