/** The calls of a bank. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { create } from '@bufbuild/protobuf';
import { commonFields, inCurrency, reserved, toAccount, toChange, toClosedPeriod, toCurrency, toListed, toTransfer } from './answers.js';
import * as check from './arguments.js';
import { checkTransfer, inBatches, needsTransaction, sendTransfers, type TransferResult } from './batches.js';
import { Calls, STEP_OF, type Caller, type StepOptions } from './calls.js';
import {
  ACCOUNTS_FIELDS,
  ACCOUNTS_PAGE_FIELDS,
  CHANGES_FIELDS,
  CHANGES_PAGE_FIELDS,
  checkExpiresBefore,
  checkSearched,
  checkSelected,
  CREATE_FIELDS,
  READ_FIELDS,
  SUM_FIELDS,
  toKinds,
  toQuery,
  toSelection,
  TRANSFERS_FIELDS,
  TRANSFERS_PAGE_FIELDS,
  WRITE_FIELDS,
  type AccountConditions,
  type ChangeConditions,
  type CloseAccountOptions,
  type CreateAccountOptions,
  type ReadCallOptions,
  type SumConditions,
  type TransferConditions,
  type WriteOptions,
} from './conditions.js';
import { AccountTakenError, BankError, HoldNotFoundError, IdConflictError, invalid, outcomeUnknown, toError, TransferNotFoundError, unreadable } from './errors.js';
import { explained, LIMITED, type Hinted } from './explanations.js';
import { alone, HOLDS_FIELDS, readHold, readHoldsPage, takeAlone, toPlaced } from './holds.js';
import type { Alone, Hold, HoldConditions, HoldsPage, PlacedHold, RecordedHold } from './holds.js';
import { legs, NEVER } from './legs.js';
import type { CaptureFields, CurrencyFields, ExtendFields, HoldFields, HoldName, Leg, ReleaseFields, ReserveFields, UpdateFields } from './legs.js';
import { CALL_FIELDS, parseTimeout, type BankClientOptions, type CallOptions } from './options.js';
import { BankService, CreateAccountRequestSchema, GetBalanceRequestSchema, GetTransferStatusRequestSchema, TransferRequestSchema } from './pb/bankd/pb/bank_pb.js';
import {
  GetAccountRequestSchema,
  GetTransactionRequestSchema,
  LedgerService,
  ListAccountsRequestSchema,
  ListChangesRequestSchema,
  ListClosedPeriodsRequestSchema,
  ListCurrenciesRequestSchema,
  ListTransfersRequestSchema,
  SumBalancesRequestSchema,
} from './pb/bankd/pb/ledger_pb.js';
import { Refund, REFUND_FIELDS, refuseCurrency } from './refunds/arguments.js';
import { toPlan, type RefundPlan } from './refunds/preview.js';
import { refundTransaction, type ReversalOptions } from './refunds/requests.js';
import {
  NO_CEILING,
  type Account,
  type AccountsPage,
  type AsOf,
  type Balance,
  type Change,
  type ChangesPage,
  type ClosedPeriod,
  type Currency,
  type ListedTransfer,
  type OpenedAccount,
  type RecordedTransfer,
  type Rollback,
  type SentTransfer,
  type Sums,
  type TransferRequest,
  type TransfersPage,
} from './results.js';
import { Charge, isLinkDenied } from './excess.js';
import { pause } from './signals.js';
import { checkId, checkPrefix, findSources, mayBeRetry, SETTLE_FIELDS, recordedLegs, settlingLegs, SPEND_REQUEST_FIELDS, takeReservation, withClosed, withLeftOut } from './spending.js';
import type { ReserveRequest, SettleRequest, SpendRequest, WaterfallRequest } from './spending.js';
import {
  checkTransaction,
  sendTransactions,
  toRecorded, tryTransaction,
  type RecordedTransaction,
  type SentTransaction,
  type Transaction,
  type TransactionRequest,
  type TransactionResult,
} from './transactions.js';
import { sumBalancesAt, trialBalance, type DatedConditions, type PastConditions, type PastSums, type TrialBalance } from './trial_balance.js';
import { turnover, type Turnover, type TurnoverConditions } from './turnover.js';

const WAIT_MS = 5000; // for a change, in one call
const RETRY_MS = 500; // after a failure that took all the time of a call
const WAIT_MS_MAX = 30_000;
const PAGE_SIZE = 1000;

/**
 * A client of one cluster, through its gateways. Make one and share it: it holds one connection to the gateway that it uses, and goes to
 * the next when that one fails. Every method rejects with a `BankError`, or with a `TypeError` or `RangeError` for a wrong argument, before
 * anything is sent.
 *
 * A method reads its arguments once, when it is called, so the program may change them afterwards. The getters of a class count as fields.
 */
export class BankClient {
  readonly #calls: Calls;

  /** `addresses` are those of the gateways: "host:port", several with commas between or as an array. Connects with the first call. */
  constructor(addresses: string | readonly string[], options: BankClientOptions = {}) {
    this.#calls = new Calls(addresses, options);
  }

  /**
   * Wait for the methods under way, even those that make several requests, and then end the connections. Further calls are refused with the
   * reason 'CLIENT_CLOSED'. An iterator or a watch gets the page that it is reading, and rejects with that reason when it needs the next one.
   */
  close(): Promise<void> {
    return this.#calls.close();
  }

