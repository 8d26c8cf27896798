/** Work out the legs of a refund from the recorded payment. This module does no I/O. */

import * as check from './arguments.js';
import { invalid, toError, type BankError } from './errors.js';
import { doubtAbout, incomesOf, paidBy } from './price.js';
import { idConflict } from './refusals.js';
import type { Transfer } from './results.js';
import { proRata } from './shares.js';
import type { Prefix } from './spending.js';
import { sum, type RecordedTransaction, type Transaction } from './transactions.js';

/** Which part of a payment is refunded. With an `amount`, name the `payer`. */
export interface RefundOptions {
  /** What the payer gets back. Without `proRata`, the payments must have one target or be one waterfall, and the last one comes first. */
  amount?: bigint;
  /**
   * The account, or at most 1,000 accounts, that get exactly `amount` together. A top-up or a bonus that they got in this transaction stays, and a
   * cashback lowers the price. Without it, all accounts that paid more than they got share the amount, even a card that only topped the buyer up.
   */
  payer?: string | readonly string[] | Prefix;
  /** With `amount`: every leg returns the same fraction of what is left of it, within one minor unit. So other payers get their shares, too. */
  proRata?: boolean;
  /** With `proRata`: the currency of `amount`. It is required if the payer paid in several. */
  currency?: string;
  /** Only the legs from or to this account, such as one seller of a cart. An account that stands for the whole payment selects all legs. */
  account?: string;
  /** The same for all accounts whose ids begin with this. */
  prefix?: string;
}

export const REFUND_FIELDS: check.Fields<RefundOptions> = { amount: false, payer: false, proRata: true, currency: false, account: false, prefix: false };

// A price that returns to a wallet with a larger top-up has the same rows as a waived fee. This label tells them apart.
export const LABEL = 'bankd.refund';
export const TO_PAYER = 'payer';
const ID_BYTES_MAX = 128;
const PAYERS_MAX = 1000;
export const SEE_GUIDE = 'see "Refund a payment" in docs/guide/transactions.md';

type Row = RecordedTransaction['legs'][number];
/** What is paid back of the leg `txId`. The accounts are those of that leg. */
export type Rest = Pick<Transfer, 'txId' | 'from' | 'to' | 'amount' | 'currency' | 'reverses'>;

/** The legs of a transaction that a refund may pay back. `paid` has those that moved money, last first. */
export interface Part {
  readonly original: RecordedTransaction;
  readonly name: string;
  readonly rows: readonly Row[];
  readonly paid: readonly Row[];
  /** Whether these are only the legs of `account` or `prefix`. */
  readonly isPartial: boolean;
  /** The accounts of `payer`, if the refund has one. */
  readonly namedPayers: ReadonlySet<string> | undefined;
}

export function checkRefund({ amount, payer, proRata, currency, account, prefix }: RefundOptions): RefundOptions {
  const refund: RefundOptions = {};
  if (amount !== undefined) refund.amount = check.money('amount', amount);
  if (payer !== undefined) refund.payer = checkPayer(payer);
  if (proRata !== undefined && check.flag('proRata', proRata)) refund.proRata = true;
  if (currency !== undefined) refund.currency = check.text('currency', currency);
  if (account !== undefined) refund.account = accounts('account', account);
  if (prefix !== undefined) refund.prefix = accounts('prefix', prefix);
  if (amount !== undefined && amount <= 0n) throw invalid('AMOUNT_NOT_POSITIVE', 'amount must be 1 or more minor units');
  if (currency !== undefined && !proRata) throw new TypeError('currency is that of an amount with proRata, so give both or leave it out');
  if (account !== undefined && prefix !== undefined) throw new TypeError('give account or prefix, but not both');
  return refund;
}

