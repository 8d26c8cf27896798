/**
 * Advise one call in place of a refund that is refused, and show what it would do. Or say why no call is advised. This module does no I/O.
 *
 * A call is advised only if the caller sees every leg, the payer is known, no other account gets money unless the caller has asked for `proRata`,
 * and no account pays back more than it has kept of the transaction, or holds an earlier refund.
 * The rules are those of the Python client (rules/refunds/advice.py).
 */

import { BankError, invalid, toError } from './errors.js';
import { paidBy } from './price.js';
import { changesOf, hasAllLegs, isCharge, LABEL, needsLabel, needsProRata, partOf, payersIn, restsOf, SEE_GUIDE, select, TO_PAYER, toPayBack } from './refunds.js';
import type { Part, RefundOptions, Rest } from './refunds.js';
import type { RecordedTransaction } from './transactions.js';

const NAMED_MAX = 10;
const AMOUNT_MAX = 2n ** 63n - 1n;

/** The legs that a refund is about. Its errors have advice. */
export function selectOrAdvise(original: RecordedTransaction, refund: RefundOptions): Part {
  const part = attempt(() => select(original, refund));
  if (part instanceof BankError) throw withAdvice(part, original, refund);
  if (refund.amount === undefined || refund.proRata || !needsProRata(part, refund)) return part;
  const hasOneSource = new Set(partOf(original, original.legs, refund).paid.map(({ from }) => from)).size === 1;
  const note = hasOneSource ? '; a tenant sees a waterfall as separate payments unless it may read the source and all targets' : '';
  const advice = new Adviser(original, refund).advice();
  throw invalid('SEVERAL_TARGETS', `${part.name} pays several accounts, so an amount alone does not say which one pays back (${advice}${note})`);
}

/** The error for `payer` or `proRata` without an amount. `original` is null if it could not be read. */
export function missingAmount(original: RecordedTransaction | null, refund: RefundOptions): TypeError {
  const advice = original ? new Adviser(original, refund).advice() : 'give the minor units that the payer gets back';
  return new TypeError(`${refund.proRata ? 'proRata' : 'payer'} needs an amount (${advice})`);
}

function withAdvice(error: BankError, original: RecordedTransaction, given: RefundOptions): BankError {
  const { code, reason, metadata } = error;
  if (reason === 'NOT_A_PAYER') return error;
  const advice = reason === 'PART_NOT_SEPARABLE' ? noCall('only you know which accounts should bear this refund') : new Adviser(original, given).advice();
  return toError({ code, reason, metadata, retryable: false, message: `${error.message} (${advice})` });
}

/** Advises on a refund of `original` with the options `given`. */
class Adviser {
  readonly #charges: RecordedTransaction['legs'];

  constructor(readonly original: RecordedTransaction, readonly given: RefundOptions) {
    this.#charges = original.legs.filter(isCharge);
  }

