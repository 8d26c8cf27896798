/** The errors for what the ledger decided about a row. They are in the past tense, since a retry gets the recorded refusal. */

import { outcomeUnknown, toError, type BankError } from './errors.js';
import type { Transfer } from './results.js';
import type { LimitUse } from './velocity.js';

const WITH_NEEDED: readonly string[] = ['INSUFFICIENT_FUNDS', 'INVALID_REVERSAL', 'CEILING_EXCEEDED', 'HOLD_EXCEEDED', 'ACCOUNT_EXPIRED'];
/** What to change before the next try. Advice belongs here and never in `cause`, so that the message also asks for a new id. */
const ADVICE: Readonly<Record<string, string>> = {
  CURRENCY_MISMATCH: 'set currency to the code of both accounts',
  UNKNOWN_CURRENCY: 'add it first',
  TOO_MANY_HOLDS: 'capture or release some',
  TOO_MANY_HOLD_PARTS: 'let the next one end the hold',
  TOO_MANY_HOLD_EXTENSIONS: 'place a new hold',
  PERIOD_CLOSED: 'use a later one',
};
/** The causes of these reasons say when the obstacle ends, which invites a retry. */
const NAMING_A_TIME: readonly string[] = ['VELOCITY_EXCEEDED', 'PERIOD_NOT_OVER'];
const ABOUT_ONE_HOLD: readonly string[] = ['HOLD_EXCEEDED', 'TOO_MANY_HOLD_PARTS', 'TOO_MANY_HOLD_EXTENSIONS'];
const ABOUT_BALANCES: readonly string[] = ['INSUFFICIENT_FUNDS', 'CEILING_EXCEEDED', 'CHECK_FAILED'];
const BOUNDING_SETTINGS: readonly string[] = ['floor', 'ceiling', 'state', 'spendUntil', 'velocity'];

/** The parts of the message of a refusal. Code that learns more replaces a part, and never edits the finished text. */
interface RefusalText {
  readonly place: string;
  /** Says that the figures are from between two legs. */
  readonly moment: string;
  readonly cause: string;
  readonly advice: string;
  /** How to try again. It follows any advice, because a used id returns its recorded refusal whatever was changed. */
  readonly retry: string;
}

const TEXTS = new WeakMap<BankError, RefusalText>();
const REFUSED_ROWS = new WeakMap<BankError, { row: Transfer; legs: readonly Transfer[] }>();

/** The error of a row that did not take effect. If its transaction has several legs, it names the leg. Only `legs` tell what chain it is in. */
export function refusalOf(recorded: Transfer, legs: readonly Transfer[] = []): BankError {
  const chain = chainOf(recorded, legs);
  const needsWholeAmount = recorded.reason === 'INSUFFICIENT_FUNDS' && chain[0]!.toCeiling && !chain.at(-1)!.toCeiling;
  const row = needsWholeAmount ? asPlainPayment(recorded, recorded.asked) : recorded;
  const { from, to, reason, available, missing, leg, hold, exceeded } = row;
  const txId = transactionId(row);
  if (reason === undefined) return outcomeUnknown('the answer has no status that this client knows', undefined, { client_tx_id: txId });
  // A row that is read without its later legs counts as one of `legs.waterfall`, which needs its whole amount.
  const knowsNeeded = !row.toCeiling || (legs.length === 0 && leg < row.legs);
  const hasShortfall = reason === 'ACCOUNT_EXPIRED' || (reason === 'INSUFFICIENT_FUNDS' && available !== undefined && knowsNeeded);
  const metadata = {
    client_tx_id: txId,
    ...(to ? { from, to } : from && { account: from }),
    ...(WITH_NEEDED.includes(reason) && { needed: String(needed(row)) }),
    ...((hold || row.namedHold) && { hold: hold || row.namedHold }),
    ...(exceeded && limitMetadata(row, exceeded)),
    ...(available !== undefined && { available: String(available) }),
    ...(mayNeedLess(row) && { needed_is_max: 'true' }),
    ...(hasShortfall && { shortfall: String(needed(row) - (available ?? 0n)) }),
    ...(row.leftOver > 0n && { left_over: String(row.leftOver) }),
    ...(missing.length > 0 && { missing: missing.join(',') }),
    ...(leg > 0 && { leg: String(leg) }),
  };
  const text = {
    place: place(leg, row.legs),
    moment: isBetweenLegs(recorded, legs) ? 'after the earlier legs, ' : '',
    cause: cause(row),
    advice: ADVICE[reason] ?? '',
    retry: `use a new id; only this refused ${to ? 'payment' : 'transaction'} needs one`,
  };
  const error = toError({ code: 'FAILED_PRECONDITION', reason, message: messageOf(reason, text), retryable: false, metadata }, undefined, row.status);
  TEXTS.set(error, text);
  REFUSED_ROWS.set(error, { row: recorded, legs });
  return error;
}

