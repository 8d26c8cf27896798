/**
 * Spend from several accounts: choose the sources by a prefix, and work out the legs that settle a reservation.
 *
 * The ledger never searches for accounts: the client lists them, and names each source in a leg. The list may be out of date when the legs
 * arrive. That is safe, because the ledger decides what each source gives.
 */

import { create } from '@bufbuild/protobuf';
import { toAccount } from './answers.js';
import * as check from './arguments.js';
import type { Caller } from './calls.js';
import { checkSelected } from './conditions.js';
import { BankError, InsufficientFundsError, invalid, toError, withAllMissing } from './errors.js';
import type { Hold } from './holds.js';
import { legs, NO_END, SPEND_FIELDS, type HoldName, type Leg, type Notes, type ReserveFields, type SpendFields, type WaterfallFields } from './legs.js';
import type { CallOptions } from './options.js';
import { LedgerService, ListAccountsRequestSchema, ListCurrenciesRequestSchema, type Account as AccountMessage } from './pb/bankd/pb/ledger_pb.js';
import { restated, withNote } from './refusals.js';
import type { Transfer } from './results.js';
import { checkTransaction, LEGS_MAX, tryTransaction, type Transaction, type TransactionRequest } from './transactions.js';
import { canGive, type LimitUse } from './velocity.js';

const SOURCES_USUAL_MAX = 100; // Each source costs a row of the history, even if it gives nothing.
// Concurrent payments see the same list, and all empty its first accounts. So the sources should cover this many payments of the same amount.
const PAYMENTS_COVERED = 1000n;
const PAGE_SIZE = 1000;
const ID_BYTES_MAX = 123; // of a transaction with several legs

/**
 * All accounts whose ids begin with `prefix`. A payment needs it to end with a separator, because 'credit:ann' would also
 * select 'credit:anna:paid'.
 *
 * The account whose `spendUntil` comes first is spent first, and accounts without one come last. Ties are broken by the
 * byte order of the ids. These accounts are left out: the target, accounts in another currency, closed accounts, and
 * accounts whose `spendUntil` has passed by the bank's clock. If more than 100 accounts remain, the last empty ones are
 * dropped until 100 are left. If more than 100 have money, the payment names as many as cover 1000 times its amount, but
 * never more than 1000. If it is refused while other accounts have money, `metadata.sources_left_out` has their number.
 */
export interface Prefix {
  readonly prefix: string;
}

export interface SpendRequest extends Omit<SpendFields, 'from'>, Pick<TransactionRequest, 'txId' | 'labels'> {
  /** The accounts that pay, in this order, or their prefix. A prefix costs an extra read. */
  from: SpendFields['from'] | Prefix;
}

export interface WaterfallRequest extends WaterfallFields, Pick<TransactionRequest, 'txId' | 'labels'> {}

export interface ReserveRequest extends SpendRequest, Pick<ReserveFields, 'expiresInMs'> {}

export interface SettleRequest extends Notes, Pick<TransactionRequest, 'txId' | 'labels'> {
  /** What to charge, in minor units. `0n` releases all. */
  amount: bigint;
  /** Skip a freeze. It needs the role of a manager. */
  force?: boolean;
  /**
   * Take what the holds lack from the reservation's sources in their order, even after it has expired. A cap covers hold and excess together. With
   * `force`, the last source goes into debt for what the others lack. With `force` or with one source, velocity limits count the excess as they
   * count a tip. After an expiry, only `txId` prevents a second charge.
   */
  beyondHold?: boolean;
}

export const SPEND_REQUEST_FIELDS: check.Fields<SpendRequest> = { ...SPEND_FIELDS, txId: false, labels: true };
export const SETTLE_FIELDS: check.Fields<SettleRequest> = { amount: true, force: false, beyondHold: false, txId: false, memo: true, reference: true, valueDate: true, labels: true };

export interface Source {
  readonly id: string;
  readonly endNs: bigint;
  /** `undefined`: it has no floor. */
  readonly available: bigint | undefined;
  readonly velocity: readonly LimitUse[];
  /**
   * 0 if the account can pay. If none can, the one with the lowest number is sent, since its refusal is the most
   * helpful.
   */
  readonly fault: number;
}