  advice(): string {
    if (!hasAllLegs(this.original)) return noCall('a leg that this caller cannot see may have passed the money on');
    const advice = attempt(() => (this.given.payer === undefined ? this.#withoutPayer() : this.#forPayer(this.given)));
    if (!(advice instanceof BankError)) return advice;
    // SEVERAL_CURRENCIES advises `currency`, which needs `proRata`. That call would pay without a preview.
    if (advice.reason === 'SEVERAL_CURRENCIES') return noCall('the payer paid in several currencies');
    const left = BigInt(advice.metadata['available'] ?? 0);
    if (left === 0n) return noCall(advice.message);
    const [paid = this.#charges[0]!] = paidBy(payersIn(this.original, this.given.payer ?? []), this.#charges);
    return noCall(`only ${money(left, this.given.currency ?? paid.currency)} can still be refunded`);
  }

  /** "ann pays shop, shop pays fees" has the same legs as "card pays ann, ann pays shop". So only a sole source is sure to be the payer. */
  #withoutPayer(): string {
    const { amount: _amount, proRata: _proRata, ...all } = this.given;
    this.#plan(all); // throws if nothing is left
    const sources = new Set(select(this.original, this.given).paid.filter(isCharge).map(({ from }) => from));
    if (sources.size === 0) return noCall('a refund cannot be reversed');
    if (sources.size > 1) return noCall('only you know which account gets the amount, so name it as payer');
    return this.#forPayer({ ...this.given, payer: [...sources] });
  }

  /** The first safe call wins: the refund as it was asked for, then the same refund of fewer legs, then a single leg. */
  #forPayer(wanted: RefundOptions): string {
    const planned = attempt(() => this.#completed(wanted));
    if (planned instanceof BankError) {
      if (planned.reason !== 'PRICE_UNCLEAR') throw planned;
      const advice = this.#firstSafe(this.#narrowed({ ...wanted, proRata: true }));
      return advice || noCall('only you know whether the money that the payer got belongs to the price');
    }
    const { refund, rests } = planned;
    return this.#firstSafe([refund, ...this.#narrowed(refund)]) || this.#singleLeg(refund) || noCall(this.#danger(refund, rests));
  }

  #firstSafe(refunds: readonly RefundOptions[]): string {
    for (const incomplete of refunds) {
      const planned = attempt(() => this.#completed(incomplete));
      if (planned instanceof BankError || this.#danger(planned.refund, planned.rests)) continue;
      const added = Object.entries(planned.refund).filter(([name]) => !(name in this.given));
      return offer(`add ${written(Object.fromEntries(added))}`, planned.rests);
    }
    return '';
  }

  /** The refund of only the legs of the payer's sole payee, and that of only the payer's own legs. Both cover the whole price. */
  #narrowed(refund: RefundOptions): RefundOptions[] {
    const { payer, account, prefix } = refund;
    if (account !== undefined || prefix !== undefined) return []; // another account would select another seller's part
    const payers = payersIn(this.original, payer!);
    const payees = new Set(paidBy(payers, this.#charges).map(({ to }) => to));
    const narrowed = [payees, payers].filter(({ size }) => size === 1).map(([name]) => ({ ...refund, account: name! }));
    return typeof payer === 'object' && 'prefix' in payer ? [...narrowed, { ...refund, prefix: payer.prefix }] : narrowed;
  }

  #singleLeg(refund: RefundOptions): string {
    const part = select(this.original, refund);
    const [only, ...others] = paidBy(part.namedPayers!, restsOf(part));
    if (only === undefined || others.length > 0 || refund.amount! > only.amount) return '';
    const rests = [{ ...only, amount: refund.amount! }];
    // The account of an exchange seems to keep what it has passed on in the other currency.
    const mayBeExchange = this.#charges.some(({ currency }) => currency !== only.currency);
    if (mayBeExchange || this.#danger(refund, rests)) return '';
    const leg = written({ from: only.to, to: only.from, amount: refund.amount, ...(only.currency && { currency: only.currency }), reverses: only.txId });
    const labels = needsLabel(part, rests) ? `, ${written({ labels: { [LABEL]: TO_PAYER } })}` : '';
    const call = `call submit({ txId, legs: [legs.transfer({ ${leg} })]${labels} })${labels && ', and merge your own labels into these'}`;
    // planRefund gives this advice, too, and its caller does not expect money to move.
    return `${offer(call, rests)}; submit pays at once, and only planRefund pays nothing`;
  }

  /** Why paying back `rests` may move the wrong account's money, or '' if it is safe to advise. */
  #danger(refund: RefundOptions, rests: readonly Rest[]): string {
    const payers = payersIn(this.original, refund.payer!);
    const losses = [...changesOf(rests)]; // what an account got by these legs, it pays in their refund
    // An earlier refund that has stopped at a clearing account is still owed to the payer. One that has reached a wallet is meant to stay.
    const paidBack = changesOf(this.#charges.map((leg) => ({ ...leg, amount: leg.reversed })));
    const holders = losses.filter(([name, loss]) => loss >= 0n && paidBack.get(name)! < 0n && !payers.has(name)).map(([name]) => name).sort();
    if (holders.length > 0) return `only you know whether an earlier refund should stay with ${listed(holders)}, or go on to the payer`;
    const others = losses.filter(([name, loss]) => loss < 0n && !payers.has(name)).map(([name]) => name).sort();
    if (others.length > 0 && !this.given.proRata) {
      return `a pro rata refund would also pay ${listed(others)}, which is right for a voucher, for points or for an exchange, but not for another buyer`;
    }
    const kept = changesOf(this.#charges.map((leg) => ({ ...leg, amount: leg.amount - leg.reversed })));
    const overdrawn = losses.filter(([name, loss]) => loss > 0n && loss > kept.get(name)!).map(([name]) => name).sort();
    return overdrawn.length === 0 ? '' : `${listed(overdrawn)} would pay back money that was passed on`;
  }

  /** The refund with `proRata` if the legs need it, and with the largest possible amount if it has none. */
  #completed(wanted: RefundOptions): { refund: RefundOptions; rests: Rest[] } {
    const refund = { ...wanted, amount: wanted.amount ?? AMOUNT_MAX };
    if (needsProRata(select(this.original, refund), refund)) refund.proRata = true;
    // Ask for too much, because the refusal says how much is left.
    const tooMuch = wanted.amount === undefined && attempt(() => this.#plan(refund));
    if (tooMuch instanceof BankError) refund.amount = BigInt(tooMuch.metadata['available'] ?? 0) || AMOUNT_MAX;
    return { refund, rests: this.#plan(refund) };
  }

  #plan(refund: RefundOptions): Rest[] {
    return toPayBack(select(this.original, refund), refund, null, null);
  }
}

/** A call and its effect. The largest amounts come first, because a long list is cut off. */
function offer(call: string, rests: readonly Rest[]): string {
  const currencies = new Map(rests.flatMap(({ from, to, currency }) => [[from, currency], [to, currency]] as const));
  const effects = [...changesOf(rests)]
    .filter(([, loss]) => loss !== 0n)
    .map(([name, loss]) => ({ name, pays: loss > 0n, amount: loss > 0n ? loss : -loss }))
    .sort((a, b) => Number(b.amount - a.amount) || Number(a.pays) - Number(b.pays) || (a.name < b.name ? -1 : 1))
    .map(({ name, pays, amount }) => `${name} would ${pays ? 'pay' : 'get'} ${money(amount, currencies.get(name)!)}`);
  return `${call}; then ${listed(effects)}`;
}

function noCall(why: string): string {
  return `no call is advised: ${why}; check a refund with planRefund first, and ${SEE_GUIDE}`;
}

function money(amount: bigint, currency: string): string {
  return `${amount} minor units${currency && ` of ${currency}`}`;
}

function attempt<T>(step: () => T): T | BankError {
  try {
    return step();
  } catch (error) {
    if (error instanceof BankError) return error;
    throw error;
  }
}

function written(fields: object): string {
  return Object.entries(fields).map(([name, value]) => `${name}: ${typeof value === 'bigint' ? `${value}n` : JSON.stringify(value)}`).join(', ');
}

function listed(items: readonly string[]): string {
  const shown = items.length > NAMED_MAX + 1 ? [...items.slice(0, NAMED_MAX), `${items.length - NAMED_MAX} more accounts`] : items;
  return shown.length > 1 ? `${shown.slice(0, -1).join(', ')} and ${shown.at(-1)}` : shown.join('');
}
