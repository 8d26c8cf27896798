/** What a call fails with: one class for each thing that a program may want to do next. */

import { fromBinary } from '@bufbuild/protobuf';
import { anyUnpack } from '@bufbuild/protobuf/wkt';
import { status, type ServiceError } from '@grpc/grpc-js';
import { ErrorInfoSchema, RetryInfoSchema, StatusSchema } from './pb/error_details_pb.js';
import type { Limit, LimitUse } from './velocity.js';

/** The name of a gRPC status, such as `'UNAVAILABLE'`. */
export type Code = keyof typeof status;

/** The parts of an error. `retryable`: the same call, with the same id, may be made again. */
export interface Refusal {
  readonly code: Code;
  /** In UPPER_SNAKE_CASE, for programs. */
  readonly reason: string;
  /** For people. */
  readonly message: string;
  readonly retryable: boolean;
  readonly metadata: Readonly<Record<string, string>>;
}

/** Every error of a call is one of these. `cause` is the error behind it, of gRPC for instance. */
export class BankError extends Error {
  readonly code: Code;
  readonly reason: string;
  readonly retryable: boolean;
  /** The ids concerned. */
  readonly metadata: Readonly<Record<string, string>>;

  constructor(refusal: Refusal, cause?: unknown) {
    super(refusal.message, cause === undefined ? undefined : { cause });
    this.name = new.target.name;
    this.code = refusal.code;
    this.reason = refusal.reason;
    this.retryable = refusal.retryable;
    this.metadata = refusal.metadata;
  }
}

/** The request is wrong whatever the ledger holds. Its id stays unused. */
export class InvalidArgumentError extends BankError {}

/** What the call names does not exist. The subclass says what it is. */
export class NotFoundError extends BankError {}

/** A read named an account that does not exist. A write rejects with an `InvalidAccountError` instead. */
export class AccountNotFoundError extends NotFoundError {}

/** No transfer or transaction has this id. */
export class TransferNotFoundError extends NotFoundError {}

/** No hold has this id. */
export class HoldNotFoundError extends NotFoundError {}

/** The account was opened before, by another request. */
export class AccountExistsError extends BankError {}

/** The id is recorded with other fields, and that first outcome stands. */
export class IdConflictError extends BankError {
  /** The names of the fields that differ. */
  get differs(): string[] {
    return (this.metadata['differs'] ?? '').split(',').filter(Boolean);
  }
}

/** The ledger refused a transfer, or a leg of a transaction, and recorded that. To try again, use a new id, unless only the currency was missing. */
export class TransferRefusedError extends BankError {
  /** The number of the leg, from 1 on. A transfer is a transaction with one leg. */
  get leg(): number {
    return Number(this.metadata['leg'] ?? 1);
  }
}

/** The source had less than the amount. */
export class InsufficientFundsError extends TransferRefusedError {
  // A class can have only one parent. If a prefix selects no open account, the error has another class and this one (`withAllMissing`).
  static override [Symbol.hasInstance](error: unknown): boolean {
    return super[Symbol.hasInstance](error) || (this === InsufficientFundsError && error instanceof BankError && Object.hasOwn(error, 'shortfall'));
  }

  /**
   * What the source had above its floor and its open holds, in minor units. With several sources, it is their sum. A
   * tenant gets 0 for an account that it may not read.
   */
  get available(): bigint {
    return BigInt(this.metadata['available'] ?? 0);
  }

  /** What was asked for, in minor units. */
  get needed(): bigint {
    return BigInt(this.metadata['needed'] ?? 0);
  }

  /**
   * How much more money would have been enough, or 0 if that is not known. It is `needed` less `available`, plus how far the source was
   * below its floor. The client reads that floor, and what targets with `toCeiling` would have taken, after the refusal of a single call.
   * Of several sources, the last one counts that could give the rest.
   */
  get shortfall(): bigint {
    return BigInt(this.metadata['shortfall'] ?? 0);
  }

  /** A velocity limit that holds back money of one of several sources, as read after the refusal. `metadata.account` names that source. */
  get exceeded(): LimitUse | undefined {
    return this.metadata['period'] === undefined ? undefined : limitUse(this.metadata);
  }
}

/** The `spendUntil` of the source had passed, so it had nothing available. */
export class AccountExpiredError extends InsufficientFundsError {}

/** The write named an account that it cannot use. Without a subclass, one of the two accounts does not exist, or both. */
export class InvalidAccountError extends TransferRefusedError {
  /** Those that did not exist then. */
  get missing(): string[] {
    return (this.metadata['missing'] ?? '').split(',').filter(Boolean);
  }
}