function messageOf(reason: string, { place, moment, cause, advice, retry }: RefusalText): string {
  const facts = place + moment + cause;
  if (advice) return `${facts} (${advice}, and ${retry})`;
  return NAMING_A_TIME.includes(reason) ? `${facts} (to try again, ${retry})` : facts;
}

/**
 * Whether a figure of the refusal may include the effect of an earlier leg. The refusal has rolled that leg back, so no read of the account ever
 * shows the figure. Without `legs`, any earlier leg may have had such an effect.
 */
function isBetweenLegs(row: Transfer, legs: readonly Transfer[]): boolean {
  const { reason = '', exceeded } = row;
  const chain = chainOf(row, legs).filter(({ leg }) => leg <= row.leg);
  // These figures are totals of a whole chain, so the chain's own legs have not changed them.
  const isTotal = reason === 'INSUFFICIENT_FUNDS' || row.leftOver > 0n;
  const chainStart = chain[0]!.continues ? chain[0]!.leg - 1 : chain[0]!.leg; // `legs` may lack the chain's beginning.
  const first = isTotal ? chainStart : row.leg;
  let changesFigure: (earlier: Transfer) => boolean;
  if (ABOUT_ONE_HOLD.includes(reason)) {
    changesFigure = ({ txId, hold, namedHold }) => [txId, hold, namedHold].includes(row.hold);
  } else if (reason === 'INVALID_REVERSAL') {
    changesFigure = ({ txId, reverses }) => [txId, reverses].includes(row.reverses);
  } else if (exceeded !== undefined) {
    const side = exceeded.limit.direction === 'out' ? 'from' : 'to';
    changesFigure = (earlier) => (earlier.to ? earlier[side] === row[side] : earlier.from === row[side] && 'velocity' in earlier.settings);
  } else if (ABOUT_BALANCES.includes(reason) && row.available !== undefined) {
    const accounts = new Set((isTotal ? chain : [row]).map(({ from, to }) => (reason === 'CEILING_EXCEEDED' ? to : from)));
    changesFigure = ({ from, to, settings }) =>
      to ? accounts.has(from) || accounts.has(to) : accounts.has(from) && BOUNDING_SETTINGS.some((name) => name in settings);
  } else {
    return false;
  }
  return legs.length === 0 ? first > 1 : legs.some((earlier) => earlier.leg < first && changesFigure(earlier));
}

/** The row whose refusal this error reports, if it does, with the legs of its transaction. */
export function refusedRows(error: BankError) {
  return REFUSED_ROWS.get(error);
}

