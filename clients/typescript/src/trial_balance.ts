/** The balances of a past moment, and their sums. Past settings and holds are not known, so these results have none. */

import { create } from '@bufbuild/protobuf';
import { inCurrency, toCurrency, toDate } from './answers.js';
import * as check from './arguments.js';
import type { Caller } from './calls.js';
import { checkExpiresBefore, READ_FIELDS, toSelection, type SumConditions } from './conditions.js';
import { unreadable } from './errors.js';
import { LedgerService, ListAccountsRequestSchema, SumBalancesRequestSchema } from './pb/bankd/pb/ledger_pb.js';
import type { Account, Currency } from './results.js';
import { toEnd, turnover } from './turnover.js';

/** It needs `at` or `atIndex`. With both, the earlier moment counts. */
export interface PastConditions extends Omit<SumConditions, 'system'> {
  by?: 'time';
  /** Right before this time. */
  at?: Date;
  /** Right after this place in the log. */
  atIndex?: bigint;
}

/** A transfer counts on its value date, if it has one. */
export interface DatedConditions extends Omit<SumConditions, 'system' | 'expiresBefore'> {
  by: 'value-date';
  /** The first day that does not count, such as '2026-12-01'. */
  at: string;
  /** The zone in which that day begins, such as 'Europe/Zurich'. The default is 'UTC'. */
  timeZone?: string;
  /** Leave out what was recorded later. */
  atIndex?: bigint;
}

export type PastAccount = Pick<Account, 'account' | 'balance' | 'initialBalance' | 'createdIndex' | 'createdAt' | 'currency' | 'exponent'>;

/** The sum of the balances in one currency. `accounts` is the number of accounts that were added up. */
export interface PastSum {
  readonly currency: Currency;
  readonly balance: bigint;
  readonly accounts: number;
  /** The sum of the balances above 0. */
  readonly positive: bigint;
}

export interface PastSums {
  /** Each is 0, unless `prefix`, `labels` or `expiresBefore` have selected the accounts. */
  readonly sums: readonly PastSum[];
  /** The last place in the log that counts. */
  readonly index: bigint;
  /** `at` is in the future. The balances have what is recorded so far, and may still change. */
  readonly provisional: boolean;
}

export interface TrialBalance extends PastSums {
  /** The accounts that existed at that moment, including `@opening`, in the order of their ids. */
  readonly accounts: readonly PastAccount[];
}

const SHARED_FIELDS = { ...READ_FIELDS, prefix: false, labels: false, by: false, at: false, atIndex: false };
const PAST_FIELDS: check.Fields<PastConditions> = { ...SHARED_FIELDS, expiresBefore: false };
const DATED_FIELDS: check.Fields<DatedConditions> = { ...SHARED_FIELDS, timeZone: false };
const PAGE_SIZE = 1000;

export async function sumBalancesAt(caller: Caller, given: PastConditions | DatedConditions): Promise<PastSums> {
  const conditions = takeConditions(given);
  if (isDated(conditions)) {
    const { sums, index, provisional } = await byValueDate(caller, conditions);
    return { sums, index, provisional };
  }
  const { fields, limits } = toRequest(conditions);
  const found = await caller.call(LedgerService.method.sumBalances, create(SumBalancesRequestSchema, fields), limits);
  checkExpiresBefore(fields, found);
  const sums = found.sums.map(({ currency, balance, accounts, positive }) => {
    if (currency === undefined) throw unreadable('currency');
    return { currency: toCurrency(currency), balance: BigInt(balance), accounts: Number(accounts), positive: BigInt(positive) };
  });
  return { sums, index: found.index, provisional: found.provisional };
}

/** The sums come first, and their index fixes the moment for all pages. */
export async function trialBalance(caller: Caller, given: PastConditions | DatedConditions): Promise<TrialBalance> {
  const conditions = takeConditions(given);
  if (isDated(conditions)) return byValueDate(caller, conditions);
  const { fields, limits } = toRequest(conditions);
  const sums = await sumBalancesAt(caller, conditions);
  const accounts: PastAccount[] = [];
  for (let after = '', more = true; more; ) {
    const request = create(ListAccountsRequestSchema, { ...fields, atIndex: sums.index, after, limit: PAGE_SIZE });
    const page = await caller.call(LedgerService.method.listAccounts, request, limits);
    checkExpiresBefore(request, page);
    for (const one of page.accounts) {
      const { balance, initialBalance, createdIndex } = one;
      accounts.push({ account: one.account?.id ?? '', balance, initialBalance, createdIndex, createdAt: toDate(one.createdNs), ...inCurrency(one) });
    }
    [after, more] = [page.nextAfter, page.more];
  }
  return { accounts, ...sums };
}

/** Copy the conditions. Which fields they may have depends on `by`, so that is checked later. */
function takeConditions(given: PastConditions | DatedConditions): PastConditions | DatedConditions {
  return check.withFields('conditions', given, { ...PAST_FIELDS, ...DATED_FIELDS });
}

function isDated(conditions: PastConditions | DatedConditions): conditions is DatedConditions {
  return check.oneOf(['time', 'value-date'])('by', conditions.by ?? 'time') === 'value-date';
}

/** The turnover of an empty period has the balances. The list of accounts adds their other fields, and selects by labels. */
async function byValueDate(caller: Caller, conditions: DatedConditions): Promise<TrialBalance> {
  const { at, timeZone = 'UTC', labels, ...shared } = check.withFields('conditions', conditions, DATED_FIELDS);
  const day = check.day('at', at);
  const period = toEnd('at', day) === undefined ? { until: day } : { since: day, until: day };
  const { accounts: lines, index, provisional } = await turnover(caller, { ...shared, ...period, timeZone });
  const recorded = await trialBalance(caller, { ...shared, ...(labels !== undefined && { labels }), by: 'time', atIndex: index });
  const balances = new Map(lines.map((line) => [line.name, line.closingBalance]));
  const accounts = recorded.accounts.flatMap((one) => {
    const balance = balances.get(one.account);
    return balance === undefined ? [] : [{ ...one, balance }];
  });
  const sums = recorded.sums.map(({ currency }) => sumOf(currency, accounts)).filter((sum) => sum.accounts > 0);
  return { accounts, sums, index, provisional };
}

function sumOf(currency: Currency, accounts: readonly PastAccount[]): PastSum {
  const balances = accounts.filter((one) => one.currency === currency.code).map((one) => one.balance);
  const add = (amounts: bigint[]) => amounts.reduce((sum, amount) => sum + amount, 0n);
  return { currency, balance: add(balances), accounts: balances.length, positive: add(balances.filter((one) => one > 0n)) };
}

function toRequest(conditions: PastConditions) {
  const { at, atIndex, read, timeoutMs, signal } = check.withFields('conditions', conditions, PAST_FIELDS);
  if (at === undefined && !atIndex) throw new TypeError('conditions must have a time as at, or a place in the log from 1n on as atIndex');
  const atNs = at === undefined ? 0n : check.timeNs('at', at) || 1n; // 0 would mean that there is no time
  const moment = { atNs, atIndex: check.logIndex('atIndex', atIndex ?? 0n) };
  return { fields: { ...toSelection({ ...conditions, system: true }), ...moment, read: check.readOptions(read) }, limits: { timeoutMs, signal } };
}