/**
 * The write would have exceeded a limit. Without a subclass, a balance would have left the range of 64 bits. The status
 * COMMITTED_LIMIT_EXCEEDED is wider: other refusals have it too, such as that of a frozen account.
 */
export class LimitExceededError extends TransferRefusedError {}

/** One of the two accounts is closed. */
export class AccountClosedError extends InvalidAccountError {}

/**
 * One of the two accounts does not have the currency that the transfer names. If the transfer only lacks the currency of both accounts,
 * `metadata.needed_currency` has its code, and the id is still free.
 */
export class CurrencyMismatchError extends InvalidAccountError {}

/** The source's state does not allow debits, or the target's state does not allow credits. */
export class AccountFrozenError extends TransferRefusedError {}

/** The target would have passed its ceiling. */
export class CeilingExceededError extends LimitExceededError {
  /** How much of a waterfall or a single transfer was too much. It is `undefined` for other legs, and if the caller may not read the target. */
  get leftOver(): bigint | undefined {
    const { left_over: leftOver, available, needed, leg } = this.metadata;
    if (leftOver !== undefined) return BigInt(leftOver);
    if (this.metadata['needed_is_max']) return undefined;
    return leg === undefined && available !== undefined && needed !== undefined ? BigInt(needed) - BigInt(available) : undefined;
  }

  /** What the target, or all targets of a waterfall, could have taken, in minor units. A tenant gets 0 for an account that it may not read. */
  get room(): bigint {
    return BigInt(this.metadata['available'] ?? 0);
  }
}

/** A `check` leg found a value outside its limits. */
export class CheckFailedError extends TransferRefusedError {
  /** The balance or the available amount, in minor units. */
  get found(): bigint {
    return BigInt(this.metadata['available'] ?? 0);
  }
}

/** This leg had no effect, because another leg of its transaction was refused. This error is never thrown. */
export class OtherLegRefusedError extends TransferRefusedError {}

/** An `open` leg named an account that exists. */
export class AccountTakenError extends TransferRefusedError {}

/** The account cannot be closed, because its balance is not 0, or because a hold from or to it has not ended. */
export class AccountNotEmptyError extends TransferRefusedError {}

/** An account would have had more than 16 labels, or more than 512 bytes of them. */
export class TooManyLabelsError extends LimitExceededError {}

/** An `open` leg named a currency that the bank does not have. */
export class UnknownCurrencyError extends TransferRefusedError {}

/** The bank has this code with other settings, or its default currency has another code. */
export class CurrencyExistsError extends TransferRefusedError {}

/** The bank has 1000 currencies, which is the limit. */
export class TooManyCurrenciesError extends LimitExceededError {}

/** The hold has ended, is past its expiry, was never placed, or has other accounts. `getHold` says which. */
export class HoldNotOpenError extends TransferRefusedError {}

/** The hold had less left than the amount. It is still open. */
export class HoldExceededError extends TransferRefusedError {
  /** What was left, in minor units. */
  get held(): bigint {
    return BigInt(this.metadata['available'] ?? 0);
  }
}

/** The bank has 1,000,000 open holds, or it has 900,000 and this caller has 1000 or more of them. */
export class TooManyHoldsError extends LimitExceededError {}

/** The hold has had 100 partial captures and releases, which is the limit. The next one must end the hold. */
export class TooManyHoldPartsError extends LimitExceededError {}

/** The hold has had 100 extensions, which is the limit. It is still open. */
export class TooManyHoldExtensionsError extends LimitExceededError {}

/** The value date is in a closed period. Send the payment again with a later value date and a new id. */
export class PeriodClosedError extends TransferRefusedError {}

/** The day cannot be closed before it has ended in every time zone, which is at 12:00 UTC on the next day. */
export class PeriodNotOverError extends TransferRefusedError {}

/** A velocity limit of one of the two accounts was reached. */
export class VelocityExceededError extends LimitExceededError {
  /**
   * The account that has the limit. It is empty if a tenant may not read that account, and `exceeded` then means
   * nothing.
   */
  get account(): string {
    return this.metadata['account'] ?? '';
  }

  /** The limit, what was used of it, and when it starts again. */
  get exceeded(): LimitUse {
    return limitUse(this.metadata);
  }
}

function limitUse(metadata: Refusal['metadata']): LimitUse {
  const { direction, period, limit_amount, limit_count, utc_offset_minutes = 0, used_amount = 0, used_count = 0, resets_ns = 0 } = metadata;
  const figures = { ...(limit_amount && { amount: BigInt(limit_amount) }), ...(limit_count && { count: BigInt(limit_count) }) };
  const limit = { direction, period, ...figures, utcOffsetMinutes: Number(utc_offset_minutes) } as Limit;
  return { limit, amount: BigInt(used_amount), count: BigInt(used_count), resetsAt: new Date(Number(BigInt(resets_ns) / 1_000_000n)) };
}

