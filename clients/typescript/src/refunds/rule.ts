/**
 * Work out what a new refund pays back of each leg, or refuse it. This module does no I/O.
 *
 * 1. An id alone returns all that is left of every leg. Amounts in `legs` return exactly that, and an array of `legs` stands for the whole payment.
 * 2. Any other refund is a *part*, and needs a *plain* payment. That has one currency, passes money on at most once, and has no seller that passes
 *    on more than it got.
 * 3. The legs from accounts that got nothing are *prices*, and their targets are *sellers*. All other legs are *fees*.
 * 4. The amount goes to `payer`, who must have got nothing in the payment. No other payer gets anything.
 * 5. The seller pays it, and gets back the same share of its fees. If several prices could bear it, the caller chooses.
 *
 * The modules of this folder are twins of those in `bankd/client/rules/refunds/`. `tests/contract/test_same_legs.py` compares the two.
 */

import { sum, type RecordedTransaction } from '../transactions.js';
import type { Refund } from './arguments.js';
import { continuesName, lacksSeparator } from '../arguments.js';
import * as refusals from './refusals.js';
import { changesOf, hasAllLegs, hasMoved, isCharge, leftOf, sourcesOf, targetsOf, total, type Plan, type Row } from './rows.js';
import { bySource, settledHold } from './settlements.js';
import { inOrder, legsToCount, ofFees, ofPrices, Pool, type Counts } from './shares.js';

/** The legs that a refund pays back. It says which further reads their amounts depend on, and then computes them. */
export interface Selection {
  /** The largest amount that this refund could have. */
  readonly left: bigint;
  /** The id of a hold whose reservation `plan` needs. */
  readonly settledHold: string | undefined;
  /** The ids of the legs whose number of reversals `plan` needs. Only shares that have drifted need any. */
  readonly countedLegs: readonly string[];
  /** Throws an `InvalidArgumentError` after uneven refunds. */
  plan(reservation: RecordedTransaction | null, counts: Counts): Plan;
}

/** The fees of each seller that has paid any. */
type Pools = ReadonlyMap<string, Pool>;

/**
 * The legs that a new refund pays back. Throws an `InvalidArgumentError` if the options do not fit the payment or do not say which legs pay back,
 * an `InvalidReversalError` if too little is left, and a `NotAllowedError` if the refund depends on legs that the caller does not see.
 */
export function select(original: RecordedTransaction, refund: Refund): Selection {
  const legs = refund.legsIn(original);
  const charges = legs.filter(isCharge);
  const half = charges.find(({ from, to, labels }) => 'from_cluster' in labels && [from, to].some((account) => account.startsWith('settlement:')));
  if (half) throw refusals.halfOfPayment(half);
  requireClearPrefixes(original, refund, legs);
  const [unknown] = namedWrongly(refund, legs).sort();
  if (unknown !== undefined) throw refusals.noCharge(original, unknown);
  if (refund.amounts) return fixed(exactly(charges, refund.amounts));
  const seesAll = refund.legs !== undefined || hasAllLegs(original);
  if (!seesAll && (refund.amount === undefined || refund.proRata)) throw refusals.hiddenLegs(original);
  const ownLegs = refund.legsOfParty(legs);
  if (!ownLegs.some(hasMoved)) throw refusals.movedNoMoney(original, refund, ownLegs);
  if (charges.length === 0 || (refund.amount === undefined && ownLegs.some(({ reverses }) => reverses))) throw refusals.includesRefund(original, refund);
  if (!charges.some(leftOf)) throw refusals.reversedAlready(original, refund);
  if (refund.amount === undefined && refund.partyStandsFor(charges)) return fixed(charges.filter(leftOf).map((leg) => ({ leg, amount: leftOf(leg) })));
  return part(original, refund, charges, seesAll);
}

/** The ids in `refund.legs` that are no charges. A leg that had nothing to move may be named without an amount, or a call would fail for some buyers only. */
function namedWrongly(refund: Refund, legs: readonly Row[]): string[] {
  const allowed = new Set(legs.filter((leg) => isCharge(leg) || (leg.kind === 'empty' && !refund.amounts?.get(leg.txId))).map(({ txId }) => txId));
  return [...(refund.legs ?? [])].filter((id) => !allowed.has(id));
}

