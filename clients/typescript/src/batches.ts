/** Many writes in one request. Transfers travel as columns of equal length, and get an answer of one byte for each row. */

import { create } from '@bufbuild/protobuf';
import { toTransfer } from './answers.js';
import * as check from './arguments.js';
import type { Caller } from './calls.js';
import { BankError, InvalidArgumentError, toError } from './errors.js';
import type { CallOptions } from './options.js';
import { TransferStatus as Status } from './pb/bankd/pb/bank_pb.js';
import { LedgerService, SubmitTransfersRequestSchema, type TransferDetail } from './pb/bankd/pb/ledger_pb.js';
import { idConflict } from './refusals.js';
import type { Row, SentTransfer, TransferRequest } from './results.js';
import { sendTransactions, type Asked } from './transactions.js';

/** A transfer that moved money, or one that did not, with the error that `transfer` would have thrown. */
export type TransferResult = (SentTransfer & { readonly error?: undefined }) | (Row & { readonly ok: false; readonly error: BankError });

const ID_CONFLICT = 255; // in place of a TransferStatus
const BATCH_ROWS = 1000; // transfers, or legs
const NOT_SENT = { code: 'UNAVAILABLE', reason: 'NOT_SENT', message: 'not sent, because an earlier request has failed', retryable: true, metadata: {} } as const;

// Of a transfer, and of a result. That may be sent again as it is: its id is the same.
const TRANSFER_FIELDS: check.Fields<TransferRequest> = {
  from: true, to: true, amount: true, txId: false, memo: true, reference: true, reverses: false,
  currency: false, valueDate: true, labels: true, upTo: false, toCeiling: false, sweep: false, force: false,
};
const RESULT_FIELDS: readonly string[] = [
  'status', 'index', 'time', 'available', 'missing', 'repeated', 'ok', 'error', 'balance', 'reversed', 'reversals', 'readIndex', 'ageMs',
  'reason', 'exponent', 'kind', 'leg', 'legs', 'caller', 'asked', 'settings', 'hold', 'held', 'released', 'rest', 'keepOpen', 'expiresAt', 'exceeded',
  'continues', 'atMost', 'leftOver', 'beyondHold', 'beyond', 'namedHold',
];

type Failed<Asked> = Asked & { readonly ok: false; readonly error: BankError };

/** The id is made here, once, so every try has the same one. */
export function checkTransfer(transfer: TransferRequest, idPrefix: string): Row {
  const fields = check.withFields('transfer', transfer, TRANSFER_FIELDS, RESULT_FIELDS);
  const { from, to, amount, txId = check.makeId(idPrefix), memo = '', reference = '', reverses = '', currency = '', valueDate = '' } = fields;
  const { labels: given = {}, upTo = false, toCeiling = false, sweep = false, force = false } = fields;
  const { asked } = transfer as { asked?: unknown }; // in a result with `upTo` or `toCeiling`, the amount is what it moved
  return {
    txId: check.newId('txId', txId),
    from: check.text('from', from),
    to: check.text('to', to),
    amount: check.money('amount', ((upTo || toCeiling) && asked) || amount),
    memo: check.text('memo', memo),
    reference: check.text('reference', reference),
    reverses: check.text('reverses', reverses),
    currency: check.text('currency', currency),
    valueDate: check.day('valueDate', valueDate),
    labels: check.labels('labels', given),
    upTo: check.flag('upTo', upTo),
    toCeiling: check.flag('toCeiling', toCeiling),
    sweep: check.flag('sweep', sweep),
    force: check.flag('force', force),
  };
}

/**
 * Send writes in requests of BATCH_ROWS, one after the other, and return a result for each. `size` counts the rows of one.
 *
 * After a request that may succeed later, the rest is not sent. Otherwise a charge could come before its lost top-up, and its id would stay refused.
 */