  /**
   * Open an account, and return where in the log it was opened. Without a `requestId` the client makes one; the same one gets the same answer
   * again, with `repeated`.
   *
   * Rejects with an `AccountExistsError` if another request opened the account.
   */
  async createAccount(account: string, options: CreateAccountOptions = {}): Promise<OpenedAccount> {
    const { initialBalance = 0n, requestId = check.makeId(this.#calls.idPrefix), timeoutMs, signal, ...settings } = check.withFields('options', options, CREATE_FIELDS);
    const limits = { timeoutMs, signal };
    const leg = legs.open(account, settings);
    const { currency, labels = {}, velocity = [], spendUntil = NEVER, ...others } = settings;
    if (currency || velocity.length > 0 || spendUntil !== NEVER || Object.keys({ ...labels, ...others }).length > 0) {
      if (initialBalance !== 0n) throw new TypeError('an account with a currency or settings has no initialBalance: transfer it from an account with NO_FLOOR');
      const { index, repeated } = await this.#submitLeg(leg, { ...limits, txId: requestId }).catch((error: unknown) => {
        throw error instanceof AccountTakenError ? openedBefore(account, '') : error;
      });
      return { index, repeated };
    }
    const request = create(CreateAccountRequestSchema, {
      account: { id: check.text('account', account) },
      initialBalance: check.money('initialBalance', initialBalance),
      requestId: { id: check.newId('requestId', requestId) },
    });
    const ids = { request_id: requestId };
    const { success, index, limitExceeded, message, repeated } = await this.#calls.call(BankService.method.createAccount, request, limits, ids);
    if (success) return { index, repeated };
    if (index === 0n) throw outcomeUnknown('the answer does not say what happened', undefined, ids); // it is empty
    const metadata = { account };
    const repeatNote = repeated ? ` (recorded at index ${index}, nothing moved now)` : '';
    throw limitExceeded
      ? toError({ code: 'FAILED_PRECONDITION', reason: 'LIMIT_EXCEEDED', message: message + repeatNote, retryable: false, metadata })
      : openedBefore(account, repeatNote);
  }

  /** Change the settings that are named, in a transaction of one `legs.update`. It rejects as `submit` does. */
  async updateAccount(account: string, settings: UpdateFields, options: WriteOptions = {}): Promise<SentTransaction> {
    return this.#submitLeg(legs.update(account, settings), options);
  }

  /**
   * Close an account. With `sweepTo`, the same transaction first moves the balance to that account, and `legs[0].amount` says how much that was.
   * With `sweepExpired`, the sweep also takes credit whose `spendUntil` has passed. For an account with an end, the sweep is then `legs[1]`.
   * Rejects with an `AccountNotEmptyError` if the balance is not 0 even then, or a hold is open, and otherwise as `submit` does.
   */
  async closeAccount(account: string, options: CloseAccountOptions = {}): Promise<SentTransaction> {
    return this.#calls.asOneCall((caller) => this.#closeAccount(caller, account, options));
  }

