/** What calls return. Amounts are bigints of the minor unit: 30.00 is `30_00n`. An `index` is the place in the ledger's log. */

import type { Labels } from './arguments.js';
import type { BankError } from './errors.js';
import type { AccountState, CheckFields, CurrencyFields, HoldFields, OpenFields, Notes, TransferFields } from './legs.js';
import type { TransferStatus as Status } from './pb/bankd/pb/bank_pb.js';
import type { LimitUse } from './velocity.js';

/** The floor of an external account, through which money enters and leaves the bank. */
export const NO_FLOOR = -(2n ** 63n);
export const NO_CEILING = 2n ** 63n - 1n;

/**
 * The kinds of legs, 'transaction' for the row before several legs, 'empty' for a transfer that found nothing to move, and 'expire'
 * for the end of a hold that was due.
 */
export const ROW_KINDS = ['transfer', 'open', 'update', 'check', 'currency', 'transaction', 'empty', 'hold', 'capture', 'release', 'expire', 'close_period', 'extend'] as const;
export type RowKind = (typeof ROW_KINDS)[number];

/** What the ledger decided, more precisely than the status. A newer bank may have further ones. */
export type Reason =
  | 'OK' | 'INSUFFICIENT_FUNDS' | 'INVALID_ACCOUNT' | 'LIMIT_EXCEEDED' | 'INVALID_REVERSAL' | 'ACCOUNT_CLOSED' | 'CURRENCY_MISMATCH'
  | 'ACCOUNT_FROZEN' | 'CEILING_EXCEEDED' | 'OTHER_LEG_REFUSED' | 'CHECK_FAILED' | 'ACCOUNT_EXISTS' | 'ACCOUNT_NOT_EMPTY' | 'TOO_MANY_LABELS'
  | 'UNKNOWN_CURRENCY' | 'CURRENCY_EXISTS' | 'TOO_MANY_CURRENCIES' | 'HOLD_NOT_OPEN' | 'HOLD_EXCEEDED' | 'TOO_MANY_HOLDS'
  | 'TOO_MANY_HOLD_PARTS' | 'VELOCITY_EXCEEDED' | 'PERIOD_CLOSED' | 'PERIOD_NOT_OVER' | 'ACCOUNT_EXPIRED' | 'TOO_MANY_HOLD_EXTENSIONS';

export interface Currency {
  /** Empty for the default currency while that has none. */
  readonly code: string;
  /** Its decimals: 1250n with the exponent 2 is 12.50. */
  readonly exponent: number;
  readonly isDefault: boolean;
}

/** All days up to `lastDay` are closed since the log entry with this index and time. */
export interface ClosedPeriod {
  readonly lastDay: string;
  readonly index: bigint;
  readonly time: Date;
}

/** The currency of the amounts beside it. */
export interface InCurrency {
  /** Its code. Empty is the default currency. */
  readonly currency: string;
  /** Its decimals. */
  readonly exponent: number;
}

/**
 * What the ledger recorded. `COMMITTED_OK` moved money, and the others that begin with COMMITTED did not. `UNKNOWN` is one that a newer bank
 * has, and this client does not know: it may have moved money.
 */
export type TransferStatus = keyof typeof Status;