function checkPayer(payer: unknown): readonly string[] | Prefix {
  if (typeof payer === 'object' && payer !== null && !Array.isArray(payer)) {
    return { prefix: accounts('the prefix of payer', check.withFields('payer', payer as Prefix, { prefix: true }).prefix) };
  }
  const names: readonly unknown[] = Array.isArray(payer) ? payer : [payer];
  if (names.length === 0 || names.length > PAYERS_MAX) throw new RangeError(`payer must name 1 to ${PAYERS_MAX} accounts, not ${names.length}`);
  return [...new Set(Array.from(names, (name) => accounts('payer', name)))];
}

/** An empty one must not refund the whole payment. */
function accounts(name: string, value: unknown): string {
  const id = check.text(name, value);
  if (id === '' || Buffer.byteLength(id) > ID_BYTES_MAX) throw new RangeError(`${name} must have 1 to ${ID_BYTES_MAX} bytes, or be left out`);
  return id;
}

/**
 * What a refund pays back. `sent` is what is recorded under its id: a retry must send the legs of the first try, although less may be left by
 * now. `part` must not be older than `sent`. `reservation` is the transaction of the `settledHold`.
 */
export function toPayBack(part: Part, refund: RefundOptions, sent: Transaction | null, reservation: Transaction | null): Rest[] {
  const code = refund.proRata && part.paid.length > 0 ? currencyOf(part, refund.currency) : undefined;
  const inCurrency = part.paid.filter(({ currency }) => currency === (code ?? currency));
  const named = part.namedPayers && inCurrency.flatMap(({ from, to }) => [from, to]).filter((account) => part.namedPayers!.has(account));
  const payers = named ? new Set(named) : payersOf(inCurrency);
  return (sent && repeat(part, refund, sent, payers)) ?? plan(part, refund, payers, reservation);
}

function plan(part: Part, { amount, ...refund }: RefundOptions, payers: ReadonlySet<string>, reservation: Transaction | null): Rest[] {
  const all = restsOf(part);
  const rests = refund.payer !== undefined && !refund.proRata ? paidBy(payers, all) : all;
  const most = gain(payers, rests);
  const nothing = (why: string) => tooLittle(part, `${why}: nothing was sent`, 0n, amount);
  if (part.paid.length === 0) throw nothing(`${part.name} moved no money`);
  if (all.length === 0) throw tooLittle(part, `${part.name} was reversed already${whatMayBeLeft(part)} nothing was sent`, 0n, amount);
  if (!hasOnlyAmount(refund) && rests.some(({ reverses }) => reverses)) {
    throw nothing(`${part.name} includes a refund, which cannot be reversed (${SEE_GUIDE})`);
  }
  if (most <= 0n && (refund.proRata || refund.payer !== undefined || part.isPartial)) {
    throw nothing(`the ${refund.payer === undefined ? 'payers' : 'payer'} of ${part.name} would get nothing back`);
  }
  if (amount === undefined) return rests;
  const left = `${most} of ${part.name} is left to reverse${refund.payer === undefined ? '' : ' for this payer'}`;
  if (amount > most) throw tooLittle(part, `${left}, ${amount} needed (minor units): nothing was sent`, most, amount);
  const ordered = refund.proRata ? rests : bySources(rests, part.original, reservation);
  const amounts = refund.proRata ? proRata(rests, payers, amount, most) : firstOf(ordered, amount);
  return ordered.map((rest, at) => ({ ...rest, amount: amounts[at]! })).filter((rest) => rest.amount > 0n);
}

/** What may be left of a transaction although nothing is left of this part. */
function whatMayBeLeft({ original, rows, isPartial }: Part): string {
  if (!hasAllLegs(original)) return ' as far as this caller can see:';
  const hasStayingLegs = !isPartial && rows.length < original.legs.length;
  return hasStayingLegs ? ', apart from the legs that are no part of the price:' : ': nothing is left to reverse, and';
}

