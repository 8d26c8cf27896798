"""Map accounts to clusters, and name the settlement accounts and the ids of a payment between two of them.

A payment goes from the payer to a settlement account in the source cluster, and from a settlement account to the payee
in the target cluster. The second transfer is the credit (steps.py).

The first transfer starts as a hold, which reserves the payer's money until the credit is decided. Both clusters must
agree on the currency's exponent, because amounts are in minor units.
"""

import re
from collections.abc import AsyncIterator, Mapping
from typing import Final, Self

import attrs

from bankd.client import LINEARIZABLE, NO_FLOOR, Account, BankClient, Hold, legs
from bankd.client.toolkit.arguments import text
from bankd.client.toolkit.requests import check_transaction
from bankd.core.labels import FROM_CLUSTER_LABEL
from bankd.core.ledger.validation import refuse
from bankd.errors import AccountNotFound, InvalidArgument
from bankd.types import SETTLEMENT_PREFIX
from bankd.values.json_result import json_result

CLUSTERS_MAX: Final = 1000  # one transaction opens a cluster's settlement accounts of a currency
ID_BYTES_MAX: Final = 100  # for a payment's id; with "#credit-" and the longest cluster name, that makes 128

_NAME: Final = re.compile(r"[A-Za-z0-9_-]{1,20}")


def settlement_account(peer: str, currency: str) -> str:
    """Return the id of the account that stands for the cluster `peer` in every other cluster."""
    return f"{SETTLEMENT_PREFIX}{peer}:{currency}"


def credit_id(tx_id: str, source_cluster: str) -> str:
    """Return the id of a payment's credit. It names the source's cluster, since two clusters may use the same id."""
    return f"{tx_id}#credit-{source_cluster}"


@json_result
@attrs.frozen
class Payment:
    """A payment of `amount` minor units, with the names of the clusters that its accounts are in."""

    tx_id: str
    source: str
    target: str
    amount: int
    currency: str
    source_cluster: str
    target_cluster: str
    memo: str = ""
    reference: str = ""

    @property
    def labels(self) -> dict[str, str]:
        """The labels of the payment's rows. They store the whole payment in the hold, so a changed retry conflicts."""
        return {"from": self.source, "to": self.target, FROM_CLUSTER_LABEL: self.source_cluster}

    @classmethod
    def of_hold(cls, hold: Hold, cluster: str) -> Self | None:
        """Return the payment that placed a hold for a settlement account, or None if something else placed it."""
        row = hold.rows[0]  # the history row that placed the hold
        peer, currency = parse_settlement_account(hold.target)
        target = row.labels.get("to", "")
        placed = row.held or 0  # The hold's `amount` also has what another caller added with an extension.
        payment = cls(hold.id, hold.source, target, placed, currency, cluster, peer, row.memo, row.reference)
        try:
            payment.validate()
        except InvalidArgument:
            return None
        # The hold of a payment has exactly these labels, and never expires.
        return payment if row.labels == payment.labels and hold.expires_ns is None else None

    def to_dict(self) -> dict[str, str]:
        """Return the fields ready for JSON. The amount is text, because JavaScript and others would round it."""
        fields = attrs.asdict(self) | {"amount": str(self.amount)}
        return {name: text(name, value) for name, value in fields.items()}

    @classmethod
    def from_dict(cls, fields: Mapping[str, str]) -> Self:
        """Undo `to_dict`."""
        return cls(amount=int(fields["amount"]), **{name: value for name, value in fields.items() if name != "amount"})

    def validate(self) -> None:
        """Raise InvalidArgument or TypeError now, so that no step is invalid after money has been reserved."""
        leg = legs.transfer(self.source, self.target, self.amount, currency=self.currency)
        check_transaction([leg], self.tx_id, self.memo, self.reference)
        if "#" in self.tx_id or len(self.tx_id.encode()) > ID_BYTES_MAX:
            message = f"the id of a payment has at most {ID_BYTES_MAX} bytes and no #, because its steps add to it"
            raise InvalidArgument(refuse("CLIENT_TX_ID_INVALID", message, client_tx_id=self.tx_id))
        if not self.currency:
            message = "name the currency, since each cluster has its own default (add_currency can give that a code)"
            raise InvalidArgument(refuse("CURRENCY_INVALID", message))
        for account in (self.source, self.target):
            if account.startswith(SETTLEMENT_PREFIX):
                message = f"{account} is a settlement account, which a payment cannot name (pay a customer's account)"
                raise InvalidArgument(refuse("SETTLEMENT_ACCOUNT", message, account=account))


