/**
 * Copy and check what programs pass before anything is sent: those in JavaScript have no compiler for it.
 *
 * A method takes each argument once, before its first `await`, and then works only with the copy. The program may change its object while the
 * call is under way, and a getter may return another value each time. The copy is made by name, because a spread leaves out the getters of a
 * class: a refund would lose its `txId`, and a retry would pay again.
 */

import { randomUUID } from 'node:crypto';
import { inspect, types } from 'node:util';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { ReadMode as Mode, ReadOptionsSchema, TransferStatus as Status } from './pb/bankd/pb/bank_pb.js';

/**
 * How fresh a read must be. `'linearizable'` reflects every write that was acknowledged before. The others are answered by any node, at once:
 * `'stale'` with what it has, `{ maxAgeMs }` if that is no older, `{ atLeast }` when it has reached that index.
 * With the index of a write, `{ atLeast }` reflects that write, unless a restore from a backup has lost it.
 */
export type ReadMode = 'linearizable' | 'stale' | { maxAgeMs: number } | { atLeast: bigint };

/**
 * The fields that an object can have, and whether `undefined` is the same as leaving one out. It is not where money depends on the field, or
 * who sees what: there it mostly comes from a misspelt name.
 */
export type Fields<T> = { readonly [Name in keyof T]-?: boolean };

export type Labels<Value = string> = Readonly<Record<string, Value>>;

const TIME_MS_MIN = Date.UTC(1971); // a time in seconds, taken for one in milliseconds, is before it
const TIME_NS_MAX = 2n ** 64n - 1n;
const FAR_END_MS_MAX = Date.UTC(10_000, 0, 2); // 9999-12-31 is over in every zone; microseconds, taken for milliseconds, are later
const DATE_MS_MAX = 8.64e15; // the latest Date
/** What `bankd token add` prints. */
export const TOKEN = /bank_[\w-]{43}/;
// Matches a token, a field or parameter named "token", or a URL with a password.
const MAY_HOLD_TOKEN = new RegExp(`${TOKEN.source}|\\btoken'?[:=]|//.*@`);
// What a text has in place of a value that was not there. All payments with such an id would count as the same one.
const NOT_A_VALUE = /(?<![A-Za-z])(undefined|null|NaN)(?![A-Za-z])|\[object \w+\]/;

/** Returns a copy of `value`, an object without other fields than these. A misspelt one would count as left out. */
export function withFields<T extends object>(name: string, value: T, fields: Fields<T>, ignored: readonly string[] = []): T {
  for (const field in withoutEntries(name, value)) {
    if (!Object.hasOwn(fields, field) && !ignored.includes(field)) {
      throw new TypeError(`${name} cannot have a field "${field}". It can have: ${Object.keys(fields).join(', ')}`);
    }
  }
  const copy = {} as T;
  for (const field in fields) {
    const given = value[field];
    if (given !== undefined) copy[field] = copyOfField(field, given) as typeof given;
    else if (!fields[field] && field in value) throw new TypeError(`${field} is undefined. Give it a value, or leave the field out`);
  }
  // One method of the client passes inner options to another one under symbols.
  for (const key of Object.getOwnPropertySymbols(value) as (keyof T)[]) copy[key] = value[key];
  return copy;
}

/** Returns a copy of an object whose fields are checked later. It has the object's own fields, and those `known` ones that it inherits. */
export function unchecked<T extends object>(name: string, value: T, known: readonly string[]): T {
  const fields = new Set([...Object.keys(withoutEntries(name, value)), ...known.filter((field) => field in value)]);
  return Object.fromEntries(Array.from(fields, (field) => [field, copyOfField(field, value[field as keyof T])])) as T;
}

/**
 * Copy the value of a field. A `signal` and a `logger` must stay the program's own objects. Other objects, such as a leg or a prefix, are
 * copied by the check that knows their fields.
 */
function copyOfField(field: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (field === 'labels') return Object.fromEntries(labelPairs(field, value));
  if (field === 'read') return unchecked(field, value, ['maxAgeMs', 'atLeast']);
  if (field === 'kinds' || Array.isArray(value)) return many(field, value as Iterable<unknown>, (item) => item);
  return types.isDate(value) ? new Date(value.getTime()) : value;
}

export function object<T>(name: string, value: T): T & object {
  if (typeof value !== 'object' || value === null) throw new TypeError(`${name} must be an object, not ${shown(value)}`);
  // A Promise has no fields, so all options would count as left out, and a refund would pay back everything.
  if (isThenable(value)) throw new TypeError(`${name} must not be a Promise: await it first`);
  return value;
}

