/** Make the request of a refund, and its preview. This module does no I/O. */

import * as check from './arguments.js';
import type { Labels } from './arguments.js';
import type { WriteOptions } from './conditions.js';
import { legs } from './legs.js';
import { selectOrAdvise } from './refund_advice.js';
import { changesOf, hasAllLegs, isCharge, payersOf, toPayBack, type Part, type RefundOptions, type Rest } from './refunds.js';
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

// A price that returns to a wallet with a larger top-up has the same rows as a waived fee. This label tells them apart.
const LABEL = 'bankd.refund';
const TO_PAYER = 'payer';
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

function needsLabel({ original, namedPayers }: Part, rests: readonly Rest[]): boolean {
  if (namedPayers === undefined) return false;
  if (!hasAllLegs(original)) return true; // a tenant cannot see whether a hidden leg is a top-up
  const kept = changesOf(original.legs.filter(isCharge));
  return [...payersOf(rests)].some((account) => namedPayers.has(account) && kept.get(account)! > 0n);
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
