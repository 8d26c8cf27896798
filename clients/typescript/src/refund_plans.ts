/** Make the request of a refund, and its preview. This module does no I/O. */

import * as check from './arguments.js';
import type { Labels } from './arguments.js';
import type { WriteOptions } from './conditions.js';
import { legs } from './legs.js';
import { selectOrAdvise } from './refund_advice.js';
import { changesOf, LABEL, needsLabel, TO_PAYER, toPayBack, type RefundOptions } from './refunds.js';
import type { Transfer } from './results.js';
import type { RecordedTransaction, SentTransaction, Transaction, TransactionRequest } from './transactions.js';

export type ReversalOptions = WriteOptions & Pick<TransactionRequest, 'memo' | 'reference' | 'labels'> & RefundOptions;

/** What an account would get, less what it would pay, in minor units. */
export interface BalanceChange extends Pick<Transfer, 'amount' | 'currency' | 'exponent'> {
  readonly account: string;
}

/** What a refund would do now. */
export interface RefundPlan {
  /** One for each account of the refund. Within a currency, the account that gets the most comes first. */
  readonly changes: readonly BalanceChange[];
  /** The rows that the refund would have. Their index and time mean something only if it is `repeated`. */
  readonly legs: readonly Transfer[];
  /** The refund is recorded under this `txId` already. Nothing would move, so there are no `changes`. */
  readonly repeated: boolean;
  /** The caller may not send this refund. The plan is that for a caller who may. */
  readonly denied: boolean;
}

const LABELS_MAX = 16;
const LABELS_BYTES_MAX = 512;

/** The legs and the labels of a refund. The arguments are as in `toPayBack`. A retry repeats the label of its first try, or its lack. */
export function refundRequest(
  original: RecordedTransaction,
  refund: RefundOptions,
  sent: Transaction | null,
  reservation: Transaction | null,
  labels: Labels = {},
): Pick<TransactionRequest, 'legs' | 'labels'> {
  const part = selectOrAdvise(original, refund);
  const rests = toPayBack(part, refund, sent, reservation);
  const labelled = { [LABEL]: TO_PAYER, ...check.labels('labels', labels) };
  const pairs = Object.entries(labelled);
  const hasRoom = pairs.length <= LABELS_MAX && Buffer.byteLength(pairs.flat().join('')) <= LABELS_BYTES_MAX;
  const isWanted = sent ? sent.labels[LABEL] === TO_PAYER : needsLabel(part, rests);
  return {
    legs: rests.map(({ txId, from, to, amount, currency }) => legs.transfer({ from: to, to: from, amount, currency, reverses: txId })),
    labels: isWanted && hasRoom ? labelled : labels,
  };
}

export function toPlan({ legs: rows, repeated }: SentTransaction, denied: boolean): RefundPlan {
  const units = new Map(repeated ? [] : rows.map(({ currency, exponent }) => [currency, exponent]));
  const changes = [...units].flatMap(([currency, exponent]) =>
    [...changesOf(rows.filter((row) => row.currency === currency))]
      .map(([account, amount]) => ({ account, amount, currency, exponent }))
      .sort((a, b) => Number(b.amount - a.amount) || (a.account < b.account ? -1 : 1)),
  );
  return { changes, legs: rows, repeated, denied };
}
