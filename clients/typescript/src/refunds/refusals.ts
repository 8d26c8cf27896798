/**
 * Word the errors of a refund.
 *
 * A refusal that naming the legs can answer lists them with what is left of each, and shows the form of `legs`. It advises no amounts, because
 * only the caller knows what each leg means. Its metadata has the bare `cause`.
 */

import { shown } from '../arguments.js';
import { invalid, toError, type BankError } from '../errors.js';
import type { RecordedTransaction } from '../transactions.js';
import type { Refund } from './arguments.js';
import { hasAllLegs, isCharge, leftOf, type Row } from './rows.js';

const LISTED_LEGS_MAX = 20;
const LEGS_FORM =
  "give only legs: { 'LEG': AMOUNT, ... } to reverse exactly these bigint amounts, or add legs: ['LEG', ...] to treat these legs as the whole payment";
/** What else answers a refusal, by its reason. */
const OTHER_WAYS: Readonly<Record<string, string>> = {
  PAYER_NEEDED: 'name the account that gets the amount as payer',
  SEVERAL_TARGETS: 'add the seller as account, or add proRata: true to let each pay its share if nobody else paid',
  SHARES_UNCLEAR: 'add proRata: true only if the amount is a share of the whole order, and not one line of it',
  OTHER_PAYERS: 'leave out proRata, or name the others as payer, too, so that they share the amount',
};

/** Add the legs of the payment, and the ways through, to an error that says only its cause. */
export function askingForLegs(error: BankError, original: RecordedTransaction, cause = error.message): BankError {
  const { code, reason, retryable } = error;
  const charges = original.legs.filter(isCharge);
  const listed = charges.slice(0, LISTED_LEGS_MAX).map((leg) => `${leg.txId} (${leg.from} to ${leg.to}) ${leftOf(leg)}${leg.currency && ` ${leg.currency}`}`);
  if (charges.length > LISTED_LEGS_MAX) listed.push(`and ${charges.length - LISTED_LEGS_MAX} more legs`);
  const ways = reason in OTHER_WAYS ? `${OTHER_WAYS[reason]}; or ${LEGS_FORM}` : LEGS_FORM;
  const message = `${cause}: nothing was sent (${ways}; left in minor units: ${listed.join(', ')})`;
  return toError({ code, reason, retryable, message, metadata: { ...error.metadata, reverses: original.txId, cause } }, error.cause);
}

function unclear(original: RecordedTransaction, reason: string, cause: string): BankError {
  return askingForLegs(invalid(reason, cause), original);
}

export function notPlain(original: RecordedTransaction, why: string): BankError {
  return unclear(original, 'LEGS_NEEDED', `a part of ${original.txId} needs its legs named, because ${why}`);
}

export function uneven(original: RecordedTransaction, seller: string): BankError {
  return notPlain(original, `earlier refunds took uneven shares of what ${seller} got and passed on`);
}

export function payerNeeded(original: RecordedTransaction, seesAll: boolean): BankError {
  const why = seesAll ? 'several accounts sent money in' : 'this caller does not see all legs of';
  return unclear(original, 'PAYER_NEEDED', `an amount needs its payer, because ${why} ${original.txId}`);
}

export function severalTargets(original: RecordedTransaction): BankError {
  return sharesUnclear(original, 'the payer paid several accounts', 'SEVERAL_TARGETS');
}

export function sharesUnclear(original: RecordedTransaction, why: string, reason = 'SHARES_UNCLEAR'): BankError {
  return unclear(original, reason, `an amount does not say which legs of ${original.txId} pay it back, because ${why}`);
}

export function otherPayers(original: RecordedTransaction, other: string): BankError {
  return unclear(original, 'OTHER_PAYERS', `${other} also paid in ${original.txId}, and a refund pro rata does not say whether it gets its share`);
}

export function noCharge(original: RecordedTransaction, leg: string): BankError {
  const cause = `${original.txId} has no leg ${shown(leg)} that can be reversed${asSeen(original)}`;
  if (!original.legs.some(isCharge)) return invalid('NOT_A_LEG', `${cause}: nothing was sent`, { reverses: original.txId });
  return unclear(original, 'NOT_A_LEG', cause);
}

export function hiddenLegs(original: RecordedTransaction): BankError {
  const message = `this caller does not see all legs of ${original.txId}, so it may give an amount and its payer, or legs`;
  return askingForLegs(toError({ code: 'PERMISSION_DENIED', reason: 'PERMISSION_DENIED', message, retryable: false, metadata: {} }), original);
}