export function checkPrefix(from: unknown): string {
  if (typeof from !== 'object' || from === null || !('prefix' in from)) {
    throw new TypeError(`from must be an array such as [{ account: 'gift:4', atMost: 5_00n }, 'wallet:ann'], or an object such as { prefix: 'credit:ann:' }, not ${check.shown(from)}`);
  }
  const prefix = check.text('prefix', check.withFields('from', from, { prefix: true }).prefix);
  if (prefix === '') throw new RangeError('the prefix is empty, which would spend from every account of the bank');
  if (check.lacksSeparator(prefix)) {
    const advice = `end it with a separator, as in ${check.shown(`${prefix}:`)}, or name the accounts`;
    const danger = `so it would also spend from ${check.shown(`${prefix}0`)}`;
    throw new RangeError(`the prefix ${check.shown(prefix)} ends in a letter or a digit, ${danger} (${advice})`);
  }
  return prefix;
}

/** Refuse an id that is too long for a transaction of several legs. A retry may find a second account. */
export function checkId(txId: string): void {
  if (Buffer.byteLength(txId) > ID_BYTES_MAX) {
    const message = `with a prefix, the id has at most ${ID_BYTES_MAX} bytes, because each leg adds its number`;
    throw invalid('CLIENT_TX_ID_INVALID', message, { limit: String(ID_BYTES_MAX) });
  }
}

/**
 * Whether this error may be due to accounts that an earlier try did not find. Usually that is an id conflict. But the
 * caller may also lack the rights for a new account. And with other sources, a recorded payment that has the client's
 * token looks like a new write.
 */
export function mayBeRetry(error: unknown): boolean {
  return error instanceof BankError && (['ALREADY_EXISTS', 'PERMISSION_DENIED'].includes(error.code) || error.reason === 'TOKEN_IN_WRITE');
}

/**
 * The `chosen` sources in the order of spending, and all `usable` and `closed` accounts. If no account can pay, one of the others is chosen. The
 * ledger then records a refusal under the id, or finds that the call is the retry of an earlier payment.
 */
export async function findSources(caller: Caller, prefix: string, payment: Omit<SpendFields, 'from'>, txId: string, left: () => CallOptions): Promise<{ chosen: string[]; usable: Source[]; closed: string[] }> {
  const accounts = await listAll(caller, prefix, left);
  const code = payment.currency || (await unnamedCode(caller, accounts, payment.to, txId, left));
  const others = accounts.map((one) => toSource(one, code)).filter(({ id }) => id !== payment.to);
  if (others.length === 0) {
    const message = `no account${accounts.length > 0 ? ' other than the target' : ''} begins with '${prefix}', so nothing was sent`;
    const error = invalid('NO_SOURCES', message, { prefix });
    throw payment.amount > 0n ? withAllMissing(error, payment.amount) : error;
  }
  // The list is in byte order, which the sort keeps among equals.
  const usable = others.filter(({ fault }) => fault === 0).sort((a, b) => Number(a.endNs - b.endNs));
  const closed = accounts.filter(({ state }) => state === 'closed').map(({ account }) => account!.id);
  if (usable.length === 0) return { chosen: [others.reduce((best, one) => (one.fault < best.fault ? one : best)).id], usable, closed };
  return { chosen: (usable.length > SOURCES_USUAL_MAX ? fewer(usable, payment.amount) : usable).map(({ id }) => id), usable, closed };
}

/** If the `named` sources had too little and others with money were left out, return an error that says so. */
export function withLeftOut(error: unknown, named: readonly string[], usable: readonly Source[]): unknown {
  if (!(error instanceof InsufficientFundsError) || named.length < SOURCES_USUAL_MAX) return error;
  const sent = new Set(named);
  const leftOut = usable.filter(({ id, available, velocity }) => !sent.has(id) && canGive(available, velocity).amount !== 0n).length;
  if (leftOut === 0) return error;
  const why = `because one payment can take from at most ${LEGS_MAX} accounts`;
  const noted = withNote(error, `the payment named ${named.length} accounts, and left out ${leftOut} more that have money, ${why}`, {});
  return restated(noted, { advice: 'send it again, whole or in parts' }, { sources_left_out: String(leftOut) });
}

