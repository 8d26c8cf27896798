/** The client of bank-cluster for Node.js. `BankClient` is where to begin. */

export type { ReadMode } from './arguments.js';
export type { TransferResult } from './batches.js';
export { BankClient } from './client.js';
export type { AccountConditions, ChangeConditions, CreateAccountOptions, ReadCallOptions, TransferConditions } from './conditions.js';
export {
  AccountExistsError,
  AccountNotFoundError,
  BankError,
  DeadlineExceededError,
  IdConflictError,
  InsufficientFundsError,
  InvalidAccountError,
  InvalidArgumentError,
  InvalidReversalError,
  LimitExceededError,
  NotAllowedError,
  OutcomeUnknownError,
  OverloadedError,
  TransferRefusedError,
  UnavailableError,
  type Code,
} from './errors.js';
export type { BankClientOptions, CallOptions } from './options.js';
export type {
  Account,
  AccountsPage,
  AsOf,
  Balance,
  Change,
  ChangesPage,
  ListedTransfer,
  OpenedAccount,
  RecordedTransfer,
  SentTransfer,
  Transfer,
  TransferRequest,
  TransfersPage,
  TransferStatus,
} from './results.js';