/** The recorded amounts, if the call is a retry. No options are recorded, so the legs and the payers' amount decide that. */
function repeat(part: Part, refund: RefundOptions, sent: Transaction, payers: ReadonlySet<string>): Rest[] | null {
  const paid = new Map(part.paid.map((leg) => [leg.txId, leg]));
  if (!sent.legs.every(({ reverses }) => paid.has(reverses))) {
    if (refund.amount === undefined && hasOnlyAmount(refund)) return null; // the ledger names the fields that differ
    throw idConflict(sent.txId, ['reverses']);
  }
  const rests = sent.legs.map(({ reverses, amount }) => ({ ...paid.get(reverses)!, amount }));
  if (refund.amount !== undefined && gain(payers, rests) !== refund.amount) throw idConflict(sent.txId, ['amount']);
  // A full reversal leaves nothing, so the recorded one was partial. The ledger cannot find this conflict, because that part may equal what is left.
  if (refund.amount === undefined && sent.ok && restsOf(part).length > 0) {
    const message = `id ${sent.txId} is recorded for a reversal of only a part of ${part.original.txId}, so the rest needs a new id`;
    const metadata = { client_tx_id: sent.txId, reverses: part.original.txId, differs: 'amount' };
    throw toError({ code: 'ALREADY_EXISTS', reason: 'ID_CONFLICT', message, retryable: false, metadata });
  }
  return rests;
}

export function select(original: RecordedTransaction, refund: RefundOptions): Part {
  if (!hasAllLegs(original) && (refund.amount === undefined || !hasOnlyAmount(refund))) {
    const message = `this caller does not see all legs of ${original.txId}, so it may give only an amount and its payer`;
    throw toError({ code: 'PERMISSION_DENIED', reason: 'PERMISSION_DENIED', message, retryable: false, metadata: {} });
  }
  if (refund.payer === undefined) return separable(original, original.legs, refund, undefined);
  const payers = payersIn(original, refund.payer);
  const incomes = incomesOf(payers, original.legs.filter(isCharge));
  const staying = new Set(incomes);
  // A leg that reverses another belongs to an earlier payment, so it stays, too.
  const part = separable(original, original.legs.filter((leg) => !staying.has(leg) && !leg.reverses), refund, payers);
  if (original.legs.some(hasMoved) && paidBy(payers, part.paid).length === 0) {
    const seen = hasAllLegs(original) ? '' : ' that this caller can see';
    throw invalid('NOT_A_PAYER', `the payer paid nothing${seen} in ${part.name}, so nothing was sent`, { reverses: original.txId });
  }
  // Without `proRata` only the payer's own legs go back, so no income can change their amounts.
  const doubt = refund.proRata && doubtAbout(payers, incomes, [...part.paid].reverse());
  if (!doubt) return part;
  throw invalid('PRICE_UNCLEAR', `the price in ${part.name} is unclear, because ${doubt}: nothing was sent`, { reverses: original.txId });
}

/** The accounts that `payer` names. A prefix names those of this transaction. */
export function payersIn(original: RecordedTransaction, payer: NonNullable<RefundOptions['payer']>): Set<string> {
  if (typeof payer === 'string' || !('prefix' in payer)) return new Set([payer].flat());
  return new Set(original.legs.flatMap(({ from, to }) => [from, to]).filter((account) => account.startsWith(payer.prefix)));
}

/** The legs that `account` or `prefix` selects among `rows`. */
export function partOf(original: RecordedTransaction, rows: readonly Row[], refund: RefundOptions, namedPayers?: ReadonlySet<string>): Part {
  const owns = (account: string) => (refund.account === undefined ? account.startsWith(refund.prefix ?? '') : account === refund.account);
  const touches = ({ from, to }: Row) => owns(from) || owns(to);
  const whole = { original, name: `transaction ${original.txId}`, rows, paid: rows.filter(hasMoved).reverse(), isPartial: false, namedPayers };
  const payers = payersOf(whole.paid);
  if (whole.paid.every(touches) || (payers.size > 0 && [...payers].every(owns))) return whole;
  const name = `the part of ${refund.account ?? refund.prefix} in ${whole.name}`;
  return { ...whole, name, rows: rows.filter(touches), paid: whole.paid.filter(touches), isPartial: true };
}

