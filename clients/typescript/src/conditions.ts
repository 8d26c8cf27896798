/** What the calls of a bank can be given beside their main argument, and what reads can be limited to. */

import * as check from './arguments.js';
import type { Labels, ReadMode } from './arguments.js';
import { tooOld } from './errors.js';
import type { Settings } from './legs.js';
import { CALL_FIELDS, type CallOptions } from './options.js';
import type { ListAccountsResponse, ListTransfersRequest, ListTransfersResponse } from './pb/bankd/pb/ledger_pb.js';
import { NO_FLOOR, ROW_KINDS, type RowKind, type TransferStatus } from './results.js';

export interface ReadCallOptions extends CallOptions {
  read?: ReadMode | undefined;
}

export interface WriteOptions extends CallOptions {
  /** The same id takes effect once. Without it the client makes one for this call. */
  txId?: string;
}

/** With a currency or a setting, the account begins with the balance 0, and the `requestId` is the id of a transaction. */
export interface CreateAccountOptions extends CallOptions, Settings {
  /** Without it the account has the default currency. */
  currency?: string;
  /** In minor units; 0 without it. */
  initialBalance?: bigint;
  /** The same one gets the same answer again. Without it the client makes one for this call. */
  requestId?: string;
}

export interface CloseAccountOptions extends WriteOptions {
  sweepTo?: string;
  sweepExpired?: boolean;
}

export interface SumConditions extends ReadCallOptions {
  /** Only the accounts whose ids begin with this. */
  prefix?: string;
  /** Only the accounts that have all of these labels now. */
  labels?: Labels;
  /** Only the accounts that are not closed, and whose `spendUntil` is now at or before this time, even if it has passed. */
  expiresBefore?: Date;
  /** Also the accounts of the bank itself, which begin with "@". */
  system?: boolean | undefined;
}

export interface AccountConditions extends SumConditions {
  /** Only the accounts whose ids follow this one. */
  after?: string;
}

/** All of them must hold. Without any, every transfer is meant. */
export interface TransferConditions extends ReadCallOptions {
  /** That paid or was paid. */
  account?: string;
  /** Recorded at this time or later. */
  since?: Date | undefined;
  /** Recorded before this time. */
  until?: Date | undefined;
  /** Recorded up to this place in the log. */
  untilIndex?: bigint | undefined;
  /** One of these. */
  statuses?: readonly Exclude<TransferStatus, 'UNKNOWN'>[] | undefined;
  /** A part of the memo or of the reference, in upper or lower case. */
  text?: string | undefined;
  /** Exactly this reference. */
  reference?: string;
  /** Sent by the caller of this name. */
  caller?: string;
  /**
   * Only the rows of accounts whose ids begin with this, each row once. Without `account` the rows have no `balance`.
   */
  prefix?: string;
  /** Only the rows whose transaction has all of these labels. */
  labels?: Labels;
  /** Only the rows with an `amount` of at least this many minor units, in any currency. */
  amountMin?: bigint | undefined;
  /** Only the rows with an `amount` of at most this many minor units. */
  amountMax?: bigint | undefined;
  /** With a value date on this day or later, as in '2026-11-30'. */
  valueDateMin?: string | undefined;
  /** With a value date on this day or earlier. */
  valueDateMax?: string | undefined;
  /** Rows of these kinds, in place of transfers and captures. */
  kinds?: readonly RowKind[] | undefined;
  /** The oldest come first without it. */
  newestFirst?: boolean | undefined;
}

export interface ChangeConditions extends ReadCallOptions {
  /** Only its opening, and what it paid and was paid. */
  account?: string;
  /** The `position` of the last change that the program has handled. "0" is before the first one. Without it, what comes from now on. */
  after?: string;
  /** Besides opened accounts, rows of these kinds in place of transfers and captures. */
  kinds?: readonly RowKind[] | undefined;
}