function fixed(plan: Plan): Selection {
  return { left: total(plan.map(({ amount }) => amount)), settledHold: undefined, countedLegs: [], plan: () => plan };
}

function exactly(charges: readonly Row[], amounts: ReadonlyMap<string, bigint>): Plan {
  const plan = charges.map((leg) => ({ leg, amount: amounts.get(leg.txId)! }));
  for (const { leg, amount } of plan) {
    if (amount > leftOf(leg)) throw refusals.tooMuch(leg.txId, `leg ${leg.txId}`, leftOf(leg), amount);
  }
  return plan.filter(({ amount }) => amount > 0n);
}

/** Select a part of a payment that has these charges. */
function part(original: RecordedTransaction, refund: Refund, charges: readonly Row[], seesAll: boolean): Selection {
  const { prices, fees } = pricesAndFees(original, charges);
  const selected = refund.legsOfParty(prices);
  if (refund.amount === undefined || selected.length === 0) requireOnlyPrices(original, refund, fees);
  const own = pricesOfPayer(original, refund, charges, selected, seesAll);
  const most = total(own.map(leftOf));
  const amount = refund.amount ?? most;
  if (amount === 0n || amount > most) throw refusals.tooLittleLeft(original, refund, most);
  const pools = poolsOf(own, prices, fees);
  const payers = sourcesOf(own);
  const [other] = [...sourcesOf(selected.filter(leftOf))].filter((source) => !payers.has(source)).sort();
  if (refund.proRata) {
    if (other !== undefined) throw refusals.otherPayers(original, other);
  } else {
    if (amount < most && !hasOrder(original, own, pools)) throw refusals.severalTargets(original);
    const doubt = doubtAboutFees(own, pools, amount === most);
    const offersProRata = seesAll && other === undefined && refund.amount !== undefined;
    if (doubt) throw offersProRata ? refusals.sharesUnclear(original, doubt) : refusals.notPlain(original, doubt);
  }
  const isProRata = refund.proRata && amount < most;
  return {
    left: most,
    settledHold: isProRata ? undefined : settledHold(original, own),
    countedLegs: legsToCount([...pools.values(), ...(isProRata ? [new Pool(own, own)] : [])]),
    plan(reservation, counts) {
      const returned = isProRata ? ofPrices(own, amount, counts) : inOrder(bySource(own, original, reservation), amount);
      // The fees come first, because a seller may need them to pay the price back.
      return [...feesWith(original, returned, pools, counts), ...returned];
    },
  };
}

/** Split the charges of a plain payment. Throws for any other shape. */
function pricesAndFees(original: RecordedTransaction, charges: readonly Row[]): { prices: Row[]; fees: Row[] } {
  if (charges.some(({ currency }) => currency !== charges[0]!.currency)) throw refusals.notPlain(original, 'it has several currencies');
  const [sources, targets, changes] = [sourcesOf(charges), targetsOf(charges), changesOf(charges)];
  const fees = charges.filter(({ from }) => targets.has(from));
  for (const { from, to } of fees) {
    if (sources.has(to)) throw refusals.notPlain(original, `${from} and ${to} both got money and paid some`);
    if (changes.get(from)! < 0n) throw refusals.notPlain(original, `${from} got money, and paid more than that`);
  }
  return { prices: charges.filter(({ from }) => !targets.has(from)), fees };
}

/** Throws if the party got money through another account, which its prices would leave out. */
function requireOnlyPrices(original: RecordedTransaction, refund: Refund, fees: readonly Row[]): void {
  const passedOn = fees.find(({ from, to }) => refund.partyOwns(to) && !refund.partyOwns(from));
  if (passedOn) throw refusals.notPlain(original, `${passedOn.to} got money that ${passedOn.from} passed on`);
}