/** The same, if these legs can go back without the others. */
function separable(original: RecordedTransaction, rows: readonly Row[], refund: RefundOptions, namedPayers: ReadonlySet<string> | undefined): Part {
  const part = partOf(original, rows, refund, namedPayers);
  const obstacle = part.isPartial && obstacleOf(part.paid, rows.filter(hasMoved).reverse());
  if (obstacle) throw invalid('PART_NOT_SEPARABLE', `${part.name} cannot be refunded alone, because ${obstacle}: nothing was sent`);
  return part;
}

/** Why a refund of only the legs `own` of all that were `paid` would leave money in the wrong account. */
function obstacleOf(own: readonly Row[], paid: readonly Row[]): string | undefined {
  if (own.length > 0 && codesOf(paid).length > 1) return 'the payment has several currencies';
  const [payers, ownPayers] = [payersOf(paid), payersOf(own)];
  const gainer = [...ownPayers].find((account) => !payers.has(account));
  if (gainer !== undefined) return `the money would go to ${gainer}, which is not a payer`;
  const [payees, ownLegs] = [new Set(own.map(({ to }) => to)), new Set(own)];
  const onward = paid.find((leg) => payees.has(leg.from) && !ownPayers.has(leg.from) && !ownLegs.has(leg));
  return onward && `${onward.from} passed money on to ${onward.to}`;
}

/** The currency of an amount with `proRata`. */
function currencyOf({ name, paid, namedPayers }: Part, given: string | undefined): string {
  const codes = codesOf(namedPayers ? paidBy(namedPayers, paid) : paid);
  const choices = codes.map((code) => JSON.stringify(code)).join(' or ');
  if (given === undefined && codes.length > 1) {
    throw invalid('SEVERAL_CURRENCIES', `${name} has several currencies, so nothing was sent (give the amount's currency: ${choices})`);
  }
  if (given !== undefined && !codes.includes(given)) {
    throw invalid('CURRENCY_NOT_PAID', `${namedPayers ? 'the payer of ' : ''}${name} paid nothing in ${check.shown(given)}, so nothing was sent (its currency is ${choices})`);
  }
  return given ?? codes[0]!;
}

export function needsLabel({ original, namedPayers }: Part, rests: readonly Rest[]): boolean {
  if (namedPayers === undefined) return false;
  if (!hasAllLegs(original)) return true; // a tenant cannot see whether a hidden leg is a top-up
  const kept = changesOf(original.legs.filter(isCharge));
  return [...payersOf(rests)].some((account) => namedPayers.has(account) && kept.get(account)! > 0n);
}

function tooLittle({ original }: Part, message: string, left: bigint, needed = 0n): BankError {
  const metadata = { reverses: original.txId, available: String(left), needed: String(needed) };
  return toError({ code: 'FAILED_PRECONDITION', reason: 'INVALID_REVERSAL', message, retryable: false, metadata });
}

/** The id of a captured hold, if transfers may have paid an excess of its reservation. */
export function settledHold(original: RecordedTransaction, refund: RefundOptions): string | undefined {
  if (refund.amount === undefined || refund.proRata) return undefined;
  const paid = original.legs.filter(hasMoved);
  const mayHaveExcess = paid.some(({ kind }) => kind === 'transfer') && paid.some(({ from }) => from !== paid[0]!.from);
  return mayHaveExcess ? paid.find(({ kind }) => kind === 'capture')?.hold : undefined;
}

/**
 * Sort the legs of a settlement by the sources of its reservation, last first, and leave other legs as they are. The transfers of an excess follow
 * all captures, and begin at the first source again. In that order, a customer would get free credit back before the credit that she has paid for.
 */
