/** The calls of a bank. */

import { setTimeout as sleep } from 'node:timers/promises';
import { create } from '@bufbuild/protobuf';
import * as check from './arguments.js';
import { sendBatch, type TransferResult } from './batches.js';
import { Caller } from './calls.js';
import {
  ACCOUNTS_FIELDS,
  ACCOUNTS_PAGE_FIELDS,
  CHANGES_FIELDS,
  CHANGES_PAGE_FIELDS,
  CREATE_FIELDS,
  READ_FIELDS,
  splitSuffix,
  toQuery,
  TRANSFERS_FIELDS,
  TRANSFERS_PAGE_FIELDS,
  type AccountConditions,
  type ChangeConditions,
  type CreateAccountOptions,
  type ReadCallOptions,
  type TransferConditions,
} from './conditions.js';
import { BankError, outcomeUnknown, toError, unreadable } from './errors.js';
import { CALL_FIELDS, parseTimeout, type BankClientOptions, type CallOptions } from './options.js';
import { BankService, CreateAccountRequestSchema, GetBalanceRequestSchema, GetTransferStatusRequestSchema, TransferRequestSchema } from './pb/bankd/pb/bank_pb.js';
import { GetAccountRequestSchema, LedgerService, ListAccountsRequestSchema, ListChangesRequestSchema, ListTransfersRequestSchema } from './pb/bankd/pb/ledger_pb.js';
import {
  toAccount,
  toChange,
  toListed,
  toTransfer,
  type Account,
  type AccountsPage,
  type AsOf,
  type Balance,
  type Change,
  type ChangesPage,
  type ListedTransfer,
  type OpenedAccount,
  type RecordedTransfer,
  type SentTransfer,
  type TransferRequest,
  type TransfersPage,
} from './results.js';

const WAIT_MS = 5000; // for a change, in one call
const RETRY_MS = 500; // after a failure that took all the time of a call
const WAIT_MS_MAX = 30_000;
const PAGE_SIZE = 1000;
const BATCH_ROWS = 1000;

/**
 * A client of one cluster, through its gateways. Make one and share it: it holds one connection to the gateway that it uses, and goes to
 * the next when that one fails. Every method rejects with a `BankError`, or with a `TypeError` or `RangeError` for a wrong argument, before
 * anything is sent.
 */
export class BankClient {
  readonly #caller: Caller;

  /** `addresses` are those of the gateways: "host:port", several with commas between or as an array. Connects with the first call. */
  constructor(addresses: string | readonly string[], options: BankClientOptions = {}) {
    this.#caller = new Caller(addresses, options);
  }

  /** Wait for the calls under way, then end the connections. Further calls are refused. */
  close(): Promise<void> {
    return this.#caller.close();
  }

  /**
   * Open an account, and return where in the log it was opened. Without a `requestId` the client makes one; the same one gets the same answer
   * again, with `repeated`.
   *
   * Rejects with an `AccountExistsError` if another request opened the account.
   */
  async createAccount(account: string, options: CreateAccountOptions = {}): Promise<OpenedAccount> {
    const { initialBalance = 0n, requestId = check.makeId(), ...limits } = check.withFields('options', options, CREATE_FIELDS);
    const request = create(CreateAccountRequestSchema, {
      account: { id: check.text('account', account) },
      initialBalance: check.money('initialBalance', initialBalance),
      requestId: { id: check.newId('requestId', requestId) },
    });
    const ids = { request_id: requestId };
    const { success, index, limitExceeded, message, repeated } = await this.#caller.call(BankService.method.createAccount, request, limits, ids);
    if (success) return { index, repeated };
    if (index === 0n) throw outcomeUnknown('the answer does not say what happened', undefined, ids); // it is empty
    const metadata = { account };
    const repeatNote = repeated ? ` (recorded at index ${index}, nothing moved now)` : '';
    throw limitExceeded
      ? toError({ code: 'FAILED_PRECONDITION', reason: 'LIMIT_EXCEEDED', message: message + repeatNote, retryable: false, metadata })
      : toError({ code: 'ALREADY_EXISTS', reason: 'ACCOUNT_EXISTS', message: `${account} was opened before, by another request${repeatNote}`, retryable: false, metadata });
  }

  /** One balance. Rejects with an `AccountNotFoundError`. */
  async getBalance(account: string, options: ReadCallOptions = {}): Promise<Balance> {
    const { read, ...limits } = check.withFields('options', options, READ_FIELDS);
    const request = create(GetBalanceRequestSchema, { account: { id: check.text('account', account) }, read: check.readOptions(read) });
    const { balance, index, ageMs } = await this.#caller.call(BankService.method.getBalance, request, limits);
    if (balance === undefined) throw unreadable('balance');
    return { balance, index, ageMs: Number(ageMs) };
  }

