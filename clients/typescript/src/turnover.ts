/** The turnover of a period. A node knows no time zones, so this module finds the moments at which days begin. */

import { create } from '@bufbuild/protobuf';
import * as check from './arguments.js';
import type { Caller } from './calls.js';
import { READ_FIELDS, type ReadCallOptions } from './conditions.js';
import { unreadable } from './errors.js';
import { GetTurnoverRequestSchema, LedgerService, type GetTurnoverResponse, type TurnoverLine as LineMessage } from './pb/bankd/pb/ledger_pb.js';

/** It needs `month`, or else `since`, `until` or both. */
export interface TurnoverConditions extends ReadCallOptions {
  /** Such as '2026-11'. */
  month?: string;
  /** The first day, such as '2026-11-01'. Without it, the period begins with the bank. */
  since?: string;
  /** The first day of the next period. Without it, or with a far end such as '9999-12-31', the period has no end. */
  until?: string;
  /** The zone in which days begin, such as 'Europe/Zurich'. The default is 'UTC'. */
  timeZone?: string;
  /** By default a transfer counts on its value date, if it has one. With 'time' it counts when it was recorded. */
  by?: 'value-date' | 'time';
  prefix?: string;
  /**
   * Add up the accounts of each group. A pattern is an id, or a prefix followed by `*`. If several patterns match an
   * account, an exact id wins, and otherwise the longest prefix.
   */
  groups?: Readonly<Record<string, readonly string[]>>;
  /** With `groups`, list the accounts of this group instead, or with '' those that match no pattern. */
  group?: string;
  /** With `groups`, also return the change of each day. The period may have at most 366 days. */
  daily?: boolean;
  /** Leave out what was recorded later. The default is the index of the period's closing, or else the latest one. */
  atIndex?: bigint;
}

/** The figures of an account, or the sums of several with one currency. */
export interface TurnoverLine {
  /** The name of the account or the group. It is empty in `totals` and `unmatched`. */
  readonly name: string;
  readonly currency: string;
  readonly exponent: number;
  readonly openingBalance: bigint;
  /** What was paid. */
  readonly debits: bigint;
  /** What was received. */
  readonly credits: bigint;
  /** The number of debits and credits. */
  readonly count: number;
  readonly closingBalance: bigint;
  readonly accounts: number;
  /** For a group, with `daily`: the credits minus the debits of each day. Days on which they are equal are left out. */
  readonly days: Readonly<Record<string, bigint>>;
}

export interface Turnover {
  /** In the order of their ids, with `@opening`. With `groups` it is empty, unless a `group` is named. */
  readonly accounts: readonly TurnoverLine[];
  /** A line for each group and each currency in which it has an account. */
  readonly groups: readonly TurnoverLine[];
  /** With `groups`: a line for each currency that has accounts which match no pattern. */
  readonly unmatched: readonly TurnoverLine[];
  /** The first 10 of those accounts. */
  readonly unmatchedAccounts: readonly string[];
  /** For each currency, of all accounts that `prefix` selects. */
  readonly totals: readonly TurnoverLine[];
  readonly index: bigint;
  /** The period is not over, so more may follow. */
  readonly provisional: boolean;
  /** The period is closed, so these figures never change. */
  readonly closed: boolean;
}

const FIELDS: check.Fields<TurnoverConditions> = {
  ...READ_FIELDS,
  ...{ month: false, since: false, until: false, timeZone: false, by: false, prefix: false },
  ...{ groups: false, group: false, daily: false, atIndex: false },
};
const PAGE_SIZE = 1000;
const DAYS_MAX = 366;
const DAY_MS = 86_400_000;

export async function turnover(caller: Caller, given: TurnoverConditions): Promise<Turnover> {
  const conditions = check.withFields('conditions', given, FIELDS);
  const { timeZone = 'UTC', by = 'value-date', prefix = '', groups, group, daily = false, atIndex = 0n, read, timeoutMs, signal } = conditions;
  const [since, until] = periodOf(conditions);
  const listsGroups = groups !== undefined && group === undefined;
  if (check.flag('daily', daily) && !listsGroups) throw new TypeError('daily needs groups, and no group');
  const days = daily ? daysOf(since, until) : [];
  const boundary = boundariesIn(check.text('timeZone', timeZone));
  const request = create(GetTurnoverRequestSchema, {
    ...(since !== undefined && { since: boundary(since) }),
    ...(until !== undefined && { until: boundary(until) }),
    ...(group !== undefined && { group: check.text('group', group) }),
    byValueDate: check.oneOf(['value-date', 'time'])('by', by) === 'value-date',
    prefix: check.text('prefix', prefix),
    groups: groups === undefined ? [] : toGroups(groups),
    splits: days.slice(1).map(boundary),
    limit: PAGE_SIZE,
    atIndex: check.logIndex('atIndex', atIndex),
    read: check.readOptions(read),
  });
  const ask = () => caller.call(LedgerService.method.getTurnover, request, { timeoutMs, signal });
  const first = await ask();
  const lines: TurnoverLine[] = [];
  for (let page: GetTurnoverResponse = first; ; page = await ask()) {
    lines.push(...page.lines.map((line) => toLine(line, days)));
    if (page.nextAfter === '') break;
    [request.after, request.atIndex] = [page.nextAfter, first.index];
  }
  const { unmatchedAccounts, index, provisional, closed } = first;
  return {
    accounts: listsGroups ? [] : lines,
    groups: listsGroups ? lines.filter(({ name }) => name !== '') : [],
    unmatched: lines.filter(({ name }) => name === ''),
    totals: first.totals.map((line) => toLine(line, [])),
    ...{ unmatchedAccounts, index, provisional, closed },
  };
}