  async #closeAccount(caller: Caller, account: string, options: CloseAccountOptions): Promise<SentTransaction> {
    const { sweepTo, sweepExpired = false, timeoutMs, signal, ...id } = check.withFields('options', options, { ...WRITE_FIELDS, sweepTo: false, sweepExpired: false });
    const left = this.#countdown(caller, { timeoutMs, signal });
    if (check.flag('sweepExpired', sweepExpired) && sweepTo === undefined) throw new TypeError('sweepExpired needs sweepTo, the account that takes the ended credit');
    const close = legs.update(account, { state: 'closed' });
    if (sweepTo === undefined) return this.submit({ legs: [close], ...id }, left());
    const found = await this.getBalance(account, left());
    const sweep = legs.transfer({ from: account, to: sweepTo, amount: NO_CEILING, currency: found.currency, upTo: true, sweep: true });
    const send = (spendUntil?: Date | typeof NEVER) => {
      if (spendUntil === undefined) return this.submit({ legs: [sweep, close], ...id }, left());
      const steps = [legs.update(account, { spendUntil: NEVER }), sweep, legs.update(account, { state: 'closed', spendUntil })];
      return this.submit({ legs: steps, ...id }, left());
    };
    if (!sweepExpired) return send();
    try {
      return await send(found.spendUntil); // This does not ask whether the end has passed, so a later retry sends the same legs.
    } catch (error) {
      // An earlier try may have found another end, so the legs are sent again with the recorded one. The id is taken, so nothing can move.
      const recorded = error instanceof IdConflictError && id.txId !== undefined ? await this.getTransaction(id.txId, left()) : null;
      if (recorded === null) throw error;
      return send(recorded.legs.at(-1)!.settings.spendUntil);
    }
  }

  /** Add a currency, in a transaction of one `legs.currency`. Adding it exactly as the bank has it succeeds, and changes nothing. */
  async addCurrency(code: string, fields: CurrencyFields, options: WriteOptions = {}): Promise<SentTransaction> {
    return this.#submitLeg(legs.currency(code, fields), options);
  }

  /** The default currency, whose code may be empty, and then the others as they were added. */
  async listCurrencies(options: ReadCallOptions = {}): Promise<Currency[]> {
    const { read, ...limits } = check.withFields('options', options, READ_FIELDS);
    const request = create(ListCurrenciesRequestSchema, { read: check.readOptions(read) });
    return (await this.#calls.call(LedgerService.method.listCurrencies, request, limits)).currencies.map(toCurrency);
  }

  /**
   * Close all days up to one such as '2026-11-30', in a transaction of one `legs.closePeriod`. The caller must be an
   * admin. This cannot be undone.
   */
  async closePeriod(lastDay: string, options: WriteOptions = {}): Promise<SentTransaction> {
    return this.#submitLeg(legs.closePeriod(lastDay), options);
  }

  /** The closed periods, the oldest first. */
  async listClosedPeriods(options: ReadCallOptions = {}): Promise<ClosedPeriod[]> {
    const { read, ...limits } = check.withFields('options', options, READ_FIELDS);
    const request = create(ListClosedPeriodsRequestSchema, { read: check.readOptions(read) });
    return (await this.#calls.call(LedgerService.method.listClosedPeriods, request, limits)).periods.map(toClosedPeriod);
  }

  /** The sum of some or all balances, for each currency, at one place in the log. */
  async sumBalances(conditions: SumConditions = {}): Promise<Sums> {
    const { read, timeoutMs, signal, ...which } = check.withFields('conditions', conditions, SUM_FIELDS);
    const request = create(SumBalancesRequestSchema, { ...toSelection(which), read: check.readOptions(read) });
    const found = await this.#calls.call(LedgerService.method.sumBalances, request, { timeoutMs, signal });
    checkExpiresBefore(request, found);
    const { sums, index } = found;
    return {
      sums: sums.map(({ currency, balance, accounts, held, incoming, available }) => {
        if (currency === undefined) throw unreadable('currency');
        const sum = { currency: toCurrency(currency), balance: BigInt(balance), accounts: Number(accounts), held: BigInt(held), incoming: BigInt(incoming) };
        return available === '' ? sum : { ...sum, available: BigInt(available) };
      }),
      index,
    };
  }

  /** The sums of `trialBalance`, without the accounts. */
  async sumBalancesAt(conditions: PastConditions | DatedConditions): Promise<PastSums> {
    return this.#calls.asOneCall((caller) => sumBalancesAt(caller, conditions));
  }

  /** The balances of all accounts at a past moment, and their sum for each currency. `timeoutMs` is for each page of 1000. */
  async trialBalance(conditions: PastConditions | DatedConditions): Promise<TrialBalance> {
    return this.#calls.asOneCall((caller) => trialBalance(caller, conditions));
  }

  /**
   * The opening balance, debits, credits and closing balance of each account in a period, or their sums for `groups`. The closing balances
   * are a trial balance by value date. `timeoutMs` is for each page of 1000, and for the first one the node reads the whole period.
   */
  async turnover(conditions: TurnoverConditions): Promise<Turnover> {
    return this.#calls.asOneCall((caller) => turnover(caller, conditions));
  }

  /** One balance. Rejects with an `AccountNotFoundError`. */
  async getBalance(account: string, options: ReadCallOptions = {}): Promise<Balance> {
    const { read, ...limits } = check.withFields('options', options, READ_FIELDS);
    const request = create(GetBalanceRequestSchema, { account: { id: check.text('account', account) }, read: check.readOptions(read) });
    const found = await this.#calls.call(BankService.method.getBalance, request, limits);
    const { balance, index, ageMs } = found;
    if (balance === undefined) throw unreadable('balance');
    return { balance, index, ageMs: Number(ageMs), ...inCurrency(found), ...reserved(balance, found) };
  }

  /** One account with its settings and its opening data. Rejects with an `AccountNotFoundError`. */
  async getAccount(account: string, options: ReadCallOptions = {}): Promise<Account & AsOf> {
    const { read, ...limits } = check.withFields('options', options, READ_FIELDS);
    const request = create(GetAccountRequestSchema, { account: { id: check.text('account', account) }, read: check.readOptions(read) });
    const { account: found, index, ageMs } = await this.#calls.call(LedgerService.method.getAccount, request, limits);
    if (found === undefined) throw unreadable('account');
    return { ...toAccount(found), index, ageMs: Number(ageMs) };
  }

  /** Accounts in the order of their ids, as they were when the first page was read. `timeoutMs` is for each page of 1000. */
  listAccounts(conditions: AccountConditions = {}): AsyncGenerator<Account, void, void> {
    return iterate(conditions, ACCOUNTS_FIELDS, (taken) => this.#listAccounts(taken));
  }

  async *#listAccounts(conditions: AccountConditions): AsyncGenerator<Account, void, void> {
    let page = await this.getAccountsPage({ ...conditions, limit: PAGE_SIZE });
    const atIndex = page.index;
    yield* page.accounts;
    while (page.more) {
      page = await this.getAccountsPage({ ...conditions, after: page.nextAfter, atIndex, limit: PAGE_SIZE });
      yield* page.accounts;
    }
  }

  /**
   * One page of `listAccounts`: `limit` accounts at most, 100 without it. For the next page, pass `nextAfter` as `after`, and the `index` of the
   * first page as `atIndex`.
   */
  async getAccountsPage(conditions: AccountConditions & { limit?: number | undefined; atIndex?: bigint | undefined } = {}): Promise<AccountsPage> {
    const { after = '', limit = 100, atIndex = 0n, read, timeoutMs, signal, ...which } = check.withFields('conditions', conditions, ACCOUNTS_PAGE_FIELDS);
    const request = create(ListAccountsRequestSchema, {
      after: check.text('after', after),
      ...toSelection(which),
      limit: check.limit(limit),
      atIndex: check.logIndex('atIndex', atIndex),
      read: check.readOptions(read),
    });
    const page = await this.#calls.call(LedgerService.method.listAccounts, request, { timeoutMs, signal });
    checkSelected(page);
    checkExpiresBefore(request, page);
    const accounts = page.accounts.map(toAccount);
    const nextAfter = page.more ? page.nextAfter || (accounts.at(-1)?.account ?? after) : '';
    return { accounts, more: page.more, nextAfter, holdsIndex: page.holdsIndex, index: page.index, ageMs: Number(page.ageMs) };
  }

  /**
   * The history of an account, or of all. It ends with the last transfer that was recorded when the first page was read. `timeoutMs` is for each
   * page of 1000. Rejects with an `AccountNotFoundError`.
   */
  listTransfers(conditions: TransferConditions = {}): AsyncGenerator<ListedTransfer, void, void> {
    return iterate(conditions, TRANSFERS_FIELDS, (taken) => this.#listTransfers(taken));
  }

  async *#listTransfers(conditions: TransferConditions): AsyncGenerator<ListedTransfer, void, void> {
    let pageToken = '';
    do {
      const page = await this.getTransfersPage({ ...conditions, pageToken, limit: PAGE_SIZE });
      yield* page.transfers;
      pageToken = page.nextPageToken;
    } while (pageToken !== '');
  }

  /**
   * One page of `listTransfers`: `limit` transfers at most, 100 without it. For the next page, pass `nextPageToken` as `pageToken`, with the same
   * conditions. The `balance` of a page with `{ account, until, newestFirst: true }` is what the account held at that time.
   */
  async getTransfersPage(
    conditions: TransferConditions & { limit?: number | undefined; pageToken?: string } = {},
  ): Promise<TransfersPage> {
    const { limit = 100, pageToken = '', read, timeoutMs, signal, ...which } = check.withFields('conditions', conditions, TRANSFERS_PAGE_FIELDS);
    const request = create(ListTransfersRequestSchema, {
      ...toQuery(which),
      limit: check.limit(limit),
      pageToken: check.text('pageToken', pageToken),
      withSuffix: true,
      read: check.readOptions(read),
    });
    const page = await this.#calls.call(LedgerService.method.listTransfers, request, { timeoutMs, signal });
    checkSearched(request, page);
    const { transfers, nextPageToken, stoppedEarly, index, ageMs, balance } = page;
    return { transfers: transfers.map(toListed), nextPageToken, stoppedEarly, index, ageMs: Number(ageMs), balance };
  }

  /**
   * Every opened account and decided transfer in the order of the log, as they come, without gaps and repeats. It ends with the `signal`, or when
   * the program leaves its loop. If no gateway answers the first call within `timeoutMs`, that is an error. Later it waits until one answers.
   *
   * If a restore has gone back to before its position, it emits one process warning with the code 'BANK_RESTORED', and continues. Listeners are
   * called before it yields a change of the restored bank, but are not awaited. A lost payment that is sent again comes a second time, so a
   * program that keeps sums must use `getChangesPage`, and check the `rollback` of each page.
   */
  watch(conditions: ChangeConditions = {}): AsyncGenerator<Change, void, void> {
    return iterate(conditions, CHANGES_FIELDS, (taken) => this.#watch(taken));
  }

  async *#watch(conditions: ChangeConditions): AsyncGenerator<Change, void, void> {
    const { signal } = conditions;
    const nextPage = async (from: { after?: string; waitMs?: number }) => {
      const page = await this.getChangesPage({ ...conditions, ...from, limit: PAGE_SIZE });
      if (page.rollback) await warnOfRollback(page.rollback);
      return page;
    };
    let page = await nextPage({});
    for (;;) {
      yield* page.changes;
      try {
        page = await nextPage({ after: page.position, waitMs: WAIT_MS });
      } catch (error) {
        if (!(error instanceof BankError && error.retryable)) throw error;
        page = { ...page, changes: [] };
        await pause(RETRY_MS, signal); // the next call looks for an abort
      }
    }
  }

  /**
   * One page of `watch`: `limit` changes at most, 100 without it. Without `after` it is empty, and has the latest `position`. If there is no change
   * yet, the bank waits for one: `waitMs` and at most 30 seconds, which `timeoutMs` does not include.
   */
  async getChangesPage(conditions: ChangeConditions & { limit?: number | undefined; waitMs?: number | undefined } = {}): Promise<ChangesPage> {
    const taken = check.withFields('conditions', conditions, CHANGES_PAGE_FIELDS);
    const { account, after = '', kinds, limit = 100, waitMs = 0, read, timeoutMs = this.#calls.timeoutMs, signal } = taken;
    if (taken.after === '') throw new TypeError("after is empty: '0' is the beginning of the bank. Leave it out for what comes from now on");
    const request = create(ListChangesRequestSchema, {
      ...(account !== undefined && { account: { id: check.text('account', account) } }),
      after: check.text('after', after),
      withSuffix: true,
      limit: check.limit(limit),
      kinds: toKinds(kinds),
      waitMs: check.whole('waitMs', waitMs, 0, WAIT_MS_MAX),
      read: check.readOptions(read),
    });
    // Twice: one try may only take a half, if there are several gateways.
    const limits = { timeoutMs: parseTimeout(timeoutMs) + 2 * waitMs, signal };
    const { changes, position, more, index, ageMs, rollback } = await this.#calls.call(LedgerService.method.listChanges, request, limits);
    const page = { changes: changes.map(toChange), position, more, index, ageMs: Number(ageMs) };
    return rollback ? { ...page, rollback: { lastPosition: rollback.lastPosition, mayHaveMissed: rollback.mayHaveMissed } } : page;
  }

  /**
   * Move money, once, however often it is sent with the same `txId`.
   *
   * Rejects with a `TransferRefusedError`, such as an `InsufficientFundsError`, if the ledger refused, and with an `OutcomeUnknownError` if the
   * money may have moved: then call again with the same `txId`.
   */
  async transfer(transfer: TransferRequest, options: CallOptions = {}): Promise<SentTransfer> {
    return this.#calls.asOneCall((caller) => this.#transfer(caller, transfer, options));
  }

  async #transfer(caller: Caller, transfer: TransferRequest, options: CallOptions): Promise<SentTransfer> {
    const asked = checkTransfer(transfer, this.#calls.idPrefix);
    const limits = check.withFields('options', options, CALL_FIELDS);
    const left = this.#countdown(caller, limits);
    if (needsTransaction(asked)) {
      const [result] = await sendTransfers(caller, [asked], limits);
      if (result!.error !== undefined) throw await explained(caller, result!.error, left());
      return result!;
    }
    const { txId, from, to, amount, memo, reference, reverses } = asked;
    const request = create(TransferRequestSchema, { from: { id: from }, to: { id: to }, clientTxId: { id: txId }, amount, memo, reference, reverses });
    const answer = await caller.call(BankService.method.transfer, request, limits, { client_tx_id: txId });
    const done = toTransfer(asked, answer);
    if (done.error !== undefined) throw await explained(caller, done.error, left());
    return { ...done, repeated: answer.repeated };
  }

  /**
   * Move money many times, in requests of 1000 transfers, one after the other. A transfer that fails does not stop the rest: each has a
   * result, in order, with its `error` if there is one. `timeoutMs` is for each request.
   *
   * The transfers take effect in order. If a request fails as a whole, and may succeed later, the rest fails with the reason `NOT_SENT`. Then
   * repeat the call with the same ids.
   */
  async transferMany(transfers: Iterable<TransferRequest>, options: CallOptions = {}): Promise<TransferResult[]> {
    return this.#calls.asOneCall(async (caller) => {
      const rows = check.many('transfers', transfers, (one: TransferRequest) => checkTransfer(one, this.#calls.idPrefix));
      const limits = check.withFields('options', options, CALL_FIELDS);
      return inBatches(rows, () => 1, (batch) => sendTransfers(caller, batch, limits), limits);
    });
  }

  /**
   * The recorded transfer or capture, also a refused one. Other rows are a `NotATransferError`. `null`: nothing is recorded with this id as of now.
   * That proves nothing about a write that got no answer: send it again with the same id.
   */
  async getTransferStatus(txId: string, options: ReadCallOptions = {}): Promise<RecordedTransfer | null> {
    const { read, ...limits } = check.withFields('options', options, READ_FIELDS);
    const request = create(GetTransferStatusRequestSchema, { clientTxId: { id: check.text('txId', txId) }, read: check.readOptions(read) });
    try {
      const found = await this.#calls.call(BankService.method.getTransferStatus, request, limits);
      const { from, to, reversed, reversals, readIndex, ageMs } = found;
      if (from === undefined || to === undefined) throw unreadable('accounts');
      const transfer = toTransfer({ txId, from: from.id, to: to.id, ...commonFields(found), kind: found.hold || found.namedHold ? 'capture' : 'transfer' }, found);
      return { ...transfer, reversed, reversals, readIndex, ageMs: Number(ageMs) };
    } catch (error) {
      if (error instanceof TransferNotFoundError) return null;
      throw error;
    }
  }

  /**
   * Make a transaction, once, however often it is sent with the same `txId`. Its legs run in order, and all take effect or none.
   *
   * Rejects as `transfer` does. The `leg` of a `TransferRefusedError` is the number of the leg that was refused, and its class says why.
   */
  async submit(transaction: TransactionRequest, options: CallOptions = {}): Promise<SentTransaction> {
    const asked = checkTransaction(transaction, this.#calls.idPrefix);
    const limits: Hinted = check.withFields('options', options, CALL_FIELDS);
    const send = async (caller: Caller) => {
      const left = this.#countdown(caller, limits);
      const result = (await sendTransactions(caller, [asked], limits))[0]!;
      if (!result.ok) throw await explained(caller, result.error, { ...limits, ...left() });
      return result;
    };
    return this.#calls.asOneCall(send, limits);
  }

  /**
   * Make many transactions, in requests of at most 1000 legs, one after the other. One that fails does not stop the rest: each has a result, in
   * order, with its `error` if there is one. `timeoutMs` is for each request.
   *
   * The transactions take effect in order. A request that fails as a whole stops the rest, as in `transferMany`.
   */
  async submitMany(transactions: Iterable<TransactionRequest>, options: CallOptions = {}): Promise<TransactionResult[]> {
    return this.#calls.asOneCall(async (caller) => {
      const asked = check.many('transactions', transactions, (one: TransactionRequest) => checkTransaction(one, this.#calls.idPrefix));
      const limits = check.withFields('options', options, CALL_FIELDS);
      return inBatches(asked, (one) => one.legs.length, (batch) => sendTransactions(caller, batch, limits), limits);
    });
  }

  /** The recorded transaction, also a refused one, by its id or that of a leg. `null`: nothing is recorded with this id as of now. */
  async getTransaction(txId: string, options: ReadCallOptions = {}): Promise<RecordedTransaction | null> {
    try {
      return await this.#getTransaction(txId, options);
    } catch (error) {
      if (error instanceof TransferNotFoundError) return null;
      throw error;
    }
  }

  /**
   * Pay back what is left of each transfer and capture of the transaction `original`, last first, in one transaction. Other kinds of legs are not
   * undone, and `labels` are not inherited. To refund less, give an `amount`, and name the `payer` who gets it. The seller then gets back the same
   * share of the fees and taxes that it passed on. A part of any other payment, such as one with a top-up, a cashback or an exchange, is refused
   * until you name its `legs`.
   *
   * A retry gets the recorded outcome, also after later refunds. If two partial refunds run at the same time, one may be refused although enough
   * is left. Send that refund again with a new id.
   *
   * Rejects with an `InvalidReversalError` if too little is left, with a `TransferNotFoundError` if no transaction has that id, with an
   * `InvalidArgumentError` if the options do not fit the payment or do not say which legs pay back, and as `submit` does.
   */
  async reverseTransaction(original: string, options: ReversalOptions = {}): Promise<SentTransaction> {
    // `updateAccount` takes the id in a third argument. Here it would be dropped, so a retry would refund again.
    if (arguments[2]?.txId !== undefined) throw new TypeError('txId belongs in the second argument of reverseTransaction, beside the amount');
    return this.#calls.asOneCall(async (caller) => {
      const { reads, refund, fields, left } = this.#refunding(caller, original, options);
      return refundTransaction(reads, refund, fields, (request) => this.submit(request, left()));
    });
  }

  /**
   * What `reverseTransaction` would pay with these options. It rejects as that call would. Nothing moves or is reserved, and no id is used up.
   * A tenant needs the permissions of the refund, and its plan ignores the limits of other accounts. Any other caller needs only to read.
   */
  async planRefund(original: string, options: ReversalOptions = {}): Promise<RefundPlan> {
    return this.#calls.asOneCall(async (caller) => {
      const { reads, refund, fields, left } = this.#refunding(caller, original, options);
      return refundTransaction(reads, refund, fields, async (request) => {
        const { result, denied } = await tryTransaction(caller, checkTransaction(request, this.#calls.idPrefix), left());
        if (!result.ok) throw await explained(caller, result.error, left());
        return toPlan(result, denied);
      });
    });
  }

  /** Check the options of a refund, and bind its reads to its time limit. */
  #refunding(caller: Caller, original: string, options: ReversalOptions) {
    refuseCurrency(options);
    const given = check.withFields('options', options, { ...WRITE_FIELDS, ...REFUND_FIELDS, memo: true, reference: true, labels: true });
    const { timeoutMs, signal, amount, payer, proRata, account, prefix, legs: _legs, ...fields } = given;
    const left = this.#countdown(caller, { timeoutMs, signal });
    const reads = {
      payment: () => this.#getWhole(original, 'name that, and give the id of the leg in legs', left()),
      transaction: (txId: string) => this.getTransaction(txId, left()),
      transfer: (txId: string) => this.getTransferStatus(txId, left()),
    };
    return { reads, refund: new Refund(given), fields, left };
  }

  /**
   * Pay from several accounts. Each source gives what it has available, until the amount is reached, and has a leg whose `amount` says what it
   * gave. The same `txId` gets the first answer, even if a prefix selects other accounts by then. `timeoutMs` is for all steps.
   *
   * Rejects with an `InsufficientFundsError`, whose `shortfall` says how much was missing, and as `submit` does. If a prefix selects no
   * account, that error is an `InvalidArgumentError`, too, and the id stays unused. If it selects only closed ones, it is an `AccountClosedError`, too.
   */
  async spend(request: SpendRequest, options: CallOptions = {}): Promise<SentTransaction> {
    const taken = check.withFields('the request', request, SPEND_REQUEST_FIELDS);
    return this.#calls.asOneCall((caller) => this.#pay(caller, legs.spend, taken, options));
  }

  /**
   * Pay several accounts in order, such as the debts of a loan. Each target takes what fits below its ceiling, and has a leg whose `amount` says
   * what it took. A closed target takes nothing.
   *
   * Rejects with a `CeilingExceededError`, whose `leftOver` says how much was too much, with an `InsufficientFundsError`, and as `submit` does.
   */
  async waterfall(request: WaterfallRequest, options: CallOptions = {}): Promise<SentTransaction> {
    const fields = check.withFields('the request', request, { ...SPEND_REQUEST_FIELDS, upTo: false });
    const { txId = check.makeId(this.#calls.idPrefix), memo, reference, valueDate, labels, ...payment } = fields;
    return this.submit({ txId, memo, reference, valueDate, labels, legs: legs.waterfall(payment) }, options);
  }

  /** Reserve money of several accounts, with a hold for each, whose `held` says what it reserved. `settle` ends them. Otherwise it works like `spend`. */
  async reserve(request: ReserveRequest, options: CallOptions = {}): Promise<SentTransaction> {
    const taken = check.withFields('the request', request, { ...SPEND_REQUEST_FIELDS, expiresInMs: false });
    return this.#calls.asOneCall((caller) => this.#pay(caller, legs.reserve, taken, options));
  }

  /**
   * Charge `amount` of a reservation, and release the rest, in one transaction. The holds are captured in their order, even if the `spendUntil` of
   * a source has passed since. A reservation that is given by its id costs a read. So does each hold that is charged, because it gives what it
   * still has. The last hold costs none if it was placed with enough.
   *
   * Rejects with a `HoldNotOpenError` if it has expired, was settled under another id or was refused, with an `InvalidArgumentError` if it
   * reserved less, with a `HoldNotFoundError`, and as `submit` does. `beyondHold` also charges more than is held, and after an expiry.
   */
  async settle(reservation: Transaction | string, request: SettleRequest, options: CallOptions = {}): Promise<SentTransaction> {
    return this.#calls.asOneCall((caller) => this.#settle(caller, reservation, request, options));
  }

  async #settle(caller: Caller, reservation: Transaction | string, request: SettleRequest, options: CallOptions): Promise<SentTransaction> {
    const { amount, force = false, beyondHold = false, ...fields } = check.withFields('the request', request, SETTLE_FIELDS);
    check.requireIdBeyondHold(beyondHold, fields.txId);
    if (check.money('amount', amount) < 0n) throw invalid('AMOUNT_OUT_OF_RANGE', 'amount must be 0 or more minor units');
    const left = this.#countdown(caller, check.withFields('options', options, CALL_FIELDS));
    const read = (hold: string) =>
      this.#getWhole(hold, 'settle that as a whole', left()).catch((error: unknown) => {
        if (!(error instanceof TransferNotFoundError)) throw error;
        throw toError({ code: 'NOT_FOUND', reason: 'HOLD_NOT_FOUND', message: `no reservation has the id ${hold}`, retryable: false, metadata: { hold } });
      });
    const taken = takeReservation(reservation);
    const recorded = typeof taken === 'string' ? await read(taken) : taken;
    check.flag('force', force);
    const charge = check.flag('beyondHold', beyondHold) ? new Charge(recorded, amount, force, Boolean(fields.reference)) : undefined;
    const reads = {
      hold: (id: string) => readHold(caller, id, left()),
      account: (id: string) => this.getAccount(id, left()),
      isRecorded: async (txId: string) => (await this.getTransaction(txId, left())) !== null,
    };
    const steps = await (charge?.legs(reads) ?? settlingLegs(recorded, amount, force, reads.hold));
    const send = (sent: Leg[]) => this.submit({ ...fields, ...charge?.inheritedTexts(sent, fields), legs: sent }, left());
    const linkWithCheck = async (error: unknown) => (charge && isLinkDenied(error, steps) ? send(charge.withCheckAsLink(steps)) : Promise.reject(error));
    return send(steps).catch(linkWithCheck).catch(async (error: unknown) => {
      // After a conflict the id is taken, so nothing can move. The ledger repeats its outcome, or names what really differs.
      const sent = error instanceof IdConflictError && fields.txId !== undefined ? await this.getTransaction(fields.txId, left()) : null;
      const again = sent === null ? [] : (charge?.recordedLegs(sent) ?? recordedLegs(recorded, amount, force, sent));
      if (again.length === 0) throw error;
      return send(again);
    });
  }

  /**
   * Reserve money, and return the hold, whose id is the `txId`. A repeated call returns it as it was placed, even if it has ended since. With
   * `upTo`, its `amount` says how much was reserved, and its state is 'empty' if that is nothing. It rejects as `submit` does.
   */
  async hold(request: Alone<HoldFields>, options: CallOptions = {}): Promise<PlacedHold> {
    const { legs: [row], repeated } = await this.submit(alone(takeAlone('hold', request), legs.hold), options);
    return toPlaced({ ...row!, repeated });
  }

  /**
   * Add an amount to an open hold, give it a later expiry, or both. The hold keeps its id, and stays as it was if that is refused. The result is
   * a row of the kind 'extend'. Rejects with a `HoldNotOpenError`, `TooManyHoldExtensionsError` or `HoldNotFoundError`, and as `hold` does.
   */
  async extendHold(hold: HoldName | string, request: Alone<ExtendFields>, options: CallOptions = {}): Promise<SentTransfer> {
    return this.#changeHold(legs.extend, hold, takeAlone('extend', request), options);
  }

  /**
   * Move money that a hold has reserved: `amount`, or all that is held. A hold that is given by its id costs a read. A repeated `txId` gets the
   * first answer, even after the hold has ended. Rejects with a `HoldNotOpenError`, `HoldExceededError` or `HoldNotFoundError`, and as `submit` does.
   */
  async capture(hold: HoldName | string, request: Alone<CaptureFields> = {}, options: CallOptions = {}): Promise<SentTransfer> {
    return this.#changeHold(legs.capture, hold, takeAlone('capture', request), options);
  }

  /** Give `amount` of a hold back to its source, or all that is held. `released` says how much it was. Otherwise it works like `capture`. */
  async release(hold: HoldName | string, request: Alone<ReleaseFields> = {}, options: CallOptions = {}): Promise<SentTransfer> {
    return this.#changeHold(legs.release, hold, takeAlone('release', request), options);
  }

  /** A hold with its rows, whether it is open, has ended or was refused. `null`: no hold has this id as of now. */
  async getHold(id: string, options: ReadCallOptions = {}): Promise<RecordedHold | null> {
    return readHold(this.#calls, id, options).catch((error: unknown) => (error instanceof HoldNotFoundError ? null : Promise.reject(error)));
  }

  /**
   * The holds that have not ended, in the order of their ids. Each page of 1000 is read at its own moment, and has
   * `timeoutMs`.
   */
  listHolds(conditions: HoldConditions = {}): AsyncGenerator<Hold, void, void> {
    return iterate(conditions, HOLDS_FIELDS, (taken) => this.#listHolds(taken));
  }

  async *#listHolds(conditions: HoldConditions): AsyncGenerator<Hold, void, void> {
    let { after = '' } = conditions;
    do {
      const page = await this.getHoldsPage({ ...conditions, after, limit: PAGE_SIZE });
      yield* page.holds;
      after = page.nextAfter;
    } while (after !== '');
  }

  /** One page of `listHolds`: `limit` holds at most, 100 without it. For the next page, pass `nextAfter` as `after`. */
  async getHoldsPage(conditions: HoldConditions & { limit?: number | undefined } = {}): Promise<HoldsPage> {
    return readHoldsPage(this.#calls, conditions);
  }

  async #pay(caller: Caller, chain: (fields: ReserveFields) => Leg[], request: ReserveRequest, options: CallOptions): Promise<SentTransaction> {
    const { from, txId = check.makeId(this.#calls.idPrefix), memo, reference, valueDate, labels, ...payment } = request;
    const left = this.#countdown(caller, check.withFields('options', options, CALL_FIELDS));
    const withSources = (sources: ReserveFields['from']) => ({ txId, memo, reference, valueDate, labels, legs: chain({ ...payment, from: sources }) });
    if (Array.isArray(from)) return this.submit(withSources(from), left());
    const prefix = checkPrefix(from);
    checkTransaction(withSources([prefix]), ''); // A wrong argument must not cost a read.
    checkId(txId);
    const { chosen, usable, closed } = await findSources(caller, prefix, payment, txId, left);
    const limited = new Set(usable.filter(({ velocity }) => velocity.length > 0).map(({ id }) => id));
    const send = (sources: readonly string[]) => {
      const limits: Hinted = { ...left(), [LIMITED]: limited };
      const explained = (error: unknown) => withClosed(withLeftOut(error, sources, usable), sources, closed, payment.amount);
      return this.submit(withSources(sources), limits).catch((error: unknown) => Promise.reject(explained(error)));
    };
    try {
      return await send(chosen);
    } catch (error) {
      // An earlier try may have found other accounts, so the payment is sent again with the recorded sources. The
      // ledger then answers with the recorded outcome, or names the field that really differs. The id is taken, so
      // nothing can move.
      const earlier = mayBeRetry(error) ? (await this.getTransaction(txId, left()))?.legs.map((leg) => leg.from) : undefined;
      if (!earlier?.every((source) => source.startsWith(prefix) && source !== payment.to)) throw error;
      return send(earlier);
    }
  }

  /** Read a transaction. The id of one of its legs is invalid. */
  async #getWhole(txId: string, advice: string, options: CallOptions): Promise<RecordedTransaction> {
    const found = await this.#getTransaction(txId, options);
    if (found.txId !== txId) throw invalid('NOT_A_TRANSACTION', `${txId} is one leg of the transaction ${found.txId} (${advice})`);
    return found;
  }

  async #changeHold<Fields extends object>(
    makeLeg: (hold: HoldName, fields: Fields) => Leg,
    hold: HoldName | string,
    request: Alone<Fields>,
    options: CallOptions,
  ): Promise<SentTransfer> {
    return this.#calls.asOneCall(async (caller) => {
      const left = this.#countdown(caller, check.withFields('options', options, CALL_FIELDS));
      const named = typeof hold === 'string' ? await readHold(caller, hold, left()) : hold;
      const { legs: [row], repeated } = await this.submit(alone(request, (fields) => makeLeg(named, fields)), left());
      return { ...row!, repeated };
    });
  }

  async #getTransaction(txId: string, options: ReadCallOptions): Promise<RecordedTransaction> {
    const { read, ...limits } = check.withFields('options', options, READ_FIELDS);
    const request = create(GetTransactionRequestSchema, { txId: check.text('txId', txId), read: check.readOptions(read), withExtensions: true });
    return toRecorded((await this.#calls.call(LedgerService.method.getTransaction, request, limits)).rows);
  }

  #submitLeg(leg: Leg, options: WriteOptions): Promise<SentTransaction> {
    const { timeoutMs, signal, ...id } = check.withFields('options', options, WRITE_FIELDS);
    return this.submit({ legs: [leg], ...id }, { timeoutMs, signal });
  }

  /** For a method that makes several calls: returns a function that gives the options of the next one. */
  #countdown(caller: Caller, { timeoutMs = this.#calls.timeoutMs, signal }: CallOptions): () => StepOptions {
    const end = performance.now() + parseTimeout(timeoutMs);
    return () => ({ timeoutMs: Math.max(end - performance.now(), 1), signal, [STEP_OF]: caller });
  }
}

