/** Holds: what is asked for, what is returned, and the reads. */

import { create } from '@bufbuild/protobuf';
import { fromMessage, inCurrency, toDate } from './answers.js';
import * as check from './arguments.js';
import type { Caller } from './calls.js';
import { READ_FIELDS, type ReadCallOptions } from './conditions.js';
import { unreadable } from './errors.js';
import { fieldsOf, type Leg } from './legs.js';
import { GetHoldRequestSchema, LedgerService, ListHoldsRequestSchema, type Hold as HoldMessage } from './pb/bankd/pb/ledger_pb.js';
import type { AsOf, InCurrency, SentTransfer, Transfer } from './results.js';
import type { TransactionRequest } from './transactions.js';

/**
 * A 'due' hold is past its expiry, but its money still counts as held. 'captured', 'released' and 'expired' say what
 * ended the hold. A 'refused' or 'empty' hold never opened. 'empty' means that `upTo` found nothing to reserve.
 */
export type HoldState = 'open' | 'due' | 'captured' | 'released' | 'expired' | 'refused' | 'empty';

/** Money of the account `from` that is or was reserved for `to`. */
export interface Hold extends InCurrency {
  readonly id: string;
  readonly from: string;
  readonly to: string;
  readonly state: HoldState;
  /** What the hold and its extensions reserved: the sum of `held`, `captured`, `released` and `expired`. */
  readonly amount: bigint;
  /** What is still reserved. */
  readonly held: bigint;
  /** It lacks what a capture took beyond the hold. */
  readonly captured: bigint;
  readonly released: bigint;
  readonly expired: bigint;
  readonly createdAt: Date;
  /** When the hold expires, or `undefined` if it never does. */
  readonly expiresAt: Date | undefined;
  /** The authenticated caller that placed it. It is empty in the answer to a write. */
  readonly caller: string;
}

/** The answer to `hold`: the hold as it was placed, at `index`. */
export interface PlacedHold extends Hold, Pick<SentTransfer, 'index' | 'repeated'> {}

export interface RecordedHold extends Hold, AsOf {
  /** Its own row, and then the extensions, captures, releases and the expiry that took effect. */
  readonly rows: readonly Transfer[];
}

export interface HoldsPage extends AsOf {
  /** As many as `limit`, unless this is the last page. */
  readonly holds: readonly Hold[];
  /** For the `after` of the next page; empty after the last one. */
  readonly nextAfter: string;
}

export interface HoldConditions extends ReadCallOptions {
  /** Only the holds from or to it. */
  account?: string;
  /** Only the holds whose ids follow this one. */
  after?: string;
}

/** The fields of a leg, with the `txId` and the `labels` of the transaction that has only this leg. */
export type Alone<Fields> = Fields & Pick<TransactionRequest, 'txId' | 'labels'>;

export const HOLDS_FIELDS: check.Fields<HoldConditions> = { ...READ_FIELDS, account: false, after: false };

/** Copy the request for a transaction that has only a leg of this kind. */
export function takeAlone<Request extends object>(kind: Leg['kind'], request: Request): Request {
  return check.unchecked('the request', request, [...fieldsOf(kind), 'txId', 'labels']);
}

/** The transaction for a request that `takeAlone` has copied. */
export function alone<Fields extends object>(request: Alone<Fields>, makeLeg: (fields: Fields) => Leg): TransactionRequest {
  const { txId, labels, ...fields } = request;
  return { legs: [makeLeg(fields as Fields)], labels, ...('txId' in request && { txId: txId! }) }; // an undefined one is refused later
}

export function toPlaced({ txId: id, from, to, held = 0n, time, expiresAt, currency, exponent, caller, index, repeated }: SentTransfer): PlacedHold {
  const figures = { amount: held, held, captured: 0n, released: 0n, expired: 0n };
  return { id, from, to, state: held > 0n ? 'open' : 'empty', ...figures, createdAt: time, expiresAt, currency, exponent, caller, index, repeated };
}

export async function readHold(caller: Caller, id: string, options: ReadCallOptions): Promise<RecordedHold> {
  const { read, ...limits } = check.withFields('options', options, READ_FIELDS);
  const request = create(GetHoldRequestSchema, { hold: check.text('the id of a hold', id), read: check.readOptions(read), withExtensions: true });
  const { hold, rows, index, ageMs } = await caller.call(LedgerService.method.getHold, request, limits);
  if (hold === undefined) throw unreadable('hold');
  return { ...toHold(hold), rows: rows.map(fromMessage), index, ageMs: Number(ageMs) };
}

export async function readHoldsPage(caller: Caller, conditions: HoldConditions & { limit?: number | undefined }): Promise<HoldsPage> {
  const { account, after = '', limit = 100, read, ...limits } = check.withFields('conditions', conditions, { ...HOLDS_FIELDS, limit: true });
  const request = create(ListHoldsRequestSchema, {
    ...(account !== undefined && { account: { id: check.text('account', account) } }),
    after: check.text('after', after),
    limit: check.limit(limit),
    read: check.readOptions(read),
  });
  const { holds, nextAfter, index, ageMs } = await caller.call(LedgerService.method.listHolds, request, limits);
  return { holds: holds.map(toHold), nextAfter, index, ageMs: Number(ageMs) };
}

function toHold(message: HoldMessage): Hold {
  const { id, source: from, target: to, state, amount, held, captured, released, expired, createdNs, expiresNs, caller } = message;
  const times = { createdAt: toDate(createdNs), expiresAt: expiresNs === 0n ? undefined : toDate(expiresNs) };
  return { id, from, to, state: state as HoldState, amount, held, captured, released, expired, ...times, ...inCurrency(message), caller };
}
