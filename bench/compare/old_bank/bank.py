"""The bank's answers, as an application gets them."""

import subprocess
import sys
import uuid
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from bankd import open_bank
from bankd.base.text.times import rfc3339
from bankd.client import Transfer
from bench.compare.old_bank.history import CALL_S_MAX

PAGE: Final = 20
PAYMENTS: Final = 8  # as the console's search shows

Lines = list[tuple[str, int]]  # ids of rows or accounts, each with a balance


class Bank:
    def __init__(self, address: str) -> None:
        self._address = address
        self._client = open_bank(f"bank://{address}", timeout_s=CALL_S_MAX)

    def close(self) -> None:
        self._client.close()

    def balance(self, account: str) -> int:
        return self._client.get_balance(account).balance

    def newest(self, account: str, text: str = "") -> Lines:
        return [(row.tx_id, row.balance) for row in self._page(account=account, text=text)]

    def statement(self, account: str, since: int, until: int) -> tuple[int, Lines]:
        found = self._client.statement(account, since=since, until=until)
        return found.opening_balance, [(line.transfer.tx_id, line.balance) for line in found.lines]

    def balance_at(self, account: str, at: int) -> int:
        return self._client.get_balance_at(account, at=at).balance

    def by_value_date(self, account: str, at: int) -> int:
        return self._client.get_balance_at(account, at=at, by="value-date").balance

    def transfer(self, id_: str) -> list[str]:
        return [self._client.get_transfer_status(id_).tx_id]

    def transaction(self, id_: str) -> list[str]:
        return [leg.tx_id for leg in self._client.get_transaction(id_).legs]

    def by_reference(self, reference: str) -> list[str]:
        return [row.tx_id for row in self._page(reference=reference)]

    def by_label(self, order: str) -> list[str]:
        return [row.tx_id for row in self._page(labels={"order": order})]

    def by_amount(self, amount: int) -> list[str]:
        return [row.tx_id for row in self._page(amount_min=amount, amount_max=amount)]

    def by_text(self, text: str) -> list[str]:
        return [row.tx_id for row in self._page(text=text)]

    def by_total(self, amount: int) -> list[str]:
        return [one.tx_id for one in self._client.list_payments(amount=amount, limit=PAYMENTS).payments]

    def refunded(self, until: int) -> list[str]:
        return [one.tx_id for one in self._client.list_payments(state="refunded", until=until, limit=PAYMENTS).payments]

    def export(self, since: int, until: int) -> int:
        """Return the number of rows, without those of accounts."""
        with TemporaryDirectory() as folder:
            file, period = Path(folder, "rows.csv"), [f"--since={rfc3339(since)}", f"--until={rfc3339(until)}"]
            command = [sys.executable, "-m", "bankctl", "export", file, "--wide", "--endpoints", self._address]
            subprocess.run([*command, *period], check=True, capture_output=True)
            return file.read_bytes().count(b",COMMITTED_OK,")

    def accounts_of(self, customer: str) -> Lines:
        page = self._client.list_accounts(labels={"customer": customer})
        return [(one.account, one.balance) for one in page.accounts]

    def total(self, prefix: str) -> int:
        return self._client.sum_balances(prefix=prefix).sums[0].balance

    def trial_balance(self, at: int) -> dict[str, int]:
        return {one.account: one.balance for one in self._client.trial_balance(at=at).accounts if one.balance}

    def pay(self, source: str, target: str) -> None:
        self._client.transfer(source, target, 1, tx_id=str(uuid.uuid4()))

    def _page(self, **conditions: Any) -> list[Transfer]:
        """Return the newest rows. Only a scan takes more than one call."""
        rows, token = list[Transfer](), ""
        while True:
            page = self._client.list_transfers(
                limit=PAGE - len(rows), newest_first=True, page_token=token, **conditions
            )
            rows += page.transfers
            if not (token := page.next_page_token) or len(rows) == PAGE:
                return rows
