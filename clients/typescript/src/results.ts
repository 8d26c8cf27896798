/** What calls return. Amounts are bigints of the minor unit: 30.00 is `30_00n`. An `index` is the place in the ledger's log. */

import { outcomeUnknown, toError, type BankError, type Refusal } from './errors.js';
import { TransferStatus as Status } from './pb/bankd/pb/bank_pb.js';
import type { Account as AccountMessage, Change as ChangeMessage, Transfer as ListedMessage } from './pb/bankd/pb/ledger_pb.js';

/**
 * What the ledger recorded. `COMMITTED_OK` moved money, and the others that begin with COMMITTED did not. `UNKNOWN` is one that a newer bank
 * has, and this client does not know: it may have moved money.
 */
export type TransferStatus = keyof typeof Status;

/** A transfer as the ledger recorded it. */
export interface Transfer {
  readonly txId: string;
  readonly from: string;
  readonly to: string;
  readonly amount: bigint;
  readonly memo: string;
  readonly reference: string;
  /** The `txId` of the transfer that this one reverses, or empty. */
  readonly reverses: string;
  readonly status: TransferStatus;
  readonly index: bigint;
  readonly time: Date;
  /** What the source had, or what was left to reverse, if that was not enough. */
  readonly available: bigint | undefined;
  /** The accounts that did not exist then, if that was the reason. */
  readonly missing: readonly string[];
  /** Whether the money moved. */
  readonly ok: boolean;
  /** If it did not, what `transfer` throws. */
  readonly error?: BankError | undefined;
}

/** The answer to a transfer. */
export interface SentTransfer extends Transfer {
  /** The `txId` was recorded before, at `time`, and nothing moved now. */
  readonly repeated: boolean;
}

/** A transfer with what happened to it later. */
export interface RecordedTransfer extends Transfer {
  /** How much of it later transfers have returned. */
  readonly reversed: bigint;
  /** The `txId`s of these. */
  readonly reversals: readonly string[];
  /** The place in the log that the answer reflects. */
  readonly readIndex: bigint;
  /** As in a `Balance`. */
  readonly ageMs: number;
}

/** A transfer in a history. */
export interface ListedTransfer extends Transfer {
  /** What the account that was asked for held after this transfer. */
  readonly balance: bigint | undefined;
}

export interface Account {
  readonly account: string;
  readonly balance: bigint;
  readonly initialBalance: bigint;
  readonly createdIndex: bigint;
  readonly createdAt: Date;
}

/** The answer to `createAccount`. */
export interface OpenedAccount {
  /** Where in the log the account was opened. */
  readonly index: bigint;
  /** The `requestId` was recorded before, at `index`, and nothing moved now. */
  readonly repeated: boolean;
}

/** What an answer reflects. */
export interface AsOf {
  /** The place in the log. A later read with `{ atLeast: index }` is no older. */
  readonly index: bigint;
  /** How old the answer may be, if the call allowed an old one. */
  readonly ageMs: number;
}

export interface Balance extends AsOf {
  readonly balance: bigint;
}

export interface AccountsPage extends AsOf {
  readonly accounts: readonly Account[];
  /** Whether others follow. With `atIndex` the page may be empty nevertheless. */
  readonly more: boolean;
  /** For the `after` of the next page; empty after the last one. */
  readonly nextAfter: string;
}

export interface TransfersPage extends AsOf {
  /** There may be none, although others follow. */
  readonly transfers: readonly ListedTransfer[];
  /** For the next page; empty after the last one. */
  readonly nextPageToken: string;
  /** Of the account where its first page begins: before the oldest transfer, or after the newest one. `undefined`: it was not open yet. */
  readonly balance: bigint | undefined;
}

/** An account that was opened, or a transfer that was decided, also one that was refused. */
export interface Change {
  /** Right behind it: what follows is `after` this. It means the same on every node, for ever. */
  readonly position: string;
  /** As it was opened. */
  readonly account: Account | undefined;
  readonly transfer: ListedTransfer | undefined;
}