/** A day is the time in milliseconds at which it begins in UTC. */
function toDay(name: string, value: unknown): number {
  const text = check.day(name, value);
  const day = Date.parse(text);
  if (!(day >= Date.UTC(1971, 0) && day < Date.UTC(2500, 0) && toText(day) === text)) {
    throw new RangeError(`${name} must be a day from 1971 to 2499, such as '2026-11-01', not ${check.shown(value)}`);
  }
  return day;
}

/** Returns `undefined` for no end. A day after the last that `toDay` accepts means no end, too. */
export function toEnd(name: string, value: unknown): number | undefined {
  if (value === undefined) return undefined;
  const text = check.day(name, value);
  const day = Date.parse(text);
  const isFarEnd = day >= Date.UTC(2500, 0) && toText(day) === text;
  return isFarEnd ? undefined : toDay(name, value);
}

function toText(day: number): string {
  return new Date(day).toISOString().slice(0, 10);
}

function periodOf({ month, since, until }: TurnoverConditions): [number | undefined, number | undefined] {
  if ((month === undefined) === (since === undefined && until === undefined)) {
    throw new TypeError("conditions must have one period: a month such as '2026-11', or since or until");
  }
  if (month === undefined) return [since === undefined ? undefined : toDay('since', since), toEnd('until', until)];
  if (!/^\d{4}-(0[1-9]|1[0-2])$/.test(check.text('month', month))) throw new RangeError(`month must be such as '2026-11', not ${check.shown(month)}`);
  const first = new Date(toDay('the first of month', `${month}-01`));
  return [first.getTime(), Date.UTC(first.getUTCFullYear(), first.getUTCMonth() + 1)];
}

function daysOf(since: number | undefined, until: number | undefined): number[] {
  if (since === undefined || until === undefined) throw new TypeError('daily needs a period with a beginning and an end');
  const length = (until - since) / DAY_MS;
  if (length > DAYS_MAX) throw new RangeError(`with daily, a period has at most ${DAYS_MAX} days, not ${length}`);
  return Array.from({ length }, (_, number) => since + number * DAY_MS);
}

/** Returns the function that finds the first second of a day in this zone. It searches, because some days have no midnight. */
function boundariesIn(timeZone: string): (day: number) => { timeNs: bigint; date: string } {
  const format = new Intl.DateTimeFormat('en-US', { timeZone, year: 'numeric', month: 'numeric', day: 'numeric' });
  const dayAt = (seconds: number) => {
    const parts = Object.fromEntries(format.formatToParts(seconds * 1000).map(({ type, value }) => [type, Number(value)]));
    return Date.UTC(parts['year']!, parts['month']! - 1, parts['day']);
  };
  return (day) => {
    let [before, within] = [(day - DAY_MS) / 1000, (day + DAY_MS) / 1000];
    while (within - before > 1) {
      const middle = Math.floor((before + within) / 2);
      [before, within] = dayAt(middle) < day ? [middle, within] : [before, middle];
    }
    return { timeNs: BigInt(within) * 1_000_000_000n, date: toText(day) };
  };
}

function toGroups(groups: NonNullable<TurnoverConditions['groups']>) {
  const entries = check.pairs('groups', groups, Array.isArray);
  if (Symbol.iterator in groups || !entries.every(([, patterns]) => Array.isArray(patterns))) {
    throw new TypeError("groups must have an array of patterns for each name, as in { Customers: ['wallet:*'] }");
  }
  const toPattern = (pattern: unknown) => check.text('a pattern', pattern);
  const made = entries.map(([name, patterns]) => ({ name: check.text('the name of a group', name), patterns: check.many('patterns', patterns as unknown[], toPattern) }));
  return made.length > 0 ? made : [{ name: 'empty', patterns: [] }]; // without any group, the node would list the accounts
}

function toLine(line: LineMessage, days: readonly number[]): TurnoverLine {
  if (line.currency === undefined) throw unreadable('currency');
  const [debits, credits] = [BigInt(line.debits), BigInt(line.credits)];
  const changes = line.changes.length > 0 ? line.changes.map(BigInt) : [credits - debits]; // a period of one day is not split
  return {
    name: line.name,
    currency: line.currency.code,
    exponent: line.currency.exponent,
    openingBalance: BigInt(line.openingBalance),
    debits,
    credits,
    count: Number(line.count),
    closingBalance: BigInt(line.closingBalance),
    accounts: Number(line.accounts),
    days: Object.fromEntries(days.flatMap((day, place) => (changes[place] ? [[toText(day), changes[place]]] : []))),
  };
}
