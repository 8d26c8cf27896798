"""Replay the log index by index, and compare every answer with the balances of that moment.

`witness.py` drives this replay with the answers that clients got. `Hypotheses.special` has the accounts whose balance
is uncertain because of unknown writes.

A decision is the tuple (source, target, amount, status, available, record number, log index). The decisions of an index
are first tried in the order of their records, which is nearly always right and costs a few dict operations. If that
order fails, `entry_order` tries other orders, and `hypotheses` adds writes of unknown outcome. After a wrong answer,
the replay applies the answer anyway and *gives up* its accounts: it stops checking them, so that one wrong answer gives
one finding.

A read is a decision, too. Its source, `decision[0]`, is the account, and its amount is the balance that it saw.
"""

from collections.abc import Mapping, Sequence
from typing import Final

import attrs

from bankd.simulator.history.decisions import NO_ACCOUNT_READ, OK, OPENED, Decision, Finding, described, fits, moves
from bankd.simulator.history.entry_order import fits_in_some_order, independent_components, misfits
from bankd.simulator.history.hypotheses import Hypotheses, move_money
from bankd.types import BALANCE_MAX, OPENING_ACCOUNT, AccountId

SHOWN_MAX: Final = 6  # decisions of one index in a finding


@attrs.define(eq=False)
class Replay:
    """Replays the decisions of a history in log order.

    `balances` is shared with `hypotheses`. At first it has only the account `@opening`.
    """

    balances: dict[AccountId, int]
    hypotheses: Hypotheses
    record_of: Mapping[int, int]  # maps the record numbers that `Evidence` has made up to the real ones
    findings: list[Finding] = attrs.field(factory=list)
    unjudged: int = 0  # how many decisions were not checked, because one of their accounts was given up

    def decide(self, index: int, group: Sequence[Decision]) -> None:
        """Check the decisions of one log entry, and apply them to the balances."""
        if self._apply_in_record_order(group):
            return
        for component in independent_components(group, self.hypotheses):
            has_order = fits_in_some_order(component, index, self.hypotheses)
            if has_order is None:  # There were too many orders to try.
                doubtful = misfits(component, self.hypotheses)  # those that fail in the order of their records
                self.hypotheses.give_up(_customer_accounts(doubtful))
            for decision in component:
                if moves(decision):
                    source, target, amount = decision[:3]
                    move_money(self.balances, source, target, amount)
            if has_order is False:
                self._report_impossible(index, component)
            elif given_up := self.hypotheses.given_up:
                self.unjudged += sum(source in given_up or target in given_up for source, target, *_ in component)

    def read(self, index: int, reads: Sequence[Decision]) -> None:
        """Check the reads that saw the state after this index."""
        balance_of = self.balances.get
        special = self.hypotheses.special
        for decision in reads:
            account, _, amount, status, _, _, _ = decision
            seen_balance = None if status == NO_ACCOUNT_READ else amount
            if balance_of(account) != seen_balance or account in special:
                self._check_reads(index, reads)
                return

    def _check_reads(self, index: int, reads: Sequence[Decision]) -> None:
        """Check reads that the known balances alone do not explain.

        All reads of an index saw the same state. So those of accounts with unknown writes must fit one hypothesis
        together. If that takes too many tries, they are checked one by one.
        """
        hypotheses = self.hypotheses
        uncertain = [decision for decision in reads if hypotheses.touches(decision[0])]
        if uncertain and not self._check_together(index, uncertain):
            for decision in uncertain:
                if not self._check_together(index, [decision]):
                    hypotheses.give_up([decision[0]])
        self.unjudged += sum(decision[0] in hypotheses.given_up for decision in reads)
        for decision in reads:
            if not hypotheses.touches(decision[0]) and not hypotheses.fits(decision, self.balances.get):
                self._report_impossible(index, [decision])

    def _check_together(self, index: int, reads: Sequence[Decision]) -> bool:
        """Check these reads together, and report a finding if they do not fit. Return False if the search gave up."""
        fit = self.hypotheses.fit_reads(reads, index)
        if fit is False:
            self._report_impossible(index, [read for read in reads if not fits(read, self.balances.get)] or reads)
        return fit is not None

    def _apply_in_record_order(self, group: Sequence[Decision]) -> bool:
        """Apply the decisions in the order of their records. If one does not fit, undo all and return False.

        This is the hot path, so the rule for a successful transfer is inlined.
        """
        balances = self.balances
        special = self.hypotheses.special
        balance_of = balances.get
        replayed = 0
        for decision in group:
            source, target, amount, status, _, _, _ = decision
            if special and (source in special or target in special):
                break
            if status == OK:
                # -1 stands for a missing account, and fails the test below.
                source_balance, target_balance = balance_of(source, -1), balance_of(target, -1)
                if source_balance < amount or target_balance < 0 or target_balance + amount > BALANCE_MAX:
                    break
                balances[source] = source_balance - amount
                balances[target] = target_balance + amount
            elif not fits(decision, balance_of):
                break
            elif status == OPENED:
                move_money(balances, source, target, amount)
            replayed += 1
        if replayed == len(group):
            return True
        for decision in reversed(group[:replayed]):
            if moves(decision):
                self._undo(decision)
        return False

    def _undo(self, decision: Decision) -> None:
        source, target, amount, status, _, _, _ = decision
        move_money(self.balances, source, target, -amount)
        if status == OPENED:
            del self.balances[target]

    def _report_impossible(self, index: int, decisions: Sequence[Decision]) -> None:
        """Report these decisions as impossible, and stop checking their accounts."""
        accounts = sorted(_customer_accounts(decisions))
        before = ", ".join(f"{account} {self._balance(account)}" for account in accounts[:SHOWN_MAX])
        shown = "; ".join(described(decision) for decision in decisions[:SHOWN_MAX])
        more = f" and {len(decisions) - SHOWN_MAX} more" if len(decisions) > SHOWN_MAX else ""
        text = f"at index {index} this cannot be: {shown}{more} (then the log has {before})"
        records = tuple(self.record_of.get(record, record) for _, _, _, _, _, record, _ in decisions)
        self.findings.append(Finding("R1", text, records))
        self.hypotheses.give_up(accounts or [OPENING_ACCOUNT])

    def _balance(self, account: AccountId) -> str:
        balance = self.balances.get(account)
        return "not open" if balance is None else str(balance)


def _customer_accounts(decisions: Sequence[Decision]) -> set[AccountId]:
    """Return the sources and targets of these decisions, without `@opening`."""
    return {account for decision in decisions for account in decision[:2]} - {OPENING_ACCOUNT}