function bySources(rests: Rest[], settlement: Transaction, reservation: Transaction | null): Rest[] {
  const holds = reservation?.legs.filter(({ kind }) => kind === 'hold') ?? [];
  const places = new Map<string, number>();
  const rowCount = holds[0]?.legs ?? 0;
  const hasHiddenSources = rowCount > (reservation?.legs.length ?? 0); // a payee sees no hold of 0
  let last = -1; // a reservation may name a source twice
  for (const leg of settlement.legs) {
    if (leg.kind === 'capture') {
      places.set(leg.txId, holds.find(({ txId }) => txId === leg.hold)?.leg ?? -1);
    } else if (hasHiddenSources && leg.kind === 'transfer' && !leg.force) {
      places.set(leg.txId, rowCount - (leg.legs - leg.leg)); // the chain comes last, with a leg for each source
    } else if (leg.kind === 'transfer' || leg.kind === 'empty') {
      last = holds.findIndex(({ from }, at) => at > last && from === leg.from);
      places.set(leg.txId, holds[last]?.leg ?? -1);
    }
  }
  return [...places.values()].includes(-1) ? rests : [...rests].sort((a, b) => places.get(b.txId)! - places.get(a.txId)!);
}

/** What is left of each leg, until the total is `missing`. */
function firstOf(rests: readonly Rest[], missing: bigint): bigint[] {
  return rests.map(({ amount }) => {
    const taken = amount < missing ? amount : missing;
    missing -= taken;
    return taken;
  });
}

/** The legs that a named payer keeps count, too. */
export function needsProRata(part: Part, refund: RefundOptions): boolean {
  return !hasOrder(part) || !hasOrder(partOf(part.original, part.original.legs, refund));
}

/** Whether an amount alone says which legs pay back: they have one target, or they are one waterfall. */
function hasOrder({ original, rows, paid }: Part): boolean {
  return paid.every(({ to }) => to === paid[0]!.to) || isOneWaterfall(original.legs) || isOneWaterfall(rows);
}

function isOneWaterfall(rows: readonly Row[]): boolean {
  const paid = rows.filter(hasMoved);
  const [first, last] = [paid[0]!, paid.at(-1)!];
  const continuing = rows.filter(({ leg, continues }) => continues && leg > first.leg && leg <= last.leg);
  return first.toCeiling && continuing.length === last.leg - first.leg;
}

/** The accounts that paid more than they got. */
export function payersOf(paid: readonly Rest[]): Set<string> {
  return new Set([...changesOf(paid)].filter(([, change]) => change < 0n).map(([account]) => account));
}

/** What each account got, less what it paid. */
export function changesOf(paid: readonly Rest[]): Map<string, bigint> {
  const changes = new Map<string, bigint>();
  for (const { from, to, amount } of paid) {
    changes.set(from, (changes.get(from) ?? 0n) - amount);
    changes.set(to, (changes.get(to) ?? 0n) + amount);
  }
  return changes;
}

/** What the payers get back, less what they give back. */
function gain(payers: ReadonlySet<string>, rests: readonly Rest[]): bigint {
  return sum(rests.filter(({ from }) => payers.has(from))) - sum(rests.filter(({ to }) => payers.has(to)));
}

export function restsOf({ paid }: Part): Rest[] {
  return paid.map((leg) => ({ ...leg, amount: leg.amount - leg.reversed })).filter(({ amount }) => amount > 0n);
}

/** The currencies of legs that come last first, in the order of the payment. */
function codesOf(paid: readonly Row[]): string[] {
  return [...new Set(paid.map(({ currency }) => currency).reverse())];
}

function hasMoved({ ok, kind }: Row): boolean {
  return ok && (kind === 'transfer' || kind === 'capture');
}

export function isCharge(leg: Row): boolean {
  return hasMoved(leg) && !leg.reverses;
}

export function hasAllLegs({ legs: rows }: RecordedTransaction): boolean {
  return rows.length >= rows[0]!.legs;
}

/** A payer may be named, too. */
function hasOnlyAmount({ proRata, account, prefix }: RefundOptions): boolean {
  return !proRata && account === undefined && prefix === undefined;
}
