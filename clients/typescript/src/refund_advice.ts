/** Advise a call in place of a refund that is refused. A call is named only if it can be planned as things stand. This module does no I/O. */

import { BankError, invalid, toError } from './errors.js';
import { paidBy } from './price.js';
import { changesOf, isCharge, LABEL, needsLabel, needsProRata, partOf, payersIn, payersOf, restsOf, SEE_GUIDE, select, TO_PAYER, toPayBack } from './refunds.js';
import type { Part, RefundOptions, Rest } from './refunds.js';
import type { RecordedTransaction } from './transactions.js';

const NAMED_MAX = 10;
const PAYERS_SHOWN_MAX = 3;
const ACCOUNTS_TRIED_MAX = 50;
const AMOUNT_MAX = 2n ** 63n - 1n;

/** The legs that a refund is about. Its errors name the call that works, if there is one. */
export function selectOrAdvise(original: RecordedTransaction, refund: RefundOptions): Part {
  const part = attempt(() => select(original, refund));
  if (part instanceof BankError) throw withAdvice(part, original, refund);
  if (refund.amount === undefined || refund.proRata || !needsProRata(part, refund)) return part;
  const hasOneSource = new Set(partOf(original, original.legs, refund).paid.map(({ from }) => from)).size === 1;
  const note = hasOneSource ? '; a tenant sees a waterfall as separate payments unless it may read the source and all targets' : '';
  const advice = onCall(original, refund, { ...refund, proRata: true });
  throw invalid('SEVERAL_TARGETS', `${part.name} pays several accounts, so an amount alone does not say which one pays back (${advice}${note})`);
}

/** The error for `payer` or `proRata` without an amount. `original` is null if it could not be read. */
export function missingAmount(original: RecordedTransaction | null, refund: RefundOptions): TypeError {
  const advice = original ? onMissingAmount(original, refund) : 'give the minor units that the payer gets back';
  return new TypeError(`${refund.proRata ? 'proRata' : 'payer'} needs an amount (${advice})`);
}

function withAdvice(error: BankError, original: RecordedTransaction, given: RefundOptions): BankError {
  const { code, reason, metadata } = error;
  let advice = '';
  if (reason === 'PRICE_UNCLEAR') advice = onUnclearPrice(original, given, given);
  else if (given.amount === undefined) advice = onBuyer(original, given);
  return advice ? toError({ code, reason, metadata, retryable: false, message: `${error.message.replace(` (${SEE_GUIDE})`, '')} (${advice})` }) : error;
}

/** How to make the refund `wanted`, and which other payers it would refund. Only the caller knows a payer that is not named. */
function onCall(original: RecordedTransaction, given: RefundOptions, wanted: RefundOptions, purpose = ''): string {
  const advice = `${purpose || (wanted.proRata ? 'to let each leg return its share' : 'to refund this part')}, ${added(given, wanted)}`;
  if (wanted.payer === undefined) {
    const part = attempt(() => select(original, wanted));
    if (part instanceof BankError || restsOf(part).every(({ reverses }) => reverses)) return SEE_GUIDE;
    return `${advice}, and payer with the account that gets the amount${noteOfPayers(original, wanted)}`;
  }
  const rests = planOf(original, wanted);
  // A hidden leg rules out `proRata`.
  if (rests instanceof BankError && rests.reason === 'PERMISSION_DENIED' && given.amount !== undefined) return onPayerAlone(original, given, given);
  if (rests instanceof BankError) return (rests.reason === 'PRICE_UNCLEAR' && onUnclearPrice(original, given, wanted)) || SEE_GUIDE;
  const others = otherPayers(original, wanted, rests);
  const losses = noteOfInnerTopUp(original, wanted, rests) + noteOfPassThroughs(original, wanted, rests);
  if (others.length === 0) return advice + losses;
  const effects = `also refunds ${listed(others)}${noteOfOtherTopUps(original, wanted, rests)}${losses}`;
  const alone = onPayerAlone(original, given, wanted);
  // An exchange has the same legs as a friend who pays in another currency, so state both cases.
  if (new Set(rests.map(({ currency }) => currency)).size > 1) {
    return `if this is a currency exchange, or all legs should go back: ${advice}, which ${effects}; if it is not an exchange, ${alone}`;
  }
  return `${alone}; or ${advice}, but that ${effects}`;
}

