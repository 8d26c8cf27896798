/**
 * Tell the price that a named payer paid from the money that the payer got in the same transaction. This module does no I/O.
 *
 * Money of the payer that comes back, such as a cashback, lowers the price. A top-up or a bonus stays. Any other income refuses the refund.
 */

import type { Transfer } from './results.js';

type Charge = Pick<Transfer, 'from' | 'to' | 'amount' | 'currency' | 'leg'>;

/** The legs from the payer's accounts to other accounts. */
export function paidBy<T extends Pick<Charge, 'from' | 'to'>>(payers: ReadonlySet<string>, charges: readonly T[]): T[] {
  return charges.filter(({ from, to }) => payers.has(from) && !payers.has(to));
}

/** The legs to the payer that may have brought the money of others. `charges` are in their order. */
export function incomesOf<T extends Charge>(payers: ReadonlySet<string>, charges: readonly T[]): T[] {
  const [got, paid] = [new Amounts(), new Amounts()];
  for (const { from, to, amount } of charges) {
    paid.add(from, amount);
    got.add(to, amount);
  }
  const [reached, returned] = [new Amounts(), new Amounts()]; // how much of the payer's money
  const fromOthers = new Set<string>();
  const incomes: T[] = [];
  for (const leg of charges) {
    const { from, to, amount } = leg;
    if (payers.has(from)) {
      reached.add(to, amount);
    } else if (!payers.has(to)) {
      reached.add(to, amount < reached.of(from) ? amount : reached.of(from));
      if (reached.of(from) === 0n) fromOthers.add(`${amount} ${to}`);
    } else {
      // A platform may be passing a top-up on: it got this very amount, or it has not kept what others gave it.
      const [kept, ofOthers] = [got.of(from) - paid.of(from), got.of(from) - reached.of(from)];
      const mayPassOn = fromOthers.has(`${amount} ${from}`) || (kept >= 0n && kept < ofOthers);
      if (mayPassOn || returned.of(from) + amount > reached.of(from)) incomes.push(leg);
      else returned.add(from, amount);
    }
  }
  return incomes;
}

/** Why the `selected` legs cannot go back while the `incomes` stay. */
export function doubtAbout(payers: ReadonlySet<string>, incomes: readonly Charge[], selected: readonly Charge[]): string | undefined {
  const byGiver = new Map(incomes.map((leg) => [leg.from, leg]));
  const payees = new Set(paidBy(payers, selected).map(({ to }) => to));
  const doubt = (income: Charge, why: string) => `${income.to} got money from ${income.from} in leg ${income.leg}, and ${why}`;
  for (const { from, to, currency, leg } of selected) {
    if (byGiver.has(to)) return doubt(byGiver.get(to)!, `leg ${leg} may have paid for it`);
    // A leg to a payee of the payer is a subsidy. A leg to any other account may be the fee of a top-up.
    if (byGiver.has(from) && !payees.has(to)) return doubt(byGiver.get(from)!, `leg ${leg} may belong to it`);
    const foreign = incomes.find((income) => income.currency !== currency);
    if (foreign) return doubt(foreign, `leg ${leg}, in another currency, may have been exchanged for it`);
  }
  return undefined;
}

/** An amount for each account, which begins at 0. */
class Amounts extends Map<string, bigint> {
  of(account: string): bigint {
    return this.get(account) ?? 0n;
  }

  add(account: string, amount: bigint): void {
    this.set(account, this.of(account) + amount);
  }
}