/** The id belongs to a transaction of several legs, or to a leg that is not a transfer. Use `getTransaction`. */
export class NotATransferError extends BankError {}

/** Less was left of the transfer to reverse than the amount: nothing, if it cannot be reversed. */
export class InvalidReversalError extends TransferRefusedError {
  /** What was left, in minor units. */
  get left(): bigint {
    return BigInt(this.metadata['available'] ?? 0);
  }
}

/**
 * A write was sent, and its answer was lost: it may have taken effect. Send it again with the same id. A read that finds nothing
 * proves nothing, because the write may still be on its way.
 */
export class OutcomeUnknownError extends BankError {
  /** The id of the write. */
  get txId(): string {
    return this.metadata['client_tx_id'] ?? this.metadata['request_id'] ?? '';
  }
}

/** No gateway or node could serve the call, and it had no effect. */
export class UnavailableError extends BankError {}

/** The bank had no room for the call, and it had no effect. */
export class OverloadedError extends BankError {}

/** The time ran out, and the call had no effect. */
export class DeadlineExceededError extends BankError {}

/** The token is missing or not valid, or does not allow this call. */
export class NotAllowedError extends BankError {}

const CLASS_BY_REASON: Readonly<Record<string, typeof BankError>> = {
  OUTCOME_UNKNOWN: OutcomeUnknownError,
  ID_CONFLICT: IdConflictError,
  INSUFFICIENT_FUNDS: InsufficientFundsError,
  INVALID_ACCOUNT: InvalidAccountError,
  INVALID_REVERSAL: InvalidReversalError,
  LIMIT_EXCEEDED: LimitExceededError,
  NOT_A_TRANSFER: NotATransferError,
  ACCOUNT_NOT_FOUND: AccountNotFoundError,
  TRANSFER_NOT_FOUND: TransferNotFoundError,
  HOLD_NOT_FOUND: HoldNotFoundError,
};
// The further reasons of a recorded row.
const CLASS_OF_RECORDED: Readonly<Record<string, typeof BankError>> = {
  ACCOUNT_CLOSED: AccountClosedError,
  CURRENCY_MISMATCH: CurrencyMismatchError,
  ACCOUNT_FROZEN: AccountFrozenError,
  ACCOUNT_EXPIRED: AccountExpiredError,
  CEILING_EXCEEDED: CeilingExceededError,
  CHECK_FAILED: CheckFailedError,
  OTHER_LEG_REFUSED: OtherLegRefusedError,
  ACCOUNT_EXISTS: AccountTakenError,
  ACCOUNT_NOT_EMPTY: AccountNotEmptyError,
  TOO_MANY_LABELS: TooManyLabelsError,
  UNKNOWN_CURRENCY: UnknownCurrencyError,
  CURRENCY_EXISTS: CurrencyExistsError,
  TOO_MANY_CURRENCIES: TooManyCurrenciesError,
  HOLD_NOT_OPEN: HoldNotOpenError,
  HOLD_EXCEEDED: HoldExceededError,
  TOO_MANY_HOLDS: TooManyHoldsError,
  TOO_MANY_HOLD_EXTENSIONS: TooManyHoldExtensionsError,
  TOO_MANY_HOLD_PARTS: TooManyHoldPartsError,
  VELOCITY_EXCEEDED: VelocityExceededError,
  PERIOD_CLOSED: PeriodClosedError,
  PERIOD_NOT_OVER: PeriodNotOverError,
};
const CLASS_BY_CODE: Partial<Record<Code, typeof BankError>> = {
  INVALID_ARGUMENT: InvalidArgumentError,
  DEADLINE_EXCEEDED: DeadlineExceededError,
  NOT_FOUND: NotFoundError,
  ALREADY_EXISTS: AccountExistsError,
  PERMISSION_DENIED: NotAllowedError,
  RESOURCE_EXHAUSTED: OverloadedError,
  UNAVAILABLE: UnavailableError,
  UNAUTHENTICATED: NotAllowedError,
};

/** The error of the class that fits. A recorded row has a `status`, which decides if its reason is newer than this client. */
export function toError(refusal: Refusal, cause?: unknown, status?: string): BankError {
  const recorded = status === undefined ? undefined : classOfRecorded(refusal.reason, status);
  const kind = recorded ?? CLASS_BY_REASON[refusal.reason] ?? CLASS_BY_CODE[refusal.code] ?? BankError;
  return new kind(refusal, cause);
}