function onPayerAlone(original: RecordedTransaction, given: RefundOptions, wanted: RefundOptions): string {
  const own = ofOwnLegs(wanted);
  const ownRests = own && planOf(original, own);
  if (own && Array.isArray(ownRests) && otherPayers(original, own, ownRests).length === 0) return `to refund this payer alone, ${added(given, own)}`;
  const part = select(original, wanted);
  const rests = paidBy(part.namedPayers!, restsOf(part).reverse()).filter(({ currency }) => currency === (wanted.currency ?? currency));
  if (rests.length === 0) return 'each leg of this payer that the caller can see is refunded';
  if (rests.length > 1 || wanted.amount! > rests[0]!.amount) {
    const choices = rests.map(({ txId, amount, currency }) => `up to ${money(amount, currency)} of ${txId}`);
    return `to refund this payer alone, reverse an amount of single legs: ${listed(choices)}`;
  }
  const { txId, from, to, currency } = rests[0]!;
  const leg = written({ from: to, to: from, amount: wanted.amount, ...(currency && { currency }), reverses: txId });
  const labels = needsLabel(part, rests) ? `, ${written({ labels: { [LABEL]: TO_PAYER } })}` : '';
  const merge = labels && ', and merge your own labels into these';
  // planRefund gives this advice, too, and its caller does not expect money to move.
  const reminder = '; submit pays at once, and only planRefund pays nothing';
  return `to refund this payer alone, at the cost of ${to}, call submit({ txId, legs: [legs.transfer({ ${leg} })]${labels} })${merge}${reminder}`;
}

function onUnclearPrice(original: RecordedTransaction, given: RefundOptions, wanted: RefundOptions): string {
  const [first, ...further] = withClearPrice(original, wanted);
  const others = further.filter((refund) => otherPayers(original, refund, planOf(original, refund) as Rest[]).length === 0);
  if (first === undefined) return '';
  const advice = onCall(original, given, first, `to refund only the legs of ${nameOf(first)}`);
  return others.length === 0 ? advice : `${advice}; the account may also be ${listed(others.map(nameOf), 'or')}`;
}

/** The refund with each account that makes it work. One that covers the whole price comes first. */
function withClearPrice(original: RecordedTransaction, wanted: RefundOptions): RefundOptions[] {
  if (nameOf(wanted)) return []; // another account would refund another seller's part
  const works = (refund: RefundOptions) => Array.isArray(planOf(original, refund));
  const payees = [...new Set(paidBy(payersIn(original, wanted.payer!), original.legs.filter(isCharge)).map(({ to }) => to))];
  const working = payees.slice(0, ACCOUNTS_TRIED_MAX).map((account) => ({ ...wanted, account })).filter(works);
  if (working.length > 0 && payees.length === 1) return working;
  const own = ofOwnLegs(wanted);
  return own && works(own) ? [own, ...working] : working;
}

/** The one who paid these legs may be a wallet, a shop or a clearing account. Only the caller knows which. */
function onBuyer(original: RecordedTransaction, given: RefundOptions): string {
  const payer = [...payersOf(partOf(original, original.legs, given).paid.filter(isCharge))];
  if (payer.length !== 1) return '';
  const advice = onLargest(original, given, { ...given, payer });
  return advice instanceof BankError ? '' : `to waive a fee, reverse its leg; if ${payer[0]} is the buyer, and is to keep the refund, ${advice}`;
}

function onMissingAmount(original: RecordedTransaction, given: RefundOptions): string {
  const advice = onLargest(original, given, given);
  if (!(advice instanceof BankError)) return advice;
  const [clear] = advice.reason === 'PRICE_UNCLEAR' ? withClearPrice(original, { ...given, amount: 1n, proRata: true }) : [];
  return clear ? `for the legs of ${nameOf(clear)}, ${onLargest(original, given, clear)}` : `but no amount would work: ${advice.message}`;
}

/** The advice, or the error that every amount would get. */
function onLargest(original: RecordedTransaction, given: RefundOptions, wanted: RefundOptions): string | BankError {
  const refund = { ...wanted, amount: AMOUNT_MAX };
  if (attempt(() => needsProRata(select(original, refund), refund)) === true) refund.proRata = true;
  const tooMuch = planOf(original, refund);
  if (tooMuch instanceof BankError) {
    refund.amount = BigInt(tooMuch.metadata['available'] ?? 0);
    if (refund.amount === 0n) return tooMuch;
  }
  const most = `the largest amount that works is ${refund.amount} minor units`;
  return refund.payer === undefined ? `${most}, which all payers share` : `${most}: ${onCall(original, given, refund)}`;
}

function otherPayers(original: RecordedTransaction, refund: RefundOptions, rests: readonly Rest[]): string[] {
  const payers = payersIn(original, refund.payer!);
  return gainsOf(rests).filter(({ account, gain }) => gain > 0n && !payers.has(account)).map(({ account, shown }) => `${shown} to ${account}`);
}