  /** One account with its opening data. Rejects with an `AccountNotFoundError`. */
  async getAccount(account: string, options: ReadCallOptions = {}): Promise<Account & AsOf> {
    const { read, ...limits } = check.withFields('options', options, READ_FIELDS);
    const request = create(GetAccountRequestSchema, { account: { id: check.text('account', account) }, read: check.readOptions(read) });
    const { account: found, index, ageMs } = await this.#caller.call(LedgerService.method.getAccount, request, limits);
    if (found === undefined) throw unreadable('account');
    return { ...toAccount(found), index, ageMs: Number(ageMs) };
  }

  /**
   * Accounts in the order of their ids, as they were when the first page was read. `timeoutMs` is for each page of 1000. A node of an older
   * version cannot look back: if the bank changes meanwhile, the list goes on with newer balances, and the process emits a warning.
   */
  async *listAccounts(conditions: AccountConditions = {}): AsyncGenerator<Account, void, void> {
    check.withFields('conditions', conditions, ACCOUNTS_FIELDS);
    let page = await this.getAccountsPage({ ...conditions, limit: PAGE_SIZE });
    const atIndex = page.index;
    let isOneMoment = true;
    yield* page.accounts;
    while (page.more) {
      page = await this.getAccountsPage({ ...conditions, after: page.nextAfter, atIndex, limit: PAGE_SIZE });
      if (isOneMoment && page.index !== atIndex) {
        isOneMoment = false;
        process.emitWarning('the listed balances are not of one moment: the node runs an older program', { code: 'BANK_MIXED_MOMENTS' });
      }
      yield* page.accounts;
    }
  }

  /**
   * One page of `listAccounts`: `limit` accounts at most, 100 without it. For the next page, pass `nextAfter` as `after`, and the `index` of the
   * first page as `atIndex`. A node of an older version ignores `atIndex`, and answers with another `index`.
   */
  async getAccountsPage(conditions: AccountConditions & { limit?: number | undefined; atIndex?: bigint | undefined } = {}): Promise<AccountsPage> {
    const { after = '', system = false, limit = 100, atIndex = 0n, read, ...limits } = check.withFields('conditions', conditions, ACCOUNTS_PAGE_FIELDS);
    const request = create(ListAccountsRequestSchema, {
      after: check.text('after', after),
      system: check.flag('system', system),
      limit: check.limit(limit),
      atIndex: check.logIndex('atIndex', atIndex),
      read: check.readOptions(read),
    });
    const page = await this.#caller.call(LedgerService.method.listAccounts, request, limits);
    const accounts = page.accounts.map(toAccount);
    const nextAfter = page.more ? page.nextAfter || (accounts.at(-1)?.account ?? after) : '';
    return { accounts, more: page.more, nextAfter, index: page.index, ageMs: Number(page.ageMs) };
  }

  /**
   * The history of an account, or of all. It ends with the last transfer that was recorded when the first page was read. `timeoutMs` is for each
   * page of 1000. Rejects with an `AccountNotFoundError`.
   */
  async *listTransfers(conditions: TransferConditions = {}): AsyncGenerator<ListedTransfer, void, void> {
    check.withFields('conditions', conditions, TRANSFERS_FIELDS);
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
    const [bare, suffix] = splitSuffix(check.text('pageToken', pageToken));
    const request = create(ListTransfersRequestSchema, {
      ...toQuery(which),
      limit: check.limit(limit),
      pageToken: bare,
      pageTokenSuffix: suffix,
      withSuffix: true,
      read: check.readOptions(read),
    });
    const page = await this.#caller.call(LedgerService.method.listTransfers, request, { timeoutMs, signal });
    const { transfers, nextPageToken, index, ageMs, balance } = page;
    return { transfers: transfers.map(toListed), nextPageToken, index, ageMs: Number(ageMs), balance };
  }

  /**
   * Every opened account and decided transfer in the order of the log, as they come, without gaps and repeats. It ends with the `signal`, or when
   * the program leaves its loop. If no gateway answers the first call within `timeoutMs`, that is an error. Later it waits until one answers.
   */
  async *watch(conditions: ChangeConditions = {}): AsyncGenerator<Change, void, void> {
    check.withFields('conditions', conditions, CHANGES_FIELDS);
    const { signal } = conditions;
    let page = await this.getChangesPage({ ...conditions, limit: PAGE_SIZE });
    for (;;) {
      yield* page.changes;
      try {
        page = await this.getChangesPage({ ...conditions, after: page.position, limit: PAGE_SIZE, waitMs: WAIT_MS });
      } catch (error) {
        if (!(error instanceof BankError && error.retryable)) throw error;
        page = { ...page, changes: [] };
        await sleep(RETRY_MS, undefined, signal && { signal }).catch(() => {}); // the next call looks for an abort
      }
    }
  }

