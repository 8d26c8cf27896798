"""Keep URLs of payment lists working that users have bookmarked in release 0.3.0 or 0.4.0.

Those releases paged through the rows of the history, and their URLs contain a node's page token. A node accepts a token
only with the conditions that it was made for. So this module repeats the old release's query, and takes the log index
of the row that it finds. The current list of payments then continues at that index.
"""

import re
from contextlib import suppress
from functools import partial
from typing import Final

from bankd.client import BankClient, PaymentState
from bankd.client.rules.lines import KINDS_BY_STATE, LISTED_KINDS, REFUSALS, PaymentConditions
from bankd.client.toolkit.argument_types import Conditions
from bankd.errors import InvalidArgument
from bankd.types import LegKind
from bankd.web.console.finding import SCAN_BATCH_ROWS
from bankd.web.console.page import HISTORY_S

# The parameter `page` of an old URL. In 0.3.0 it is only a node's page token (`lone_token`). In 0.4.0 it is
# INDEX~TOKEN~SKIPPED~..., with a log index and the number of rows to skip after the token.
SAVED_PAGE: Final = re.compile(
    r"(?P<lone_token>[0-9a-z.-]+)|(?P<index>[0-9]{1,18})~(?P<token>[^~]*)~(?P<skipped>[0-9]{1,4})~.*", re.DOTALL
)
_FEW_ROWS: Final = 300  # Up to this many rows of an account, 0.4.0 searched the text itself.


async def index_of_saved(bank: BankClient, account: str | None, wanted: PaymentConditions, saved: re.Match[str]) -> int:
    """Return the log index at which a saved page began, or else that of the first page.

    `wanted` has the filters of the URL, and `saved` is the match of SAVED_PAGE. A result of 0 means no upper bound.
    """
    until_index = int(saved["index"] or wanted.get("until_index", 0))
    skipped = int(saved["skipped"] or 0)
    is_0_3_url = bool(saved["lone_token"])
    # Two cases restart at the first page. The amount filter of 0.3.0 ignored the totals of transactions, so its later
    # pages would skip matches. And `until_index` cannot resume a list that shows the oldest first.
    if (is_0_3_url and wanted.get("amount")) or not wanted.get("newest_first", True):
        return until_index
    conditions = _saved_conditions(account, wanted, is_0_3_url=is_0_3_url) | {"until_index": until_index}
    token = saved["lone_token"] or saved["token"]
    # Read the skipped rows and one more. That last row is where the saved page began.
    read = partial(
        bank.list_transfers, account, limit=min(skipped + 1, SCAN_BATCH_ROWS), page_token=token, timeout_s=HISTORY_S
    )
    page = None
    # For an account with few rows, 0.4.0 did not send the search text to the node, and filtered the rows itself. If the
    # URL has no token, count the rows to learn whether that was the case. If it has one, try the token without the
    # text first, because a token does not show whether it was made with the text.
    is_0_4_text_search = conditions["text"] and not is_0_3_url
    if account and is_0_4_text_search and (token or await _has_few_rows(bank, account, conditions)):
        with suppress(InvalidArgument):  # The node refuses a token that was made with the text.
            page = await read(**conditions | {"text": ""})
    if page is None:
        page = await read(**conditions)
    return page.transfers[-1].index if page.transfers else until_index


async def _has_few_rows(bank: BankClient, account: str, conditions: Conditions) -> bool:
    period = Conditions(since=conditions["since"], until=conditions["until"], until_index=conditions["until_index"])
    page = await bank.list_transfers(account, limit=_FEW_ROWS, timeout_s=HISTORY_S, **period)
    return not page.next_page_token


def _saved_conditions(account: str | None, wanted: PaymentConditions, *, is_0_3_url: bool) -> Conditions:
    """Return the conditions with which the old release read the history.

    They must be exactly those of that release, however odd, or the node refuses the saved token.
    """
    state = str(wanted["state"])
    words = wanted["text"].split()
    kinds = {LegKind.HOLD} if state == PaymentState.CAPTURED else {*KINDS_BY_STATE.get(state, LISTED_KINDS)}
    if is_0_3_url and account:
        kinds = {*LISTED_KINDS, LegKind.RELEASE, LegKind.EXPIRE}
    elif not is_0_3_url and (words or wanted["reference"]):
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