export function transactionId({ txId, leg }: Transfer): string {
  return leg === 0 ? txId : txId.replace(/#\d+$/, '');
}

/** The legs of the chain that a row is in, as far as `legs` has them. A plain row is a chain of one. */
export function chainOf(row: Transfer, legs: readonly Transfer[]): Transfer[] {
  const byNumber = new Map(legs.map((one) => [one.leg, one]));
  const chain = [row];
  for (let leg = row.leg - 1; chain[0]!.continues && byNumber.has(leg); leg--) chain.unshift(byNumber.get(leg)!);
  for (let leg = row.leg + 1; byNumber.get(leg)?.continues; leg++) chain.push(byNumber.get(leg)!);
  return chain;
}

/** A leg of a chain as if it had asked for exactly `amount`, to word an error about the whole chain. */
export function asPlainPayment(row: Transfer, amount: bigint): Transfer {
  return { ...row, amount, upTo: false, continues: false, toCeiling: false, atMost: undefined };
}

/** A refusal of the same class, with other parts in its message, and with more metadata. */
export function restated(error: BankError, parts: Partial<RefusalText>, facts: Record<string, string>): BankError {
  const { code, reason, retryable, metadata } = error;
  const text = { ...textOf(error), ...parts };
  const refusal = { code, reason, message: messageOf(reason, text), retryable, metadata: { ...metadata, ...facts } };
  const changed = new (error.constructor as typeof BankError)(refusal);
  TEXTS.set(changed, text);
  return changed;
}

/** Reword the refusal of a payment that only lacks this currency. The bank has not recorded it. With '', return the error as it is. */
export function withNeededCurrency(error: BankError, code: string): BankError {
  if (!code) return error;
  const cause = `${error.metadata['from']} and ${error.metadata['to']} have the currency ${code}, but the payment named none`;
  return restated(error, { cause, advice: `set currency to "${code}"`, retry: 'send it again; its id is still free' }, { needed_currency: code });
}

/** Like `restated`, with a sentence added to the cause. */
export function withNote(error: BankError, note: string, facts: Record<string, string>): BankError {
  return restated(error, { cause: `${textOf(error).cause}; ${note}` }, facts);
}

function textOf(error: BankError): RefusalText {
  return TEXTS.get(error) ?? { place: '', moment: '', cause: error.message, advice: '', retry: 'use a new id' };
}

/** `leg` is the one of `legs` that differs, or 0. */
export function idConflict(txId: string, differs: readonly string[], leg = 0, legs = 0): BankError {
  const isLeg = leg > 0 && legs > 1;
  const message = `${isLeg ? `${place(leg, legs)}id ${txId}#${leg}` : `id ${txId}`} is recorded with other fields: ${differs.join(', ')}`;
  const metadata = { client_tx_id: txId, differs: differs.join(','), ...(isLeg && { leg: String(leg) }) };
  return toError({ code: 'ALREADY_EXISTS', reason: 'ID_CONFLICT', message, retryable: false, metadata });
}

function place(leg: number, legs: number): string {
  return leg === 0 ? '' : `leg ${leg} of ${legs}: `;
}

/** The amount that was refused. A row that moves no money has it in `asked`. */
function needed({ beyond, amount, asked }: Transfer): bigint {
  return beyond || amount || asked;
}

/** Whether the refusal is about a part of the row's amount. The ledger does not record how large that part was. */
function mayNeedLess({ reason, upTo, continues, toCeiling, leftOver }: Transfer): boolean {
  if (reason === 'INSUFFICIENT_FUNDS') return toCeiling;
  const isAboutPart = (reason === 'VELOCITY_EXCEEDED' || reason === 'CEILING_EXCEEDED') && leftOver === 0n;
  return isAboutPart && (upTo || continues || toCeiling);
}

function neededWords(row: Transfer): string {
  return `${mayNeedLess(row) ? 'up to ' : ''}${needed(row)} needed ${unitOf(row)}`;
}

export function limitMetadata(row: Transfer, { limit, amount, count, resetsAt }: LimitUse): Record<string, string> {
  const told = {
    account: limit.direction === 'out' ? row.from : row.to, direction: limit.direction, period: limit.period, limit_amount: limit.amount,
    limit_count: limit.count, utc_offset_minutes: limit.utcOffsetMinutes, used_amount: amount, used_count: count, needed: needed(row),
    resets_ns: BigInt(resetsAt.getTime()) * 1_000_000n,
  };
  return Object.fromEntries(Object.entries(told).flatMap(([name, value]) => (value === undefined ? [] : [[name, String(value)]])));
}

export function limitCause(row: Transfer, { limit, amount, count, resetsAt }: LimitUse): string {
  const [account, way] = limit.direction === 'out' ? [row.from, 'outgoing'] : [row.to, 'incoming'];
  const payments = `${count} of its limit of ${limit.count} ${way} payments a ${limit.period}`;
  const amountFits = limit.amount === undefined || amount + needed(row) <= limit.amount;
  let used = `${amount} of its ${way} limit of ${limit.amount} a ${limit.period}, ${neededWords(row)}`;
  const addsToHold = row.kind === 'extend' || (row.beyond > 0n && row.beyond < row.amount); // Then no count was tested.
  if (limit.count !== undefined && count >= limit.count && !addsToHold) used = payments;
  else if (limit.count !== undefined && amountFits) used = `${payments}, and each leg counts as one`;
  return `${account} had used ${used}; the limit starts again at ${resetsAt.toISOString().replace('.000', '')}`;
}

function unitOf({ currency }: Transfer): string {
  return currency ? `(minor units of ${currency})` : '(minor units)';
}

function cause(row: Transfer): string {
  const { from, to, reverses, currency, reason, available = 0n, missing, settings, hold, exceeded } = row;
  const amount = needed(row);
  const either = to ? `${from} or ${to}` : from;
  const unit = unitOf(row);
  if (exceeded !== undefined) return limitCause(row, exceeded);
  if (row.leftOver > 0n) return `the targets could take ${available} in all, ${amount} offered, ${row.leftOver} left over ${unit}`;
  if (row.available === undefined) {
    // A tenant gets no figures of other accounts.
    if (reason === 'INSUFFICIENT_FUNDS') return `${row.continues ? 'the sources could give' : `${from} had`} less than the ${amount} needed ${unit}`;
    if (reason === 'CEILING_EXCEEDED') return `${to} had no room for ${amount} below its ceiling ${unit}`;
    if (reason === 'VELOCITY_EXCEEDED') return `a velocity limit of ${either} refused`;
  }
  switch (reason) {
    case 'INSUFFICIENT_FUNDS':
      if (row.beyond > 0n || row.kind === 'extend') return `${from} had ${available} available, ${amount} needed beyond what was held ${unit}`;
      if (row.toCeiling) return `${from} had ${available}, ${neededWords(row)}`;
      if (row.continues || row.atMost !== undefined) return `the sources could give ${available} in all, ${amount} needed, ${amount - available} missing ${unit}`;
      return `${from} had ${available}${row.kind === 'hold' ? ' that no other hold had reserved' : ''}, ${amount} needed ${unit}`;
    case 'INVALID_ACCOUNT':
      return `${missing.join(' and ') || either} did not exist`;
    case 'LIMIT_EXCEEDED':
      return `a balance of ${either} would have left its range`;
    case 'INVALID_REVERSAL':
      return available === 0n ? `nothing of ${reverses} could be reversed` : `of transfer ${reverses}, ${available} was left to reverse, ${amount} needed ${unit}`;
    case 'ACCOUNT_CLOSED':
      return `${either} was closed`;
    case 'CURRENCY_MISMATCH':
      return `${either} did not have the ${currency ? `currency ${currency}` : 'default currency'}`;
    case 'ACCOUNT_FROZEN':
      return `${from} allowed no debits, or ${to} no credits`;
    case 'ACCOUNT_EXPIRED':
      return `the money of ${from} could no longer be spent, because its spendUntil had passed`;
    case 'CEILING_EXCEEDED':
      return `${to} had room for ${available} below its ceiling, ${neededWords(row)}`;
    case 'OTHER_LEG_REFUSED':
      return 'another leg of the transaction was refused';
    case 'CHECK_FAILED':
      return `the check of ${from} found ${available}, and asked for ${Object.entries(settings).map((pair) => pair.join(' ')).sort().join(', ')} ${unit}`;
    case 'ACCOUNT_EXISTS':
      return `${from} existed already${settings.existOk ? ', with another currency' : ''}`;
    case 'ACCOUNT_NOT_EMPTY':
      return `${from} could not be closed, because its balance was not 0, or it had an open hold`;
    case 'TOO_MANY_LABELS':
      return `${from} would have had more than 16 labels, or more than 512 bytes of them`;
    case 'UNKNOWN_CURRENCY':
      return `the bank did not have the currency ${currency}`;
    case 'CURRENCY_EXISTS':
      return `the bank had ${currency} already with other settings, or its default currency had another code`;
    case 'TOO_MANY_CURRENCIES':
      return 'the bank had 1000 currencies already, which is the limit';
    case 'HOLD_NOT_OPEN':
      return `hold ${hold} was not open (it had ended or expired, was never placed, or has other accounts)`;
    case 'HOLD_EXCEEDED':
      return `hold ${hold} had ${available} left, ${amount} needed ${unit}`;
    case 'TOO_MANY_HOLDS':
      return 'the bank had its limit of 1000000 open holds, or 900000 of which this caller had 1000 or more';
    case 'TOO_MANY_HOLD_PARTS':
      return `hold ${hold} had 100 partial captures and releases already, which is the limit`;
    case 'TOO_MANY_HOLD_EXTENSIONS':
      return `hold ${hold} had 100 extensions already, which is the limit`;
    case 'PERIOD_CLOSED':
      return `the value date ${row.valueDate} was in a closed period`;
    case 'PERIOD_NOT_OVER':
      return `${settings.lastDay} had not ended in every time zone (it has at 12:00 UTC of the next day)`;
    default:
      return `the ledger refused it: ${reason}`;
  }
}