/** Those of the selected prices that the refund pays back. Throws if the payer is unclear. */
function pricesOfPayer(original: RecordedTransaction, refund: Refund, charges: readonly Row[], selected: Row[], seesAll: boolean): Row[] {
  const payers = refund.payersIn(original);
  const income = charges.find(({ to }) => payers.has(to));
  if (income && charges.some(({ from }) => payers.has(from))) {
    throw refusals.notPlain(original, `the payer ${income.to} also got money from ${income.from}`);
  }
  if (refund.payer === undefined) {
    // "ann pays shop, shop pays fees" has the same legs as "card pays ann, ann pays shop". So only a sole source is sure to be the payer.
    if (refund.amount !== undefined && (!seesAll || sourcesOf(charges).size > 1)) throw refusals.payerNeeded(original, seesAll);
    return selected;
  }
  const own = selected.filter(({ from }) => payers.has(from));
  if (own.length === 0) throw refusals.notAPayer(original, refund);
  return own;
}

/** The fees of each seller of `own`, with all the prices that this seller got. */
function poolsOf(own: readonly Row[], prices: readonly Row[], fees: readonly Row[]): Pools {
  const pools = new Map<string, Pool>();
  for (const seller of targetsOf(own)) {
    const paid = fees.filter(({ from }) => from === seller);
    if (paid.length > 0) pools.set(seller, new Pool(prices.filter(({ to }) => to === seller), paid));
  }
  return pools;
}

/** Whether an amount alone says which of the payer's prices go back: they have one seller, or are one waterfall. */
function hasOrder(original: RecordedTransaction, own: readonly Row[], pools: Pools): boolean {
  return targetsOf(own).size === 1 || (pools.size === 0 && isOneWaterfall(original, own.at(-1)!, own[0]!));
}

/** Why it is unclear which fees belong to the payer's prices, or else ''. With `isAll`, these go back in full. */
function doubtAboutFees(own: readonly Row[], pools: Pools, isAll: boolean): string {
  const ownLegs = new Set(own);
  for (const [seller, pool] of pools) {
    if (isAll && pool.prices.filter(leftOf).every((leg) => ownLegs.has(leg))) continue; // all fees go back
    if (sourcesOf(pool.prices).size < pool.prices.length) return `${seller} got several prices from one account, and their fees may differ`;
    if (hasLines(pool)) return `${seller} paid fees after each of several prices, and they may differ`;
    if (sum(pool.shares) === pool.total) return `${seller} passed all its money on`;
  }
  return '';
}

/** Whether the legs go price, fee, price, fee. Each buyer's money may then have gone to another seller. */
function hasLines({ prices, shares }: Pool): boolean {
  const firstPrice = Math.min(...prices.map(({ leg }) => leg));
  const fees = shares.map(({ leg }) => leg).filter((leg) => leg > firstPrice);
  const [firstFee, lastFee] = [Math.min(...fees), Math.max(...fees)];
  return prices.some(({ leg }) => firstFee < leg && leg < lastFee);
}

/** Whether the legs from `first` to `last` belong to one waterfall. A hidden leg between them counts as no part of it. */
function isOneWaterfall(original: RecordedTransaction, first: Row, last: Row): boolean {
  const continuing = original.legs.filter(({ leg, continues }) => continues && first.leg < leg && leg <= last.leg);
  return first.toCeiling && continuing.length === last.leg - first.leg;
}

/** The fees that go back with these prices. */
function feesWith(original: RecordedTransaction, prices: Plan, pools: Pools, counts: Counts): Plan {
  const bySeller = new Map<string, bigint>();
  for (const { leg, amount } of prices) bySeller.set(leg.to, (bySeller.get(leg.to) ?? 0n) + amount);
  return [...bySeller].flatMap(([seller, amount]) => {
    const pool = pools.get(seller);
    const fees = pool ? ofFees(pool, amount, counts) : [];
    if (fees === null) throw refusals.uneven(original, seller);
    return fees;
  });
}

/** Refuse a prefix without a separator that selects a neighbour, as 'seller:1' does 'seller:12'. */
function requireClearPrefixes(original: RecordedTransaction, { prefix: ofParty, payer }: Refund, legs: readonly Row[]): void {
  for (const prefix of [ofParty, payer && 'prefix' in payer ? payer.prefix : undefined]) {
    if (prefix === undefined || !lacksSeparator(prefix)) continue;
    const accounts = legs.flatMap(({ from, to }) => [from, to]);
    const longer = accounts.find((account) => account.startsWith(prefix) && continuesName(account.slice(prefix.length)));
    if (longer !== undefined) throw refusals.unclearPrefix(original, prefix, longer);
  }
}
