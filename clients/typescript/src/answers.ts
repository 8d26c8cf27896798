/** Make the results of calls from the messages of the gateway. */

import { unreadable } from './errors.js';
import { EXPIRES_IN_MS_DEFAULT, NO_END, type AccountState } from './legs.js';
import { TransferStatus as Status, type GetTransferStatusResponse, type VelocityLimit, type VelocityUse } from './pb/bankd/pb/bank_pb.js';
import type { Account as AccountMessage, Change as ChangeMessage, Currency as CurrencyMessage, Transfer as ListedMessage } from './pb/bankd/pb/ledger_pb.js';
import { refusalOf, withNeededCurrency } from './refusals.js';
import { NO_CEILING, NO_FLOOR } from './results.js';
import type { Account, Change, ClosedPeriod, Currency, Ending, InCurrency, ListedTransfer, Reason, Reserved, Row, RowKind, Transfer, TransferStatus } from './results.js';
import type { Limit, LimitUse } from './velocity.js';

/** The parts of an answer about a transfer that the ledger decides. */
interface Outcome {
  readonly status: Status;
  readonly index: bigint;
  readonly timeNs: bigint;
  readonly available?: bigint | undefined;
  readonly missing?: readonly string[];
  readonly reason?: string;
  readonly exceeded?: VelocityUse | undefined;
  readonly neededCurrency?: string;
}

type Placed = Pick<Transfer, 'exponent' | 'kind' | 'leg' | 'legs' | 'caller' | 'asked' | 'continues' | 'atMost' | 'leftOver' | 'settings' | 'hold' | 'held' | 'released' | 'rest' | 'keepOpen' | 'expiresAt' | 'beyondHold' | 'beyond' | 'namedHold'>;

const ALONE: Placed = {
  exponent: 2, kind: 'transfer', leg: 0, legs: 0, caller: '', asked: 0n, continues: false, atMost: undefined, leftOver: 0n, settings: Object.freeze({}),
  hold: '', held: undefined, released: undefined, rest: false, keepOpen: false, expiresAt: undefined, beyondHold: false, beyond: 0n, namedHold: '',
};
const BOUNDS = ['floor', 'ceiling', 'balanceMin', 'balanceMax', 'availableMin', 'availableMax'] as const;

export function toTransfer(row: Row & Partial<Placed>, outcome: Outcome): Transfer {
  const { status, index, timeNs, available, missing = [], reason, exceeded, neededCurrency = '' } = outcome;
  const name = (Status[status] ?? 'UNKNOWN') as TransferStatus;
  const why = name === 'UNKNOWN' ? undefined : ((reason || name.replace('COMMITTED_', '')) as Reason);
  const transfer = {
    ...ALONE, ...row, status: name, reason: why, index, time: toDate(timeNs), available, missing, exceeded: exceeded && toUse(exceeded),
    ok: name === 'COMMITTED_OK',
  };
  return transfer.ok ? transfer : { ...transfer, error: withNeededCurrency(refusalOf(transfer), neededCurrency) };
}

/** The fields that all messages about a recorded row have. */
export function commonFields(message: ListedMessage | GetTransferStatusResponse) {
  const { amount, memo, reference, reverses, valueDate, labels, caller, leg, legs, asked, upTo, continues, sweep, force, hold, held, rest, keepOpen } = message;
  const ofWaterfall = { toCeiling: message.toCeiling, atMost: message.atMost, leftOver: message.leftOver };
  const { beyondHold, beyond, namedHold } = message;
  const ofHold = { hold, held, released: held === undefined ? undefined : message.released, rest, keepOpen, beyondHold, beyond, namedHold };
  return { amount, memo, reference, reverses, valueDate, labels, caller, leg, legs, asked, upTo, continues, sweep, force, ...ofHold, ...ofWaterfall, ...inCurrency(message) };
}

export function inCurrency({ currency, exponent = 2 }: { currency: string; exponent?: number | undefined }): InCurrency {
  return { currency, exponent };
}

