/** The client of bank-cluster for Node.js. `BankClient` is where to begin. */

export type { ReadMode } from './arguments.js';
export type { TransferResult } from './batches.js';
export { BankClient } from './client.js';
export type { AccountConditions, ChangeConditions, CreateAccountOptions, ReadCallOptions, SumConditions, TransferConditions, WriteOptions } from './conditions.js';
export {
  AccountClosedError,
  AccountExistsError,
  AccountFrozenError,
  AccountNotEmptyError,
  AccountNotFoundError,
  AccountTakenError,
  BankError,
  CeilingExceededError,
  CheckFailedError,
  CurrencyExistsError,
  CurrencyMismatchError,
  DeadlineExceededError,
  IdConflictError,
  InsufficientFundsError,
  InvalidAccountError,
  InvalidArgumentError,
  InvalidReversalError,
  LimitExceededError,
  NotAllowedError,
  NotATransferError,
  OtherLegRefusedError,
  OutcomeUnknownError,
  OverloadedError,
  TooManyCurrenciesError,
  TooManyLabelsError,
  TransferRefusedError,
  UnavailableError,
  UnknownCurrencyError,
  type Code,
} from './errors.js';
export { legs, type CheckFields, type CurrencyFields, type Leg, type OpenFields, type TransferFields, type UpdateFields } from './legs.js';
export type { BankClientOptions, CallOptions } from './options.js';
export type {
  Account,
  AccountsPage,
  AccountState,
  AsOf,
  Balance,
  BalanceSum,
  Change,
  ChangesPage,
  Currency,
  Labels,
  ListedTransfer,
  OpenedAccount,
  Reason,
  RecordedTransfer,
  RowKind,
  SentTransfer,
  Sums,
  Transfer,
  TransferRequest,
  TransfersPage,
  TransferStatus,
} from './results.js';
export { NO_CEILING, NO_FLOOR, ROW_KINDS } from './results.js';
export type { RecordedTransaction, SentTransaction, Transaction, TransactionRequest, TransactionResult } from './transactions.js';