export const READ_FIELDS: check.Fields<ReadCallOptions> = { ...CALL_FIELDS, read: true };
export const WRITE_FIELDS: check.Fields<WriteOptions> = { ...CALL_FIELDS, txId: false };
export const CREATE_FIELDS: check.Fields<CreateAccountOptions> = {
  ...CALL_FIELDS, initialBalance: false, requestId: false, currency: false, floor: false, ceiling: false, state: false, labels: false, velocity: false,
  spendUntil: false,
};
export const SUM_FIELDS: check.Fields<SumConditions> = { ...READ_FIELDS, prefix: false, labels: false, expiresBefore: false, system: true };
export const ACCOUNTS_FIELDS: check.Fields<AccountConditions> = { ...SUM_FIELDS, after: false };
export const TRANSFERS_FIELDS: check.Fields<TransferConditions> = {
  ...READ_FIELDS, account: false, since: true, until: true, untilIndex: true, statuses: true, text: true, newestFirst: true,
  reference: false, caller: false, valueDateMin: true, valueDateMax: true, kinds: true, prefix: false, labels: false, amountMin: true, amountMax: true,
};
export const CHANGES_FIELDS: check.Fields<ChangeConditions> = { ...READ_FIELDS, account: false, after: false, kinds: true };
export const ACCOUNTS_PAGE_FIELDS = { ...ACCOUNTS_FIELDS, limit: true, atIndex: true };
export const TRANSFERS_PAGE_FIELDS = { ...TRANSFERS_FIELDS, limit: true, pageToken: false };
export const CHANGES_PAGE_FIELDS = { ...CHANGES_FIELDS, limit: true, waitMs: true };

/** The conditions as the request has them. */
export function toQuery(which: Omit<TransferConditions, keyof ReadCallOptions>) {
  const { account, since, until, untilIndex = 0n, statuses = [], text = '', newestFirst = false } = which;
  const { reference = '', caller = '', valueDateMin = '', valueDateMax = '', prefix = '', labels = {}, amountMin, amountMax } = which;
  const untilNs = until === undefined ? 0n : check.timeNs('until', until);
  return {
    ...(account !== undefined && { account: { id: check.text('account', account) } }),
    sinceNs: since === undefined ? 0n : check.timeNs('since', since),
    untilNs: until !== undefined && untilNs === 0n ? 1n : untilNs, // 0 would mean that there is no end
    untilIndex: check.logIndex('untilIndex', untilIndex),
    statuses: check.statuses('statuses', statuses),
    text: check.text('text', text),
    newestFirst: check.flag('newestFirst', newestFirst),
    reference: check.text('reference', reference),
    caller: check.text('caller', caller),
    valueDateMin: check.day('valueDateMin', valueDateMin),
    valueDateMax: check.day('valueDateMax', valueDateMax),
    kinds: toKinds(which.kinds),
    prefix: check.text('prefix', prefix),
    labels: check.labels('labels', labels),
    ...(amountMin !== undefined && { amountMin: check.money('amountMin', amountMin) }),
    ...(amountMax !== undefined && { amountMax: check.money('amountMax', amountMax) }),
  };
}

export function toKinds(kinds: readonly RowKind[] = []): RowKind[] {
  return check.many('kinds', kinds, (kind) => check.oneOf(ROW_KINDS)('a kind', kind));
}

/** The conditions on accounts as the request has them. */
export function toSelection({ prefix = '', labels = {}, system = false, expiresBefore }: SumConditions) {
  const expiresBeforeNs = expiresBefore === undefined ? 0n : check.timeNs('expiresBefore', expiresBefore) || 1n; // 0 would select all accounts
  return { prefix: check.text('prefix', prefix), labels: check.labels('labels', labels), system: check.flag('system', system), expiresBeforeNs };
}

// gRPC has no handshake, and a server ignores the fields that it does not know. It would then answer with the wrong rows or sums. So the
// functions below check every response, and throw an error with the reason `PROGRAM_TOO_OLD`.

/** Check that the server has searched by the prefix, the labels and the amounts of the request. */
export function checkSearched({ prefix, labels, amountMin, amountMax }: ListTransfersRequest, page: ListTransfersResponse): void {
  const isSearch = prefix !== '' || Object.keys(labels).length > 0 || amountMin !== undefined || amountMax !== undefined;
  if (isSearch && !page.searched) throw tooOld('cannot search by a prefix, labels or amounts');
}

/** Check that a page of accounts, or their sums, repeat the `expiresBefore` of the request. */
export function checkExpiresBefore(request: { expiresBeforeNs: bigint }, response: { expiresBeforeNs: bigint }): void {
  if (response.expiresBeforeNs !== request.expiresBeforeNs) throw tooOld('cannot select accounts by expiresBefore');
}

/** Check that the server knows `prefix`, `labels` and `atIndex`. Such a server also sends `available` for each account that has a floor. */
export function checkSelected({ accounts }: ListAccountsResponse): void {
  if (accounts.some(({ available, floor }) => available === undefined && floor !== NO_FLOOR)) throw tooOld('cannot select accounts');
}