/** A transfer or a capture as the ledger recorded it. Rows of another `kind` come only as legs of a transaction, or on request. */
export interface Transfer extends InCurrency {
  /** Empty in a row of the kind 'expire'. */
  readonly txId: string;
  /** For a leg with one account, that account. */
  readonly from: string;
  readonly to: string;
  readonly amount: bigint;
  readonly memo: string;
  readonly reference: string;
  /** The `txId` of the transfer that this one reverses, or empty. */
  readonly reverses: string;
  readonly kind: RowKind;
  /**
   * `leg` is the row's number in a transaction of several legs, from 1 on, and `legs` is their count. Otherwise both
   * are 0.
   */
  readonly leg: number;
  readonly legs: number;
  /** As in '2026-11-30', or empty. */
  readonly valueDate: string;
  /** Those of its transaction. */
  readonly labels: Labels;
  /** The authenticated caller that first sent it. It is empty in the answer to a write. */
  readonly caller: string;
  /**
   * With `upTo` or in a chain, the most that it could move; `amount` is what it moved. In a hold, an extension or a release, the
   * requested amount.
   */
  readonly asked: bigint;
  readonly upTo: boolean;
  /** It covered only the part of `asked` that the preceding legs had not. */
  readonly continues: boolean;
  /** It moved at most what its target could take. */
  readonly toCeiling: boolean;
  /** The cap on its part of a chain. */
  readonly atMost: bigint | undefined;
  /** With 'CEILING_EXCEEDED' in the last leg of a waterfall, what no target could take. Otherwise 0. */
  readonly leftOver: bigint;
  readonly sweep: boolean;
  readonly force: boolean;
  /** The arguments of a leg that is not a transfer. */
  readonly settings: Readonly<Omit<OpenFields & CheckFields & CurrencyFields, keyof Notes | keyof InCurrency> & Pick<HoldFields, 'expiresInMs'> & { lastDay?: string }>;
  /** In an extension, a capture, a release or an expiry, the id of the hold. */
  readonly hold: string;
  /** In place of `hold`, the id that a capture with `beyondHold` was sent with, if it took nothing from a hold. */
  readonly namedHold: string;
  readonly beyondHold: boolean;
  /** The part of a capture's amount that no hold covered. A refusal is about that part alone. */
  readonly beyond: bigint;
  /**
   * In a row that placed or changed a hold, `held` is what the hold has left after this row, and
   * `released` is what the row gave back to the source. The answer to a write has `undefined` for what does not follow
   * from the request.
   */
  readonly held: bigint | undefined;
  readonly released: bigint | undefined;
  /** It was sent without an amount, which means all that was still held. */
  readonly rest: boolean;
  /** It is a capture with `final: false`. */
  readonly keepOpen: boolean;
  /** When a hold that took effect is due. `undefined`: never. In an extension, until when the hold lasts at least. */
  readonly expiresAt: Date | undefined;
  /** With VELOCITY_EXCEEDED, the limit and what was used of it. */
  readonly exceeded: LimitUse | undefined;
  readonly status: TransferStatus;
  /** `undefined` if the status is UNKNOWN. */
  readonly reason: Reason | undefined;
  readonly index: bigint;
  readonly time: Date;
  /** In a refusal: what the source had available, what was left to reverse or of a hold, the room below the ceiling, or what a check found. */
  readonly available: bigint | undefined;
  /** The accounts that did not exist then, if that was the reason. */
  readonly missing: readonly string[];
  /** Whether it took effect. */
  readonly ok: boolean;
  /** If it did not, what `transfer` throws. */
  readonly error?: BankError | undefined;
}