/** The entries of a Map, a FormData or a URLSearchParams are no fields. All would count as left out, so a capture would take the whole hold. */
function withoutEntries<T>(name: string, value: T): T & object {
  const given: T & Partial<Map<unknown, unknown>> & object = object(name, value);
  const hasEntries = typeof given.get === 'function' && given[Symbol.iterator]?.().next().done === false;
  if (hasEntries) throw new TypeError(`${name} must be an object, not a ${given.constructor.name}: convert it with Object.fromEntries`);
  return given;
}

function isThenable(value: unknown): boolean {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function';
}

/**
 * The pairs of an object whose keys the program chooses. If it has fields, they are the pairs, because its getters may be helpers.
 * Otherwise an inherited property counts if its value `fits`, or is a Promise, which the check of the values then refuses. Names with `$` or `_`
 * in front are the internals of an ORM.
 */
export function pairs(name: string, value: unknown, fits: (inherited: unknown) => boolean): [string, unknown][] {
  const given = object(name, value) as Readonly<Record<string, unknown>>;
  const entries = Object.entries(given);
  if (entries.length > 0) return entries;
  const inheritedKeys = new Set<string>();
  for (let parent = Object.getPrototypeOf(given); parent !== null && parent !== Object.prototype; parent = Object.getPrototypeOf(parent)) {
    for (const key of Object.getOwnPropertyNames(parent)) if (!/^[$_]/.test(key)) inheritedKeys.add(key);
  }
  for (const key of inheritedKeys) {
    const inherited = given[key];
    if (fits(inherited) || isThenable(inherited)) entries.push([key, inherited]);
  }
  return entries;
}

export function text(name: string, value: unknown): string {
  if (typeof value !== 'string') throw new TypeError(`${name} must be a string, not ${shown(value)}`);
  // They have no bytes in UTF-8: two different ids would be sent as the same one.
  if (/\p{Surrogate}/u.test(value)) throw new TypeError(`${name} has half of a surrogate pair`);
  return value;
}

/** A day, or '' for none. The bank knows which days exist. */
export function day(name: string, value: unknown): string {
  if (types.isDate(value)) throw new TypeError(`${name} must be a string such as '2026-11-30', not a Date, whose day depends on a time zone`);
  return text(name, value);
}

/** Returns a copy. With `mayRemove` a value may be null, which becomes ''. */
export function labels(name: string, value: unknown, mayRemove = false): Labels {
  const given = labelPairs(name, value);
  if (given.some(([key]) => key === '__proto__')) throw new RangeError(`${name} cannot have the key __proto__, which objects do not keep`);
  return Object.fromEntries(given.map(([key, one]) => [text(`a key of ${name}`, key), one === null && mayRemove ? '' : text(`label ${shown(key)}`, one)]));
}

function labelPairs(name: string, value: unknown): [string, unknown][] {
  // The entries of a Map are no properties, so its labels would be dropped.
  if (Symbol.iterator in object(name, value)) throw new TypeError(`${name} must be an object such as { tier: 'gold' }, not ${shown(value)}`);
  return pairs(name, value, (inherited) => typeof inherited === 'string' || inherited === null);
}

/** Returns the check for a value that must be one of these. */
export function oneOf<T extends string>(known: readonly T[]): (name: string, value: unknown) => T {
  return (name, value) => {
    if (!known.includes(value as T)) throw new TypeError(`${name} must be one of ${known.join(', ')}, not ${shown(value)}`);
    return value as T;
  };
}

/** The id of a new write. */
export function newId(name: string, value: unknown): string {
  const id = text(name, value);
  if (NOT_A_VALUE.test(id)) throw new TypeError(`${name} is ${shown(id)}: a value was missing when it was put together`);
  return id;
}

export function money(name: string, value: unknown): bigint {
  if (typeof value !== 'bigint') throw new TypeError(`${name} must be a bigint of minor units, such as 12_50n, not ${shown(value)}`);
  if (BigInt.asIntN(64, value) !== value) throw new RangeError(`${name} must have at most 64 bits`);
  return value;
}

export function logIndex(name: string, value: unknown): bigint {
  if (typeof value !== 'bigint') throw new TypeError(`${name} must be a bigint, such as the index of an answer, not ${shown(value)}`);
  if (BigInt.asUintN(64, value) !== value) throw new RangeError(`${name} must not be negative, and have at most 64 bits`);
  return value;
}

export function flag(name: string, value: unknown): boolean {
  if (typeof value !== 'boolean') throw new TypeError(`${name} must be true or false, not ${shown(value)}`);
  return value;
}

export function whole(name: string, value: unknown, min: number, max: number): number {
  if (typeof value !== 'number' || !Number.isInteger(value) || value < min || value > max) {
    throw new RangeError(`${name} must be a whole number from ${min} to ${max}, not ${shown(value)}`);
  }
  return value;
}