class Clusters:
    """Several clusters, and which accounts each of them has.

    `banks` has a client for each cluster, which the caller opens and closes. Its keys are the names of the clusters: 1
    to 20 letters, digits, `-` and `_`. They become part of ids, so they can never change. `prefixes` maps prefixes of
    account ids to cluster names. The longest matching prefix wins, and "" matches every account.

    Raises:
      ValueError: a name is invalid or has no client, or there are more than 1,000 clusters.
    """

    def __init__(self, banks: Mapping[str, BankClient], prefixes: Mapping[str, str]) -> None:
        if len(banks) > CLUSTERS_MAX:
            raise ValueError(f"there may be at most {CLUSTERS_MAX} clusters, not {len(banks)}")
        for name in banks:
            if not _NAME.fullmatch(name):
                raise ValueError(f"the name of a cluster has 1 to 20 letters, digits, - and _, not {name!r}")
        for prefix, name in prefixes.items():
            if name not in banks:
                raise ValueError(f"the prefix {prefix!r} names the cluster {name!r}, which has no client in banks")
        self.banks = dict(banks)
        self._prefixes = dict(prefixes)
        self._lengths = sorted({len(prefix) for prefix in prefixes}, reverse=True)
        self._exponents: dict[tuple[str, str, str], int] = {}  # a cache, by the two clusters and the currency

    def cluster_of(self, account: str) -> str:
        """Return the name of an account's cluster. Raises InvalidArgument (NO_CLUSTER) if no prefix fits."""
        for length in self._lengths:
            if name := self._prefixes.get(account[:length]):
                return name
        message = f"no prefix of a cluster fits the account {account[:128]!r} (correct it, or add a prefix)"
        raise InvalidArgument(refuse("NO_CLUSTER", message, account=account))

    async def open_settlement_accounts(self, currency: str) -> None:
        """In each cluster that has this currency, open one settlement account, without a floor, for each other cluster.

        Accounts that exist stay as they are. So call this method again after an error, and after adding a cluster.

        Raises:
          InvalidArgument: fewer than two clusters have this code, or its exponents differ. Nothing was opened.
        """
        exponents = {
            name: known.exponent
            for name, bank in self.banks.items()
            for known in await bank.list_currencies(read=LINEARIZABLE)
            if currency and known.code == currency
        }
        if len(exponents) < 2:
            message = f"fewer than two clusters have the currency {currency!r} (call add_currency in each of them)"
            raise InvalidArgument(refuse("CURRENCY_NOT_SHARED", message))
        _same_exponent(currency, exponents)
        for name in exponents:
            accounts = [settlement_account(peer, currency) for peer in exponents if peer != name]
            await self.banks[name].submit(
                legs.open(account, currency=currency, floor=NO_FLOOR, exist_ok=True) for account in accounts
            )

    async def shared_exponent(self, one: str, other: str, currency: str) -> int:
        """Return the exponent of a currency in two clusters. It is read only once, because it cannot change.

        Raises:
          InvalidArgument: one cluster lacks its settlement account for the other, or the exponents differ.
        """
        if (one, other, currency) not in self._exponents:
            exponents = {}
            for name, peer in ((one, other), (other, one)):
                account = await self.settlement(name, peer, currency)
                if account is None or account.currency != currency:
                    missing = settlement_account(peer, currency)
                    message = f"cluster {name} has no account {missing} in {currency} (call open_settlement_accounts)"
                    raise InvalidArgument(refuse("SETTLEMENT_ACCOUNT_MISSING", message, account=missing))
                exponents[name] = account.exponent
            self._exponents[one, other, currency] = _same_exponent(currency, exponents)
        return self._exponents[one, other, currency]

    async def settlement(self, name: str, peer: str, currency: str) -> Account | None:
        """Return the settlement account for `peer` in the cluster `name`, or None if it does not exist."""
        try:
            return await self.banks[name].get_account(settlement_account(peer, currency), read=LINEARIZABLE)
        except AccountNotFound:
            return None

    async def iter_settlements(self, name: str) -> AsyncIterator[Account]:
        """Yield the settlement accounts that the cluster `name` has for the other clusters of this map."""
        async for account in self.banks[name].iter_accounts(prefix=SETTLEMENT_PREFIX, read=LINEARIZABLE):
            peer, currency = parse_settlement_account(account.account)
            if peer in self.banks and peer != name and currency:
                yield account


def parse_settlement_account(account: str) -> tuple[str, str]:
    """Return the cluster that a settlement account stands for, and its currency."""
    peer, _, currency = account.removeprefix(SETTLEMENT_PREFIX).partition(":")
    return peer, currency


def _same_exponent(currency: str, exponents: Mapping[str, int]) -> int:
    """Return the exponent that all these clusters use. Raises InvalidArgument if they differ."""
    if len(set(exponents.values())) > 1:
        found = ", ".join(f"{exponent} in {name}" for name, exponent in exponents.items())
        message = f"the exponent of {currency} is {found}, so an amount would change its worth (use another code)"
        raise InvalidArgument(refuse("EXPONENTS_DIFFER", message))
    return next(iter(exponents.values()))
