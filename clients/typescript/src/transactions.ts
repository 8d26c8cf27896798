/** Transactions: check them, send them, and make the row of each leg from what was sent and the outcome. */

import { create } from '@bufbuild/protobuf';
import { fromMessage } from './answers.js';
import * as check from './arguments.js';
import type { Labels } from './arguments.js';
import type { Caller } from './calls.js';
import { outcomeUnknown, unreadable, type BankError } from './errors.js';
import { checkLeg, toMessage, type Leg, type Notes } from './legs.js';
import type { CallOptions } from './options.js';
import { TransferStatus as Status } from './pb/bankd/pb/bank_pb.js';
import {
  DryRunRequestSchema,
  LedgerService,
  SubmitTransactionsRequestSchema,
  TransferSchema,
  type Currency as CurrencyMessage,
  type TransactionOutcome,
  type Transfer as RowMessage,
} from './pb/bankd/pb/ledger_pb.js';
import { idConflict, refusalOf, withNeededCurrency } from './refusals.js';
import type { Transfer } from './results.js';

export const LEGS_MAX = 1000;

/** One intended transaction. */
export interface TransactionRequest extends Notes {
  /** 1 to 1000 of them. They run in order, and all take effect or none. */
  legs: readonly Leg[];
  /** The same id takes effect once, however often it is sent. Without it the client makes one for this call. */
  txId?: string;
  /** At most 16 pairs and 512 bytes. They never change. */
  labels?: Labels | undefined;
}

/** A transaction as the ledger recorded it. Its fields are those of a `Transfer`. */
export interface Transaction<Row extends Transfer = Transfer>
  extends Pick<Transfer, 'txId' | 'status' | 'reason' | 'ok' | 'error' | 'index' | 'time' | 'memo' | 'reference' | 'valueDate' | 'labels' | 'caller'> {
  /** The row of each leg, whatever its kind. */
  readonly legs: readonly Row[];
  /** The number of the leg that was refused, from 1 on; otherwise 0. */
  readonly leg: number;
}

/** The answer to a transaction. */
export interface SentTransaction extends Transaction {
  /**
   * The `txId` was recorded before, at `time`, and nothing moved now.
   * It can be false after a lost answer, so it must not decide whether to ship an order.
   */
  readonly repeated: boolean;
}

/** A transaction whose legs say how much of them later transfers have returned. */
export type RecordedTransaction = Transaction<Transfer & { readonly reversed: bigint }>;

/** A transaction that took effect, or one that did not, with the error that `submit` would have thrown. It may then be sent again as it is. */
export type TransactionResult =
  | (SentTransaction & { readonly ok: true; readonly error?: undefined })
  | (Asked & { readonly ok: false; readonly error: BankError });

/** A transaction as it was asked for, complete. */
export type Asked = Pick<Transfer, 'txId' | 'memo' | 'reference' | 'valueDate' | 'labels'> & { readonly legs: readonly Leg[] };

const FIELDS: check.Fields<TransactionRequest> = { legs: true, txId: false, memo: true, reference: true, valueDate: true, labels: true };

/** The id is made here, once, so every try has the same one. */
export function checkTransaction(request: TransactionRequest, idPrefix: string): Asked {
  if (Array.isArray(request)) throw new TypeError('a transaction must be an object such as { legs: [...] }, not an array');
  const { legs, txId, memo = '', reference = '', valueDate = '', labels = {} } = check.withFields('transaction', request, FIELDS, ['ok', 'error']);
  if (!Array.isArray(legs)) throw new TypeError(`legs must be an array, not ${check.shown(legs)}`);
  if (legs.length === 0 || legs.length > LEGS_MAX) throw new RangeError(`a transaction has 1 to ${LEGS_MAX} legs, not ${legs.length}`);
  const checked = Array.from(legs, checkLeg);
  check.requireIdBeyondHold(checked.some((leg) => 'beyondHold' in leg && leg.beyondHold), txId);
  return {
    txId: check.newId('txId', txId === undefined ? check.makeId(idPrefix) : txId),
    legs: checked,
    memo: check.text('memo', memo),
    reference: check.text('reference', reference),
    valueDate: check.day('valueDate', valueDate),
    labels: check.labels('labels', labels),
  };
}

/** Send one request. It rejects only if it fails as a whole. */
export async function sendTransactions(caller: Caller, asked: readonly Asked[], options: CallOptions): Promise<TransactionResult[]> {
  const { outcomes, currencies } = await caller.call(LedgerService.method.submitTransactions, toRequest(asked), options, { client_tx_id: asked[0]!.txId });
  return asked.map((one, number) => toResult(one, outcomes[number], currencies));
}

/** Decide one transaction in a dry run. */
export async function tryTransaction(caller: Caller, asked: Asked, options: CallOptions): Promise<{ result: TransactionResult; denied: boolean }> {
  const request = create(DryRunRequestSchema, { calls: [{ request: { case: 'submitTransactions', value: toRequest([asked]) } }] });
  const { answers, denied } = await caller.call(LedgerService.method.dryRun, request, options);
  const answer = answers[0]?.response;
  if (answer?.case !== 'submitTransactions') throw unreadable('outcome');
  return { result: toResult(asked, answer.value.outcomes[0], answer.value.currencies), denied };
}