/**
 * Make an iterator that has a copy of the conditions as they are now. A generator alone would read them only at its first `next()`. That call
 * is still the one that rejects if they are wrong, so that a `try` around the loop catches every error.
 */
function iterate<Conditions extends object, Item>(
  conditions: Conditions,
  fields: check.Fields<Conditions>,
  generate: (taken: Conditions) => AsyncGenerator<Item, void, void>,
): AsyncGenerator<Item, void, void> {
  try {
    return generate(check.withFields('conditions', conditions, fields));
  } catch (error) {
    return (async function* () {
      throw error;
    })();
  }
}

function openedBefore(account: string, note: string): BankError {
  const message = `${account} was opened before, by another request${note}`;
  return toError({ code: 'ALREADY_EXISTS', reason: 'ACCOUNT_EXISTS', message, retryable: false, metadata: { account } });
}

/** Emit the warning of a restore, and wait until its listeners have been called. */
async function warnOfRollback({ lastPosition, mayHaveMissed }: Rollback): Promise<void> {
  const lost = `the bank was restored: of the changes handled before this warning, any after ${lastPosition} are lost`;
  const message = mayHaveMissed
    ? `${lost}, and the watch may have missed earlier ones (read again from the beginning, and compare)`
    : `${lost} (undo what was done for them, and keep the changes that follow)`;
  process.emitWarning(message, { code: 'BANK_RESTORED' });
  // Node.js calls the listeners on the next tick. The restored bank's new changes also come after `lastPosition`, so a listener that ran after
  // the program had handled them would undo them, too.
  await nextTurn();
}