/** How much a page may have. */
export function limit(value: unknown): number {
  return whole('limit', value, 1, 1000);
}

/** A far end such as 9999-12-31 becomes the last time that a bank can record. */
export function timeNs(name: string, value: unknown): bigint {
  if (!types.isDate(value) || Number.isNaN(value.getTime())) throw new TypeError(`${name} must be a valid Date, not ${shown(value)}`);
  const ms = value.getTime();
  const ns = BigInt(ms) * 1_000_000n;
  if ((ms !== 0 && ms < TIME_MS_MIN) || (ms > FAR_END_MS_MAX && ms !== DATE_MS_MAX)) {
    throw new RangeError(`${name} is ${value.toISOString()}, which no transfer can have. A Date is made from milliseconds`);
  }
  return ns < TIME_NS_MAX ? ns : TIME_NS_MAX;
}

export function statuses(name: string, value: unknown): Status[] {
  if (!Array.isArray(value)) throw new TypeError(`${name} must be an array, not ${shown(value)}`);
  return value.map((status: unknown) => {
    const number = Object.hasOwn(Status, String(status)) ? Status[status as keyof typeof Status] : Status.UNKNOWN;
    if (typeof number !== 'number' || number === Status.UNKNOWN) throw new TypeError(`${name} has ${shown(status)}, which is no status of a transfer`);
    return number;
  });
}

/** Returns all of them, each checked by `one`. */
export function many<T, Checked>(name: string, values: Iterable<T>, one: (value: T) => Checked): Checked[] {
  // Array.from makes an empty array of a promise, or of one transfer: nothing would be paid, without an error.
  if (typeof values !== 'object' || values === null || !(Symbol.iterator in values)) {
    throw new TypeError(`${name} must be an array or another iterable, not ${shown(values)}`);
  }
  return Array.from(object(name, values), (value) => one(value));
}

export function readOptions(read: ReadMode = 'linearizable'): MessageInitShape<typeof ReadOptionsSchema> {
  if (read === 'linearizable') return { mode: Mode.LINEARIZABLE };
  if (read === 'stale') return { mode: Mode.STALE };
  const [field, ...more] = typeof read === 'object' && read !== null ? Object.keys(read) : [];
  if (more.length === 0 && field === 'maxAgeMs') return { mode: Mode.BOUNDED, maxAgeMs: ageMs((read as { maxAgeMs: unknown }).maxAgeMs) };
  if (more.length === 0 && field === 'atLeast') return { mode: Mode.AT_LEAST, index: logIndex('atLeast', (read as { atLeast: unknown }).atLeast) };
  throw new TypeError(`read must be 'linearizable', 'stale', { maxAgeMs } or { atLeast }, not ${shown(read)}`);
}

function ageMs(value: unknown): bigint {
  if (typeof value !== 'number' || !(value >= 0 && value <= Number.MAX_SAFE_INTEGER)) {
    throw new TypeError(`maxAgeMs must be a number of milliseconds, not ${shown(value)}`);
  }
  return BigInt(Math.floor(value));
}

/** Returns a value as it looks in a program, unless it may hold a token, because errors end up in logs. */
export function shown(value: unknown): string {
  const whole = inspect(value, { depth: 0, breakLength: Infinity, maxStringLength: 1000, maxArrayLength: 3 });
  return MAY_HOLD_TOKEN.test(whole) ? `a value of type ${typeof value} (not shown: it may hold a token)` : whole.slice(0, 100);
}

/**
 * The prefix and a UUIDv7 (RFC 9562, 5.7): the time, and 74 random bits. Without a prefix, even a bank with a long
 * history sees at once that the id is new.
 */
export function makeId(idPrefix: string): string {
  const ms = Date.now().toString(16).padStart(12, '0');
  return `${idPrefix}${ms.slice(0, 8)}-${ms.slice(8)}-7${randomUUID().slice(15)}`;
}

/** Refuse `beyondHold` without an id. Otherwise the end of a hold stops a repeated capture. */
export function requireIdBeyondHold(beyondHold: boolean, txId: string | undefined): void {
  if (beyondHold === true && txId === undefined) {
    throw new TypeError('beyondHold also pays after the hold has ended, so a repeated call would pay again (pass a txId that a repeat has, too)');
  }
}

/** Whether a prefix ends in a letter, in the accent of a letter, or in a digit. */
export const lacksSeparator = (prefix: string): boolean => /[\p{L}\p{M}\p{N}]$/u.test(prefix);
/** Whether a text begins with one of those. */
export const continuesName = (text: string): boolean => /^[\p{L}\p{M}\p{N}]/u.test(text);