function toRequest(asked: readonly Asked[]) {
  return create(SubmitTransactionsRequestSchema, { transactions: asked.map((one) => ({ ...one, legs: one.legs.map(toMessage) })) });
}

function toResult(asked: Asked, outcome: TransactionOutcome | undefined, currencies: readonly CurrencyMessage[]): TransactionResult {
  const failed = (error: BankError) => ({ ...asked, ok: false as const, error });
  if (outcome?.reason === 'ID_CONFLICT') return failed(idConflict(asked.txId, outcome.differs, outcome.leg, asked.legs.length));
  const rows = outcome ? asked.legs.map((_, at) => toRow(asked, at + 1, outcome, currencies)) : [];
  if (outcome?.status === Status.COMMITTED_OK) {
    // A single leg is the only row, and its own notes win.
    const { memo, reference, valueDate, labels } = rows.length === 1 ? rows[0]! : asked;
    const { status, reason, index, time, caller } = rows[0]!;
    return { txId: asked.txId, status, reason, ok: true, index, time, memo, reference, valueDate, labels, caller, legs: rows, leg: 0, repeated: outcome.repeated };
  }
  const cause = outcome && rows[outcome.leg - 1];
  if (cause) return failed(withNeededCurrency(refusalOf(cause, rows), outcome.neededCurrency));
  return failed(outcomeUnknown('the answer does not say what happened', undefined, { client_tx_id: asked.txId }));
}

/** The row of a leg as the ledger records it, with the outcome of its transaction. */
function toRow(asked: Asked, number: number, outcome: TransactionOutcome, currencies: readonly CurrencyMessage[]): Transfer {
  const leg = asked.legs[number - 1]!;
  const { status, reason, index, timeNs, available, missing, exceeded } = outcome;
  const row = create(TransferSchema, {
    ...(toMessage(leg).kind!.value as object), // the fields of a leg have the same names in its row
    ...('account' in leg && { source: leg.account }),
    ...(asked.legs.length === 1 ? { clientTxId: asked.txId } : { clientTxId: `${asked.txId}#${number}`, leg: number, legs: asked.legs.length }),
    ...{ status, reason, index, timeNs, missing, ...(available !== undefined && { available }), ...(exceeded && { exceeded }) },
    kind: leg.kind,
    memo: leg.memo || asked.memo,
    reference: leg.reference || asked.reference,
    valueDate: leg.valueDate || asked.valueDate,
    labels: asked.labels,
  });
  row.exponent ??= currencies.find(({ code }) => code === row.currency)?.exponent ?? 2;
  const amount = outcome.amounts[number - 1] ?? row.amount; // that it moved, reserved or released
  const movesNothing = leg.kind === 'hold' || leg.kind === 'extend' || leg.kind === 'release';
  const mayMoveLess = row.upTo || row.continues || row.toCeiling || row.atMost !== undefined;
  const before = asked.legs[number - 2];
  const isInWaterfall = row.continues && before?.kind === 'transfer' && before.toCeiling;
  if (isInWaterfall && reason === 'CEILING_EXCEEDED' && available !== undefined) row.leftOver = row.amount - available;
  if (mayMoveLess || movesNothing) row.asked = row.amount;
  row.amount = movesNothing ? 0n : amount;
  if (mayMoveLess && !movesNothing && amount === 0n) row.kind = 'empty';
  row.beyond = outcome.beyond[number - 1] ?? 0n;
  const tookNothingFromHold = status !== Status.COMMITTED_OK || row.beyond === amount;
  if (row.beyondHold && tookNothingFromHold) return fromMessage({ ...row, hold: '', namedHold: row.hold });
  if (status !== Status.COMMITTED_OK) return fromMessage(row);
  switch (leg.kind) {
    case 'hold':
      return fromMessage({ ...row, held: amount });
    case 'extend':
      return { ...fromMessage(row), released: 0n };
    case 'capture':
      if (row.beyond > 0n) return fromMessage({ ...row, held: 0n });
      return { ...fromMessage(row), held: row.keepOpen ? undefined : 0n, released: row.keepOpen || row.rest ? 0n : undefined };
    case 'release':
      return { ...fromMessage(row), held: row.rest ? 0n : undefined, released: amount };
    default:
      return fromMessage(row);
  }
}

/** All rows of one transaction: its header, if it has several legs, and then each leg. A tenant gets only its own legs. */
export function toRecorded(messages: readonly RowMessage[]): RecordedTransaction {
  const rows = messages.map((message) => ({ ...fromMessage(message), reversed: message.reversed }));
  const [first] = rows;
  if (first === undefined || rows.length > first.legs + 1 || (first.legs > 0 && rows.length < 2)) throw unreadable('whole transaction');
  const legs = rows.length === 1 ? rows : rows.slice(1);
  const cause = legs.find(({ reason }) => reason !== 'OK' && reason !== 'OTHER_LEG_REFUSED');
  const leg = cause === undefined ? 0 : cause.leg || 1;
  if (cause !== undefined) cause.error = refusalOf(cause, legs);
  const { status, reason, ok, error } = cause ?? first;
  const { txId, index, time, memo, reference, valueDate, labels, caller } = first;
  return { txId, status, reason, ok, ...(error && { error }), index, time, memo, reference, valueDate, labels, caller, legs, leg };
}

export function sum(parts: readonly { amount: bigint }[]): bigint {
  return parts.reduce((all, { amount }) => all + amount, 0n);
}
