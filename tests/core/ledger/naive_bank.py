"""The bank, written to be checked by eye: one dict of balances, two of answers, one command at a time.

It knows nothing of columns, numbers, batches or digests, and checks ids and amounts by rules of its own. The real
ledger must agree with it on every answer and every balance.
"""

import unicodedata
from dataclasses import dataclass, field

INT64_MIN, INT64_MAX = -(2**63), 2**63 - 1


def good_text(text: str, bytes_max: int) -> bool:
    try:
        size = len(text.encode("utf-8"))
    except UnicodeEncodeError:
        return False
    return size <= bytes_max and not any(unicodedata.category(letter) == "Cc" for letter in text)


def good_id(text: str) -> bool:
    return text != "" and good_text(text, 128)


def good_texts(memo: str, reference: str, reverses: str) -> bool:
    return good_text(memo, 256) and good_text(reference, 128) and good_text(reverses, 128)


def good_customer(text: str) -> bool:
    return good_id(text) and text[0] != "@"


@dataclass
class NaiveBank:
    balances: dict[str, int] = field(default_factory=lambda: {"@opening": 0})
    transfers: dict[str, tuple[tuple[str, str, int, str, str, str], str]] = field(default_factory=dict)
    requests: dict[str, tuple[tuple[str, int], str]] = field(default_factory=dict)

    def transfer(
        self, tx_id: str, source: str, target: str, amount: int, memo: str = "", reference: str = "", reverses: str = ""
    ) -> str:
        fields = (source, target, amount, memo, reference, reverses)
        if not (good_id(tx_id) and good_customer(source) and good_customer(target)):
            return "malformed"
        if source == target or not 1 <= amount <= INT64_MAX or not good_texts(memo, reference, reverses):
            return "malformed"
        if tx_id not in self.transfers:
            self.transfers[tx_id] = (fields, self.decide(source, target, amount, reverses))
        first_fields, answer = self.transfers[tx_id]
        return answer if first_fields == fields else "conflict"

    def reversals(self, tx_id: str) -> dict[str, int]:
        """The amounts that were returned of this transfer, by the ids of the transfers that did so."""
        return {
            id_: fields[2] for id_, (fields, answer) in self.transfers.items() if (fields[5], answer) == (tx_id, "ok")
        }

    def left_to_reverse(self, tx_id: str, source: str, target: str) -> int:
        fields, answer = self.transfers.get(tx_id, (None, "unknown"))
        if answer != "ok" or fields[:2] != (target, source) or fields[5] != "":
            return 0
        returned = self.reversals(tx_id)
        return fields[2] - sum(returned.values()) if len(returned) < 100 else 0

    def decide(self, source: str, target: str, amount: int, reverses: str) -> str:
        if source not in self.balances or target not in self.balances:
            return "invalid account"
        if reverses and amount > (left := self.left_to_reverse(reverses, source, target)):
            return f"invalid reversal: {left}"
        if amount > self.balances[source]:
            return f"insufficient funds: {self.balances[source]}"
        if self.balances[target] + amount > INT64_MAX:
            return "limit exceeded"
        self.balances[source] -= amount
        self.balances[target] += amount
        return "ok"

    def create(self, account: str, initial: int, request_id: str | None) -> str:
        fields = (account, initial)
        if not good_customer(account) or not 0 <= initial <= INT64_MAX:
            return "malformed"
        if request_id is None:
            return self.open(*fields)
        if not good_id(request_id):
            return "malformed"
        if request_id not in self.requests:
            answer = self.open(*fields)
            self.requests[request_id] = (fields, answer)
            return answer
        first_fields, answer = self.requests[request_id]
        return f"{answer}, repeated" if first_fields == fields else "conflict"

    def open(self, account: str, initial: int) -> str:
        if account in self.balances:
            return "exists"
        if self.balances["@opening"] - initial < INT64_MIN:
            return "limit exceeded"
        self.balances["@opening"] -= initial
        self.balances[account] = initial
        return "created"