/** The other buyers who would return more of a top-up than they get of the price. */
function noteOfOtherTopUps(original: RecordedTransaction, refund: RefundOptions, rests: readonly Rest[]): string {
  const [payers, charges] = [payersIn(original, refund.payer!), original.legs.filter(isCharge)];
  const sellers = new Set(paidBy(payers, charges).map(({ to }) => to));
  const buyers = new Set(charges.filter(({ from, to }) => sellers.has(to) && !payers.has(from) && !sellers.has(from)).map(({ from }) => from));
  const taken = gainsOf(rests).filter(({ account, gain }) => gain < 0n && buyers.has(account)).map(({ account, shown }) => `${shown} from ${account}`);
  return taken.length === 0 ? '' : `; that takes ${listed(taken)}, whose top-up goes back`;
}

function noteOfInnerTopUp(original: RecordedTransaction, refund: RefundOptions, rests: readonly Rest[]): string {
  const payers = payersIn(original, refund.payer!);
  const taken = gainsOf(rests).filter(({ account, gain }) => gain < 0n && payers.has(account)).map(({ account, shown }) => `${shown} from ${account}`);
  return taken.length === 0 ? '' : `; that takes ${listed(taken)}, unless the payer is only the account that paid the price`;
}

/** The accounts that passed on all they got, but would lose money, as after a refund of one leg. */
function noteOfPassThroughs(original: RecordedTransaction, refund: RefundOptions, rests: readonly Rest[]): string {
  const [payers, kept] = [payersIn(original, refund.payer!), changesOf(original.legs.filter(isCharge))];
  const losers = gainsOf(rests).filter(({ account, gain }) => gain < 0n && kept.get(account) === 0n && !payers.has(account));
  const taken = losers.map(({ account, shown }) => `${shown} from ${account}`);
  const cases = 'that is right if it holds an earlier refund for the payer; if it should keep that money, reverse single legs';
  return taken.length === 0 ? '' : `; that takes ${listed(taken)}, which only passed money on: ${cases}`;
}

/** Who else would get money, for the first accounts that the caller may name as the payer. */
function noteOfPayers(original: RecordedTransaction, refund: RefundOptions): string {
  const sources = [...new Set(original.legs.filter(isCharge).map(({ from }) => from))];
  const notes: string[] = [];
  for (const payer of sources.slice(0, ACCOUNTS_TRIED_MAX)) {
    const rests = notes.length < PAYERS_SHOWN_MAX && planOf(original, { ...refund, payer });
    if (!Array.isArray(rests)) continue;
    const others = otherPayers(original, { ...refund, payer }, rests);
    const losses = noteOfPassThroughs(original, { ...refund, payer }, rests);
    if (others.length > 0) notes.push(`; with the payer ${payer}, that also refunds ${listed(others)}${losses}`);
  }
  return notes.length > 0 || sources.length > ACCOUNTS_TRIED_MAX ? `${notes.join('')}; try it with planRefund first` : '';
}

/** Each account of a refund, with what it would get less what it would pay. `shown` has no sign. */
function gainsOf(rests: readonly Rest[]): { account: string; gain: bigint; shown: string }[] {
  return [...new Set(rests.map(({ currency }) => currency))].flatMap((code) =>
    [...changesOf(rests.filter(({ currency }) => currency === code))]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([account, change]) => ({ account, gain: -change, shown: money(change < 0n ? -change : change, code) })),
  );
}

function money(amount: bigint, currency: string): string {
  return `${amount} minor units${currency && ` of ${currency}`}`;
}

function nameOf({ account, prefix }: RefundOptions): string {
  return account ?? prefix ?? '';
}

/** The refund of only the payer's legs, if its options can say that. */
function ofOwnLegs(refund: RefundOptions): RefundOptions | undefined {
  const { payer, account, prefix } = refund;
  if (payer === undefined || account !== undefined || prefix !== undefined) return undefined;
  if (typeof payer !== 'string' && 'prefix' in payer) return { ...refund, prefix: payer.prefix };
  const names = [payer].flat();
  return names.length === 1 ? { ...refund, account: names[0]! } : undefined;
}

function planOf(original: RecordedTransaction, refund: RefundOptions): Rest[] | BankError {
  return attempt(() => toPayBack(select(original, refund), refund, null, null));
}

function attempt<T>(step: () => T): T | BankError {
  try {
    return step();
  } catch (error) {
    if (error instanceof BankError) return error;
    throw error;
  }
}

function added(given: RefundOptions, wanted: RefundOptions): string {
  return `add ${written(Object.fromEntries(Object.entries(wanted).filter(([name]) => !(name in given))))}`;
}

function written(fields: object): string {
  return Object.entries(fields).map(([name, value]) => `${name}: ${typeof value === 'bigint' ? `${value}n` : JSON.stringify(value)}`).join(', ');
}

function listed(items: readonly string[], conjunction = 'and'): string {
  const shown = items.length > NAMED_MAX ? [...items.slice(0, NAMED_MAX), `${items.length - NAMED_MAX} more`] : items;
  return shown.length > 1 ? `${shown.slice(0, -1).join(', ')} ${conjunction} ${shown.at(-1)}` : shown.join('');
}
