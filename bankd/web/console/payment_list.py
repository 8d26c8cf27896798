"""Ask the client for one page of a list of payments, within the time limit of the console."""

import re
import sys
from contextlib import suppress
from functools import partial
from typing import Final

import attrs

from bankd.client import Account, BankClient, Payment, PaymentState
from bankd.client.toolkit.argument_types import Conditions
from bankd.client.toolkit.payments import KINDS_BY_STATE, LISTED_KINDS, REFUSALS, PaymentConditions
from bankd.errors import InvalidArgument, NotAllowed
from bankd.types import LegKind
from bankd.web.console import finding
from bankd.web.console.finding import ROWS, SIFTED, Found, find_accounts
from bankd.web.console.page import HISTORY_S
from bankd.web.console.payment import Opening, opening_of

# Saved addresses of 0.3.0 have a node's page token. Those of 0.4.0 also have a log index, and the rows to skip.
_SAVED_PAGE: Final = re.compile(
    r"(?P<lone_token>[0-9a-z.-]+)|(?P<index>[0-9]{1,18})~(?P<token>[^~]*)~(?P<skipped>[0-9]{1,4})~.*", re.DOTALL
)
_FEW_ROWS: Final = 300  # as in 0.4.0


async def find_payments(
    bank: BankClient,
    wanted: PaymentConditions,
    start: str = "",
    *,
    account: str | None = None,
    limit: int = ROWS,
    share: float = 1,
) -> Found[Payment]:
    """Find payments within this `share` of a page's time.

    A tenant may not list the whole bank, so it gets the payments of its first prefix.
    """

    async def read(conditions: PaymentConditions) -> Found[Payment]:
        token, search_s = start, finding.SEARCH_S * share
        if saved := _SAVED_PAGE.fullmatch(start):
            until_index = await _index_of_saved(bank, account, conditions, saved)
            token, conditions = "", conditions | {"until_index": until_index}
        page = await bank.list_payments(
            account, limit=limit, page_token=token, search_s=search_s, timeout_s=HISTORY_S, **conditions
        )
        return Found(
            page.payments, page.next_page_token, page.stopped_early, reached_ns=page.reached_ns, index=page.index
        )

    try:
        if start and not (account or wanted.get("prefix")):  # A tenant's page token is valid only with its prefix.
            await bank.list_transfers(limit=1, newest_first=True, timeout_s=HISTORY_S)
        return await read(wanted)
    except NotAllowed as error:
        if "needs" not in error.metadata:
            raise
        prefix = error.metadata["read_prefix"]
    return attrs.evolve(await read(wanted | {"prefix": prefix}), within=prefix)


async def find_opening(bank: BankClient, prefix: str, payments: Found[Payment]) -> Opening | None:
    """Return the opening balances of a prefix, if this is the last page of its payments."""

    def is_counted(account: Account) -> bool:
        return account.initial_balance != 0 and account.created_index <= payments.index

    if payments.next:
        return None
    found = await find_accounts(bank, prefix=prefix, keep=is_counted, limit=sys.maxsize)
    return opening_of(found.rows, is_complete=not found.next)


async def _index_of_saved(
    bank: BankClient, account: str | None, wanted: PaymentConditions, saved: re.Match[str]
) -> int:
    """Return the log index at which a saved page began, or else that of the first page."""
    until_index, skipped = int(saved["index"] or wanted.get("until_index", 0)), int(saved["skipped"] or 0)
    # 0.3.0 compared no totals, so its later pages would skip matches. A log index cannot resume the oldest first.
    if (saved["lone_token"] and wanted.get("amount")) or not wanted.get("newest_first", True):
        return until_index
    conditions = _saved_conditions(account, wanted, is_of_rows=bool(saved["lone_token"])) | {"until_index": until_index}
    token = saved["lone_token"] or saved["token"]
    read = partial(bank.list_transfers, account, limit=min(skipped + 1, SIFTED), page_token=token, timeout_s=HISTORY_S)
    page = None
    # In an account with few rows, 0.4.0 listed all of them, and compared the words itself.
    may_lack_words = conditions["text"] and not saved["lone_token"]
    if account and may_lack_words and (token or await _has_few_rows(bank, account, conditions)):
        with suppress(InvalidArgument):  # The node refuses a token that was made with the words.
            page = await read(**conditions | {"text": ""})
    if page is None:
        page = await read(**conditions)
    return page.transfers[-1].index if page.transfers else until_index


async def _has_few_rows(bank: BankClient, account: str, conditions: Conditions) -> bool:
    period = Conditions(since=conditions["since"], until=conditions["until"], until_index=conditions["until_index"])
    page = await bank.list_transfers(account, limit=_FEW_ROWS, timeout_s=HISTORY_S, **period)
    return not page.next_page_token


def _saved_conditions(account: str | None, wanted: PaymentConditions, *, is_of_rows: bool) -> Conditions:
    """A node accepts a page token only with the conditions that it was made for."""
    state, words = str(wanted["state"]), wanted["text"].split()
    kinds = {LegKind.HOLD} if state == PaymentState.CAPTURED else {*KINDS_BY_STATE.get(state, LISTED_KINDS)}
    if is_of_rows and account:
        kinds = {*LISTED_KINDS, LegKind.RELEASE, LegKind.EXPIRE}
    elif not is_of_rows and (words or wanted["reference"]):
        kinds.add(LegKind.TRANSACTION)
    return Conditions(
        kinds=kinds - {LegKind.EXTEND},
        statuses=REFUSALS if state == PaymentState.REFUSED else (),
        prefix=wanted["prefix"],
        since=wanted["since"],
        until=wanted["until"],
        amount_min=wanted["leg_amount"],
        amount_max=wanted["leg_amount"],
        text=max(words, key=len, default=""),
        reference=wanted["reference"],
        labels=wanted["labels"],
        newest_first=True,
    )