export interface ChangesPage extends AsOf {
  readonly changes: readonly Change[];
  /** For the `after` of the next page. */
  readonly position: string;
  /** Whether the next page can be read at once. */
  readonly more: boolean;
}

/** One intended transfer. */
export interface TransferRequest {
  from: string;
  to: string;
  /** In minor units: 12.50 is `12_50n`. */
  amount: bigint;
  /** The same id moves money once, however often it is sent. Without it the client makes one for this call. */
  txId?: string;
  /** Kept with the transfer: at most 256 bytes. */
  memo?: string | undefined;
  /** The same, for the number of an invoice or order: at most 128 bytes. */
  reference?: string | undefined;
  /** The `txId` of an earlier transfer, whose money this one returns, or a part of it. */
  reverses?: string;
}

/** The parts of an answer about a transfer that the ledger decides. */
export interface Outcome {
  readonly status: Status;
  readonly index: bigint;
  readonly timeNs: bigint;
  readonly available?: bigint | undefined;
  readonly missing?: readonly string[];
}

/** A transfer as it was asked for, complete. */
export type Row = Pick<Transfer, 'txId' | 'from' | 'to' | 'amount' | 'memo' | 'reference' | 'reverses'>;

export function toTransfer(row: Row, { status, index, timeNs, available, missing = [] }: Outcome): Transfer {
  const name = (Status[status] ?? 'UNKNOWN') as TransferStatus;
  const transfer = { ...row, status: name, index, time: toDate(timeNs), available, missing, ok: name === 'COMMITTED_OK' };
  return transfer.ok ? transfer : { ...transfer, error: refusalOf(transfer) };
}

export function toListed(message: ListedMessage): ListedTransfer {
  const { clientTxId: txId, source: from, target: to, amount, memo, reference, reverses, balance } = message;
  return { ...toTransfer({ txId, from, to, amount, memo, reference, reverses }, message), balance };
}

export function toAccount({ account, balance, initialBalance, createdIndex, createdNs }: AccountMessage): Account {
  return { account: account?.id ?? '', balance, initialBalance, createdIndex, createdAt: toDate(createdNs) };
}

export function toChange({ position, what }: ChangeMessage): Change {
  return {
    position,
    account: what.case === 'opened' ? toAccount(what.value) : undefined,
    transfer: what.case === 'transfer' ? toListed(what.value) : undefined,
  };
}

function toDate(timeNs: bigint): Date {
  return new Date(Number(timeNs / 1_000_000n));
}

/** The error of a transfer by its answer; undefined for one that moved money. */
function refusalOf({ txId, from, to, amount, reverses, status, available = 0n, missing }: Transfer): BankError | undefined {
  const ids = { client_tx_id: txId, from, to };
  const refused = (reason: string, message: string, metadata: Refusal['metadata'] = ids) =>
    toError({ code: 'FAILED_PRECONDITION', reason, message, retryable: false, metadata });
  switch (status) {
    case 'UNKNOWN':
      return outcomeUnknown('the answer has no status that this client knows', undefined, { client_tx_id: txId });
    case 'COMMITTED_OK':
      return undefined;
    case 'COMMITTED_INSUFFICIENT_FUNDS':
      return refused('INSUFFICIENT_FUNDS', `${from} had ${available}, ${amount} needed (minor units)`, {
        ...ids,
        available: String(available),
        needed: String(amount),
      });
    case 'COMMITTED_INVALID_ACCOUNT':
      return missing.length === 0
        ? refused('INVALID_ACCOUNT', `${from} or ${to} did not exist`)
        : refused('INVALID_ACCOUNT', `${missing.join(' and ')} did not exist`, { ...ids, missing: missing.join(',') });
    case 'COMMITTED_LIMIT_EXCEEDED':
      return refused('LIMIT_EXCEEDED', `a balance of ${from} or ${to} would have left its range`);
    case 'COMMITTED_INVALID_REVERSAL':
      return refused(
        'INVALID_REVERSAL',
        available === 0n
          ? `nothing of ${reverses} could be reversed`
          : `of transfer ${reverses}, ${available} was left to reverse, ${amount} needed (minor units)`,
        { ...ids, available: String(available), needed: String(amount) },
      );
  }
}