export function fromMessage(message: ListedMessage): Transfer {
  const { clientTxId: txId, source: from, target: to, state, accountLabels, existOk, isDefault, velocity, expiresInMs, neverExpires } = message;
  const kind = (message.kind || 'transfer') as RowKind;
  const settings = {
    ...Object.fromEntries(BOUNDS.filter((name) => message[name] !== undefined).map((name) => [name, message[name]])),
    ...(state && { state: state as AccountState }),
    ...(Object.keys(accountLabels).length > 0 && { labels: accountLabels }),
    ...(existOk && { existOk }),
    ...(isDefault && { isDefault }),
    ...(message.lastDay && { lastDay: message.lastDay }),
    ...(velocity && { velocity: velocity.limits.map(toLimit) }),
    ...(message.spendUntil !== undefined && { spendUntil: message.spendUntil === NO_END ? ('never' as const) : toDate(message.spendUntil) }),
    ...(expiresInMs !== undefined && { expiresInMs: Number(expiresInMs) }),
    ...(neverExpires && { expiresInMs: 'never' as const }),
  };
  const expires = message.status === Status.COMMITTED_OK && (kind === 'hold' ? !neverExpires : expiresInMs !== undefined);
  const expiresAt = expires ? toDate(message.timeNs + (expiresInMs ?? BigInt(EXPIRES_IN_MS_DEFAULT)) * 1_000_000n) : undefined;
  return toTransfer({ txId, from, to, ...commonFields(message), kind, settings, expiresAt }, message);
}

export function toListed(message: ListedMessage): ListedTransfer {
  return { ...fromMessage(message), balance: message.balance };
}

export function toAccount(message: AccountMessage): Account {
  const { account, balance, initialBalance, createdIndex, createdNs, floor, ceiling = NO_CEILING, state, labels, updatedIndex } = message;
  const settings = { floor, ceiling, state: (state || 'open') as AccountState, labels, updatedIndex, velocity: message.velocity.map(toUse), ...reserved(balance, message) };
  return { account: account?.id ?? '', balance, initialBalance, createdIndex, createdAt: toDate(createdNs), ...inCurrency(message), ...settings };
}

export function reserved(balance: bigint, found: Pick<AccountMessage, 'held' | 'incoming' | 'floor' | 'spendUntil' | 'expired'>): Reserved & Ending {
  const { held, incoming, floor, spendUntil, expired } = found;
  const above = balance - held - floor;
  const available = expired ? 0n : floor === NO_FLOOR ? undefined : above < 0n ? 0n : above > NO_CEILING ? NO_CEILING : above;
  return { held, incoming, available, spendUntil: spendUntil === undefined ? undefined : toDate(spendUntil), expired };
}

export function toClosedPeriod({ lastDay, index, timeNs }: { lastDay: string; index: bigint; timeNs: bigint }): ClosedPeriod {
  return { lastDay, index, time: toDate(timeNs) };
}

export function toCurrency({ code, exponent, isDefault }: CurrencyMessage): Currency {
  return { code, exponent, isDefault };
}

export function toChange({ position, what }: ChangeMessage): Change {
  return {
    position,
    account: what.case === 'opened' ? toAccount(what.value) : undefined,
    transfer: what.case === 'transfer' ? toListed(what.value) : undefined,
  };
}

export function toDate(timeNs: bigint): Date {
  return new Date(Number(timeNs / 1_000_000n));
}

function toLimit({ direction, period, amount, count, utcOffsetMinutes }: VelocityLimit): Limit {
  return { direction, period, ...(amount !== undefined && { amount }), ...(count !== undefined && { count }), utcOffsetMinutes } as Limit;
}

function toUse({ limit, amount, count, resetsNs }: VelocityUse): LimitUse {
  if (limit === undefined) throw unreadable('limit');
  return { limit: toLimit(limit), amount, count, resetsAt: new Date(Number(resetsNs / 1_000_000n)) };
}