/** If the only source was closed, return an error that is a lack of funds, too. A closed target is no such case. */
export function withClosed(error: unknown, named: readonly string[], closed: readonly string[], amount: bigint): unknown {
  if (!(error instanceof BankError) || error.reason !== 'ACCOUNT_CLOSED' || named.length > 1) return error;
  return closed.includes(named[0]!) || error.metadata['account'] === named[0] ? withAllMissing(error, amount) : error;
}

/** The read is linearizable, so it has every grant that was confirmed. */
async function listAll(caller: Caller, prefix: string, left: () => CallOptions): Promise<AccountMessage[]> {
  const accounts: AccountMessage[] = [];
  for (let after = ''; ; ) {
    const request = create(ListAccountsRequestSchema, { prefix, after, limit: PAGE_SIZE, read: check.readOptions() });
    const page = await caller.call(LedgerService.method.listAccounts, request, left());
    checkSelected(page);
    accounts.push(...page.accounts);
    if (!page.more) return accounts;
    after = page.nextAfter || (accounts.at(-1)?.account?.id ?? after);
  }
}

/**
 * The code by which to choose sources if the payment names none: that of the target. The legs still name none, so unless it is the default currency,
 * the bank refuses them, names the currency, and leaves the id free. If all accounts have one code, no read is needed.
 *
 * A tenant may pay an account that it cannot read. So a dry run asks for that refusal, with a leg for each currency.
 */
async function unnamedCode(caller: Caller, accounts: readonly AccountMessage[], to: string, txId: string, left: () => CallOptions): Promise<string> {
  const target = accounts.find(({ account }) => account?.id === to);
  if (target) return target.currency;
  const byCode = new Map(accounts.map(({ currency, account }) => [currency, account?.id ?? '']));
  if (byCode.size <= 1) return [...byCode.keys()][0] ?? '';
  const trialLegs = [...byCode.values()].map((from) => legs.transfer({ from, to, amount: 1n }));
  try {
    const { result } = await tryTransaction(caller, checkTransaction({ txId, legs: trialLegs }, ''), left());
    const code = result.error?.metadata['needed_currency'];
    if (code) return code;
  } catch (error) {
    if (!(error instanceof BankError && ['PERMISSION_DENIED', 'INVALID_ARGUMENT'].includes(error.code))) throw error;
  }
  const request = create(ListCurrenciesRequestSchema, { read: check.readOptions() });
  return (await caller.call(LedgerService.method.listCurrencies, request, left())).currencies[0]?.code ?? '';
}

function toSource(message: AccountMessage, code: string): Source {
  const fault = message.currency !== code ? 3 : message.state === 'closed' ? 2 : message.expired ? 1 : 0;
  const { account, available, velocity } = toAccount(message);
  return { id: account, endNs: message.spendUntil ?? NO_END, available, velocity, fault };
}

/**
 * Leave out the last empty accounts, and then the last ones whose money is not needed even as a margin. Early empty accounts stay as far as
 * there is room, because a refund may fill one before the payment arrives.
 */
function fewer(usable: readonly Source[], amount: bigint): Source[] {
  const funded = usable.filter(({ available }) => available !== 0n);
  let room = SOURCES_USUAL_MAX - funded.length;
  if (room > 0) return usable.filter(({ available }) => available !== 0n || room-- > 0);
  let needed = 0;
  for (let missing = amount * PAYMENTS_COVERED; missing > 0n && needed < funded.length; needed++) {
    const { available, velocity } = funded[needed]!;
    missing -= canGive(available, velocity).amount ?? missing;
  }
  return funded.slice(0, Math.min(Math.max(needed, SOURCES_USUAL_MAX), LEGS_MAX));
}

/**
 * Copy a reservation, or return its id if it must be read. A result that is not `ok` may only mean that its answer was lost. The lists name
 * the fields that a settlement reads.
 */