function classOfRecorded(reason: string, status: string): typeof BankError | undefined {
  // Many refusals have this status although they are not about a limit.
  const byStatus = status === 'COMMITTED_LIMIT_EXCEEDED' ? TransferRefusedError : CLASS_BY_REASON[status.replace('COMMITTED_', '')];
  return CLASS_OF_RECORDED[reason] ?? CLASS_BY_REASON[reason] ?? byStatus;
}

/** The error of a call that the client itself finds invalid. */
export function invalid(reason: string, message: string, metadata: Refusal['metadata'] = {}): BankError {
  return toError({ code: 'INVALID_ARGUMENT', reason, message, retryable: false, metadata });
}

/** The error of a prefix that selects no open account. It keeps its class, and is an `InsufficientFundsError` for the whole amount, too. */
export function withAllMissing(error: BankError, amount: bigint): BankError {
  const metadata = { ...error.metadata, available: '0', needed: String(amount), shortfall: String(amount) };
  return Object.assign(error, { metadata, available: 0n, needed: amount, shortfall: amount }, error instanceof TransferRefusedError ? {} : { leg: 1 });
}

/** The error of a write, with its id, that may have taken effect. */
export function outcomeUnknown(why: string, cause: unknown, id: Refusal['metadata'] = {}): BankError {
  const message = `outcome unknown: send it again with the same id; last: ${why}`;
  return toError({ code: 'UNKNOWN', reason: 'OUTCOME_UNKNOWN', message, retryable: true, metadata: id }, cause);
}

/** The error of a read whose answer lacks something: a proxy may have made it up. */
export function unreadable(what: string): BankError {
  return toError({ code: 'INTERNAL', reason: 'ANSWER_UNREADABLE', message: `the answer has no ${what}`, retryable: false, metadata: {} });
}

/** The error of a read of which the server has ignored a part. `which` says what it lacks. */
export function tooOld(which: string): BankError {
  const message = `the gateway or node runs an older program, which ${which}: upgrade the nodes and the gateways`;
  return toError({ code: 'FAILED_PRECONDITION', reason: 'PROGRAM_TOO_OLD', message, retryable: false, metadata: {} });
}

/** Why one try got no answer. */
export class Failure {
  constructor(
    readonly refusal: Refusal,
    /** Whether a write may have taken effect all the same. */
    readonly mayBeDone: boolean,
    readonly cause: unknown,
    /** How long to wait before the next try, at least. */
    readonly retryAfterMs = 0,
  ) {}
}

// A gRPC library reports these when it lost the connection or the patience. A proxy does, too. The request may have arrived.
const LOST: ReadonlySet<Code> = new Set([
  'CANCELLED', 'UNKNOWN', 'DEADLINE_EXCEEDED', 'RESOURCE_EXHAUSTED', 'ABORTED', 'INTERNAL', 'UNAVAILABLE', 'DATA_LOSS',
]);
// The gateway reports these when it does not know itself what happened.
const UNSURE: ReadonlySet<Code> = new Set(['CANCELLED', 'UNKNOWN', 'INTERNAL', 'DATA_LOSS']);

/** Read an error of gRPC. Only one with an ErrorInfo comes from the gateway (docs/reference/rules.md, K11). */
export function readFailure(error: ServiceError): Failure {
  const code = status[error.code] as Code;
  const message = error.details || error.message;
  const [info, retry] = readDetails(error);
  if (info === undefined) {
    const lost = LOST.has(code);
    return new Failure({ code, reason: code, message, retryable: lost, metadata: {} }, lost, error);
  }
  const refusal = { code, reason: info.reason, message, retryable: retry !== undefined, metadata: info.metadata };
  const mayBeDone = info.reason === 'OUTCOME_UNKNOWN' || UNSURE.has(code);
  const { seconds = 0n, nanos = 0 } = retry?.retryDelay ?? {};
  return new Failure(refusal, mayBeDone, error, Number(seconds) * 1000 + nanos / 1e6);
}

function readDetails(error: ServiceError) {
  const [bytes] = error.metadata?.get('grpc-status-details-bin') ?? [];
  const details = typeof bytes === 'object' ? fromBinary(StatusSchema, bytes).details : [];
  const info = details.map((any) => anyUnpack(any, ErrorInfoSchema)).find(Boolean);
  const retry = details.map((any) => anyUnpack(any, RetryInfoSchema)).find(Boolean);
  return [info, retry] as const;
}