export function notAPayer(original: RecordedTransaction, refund: Refund): BankError {
  const { payer = [] } = refund;
  let who: string;
  if ('prefix' in payer) who = `the accounts that begin with ${shown(payer.prefix)}`;
  else who = payer.length === 1 ? payer[0]! : `the ${payer.length} accounts of the payer`;
  const seen = hasAllLegs(original) ? '' : ' that this caller can see';
  return invalid('NOT_A_PAYER', `${who} paid nothing${seen} in ${nameOf(original, refund)}, so nothing was sent`, { reverses: original.txId });
}

/** The error for a refund that has selected these legs, none of which moved money. */
export function movedNoMoney(original: RecordedTransaction, refund: Refund, legs: readonly Row[]): BankError {
  let note = '';
  if (legs.some(({ ok, kind }) => ok && kind === 'hold')) note = ' (a hold is released, and only its captures are reversed)';
  if (legs.length === 0 && refund.prefix?.endsWith('*')) note = ' (unlike a pattern of a chart, a prefix takes no *)';
  return invalidReversal(original.txId, `${nameOf(original, refund)} moved no money${note}: nothing was sent`, 0n, refund.amount);
}

/** The error for a payment that is a refund, or that has both refunded and charged. */
export function includesRefund(original: RecordedTransaction, refund: Refund): BankError {
  const cause = `${nameOf(original, refund)} includes a refund, which cannot be reversed`;
  const error = invalidReversal(original.txId, `${cause}: nothing was sent`, 0n, refund.amount);
  return original.legs.some(isCharge) ? askingForLegs(error, original, cause) : error;
}

export function reversedAlready(original: RecordedTransaction, refund: Refund): BankError {
  const rest = hasAllLegs(original) && refund.legs === undefined ? 'nothing is left to reverse, and ' : '';
  const message = `${nameOf(original, refund)} was reversed already${asSeen(original)}: ${rest}nothing was sent`;
  return invalidReversal(original.txId, message, 0n, refund.amount);
}

/** The error for a part of which only `left` can be paid back. */
export function tooLittleLeft(original: RecordedTransaction, refund: Refund, left: bigint): BankError {
  const name = nameOf(original, refund);
  if (refund.amount === undefined) return invalidReversal(original.txId, `the price in ${name} was reversed already: nothing was sent`, 0n);
  return tooMuch(original.txId, name, left, refund.amount, refund.payer === undefined ? '' : ' for this payer');
}

export function tooMuch(reverses: string, name: string, left: bigint, amount: bigint, forWhom = ''): BankError {
  return invalidReversal(reverses, `${left} of ${name} is left to reverse${forWhom}, ${amount} needed (minor units): nothing was sent`, left, amount);
}

/** The ledger's refusal of one leg, with what is left of the whole refund in place of that leg's rest. */
export function withRest(error: BankError, original: string, left: bigint, amount: bigint): BankError {
  const { code, reason, retryable } = error;
  const message = `${error.message}; ${left} of the price of ${original} is left to reverse under a new id`;
  const metadata = { ...error.metadata, reverses: original, available: String(left), needed: String(amount) };
  return toError({ code, reason, retryable, message, metadata }, error.cause);
}

/** The error for a full reversal whose `txId` already belongs to a partial reversal. */
export function conflictWithPartial(txId: string, original: string): BankError {
  const message = `id ${txId} is recorded for a reversal of only a part of ${original}, so the rest needs a new id`;
  const metadata = { client_tx_id: txId, reverses: original, differs: 'amount' };
  return toError({ code: 'ALREADY_EXISTS', reason: 'ID_CONFLICT', message, retryable: false, metadata });
}

function invalidReversal(reverses: string, message: string, left: bigint, needed = 0n): BankError {
  const metadata = { reverses, available: String(left), needed: String(needed) };
  return toError({ code: 'FAILED_PRECONDITION', reason: 'INVALID_REVERSAL', message, retryable: false, metadata });
}

function nameOf({ txId }: RecordedTransaction, { legs, party }: Refund): string {
  const whole = legs === undefined ? `transaction ${txId}` : `the named part of ${txId}`;
  return party === '' ? whole : `the part of ${party} in ${whole}`;
}

function asSeen(original: RecordedTransaction): string {
  return hasAllLegs(original) ? '' : ' as far as this caller can see';
}

/** `leg` is a step of a payment between clusters. */
export function halfOfPayment(leg: Row): BankError {
  const advice = 'to refund it, make a new payment between the clusters';
  const message = `${leg.txId} is one half of a payment between two clusters, and the other half would stay: nothing was sent (${advice})`;
  return invalid('HALF_OF_PAYMENT', message, { reverses: leg.txId });
}

export function unclearPrefix(original: RecordedTransaction, prefix: string, account: string): BankError {
  const cause = `the prefix ${shown(prefix)} ends inside the name ${account} in ${original.txId}`;
  return invalid('PREFIX_UNCLEAR', `${cause}: nothing was sent (end it with a separator, or name the account)`, { reverses: original.txId });
}