export function takeReservation(given: Transaction | string): Transaction | string {
  if (typeof given === 'string') return given;
  const reservation = check.unchecked('the reservation', given, ['txId', 'ok', 'legs', 'memo', 'reference', 'labels']);
  if (!reservation.ok) return check.text('txId', reservation.txId);
  const takeRow = (row: Transfer) => check.unchecked('a leg of the reservation', row, ['kind', 'txId', 'from', 'to', 'currency', 'held', 'atMost', 'reference']);
  return { ...reservation, legs: check.many('the legs of the reservation', reservation.legs, takeRow) };
}

/** A leg for each hold, in order. They capture `amount` in all, and release the rest. The last hold is read only if it was placed with too little. */
export async function settlingLegs(reservation: Transaction, amount: bigint, force: boolean, read: (id: string) => Promise<Hold>): Promise<Leg[]> {
  const holds = placedHolds(reservation);
  const parts: bigint[] = [];
  let [missing, reserved] = [amount, 0n];
  for (const [at, placed] of holds.entries()) {
    const needsRead = missing > placed.held || (missing > 0n && at < holds.length - 1);
    const hold = needsRead ? await read(placed.id) : undefined;
    // A hold that has ended gets a part, too, so that the ledger refuses the settlement.
    const has = hold ? hold.held || hold.amount : placed.held;
    parts.push(has < missing ? has : missing);
    missing -= parts[at]!;
    reserved += hold?.amount ?? placed.held;
  }
  if (amount > reserved) {
    throw invalid('MORE_THAN_RESERVED', `${reservation.txId} reserved ${reserved}, and ${amount} was to be settled (minor units)`, { reserved: String(reserved) });
  }
  // The last hold gets what the others leave, and the ledger refuses that if it is too much.
  return holds.map((hold, at) => endingLeg(hold, parts[at]! + (at === holds.length - 1 ? missing : 0n), force));
}

/** The legs that repeat `sent`, or none unless it settles this reservation with this amount. After an extension, `settlingLegs` may give others. */
export function recordedLegs(reservation: Transaction, amount: bigint, force: boolean, { legs: rows }: Transaction): Leg[] {
  const holds = placedHolds(reservation);
  const hasTheseHolds = rows.length === holds.length && rows.every(({ hold }, at) => hold === holds[at]!.id);
  if (!hasTheseHolds || rows.reduce((sum, row) => sum + row.amount, 0n) !== amount) return [];
  return holds.map((hold, at) => {
    const { amount: part, rest } = rows[at]!;
    // A recorded release either takes the rest, or names the amount that was placed.
    return part > 0n ? legs.capture(hold, { amount: part, force }) : legs.release(hold, rest ? {} : { amount: hold.held });
  });
}

/** The leg that captures `part` of a hold, and releases the rest. */
export function endingLeg(hold: HoldName, part: bigint, force: boolean): Leg {
  return part > 0n ? legs.capture(hold, { amount: part, force }) : legs.release(hold);
}

/** The holds that reserved something, each with that amount. */
export function placedHolds({ txId, ok, legs: rows }: Transaction) {
  const holds = rows.filter(({ kind }) => kind === 'hold');
  if (holds.length === 0) throw invalid('NOT_A_RESERVATION', `transaction ${txId} has no hold, so there is nothing to settle`);
  if (holds.some(({ to }) => to !== holds[0]!.to)) {
    throw invalid('SEVERAL_TARGETS', `transaction ${txId} pays several accounts, so one amount cannot be shared out (capture or release each hold by its id)`);
  }
  const placed = holds.map(({ txId: id, from, to, currency, held = 0n }) => ({ id, from, to, currency, held })).filter(({ held }) => held > 0n);
  if (placed.length === 0) {
    const message = `reservation ${txId} ${ok ? 'reserved nothing' : 'was refused'}, so nothing was sent`;
    const refusal = { code: 'FAILED_PRECONDITION', reason: 'HOLD_NOT_OPEN', message, retryable: false, metadata: { hold: txId } } as const;
    throw toError(refusal, undefined, 'COMMITTED_LIMIT_EXCEEDED');
  }
  return placed;
}
