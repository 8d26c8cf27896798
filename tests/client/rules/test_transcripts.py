"""What a caller gets from refunds, settlements and lists of payments, at the edges of the client's rules.

Each command in tests/golden/rules is a Python expression. Its output is the result, or the error with all its advice.
"""

import re
from datetime import timedelta

import attrs

from bankd import NO_FLOOR, AtMost, Limit, Prefix, errors, legs
from bankd.client import Payment, Transaction, Transfer
from bankd.client.spending import operations
from bankd.client.toolkit.lookups import ClientLookups
from bankd.testing import open_memory_bank
from bankd.types import TransferStatus
from tests.core.transcripts import Transcript, each_transcript

HELPERS = ("moves", "pay", "fund", "refund", "charge", "lines", "amounts", "see_only", "reject_next")
LEG_FLAGS = ("force", "beyond_hold", "keep_open", "to_ceiling")
LEG_FIELDS = ("at_most", "reverses", "memo", "reference")
READ_TRANSACTION, SEND_ROW = ClientLookups.transaction, operations.send_row


def currency_of(account):
    return "PTS" if account.startswith("pts:") else ""


def describe_leg(leg):
    words = [leg.kind, leg.source, leg.amount or leg.held, leg.target]
    words += [name for name in LEG_FLAGS if getattr(leg, name)]
    words += [f"{name}={value!r}" for name in LEG_FIELDS if (value := getattr(leg, name)) not in (None, "")]
    words += [f"{name}={value}" for name, value in (*leg.settings.items(), *leg.labels.items())]
    return " ".join(str(word) for word in words if word)


def describe_line(line):
    fields = ("currency", "refunded", "passed_on", "counterparty", "memo")
    words = [f"{name}={value}" for name in fields if (value := getattr(line, name))]
    words += [f"net{code}={amount}" for code, amount in line.net_amounts.items()]
    return " ".join([line.tx_id, line.state, str(line.amount), *words, *["(part)"] * line.is_part])


def outcome_of(call, *arguments, **options):
    """Return the lines that show the result of a call, or its error."""
    try:
        result = call(*arguments, **options)
    except (errors.BankError, ValueError, TypeError) as error:
        message = re.sub(r"\d{4}-\d\d-\d\dT[\d:.]+Z", "TIME", str(error))
        return [f"{type(error).__name__}: {message}"]
    if isinstance(result, Transaction | Transfer):
        rows = result.legs if isinstance(result, Transaction) else [result]
        return ["repeated"] if result.repeated else [*map(describe_leg, rows)]
    if isinstance(result, Payment):
        return [describe_line(result)]
    return result if isinstance(result, list) else []


class Caller(Transcript):
    def __init__(self, bank, monkeypatch):
        self.bank, self.monkeypatch, self.opened = bank, monkeypatch, set()
        self.names = {"bank": bank, "legs": legs, "AtMost": AtMost, "Limit": Limit, "Prefix": Prefix}
        self.names |= {"DAY": timedelta(days=1), **{name: getattr(self, name) for name in HELPERS}}

    def run(self, words):
        return outcome_of(eval, " ".join(words), self.names)

    def moves(self, text, make=legs.transfer, **options):
        """Return the legs for a text such as "ann 10 shop, shop 1 fees"."""
        return [
            make(source, target, int(amount), currency=currency_of(source), **options)
            for source, amount, target in map(str.split, text.split(","))
        ]

    def pay(self, tx_id, *parts, **options):
        """Submit texts for `moves` and lists of legs. Accounts that are new get no floor."""
        steps = [leg for part in parts for leg in (self.moves(part) if isinstance(part, str) else part)]
        if new := sorted({name for leg in steps for name in (leg.source, leg.target) if name} - self.opened):
            self.bank.submit([legs.open(name, currency=currency_of(name), floor=NO_FLOOR) for name in new])
            self.opened.update(new)
        self.bank.submit(steps, tx_id=tx_id, **options)

    def fund(self, **balances):
        """Open accounts with the floor 0."""
        for name, balance in balances.items():
            self.bank.create_account(name, initial_balance=balance)
        self.opened.update(balances)

    def refund(self, original, amount=None, **options):
        return self.bank.reverse_transaction(original, amount=amount, **options)

    def charge(self, reservation, amount, **options):
        """Settle beyond the holds, and retry. The retry finds other holds and balances, and must pay nothing."""
        options = {"tx_id": f"{reservation}-paid", "beyond_hold": True, **options}
        paid = self.bank.settle(reservation, amount, **options)
        assert self.bank.settle(reservation, amount, **options).repeated
        return paid

    def lines(self, tx_id, *parties):
        """Return the lines of a transaction for each account, and for each prefix that is followed by a star."""
        shown = []
        for party in parties:
            scope = {"prefix": party[:-1]} if party.endswith("*") else {"account": party}
            shown += [f"{party}: {describe_line(line)}" for line in self._listed(tx_id, **scope)]
        return shown

    def amounts(self, tx_id, tried, **scope):
        """Return those of the amounts by which a search finds a transaction."""
        return [str([amount for amount in tried if self._listed(tx_id, amount=amount, **scope)])]

    def _listed(self, tx_id, **conditions):
        page = self.bank.list_payments(since=self.bank.get_transaction(tx_id).time_ns, **conditions)
        return [line for line in page if line.transaction.tx_id == tx_id]

    def see_only(self, *prefixes):
        """Hide the legs of other accounts from a refund, as a node does for a tenant."""

        async def transaction(lookups, tx_id):
            whole = await READ_TRANSACTION(lookups, tx_id)
            seen = [leg for leg in whole.legs if leg.source.startswith(prefixes) or leg.target.startswith(prefixes)]
            return attrs.evolve(whole, legs=tuple(seen))

        self.monkeypatch.setattr(ClientLookups, "transaction", transaction)

    def reject_next(self, reason):
        """Reject the next settlement without recording it, as a node does that checks rights."""

        async def send_row(*_):
            self.monkeypatch.setattr(operations, "send_row", SEND_ROW)
            kind = errors.NotAllowed if reason == "PERMISSION_DENIED" else errors.BankError
            error = kind(errors.Refusal(errors.Code.FAILED_PRECONDITION, reason, "rejected"))
            return Transaction("", TransferStatus.UNKNOWN, index=0, time_ns=0, legs=(), error=error)

        self.monkeypatch.setattr(operations, "send_row", send_row)


@each_transcript("rules")
def test_transcript(path, monkeypatch):
    with open_memory_bank(seed=1) as bank:
        bank.add_currency("PTS", exponent=0)
        Caller(bank, monkeypatch).check(path)