  /**
   * One page of `watch`: `limit` changes at most, 100 without it. Without `after` it is empty, and has the latest `position`. If there is no change
   * yet, the bank waits for one: `waitMs` and at most 30 seconds, which `timeoutMs` does not include.
   */
  async getChangesPage(conditions: ChangeConditions & { limit?: number | undefined; waitMs?: number | undefined } = {}): Promise<ChangesPage> {
    const { account, after = '', limit = 100, waitMs = 0, read, timeoutMs = this.#caller.timeoutMs, signal } = check.withFields(
      'conditions',
      conditions,
      CHANGES_PAGE_FIELDS,
    );
    if (conditions.after === '') throw new TypeError("after is empty: '0' is the beginning of the bank. Leave it out for what comes from now on");
    const [bare, suffix] = splitSuffix(check.text('after', after));
    const request = create(ListChangesRequestSchema, {
      ...(account !== undefined && { account: { id: check.text('account', account) } }),
      after: bare,
      afterSuffix: suffix,
      withSuffix: true,
      limit: check.limit(limit),
      waitMs: check.whole('waitMs', waitMs, 0, WAIT_MS_MAX),
      read: check.readOptions(read),
    });
    // Twice: one try may only take a half, if there are several gateways.
    const limits = { timeoutMs: parseTimeout(timeoutMs) + 2 * waitMs, signal };
    const { changes, position, more, index, ageMs } = await this.#caller.call(LedgerService.method.listChanges, request, limits);
    return { changes: changes.map(toChange), position, more, index, ageMs: Number(ageMs) };
  }

  /**
   * Move money, once, however often it is sent with the same `txId`.
   *
   * Rejects with a `TransferRefusedError` (`InsufficientFundsError`, `InvalidAccountError`, `LimitExceededError`, `InvalidReversalError`) if the
   * ledger refused, and with an `OutcomeUnknownError` if the money may have moved: then call again with the same `txId`.
   */
  async transfer(transfer: TransferRequest, options: CallOptions = {}): Promise<SentTransfer> {
    const asked = check.row(transfer);
    const { txId, from, to, ...rest } = asked;
    const request = create(TransferRequestSchema, { ...rest, from: { id: from }, to: { id: to }, clientTxId: { id: txId } });
    const limits = check.withFields('options', options, CALL_FIELDS);
    const answer = await this.#caller.call(BankService.method.transfer, request, limits, { client_tx_id: txId });
    const done = toTransfer(asked, answer);
    if (done.error !== undefined) throw done.error;
    return { ...done, repeated: answer.repeated };
  }

  /**
   * Move money many times, in requests of 1000 transfers, one after the other. A transfer that fails does not stop the rest: each has a
   * result, in order, with its `error` if there is one. `timeoutMs` is for each request.
   */
  async transferMany(transfers: Iterable<TransferRequest>, options: CallOptions = {}): Promise<TransferResult[]> {
    const rows = check.rows(transfers);
    const limits = check.withFields('options', options, CALL_FIELDS);
    const results: TransferResult[] = [];
    while (results.length < rows.length) {
      results.push(...(await sendBatch(this.#caller, rows.slice(results.length, results.length + BATCH_ROWS), limits)));
    }
    return results;
  }

  /** The recorded transfer, also a refused one. `null`: nothing is recorded with this id as of now. */
  async getTransferStatus(txId: string, options: ReadCallOptions = {}): Promise<RecordedTransfer | null> {
    const { read, ...limits } = check.withFields('options', options, READ_FIELDS);
    const request = create(GetTransferStatusRequestSchema, { clientTxId: { id: check.text('txId', txId) }, read: check.readOptions(read) });
    try {
      const found = await this.#caller.call(BankService.method.getTransferStatus, request, limits);
      const { from, to, amount, memo, reference, reverses, reversed, reversals, readIndex, ageMs } = found;
      if (from === undefined || to === undefined) throw unreadable('accounts');
      const transfer = toTransfer({ txId, from: from.id, to: to.id, amount, memo, reference, reverses }, found);
      return { ...transfer, reversed, reversals, readIndex, ageMs: Number(ageMs) };
    } catch (error) {
      if (error instanceof BankError && error.reason === 'TRANSFER_NOT_FOUND') return null;
      throw error;
    }
  }
}