/** The answer to a transfer. */
export interface SentTransfer extends Transfer {
  /**
   * The `txId` was recorded before, at `time`, and nothing moved now.
   * It can be false after a lost answer, so it must not decide whether to ship an order.
   */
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

/** What open holds mean for an account. */
export interface Reserved {
  /** The sum of the open holds from it, which `balance` still includes. */
  readonly held: bigint;
  /** The sum of the open holds to it, which `balance` does not include yet. */
  readonly incoming: bigint;
  /** The balance less `held` and the floor, at least 0. It is 0 if the account has `expired`, and otherwise `undefined` without a floor. */
  readonly available: bigint | undefined;
}

/** When the money of an account can no longer be spent. */
export interface Ending {
  /** `undefined`: never. */
  readonly spendUntil: Date | undefined;
  /** `spendUntil` had passed when the account was read, by the bank's clock. */
  readonly expired: boolean;
}

/** Its settings are always the present ones. The account of a `Change` has none. */
export interface Account extends InCurrency, Reserved, Ending {
  readonly account: string;
  readonly balance: bigint;
  readonly initialBalance: bigint;
  readonly createdIndex: bigint;
  readonly createdAt: Date;
  /** The lowest balance that a debit may leave, or `NO_FLOOR`. */
  readonly floor: bigint;
  /** The highest balance that a credit may leave, or `NO_CEILING`. */
  readonly ceiling: bigint;
  readonly state: AccountState;
  readonly labels: Labels;
  /** Where in the log it was last updated; 0: never. */
  readonly updatedIndex: bigint;
  /** Its limits, with what is used of them in the present period. */
  readonly velocity: readonly LimitUse[];
}

/** The answer to `createAccount`. */
export interface OpenedAccount {
  /** Where in the log the account was opened. */
  readonly index: bigint;
  /** The `requestId` was recorded before, at `index`, and nothing moved now. It can be false after a lost answer. */
  readonly repeated: boolean;
}

/** What an answer reflects. */
export interface AsOf {
  /** The place in the log. A later read with `{ atLeast: index }` is no older. */
  readonly index: bigint;
  /** How old the answer may be, if the call allowed an old one. */
  readonly ageMs: number;
}

export interface Balance extends AsOf, InCurrency, Reserved, Ending {
  readonly balance: bigint;
}

/** The sum of the balances in one currency. `accounts` is the number of accounts that were added up. */
export interface BalanceSum extends Omit<Reserved, 'available'> {
  readonly currency: Currency;
  readonly balance: bigint;
  readonly accounts: number;
  /** What the accounts can pay, so without held money and ended credit. Absent with `system`, or if an account has no floor. */
  readonly available?: bigint;
}

/** A sum for each currency that one of the accounts has, at one place in the log. */
export interface Sums {
  readonly sums: readonly BalanceSum[];
  readonly index: bigint;
}

export interface AccountsPage extends AsOf {
  readonly accounts: readonly Account[];
  /** Whether others follow. */
  readonly more: boolean;
  /** For the `after` of the next page; empty after the last one. */
  readonly nextAfter: string;
  /**
   * Usually 0. If the node no longer knows `held` and `incoming` as of `atIndex`, they are those of this later log
   * index.
   */
  readonly holdsIndex: bigint;
}

export interface TransfersPage extends AsOf {
  /** As many as `limit`, unless this is the last page or has `stoppedEarly`. */
  readonly transfers: readonly ListedTransfer[];
  /** A search that must scan has reached its bound. So the page is short or empty, although others follow. */
  readonly stoppedEarly: boolean;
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

/** Says that the bank was restored to a moment before the position of a watch. */
export interface Rollback {
  /** Of the last change that survived, of any account and kind. Later changes that the program has handled are lost. */
  readonly lastPosition: string;
  /** The watch followed another history than the restored one, so it may also lack changes up to `lastPosition`. */
  readonly mayHaveMissed: boolean;
}

export interface ChangesPage extends AsOf {
  readonly changes: readonly Change[];
  /** For the `after` of the next page. */
  readonly position: string;
  /** Whether the next page can be read at once. */
  readonly more: boolean;
  /** Only if a restore has gone back to before `after`. The next page does not have it again. */
  readonly rollback?: Rollback;
}

/** One intended transfer. */
export interface TransferRequest extends TransferFields {
  /** The same id moves money once, however often it is sent. Without it the client makes one for this call. */
  txId?: string;
  /** At most 16 pairs and 512 bytes. They never change. */
  labels?: Labels | undefined;
}

/** A transfer as it was asked for, complete. */
export type Row = Pick<
  Transfer,
  'txId' | 'from' | 'to' | 'amount' | 'memo' | 'reference' | 'reverses' | 'currency' | 'valueDate' | 'labels' | 'upTo' | 'toCeiling' | 'sweep' | 'force'
>;
