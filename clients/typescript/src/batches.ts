/** Many transfers in one request: columns of equal length, and an answer of one byte for each row. */

import { create } from '@bufbuild/protobuf';
import type { Caller } from './calls.js';
import { BankError, InvalidArgumentError, toError } from './errors.js';
import type { CallOptions } from './options.js';
import { TransferStatus as Status } from './pb/bankd/pb/bank_pb.js';
import { LedgerService, SubmitTransfersRequestSchema, type TransferDetail } from './pb/bankd/pb/ledger_pb.js';
import { toTransfer, type Row, type SentTransfer } from './results.js';

/** A transfer that moved money, or one that did not, with the error that `transfer` would have thrown. */
export type TransferResult = (SentTransfer & { readonly error?: undefined }) | (Row & { readonly ok: false; readonly error: BankError });

const ID_CONFLICT = 255; // in place of a TransferStatus

export async function sendBatch(caller: Caller, rows: readonly Row[], options: CallOptions): Promise<TransferResult[]> {
  if (rows.length === 0) return [];
  const request = create(SubmitTransfersRequestSchema, {
    clientTxIds: rows.map((row) => row.txId),
    sources: rows.map((row) => row.from),
    targets: rows.map((row) => row.to),
    amounts: rows.map((row) => row.amount),
    memos: sparse(rows.map((row) => row.memo)),
    references: sparse(rows.map((row) => row.reference)),
    reverses: sparse(rows.map((row) => row.reverses)),
  });
  try {
    const { index, timeNs, outcomes, details } = await caller.call(LedgerService.method.submitTransfers, request, options, {
      client_tx_id: rows[0]!.txId,
    });
    const byRow = new Map(details.map((detail) => [detail.row, detail]));
    return rows.map((row, number) => toResult(row, outcomes[number] ?? Status.UNKNOWN, index, timeNs, byRow.get(number)));
  } catch (error) {
    if (!(error instanceof BankError) && error !== options.signal?.reason) throw error; // a wrong option
    const number = error instanceof InvalidArgumentError ? Number(error.metadata['row']) : NaN;
    const invalid = rows[number];
    if (invalid !== undefined) {
      // The gateway did nothing of the request, because of this row alone.
      const results = await sendBatch(caller, rows.filter((row) => row !== invalid), options);
      results.splice(number, 0, { ...invalid, ok: false, error: ofRow(error, invalid) });
      return results;
    }
    return rows.map((row) => ({ ...row, ok: false, error: ofRow(error, row) }));
  }
}

/** A column that no row uses is left out: a cluster of an older version refuses it. */
function sparse(column: string[]): string[] {
  return column.some(Boolean) ? column : [];
}

function toResult(row: Row, outcome: number, index: bigint, timeNs: bigint, detail?: TransferDetail): TransferResult {
  if (outcome === ID_CONFLICT) {
    const differs = detail?.differs ?? [];
    const message = `id ${row.txId} is recorded with other fields: ${differs.join(', ')}`;
    const metadata = { client_tx_id: row.txId, differs: differs.join(',') };
    return { ...row, ok: false, error: toError({ code: 'ALREADY_EXISTS', reason: 'ID_CONFLICT', message, retryable: false, metadata }) };
  }
  const { error, ...transfer } = toTransfer(row, { index, timeNs, ...detail, status: outcome });
  return error === undefined ? { ...transfer, repeated: detail?.repeated ?? false } : { ...row, ok: false, error };
}

/** The error of a whole request, with the id of one of its rows. */
function ofRow(error: unknown, row: Row): BankError {
  if (!(error instanceof BankError)) {
    const message = 'the call was aborted; this transfer was not sent';
    return toError({ code: 'CANCELLED', reason: 'ABORTED', message, retryable: true, metadata: { client_tx_id: row.txId } }, error);
  }
  const { code, reason, retryable, cause } = error;
  // The gateway counts the rows of one request, which the caller does not see.
  const message = error.message.replace(/^row \d+: /, '');
  const { row: _row, ...metadata } = error.metadata;
  return toError({ code, reason, message, retryable, metadata: { ...metadata, client_tx_id: row.txId } }, cause);
}