export async function inBatches<Asked extends { readonly txId: string }, Result>(
  all: readonly Asked[],
  size: (one: Asked) => number,
  send: (batch: readonly Asked[]) => Promise<Result[]>,
  { signal }: CallOptions,
): Promise<(Result | Failed<Asked>)[]> {
  let isStopped = false;
  const sendBatch = async (batch: readonly Asked[]): Promise<(Result | Failed<Asked>)[]> => {
    try {
      if (isStopped && !signal?.aborted) throw toError(NOT_SENT);
      return batch.length === 0 ? [] : await send(batch);
    } catch (error) {
      if (!(error instanceof BankError) && error !== signal?.reason) throw error; // a wrong option
      isStopped ||= error instanceof BankError && error.retryable;
      const failed = (one: Asked) => ({ ...one, ok: false as const, error: ofRow(error, one.txId) });
      const number = error instanceof InvalidArgumentError ? Number(error.metadata['row']) : NaN;
      const invalid = batch[number];
      if (invalid === undefined) return batch.map(failed);
      // This one write made the gateway refuse the whole request, so the others are sent again without it.
      const results = await sendBatch(batch.filter((one) => one !== invalid));
      results.splice(number, 0, failed(invalid));
      return results;
    }
  };
  const results: (Result | Failed<Asked>)[] = [];
  while (results.length < all.length) {
    let end = results.length + 1;
    for (let rows = size(all[end - 1]!); end < all.length && (rows += size(all[end]!)) <= BATCH_ROWS; ) end++;
    results.push(...(await sendBatch(all.slice(results.length, end))));
  }
  return results;
}

/** Whether a transfer must be sent as a transaction with one leg. Only that call has all of these fields. */
export function needsTransaction({ currency, valueDate, labels, upTo, toCeiling, sweep, force }: Row): boolean {
  return upTo || toCeiling || sweep || force || currency !== '' || valueDate !== '' || Object.keys(labels).length > 0;
}

/** Send one request. It rejects only if it fails as a whole. */
export async function sendTransfers(caller: Caller, rows: readonly Row[], options: CallOptions): Promise<TransferResult[]> {
  if (rows.some(needsTransaction)) {
    const asked = rows.map(({ txId, memo, reference, valueDate, labels, ...leg }): Asked => {
      return { txId, memo, reference, valueDate, labels, legs: [{ kind: 'transfer', ...leg }] };
    });
    return (await sendTransactions(caller, asked, options)).map((done, number) =>
      done.ok ? ({ ...done.legs[0]!, repeated: done.repeated } as TransferResult) : { ...rows[number]!, ok: false, error: done.error },
    );
  }
  const request = create(SubmitTransfersRequestSchema, {
    clientTxIds: rows.map((row) => row.txId),
    sources: rows.map((row) => row.from),
    targets: rows.map((row) => row.to),
    amounts: rows.map((row) => row.amount),
    memos: sparse(rows.map((row) => row.memo)),
    references: sparse(rows.map((row) => row.reference)),
    reverses: sparse(rows.map((row) => row.reverses)),
  });
  const { index, timeNs, outcomes, details } = await caller.call(LedgerService.method.submitTransfers, request, options, {
    client_tx_id: rows[0]!.txId,
  });
  const byRow = new Map(details.map((detail) => [detail.row, detail]));
  return rows.map((row, number) => toResult(row, outcomes[number] ?? Status.UNKNOWN, index, timeNs, byRow.get(number)));
}

/** A column that no row uses is left out, which keeps the request small. */
function sparse(column: string[]): string[] {
  return column.some(Boolean) ? column : [];
}

function toResult(row: Row, outcome: number, index: bigint, timeNs: bigint, detail?: TransferDetail): TransferResult {
  if (outcome === ID_CONFLICT) return { ...row, ok: false, error: idConflict(row.txId, detail?.differs ?? []) };
  const { error, ...transfer } = toTransfer(row, { index, timeNs, ...detail, status: outcome });
  return error === undefined ? { ...transfer, repeated: detail?.repeated ?? false } : { ...row, ok: false, error };
}

/** The error of a whole request, with the id of one of its rows. */
function ofRow(error: unknown, txId: string): BankError {
  if (!(error instanceof BankError)) {
    const message = 'the call was aborted; this write was not sent';
    return toError({ code: 'CANCELLED', reason: 'ABORTED', message, retryable: true, metadata: { client_tx_id: txId } }, error);
  }
  const { code, reason, retryable, cause } = error;
  // The gateway counts the rows of one request, which the caller does not see.
  const message = error.message.replace(/^(row|transaction) \d+: /, '');
  const { row: _row, ...metadata } = error.metadata;
  const id = reason === 'TOKEN_IN_WRITE' ? {} : { client_tx_id: txId }; // The id may be the token, and errors end up in logs.
  return toError({ code, reason, message, retryable, metadata: { ...metadata, ...id } }, cause);
}
