/** The legs of a transaction: what each kind can have, and how it is checked and sent. Amounts and bounds are bigints of the minor unit. */

import { types } from 'node:util';
import type { MessageInitShape } from '@bufbuild/protobuf';
import * as check from './arguments.js';
import type { Labels } from './arguments.js';
import { invalid } from './errors.js';
import type { LegSchema } from './pb/bankd/pb/ledger_pb.js';
import { checkLimits, type Limit } from './velocity.js';

/** The `expiresInMs` of a hold, or the `spendUntil` of an account, that does not end. */
export const NEVER = 'never';
/** What messages have for a `spendUntil` of `NEVER`. */
export const NO_END = 2n ** 63n - 1n;

export const EXPIRES_IN_MS_DEFAULT = 7 * 86_400_000;
const EXPIRES_IN_MS_MAX = 3660 * 86_400_000;

const ACCOUNT_STATES = ['open', 'no-debits', 'no-credits', 'frozen', 'closed'] as const;
export type AccountState = (typeof ACCOUNT_STATES)[number];

/** A leg that lacks one of these fields gets the value of its transaction. */
export interface Notes {
  /** At most 256 bytes. */
  memo?: string | undefined;
  /** For the number of an invoice or order: at most 128 bytes. */
  reference?: string | undefined;
  /** A day, as in '2026-11-30'. It is for reports only. */
  valueDate?: string | undefined;
}

export interface TransferFields extends Notes {
  from: string;
  to: string;
  /** In minor units: 12.50 is `12_50n`. */
  amount: bigint;
  /** The code of the currency that both accounts have. Without it they must have the default currency. */
  currency?: string;
  /** The `txId` of an earlier transfer or leg, whose money this one returns, or a part of it. */
  reverses?: string;
  /** Move what the source has available and its limits allow, at most `amount`. If that is nothing, the leg succeeds as a row of the kind 'empty'. */
  upTo?: boolean;
  /** Move at most what the target can take below its ceiling, which may be nothing. */
  toCeiling?: boolean;
  /** With `upTo`, take only the balance above 0, even if the floor is lower. */
  sweep?: boolean;
  /** Skip the floor, the ceiling, a freeze and velocity limits, as for a chargeback. It needs the role of a manager. */
  force?: boolean;
}

export interface HoldFields extends Omit<TransferFields, 'reverses' | 'sweep' | 'upTo' | 'toCeiling'> {
  /**
   * The time after which the ledger releases what is left, or `NEVER`. The default is 7 days, and the maximum is 3660
   * days. It is rounded up to whole milliseconds.
   */
  expiresInMs?: number | typeof NEVER;
  /** Reserve what the source has available and its limits allow, at most `amount`. If that is nothing, the leg succeeds and no hold opens. */
  upTo?: boolean;
}

export interface ChainFields {
  /**
   * Move only the part of `amount` that the preceding legs have not covered. The leg right before needs `upTo`, and the
   * same amount, target and currency. In a waterfall it has `toCeiling` and the same source instead. `legs.spend` and
   * `legs.waterfall` set this for you.
   */
  continues?: boolean;
  /** A cap on this leg's part of the chain. */
  atMost?: bigint;
}

/** An account that gives or takes at most so many minor units, which may be 0. The rest goes on to the next. */
export interface AtMost {
  readonly account: string;
  readonly atMost: bigint;
}

export interface WaterfallFields extends Pick<TransferFields, 'from' | 'amount' | 'currency'>, Notes {
  /** The accounts that are paid, in this order. */
  to: readonly (string | AtMost)[];
  /** Move as much of `amount` as the source has and the targets take, which may be nothing. */
  upTo?: boolean;
}

export interface SpendFields extends Pick<TransferFields, 'to' | 'amount' | 'currency'>, Notes {
  /** The accounts that pay, in this order. */
  from: readonly (string | AtMost)[];
}

export interface ReserveFields extends SpendFields, Pick<HoldFields, 'expiresInMs'> {}

/** What a capture and a release must say about their hold. A `Hold` has all of it. */
export interface HoldName {
  readonly id: string;
  readonly from: string;
  readonly to: string;
  /** Without it the default currency. */
  readonly currency?: string;
}

export interface ExtendFields extends Notes {
  /** The minor units to add. They pass the rules of a hold. */
  amount?: bigint;
  /** How long the hold lasts at least from this extension on, or `NEVER`. Without it, or if the hold ends later anyway, the expiry stays. */
  expiresInMs?: number | typeof NEVER;
}

export interface ReleaseFields extends Notes {
  /** In minor units, 1 or more. If the field is left out, all that is still held. */
  amount?: bigint;
}

export interface CaptureFields extends ReleaseFields {
  /** With `false` the hold keeps what is left, for further captures. Otherwise that is released, and the hold ends. */
  final?: boolean;
  /** Skip a freeze. Beyond the hold it works as for a transfer, but velocity limits still count that part. It needs the role of a manager. */
  force?: boolean;
  /** Take what the hold has, and the rest of `amount` by the rules of a transfer. If the hold is not open, the whole amount is beyond it. */
  beyondHold?: boolean;
}

export interface Settings<Value = string> {
  /** The lowest balance that a debit may leave, at first 0. An external account, through which money enters and leaves, has `NO_FLOOR`. */
  floor?: bigint;
  /** The highest balance that a credit may leave, at first `NO_CEILING`. */
  ceiling?: bigint;
  state?: AccountState;
  /** At most 16 pairs and 512 bytes. They stay in the history forever. */
  labels?: Labels<Value>;
  /** At most 4 limits. They replace all that it has, and `[]` removes them. */
  velocity?: readonly Limit[];
  /**
   * From this time on the account has nothing available, and new debits and holds are refused. Credits, refunds, forced legs and captures
   * still work. `NEVER` removes it.
   */
  spendUntil?: Date | typeof NEVER;
}

export interface OpenFields extends Settings, Notes {
  /** It never changes. Without it the account has the default currency. */
  currency?: string;
  /** If the account exists with this currency, succeed and change none of its settings. */
  existOk?: boolean;
}

/** What is left out stays as it is. The value `null` or '' removes a label. */
export interface UpdateFields extends Settings<string | null>, Notes {}

/**
 * A value equal to a limit passes. The available amount is the balance above the floor, minus what is held, but at
 * least 0. So `availableMin: 0n` can never fail. To refuse an account that is overdrawn, check `balanceMin: 0n`.
 */
export interface CheckFields extends Notes {
  balanceMin?: bigint;
  balanceMax?: bigint;
  availableMin?: bigint;
  availableMax?: bigint;
}

export interface CurrencyFields extends Notes {
  /** Its decimals, 0 to 9. */
  exponent: number;
  /** Give the code to the default currency instead, which is possible once. Its exponent is 2. */
  isDefault?: boolean;
}

type OfHold = { hold: string } & Omit<HoldName, 'id'>;

/** One step of a transaction. */
export type Leg =
  | Readonly<{ kind: 'transfer' } & TransferFields & ChainFields>
  | Readonly<{ kind: 'hold' } & HoldFields & ChainFields>
  | Readonly<{ kind: 'extend' } & OfHold & ExtendFields>
  | Readonly<{ kind: 'capture' } & OfHold & CaptureFields>
  | Readonly<{ kind: 'release' } & OfHold & ReleaseFields>
  | Readonly<{ kind: 'open'; account: string } & OpenFields>
  | Readonly<{ kind: 'update'; account: string } & UpdateFields>
  | Readonly<{ kind: 'check'; account: string } & CheckFields>
  | Readonly<{ kind: 'currency'; currency: string } & CurrencyFields>
  | Readonly<{ kind: 'close_period'; lastDay: string } & Notes>;

type Rule = (name: string, value: unknown) => unknown;

const NOTES = { memo: check.text, reference: check.text, valueDate: check.day };
const SETTINGS = { floor: check.money, ceiling: check.money, state: check.oneOf(ACCOUNT_STATES), velocity: checkLimits, spendUntil: end };
const MONEY = { from: check.text, to: check.text, amount: check.money, currency: check.text };
const RULES: Readonly<Record<Leg['kind'], Readonly<Record<string, Rule>>>> = {
  transfer: { ...MONEY, reverses: check.text, upTo: check.flag, sweep: check.flag, toCeiling: check.flag, force: check.flag, continues: check.flag, atMost: check.money, ...NOTES },
  hold: { ...MONEY, expiresInMs: lifetime, upTo: check.flag, force: check.flag, continues: check.flag, atMost: check.money, ...NOTES },
  capture: { hold: check.text, ...MONEY, final: check.flag, force: check.flag, beyondHold: check.flag, ...NOTES },
  extend: { hold: check.text, ...MONEY, expiresInMs: lifetime, ...NOTES },
  release: { hold: check.text, ...MONEY, ...NOTES },
  open: { account: check.text, ...SETTINGS, labels: check.labels, currency: check.text, existOk: check.flag, ...NOTES },
  update: { account: check.text, ...SETTINGS, labels: (name, value) => check.labels(name, value, true), ...NOTES },
  check: { account: check.text, balanceMin: check.money, balanceMax: check.money, availableMin: check.money, availableMax: check.money, ...NOTES },
  currency: { currency: check.text, exponent: (name, value) => check.whole(name, value, 0, 9), isDefault: check.flag, ...NOTES },
  close_period: { lastDay: check.day, ...NOTES },
};
const REQUIRED: Readonly<Record<Leg['kind'], readonly string[]>> = {
  transfer: ['from', 'to', 'amount'], open: ['account'], update: ['account'], check: ['account'], currency: ['currency', 'exponent'],
  hold: ['from', 'to', 'amount'], extend: ['hold', 'from', 'to'], capture: ['hold', 'from', 'to'], release: ['hold', 'from', 'to'], close_period: ['lastDay'],
};
const FROM_HOLD: readonly string[] = ['hold', 'from', 'to', 'currency'];
export const SPEND_FIELDS: check.Fields<SpendFields> = { from: true, to: true, amount: true, currency: false, memo: true, reference: true, valueDate: true };
const kindOf = check.oneOf(Object.keys(RULES) as Leg['kind'][]);

/** Make the legs for `submit`. These functions send nothing, and throw a `TypeError` or `RangeError` for a wrong argument. */
export const legs = {
  /** Move money between two accounts. */
  transfer: (fields: TransferFields & ChainFields): Leg => make('transfer', fields, {}),
  /** Reserve money of one account for another. The id of this leg is the id of the hold. */
  hold: (fields: HoldFields & ChainFields): Leg => make('hold', fields, {}),
  /**
   * A transfer for each source. Each gives what it has available, until the amount is reached. If there are several
   * sources, a source that is closed or past its `spendUntil` gives nothing. If all sources together have too little,
   * the transaction is refused. The legs must stay together.
   */
  spend: (fields: SpendFields): Leg[] => chain('transfer', fields, SPEND_FIELDS),
  /** A hold for each source. Otherwise it works like `spend`. */
  reserve: (fields: ReserveFields): Leg[] => chain('hold', fields, { ...SPEND_FIELDS, expiresInMs: false }),
  /**
   * A transfer for each target. Each takes what fits below its ceiling, and the rest goes on to the next. If money is
   * left after the last target, the transaction is refused. The legs must stay together.
   */
  waterfall,
  /** Add an amount to an open hold, give it a later expiry, or both. */
  extend: (hold: HoldName, fields: ExtendFields): Leg => ofHold('extend', hold, fields),
  /** Move money that a hold has reserved. What is held cannot fail for funds or for a limit. */
  capture: (hold: HoldName, fields: CaptureFields = {}): Leg => ofHold('capture', hold, fields),
  /** Give reserved money back to the source. The hold ends if nothing is left. */
  release: (hold: HoldName, fields: ReleaseFields = {}): Leg => ofHold('release', hold, fields),
  /** Open an account with the balance 0. */
  open: (account: string, fields: OpenFields = {}): Leg => make('open', fields, { account }),
  /** Change the settings that are named. */
  update: (account: string, fields: UpdateFields): Leg => make('update', fields, { account }),
  /** Refuse the transaction unless the account meets these conditions, after the legs before this one. */
  check: (account: string, fields: CheckFields): Leg => make('check', fields, { account }),
  /** Add a currency. Its code has 2 to 12 capital letters and digits. If the bank has exactly this one, nothing changes. */
  currency: (currency: string, fields: CurrencyFields): Leg => make('currency', fields, { currency }),
  /** Close all days up to one such as '2026-11-30', forever: no later leg may have a value date on one of them. */
  closePeriod: (lastDay: string, notes: Notes = {}): Leg => make('close_period', notes, { lastDay }),
};

/** The fields that a program can give to a leg of this kind. A leg that changes a hold takes its accounts and its currency from that hold. */
export function fieldsOf(kind: Leg['kind']): string[] {
  const names = Object.keys(RULES[kind]);
  return names.includes('hold') ? names.filter((name) => !FROM_HOLD.includes(name)) : names;
}

function make(kind: Leg['kind'], fields: object, named: object): Leg {
  return checkLeg({ ...check.unchecked('the fields of a leg', fields, fieldsOf(kind)), ...named, kind } as Leg);
}

function chain<Fields extends SpendFields>(kind: 'transfer' | 'hold', given: Fields, known: check.Fields<Fields>): Leg[] {
  const fields = check.withFields('the fields of the legs', given, known);
  const sources = withCaps('from', fields.from);
  if (sources.length === 0) throw invalid('NO_SOURCES', 'the list of sources is empty');
  return sources.map(({ account, ...cap }, place) => make(kind, fields, { from: account, ...cap, upTo: place < sources.length - 1, continues: place > 0 }));
}

function waterfall(given: WaterfallFields): Leg[] {
  const fields = check.withFields('the fields of the legs', given, { ...SPEND_FIELDS, upTo: false });
  const { to, amount, upTo = false } = fields;
  const targets = withCaps('to', to);
  const [first] = targets;
  if (first === undefined) throw invalid('NO_TARGETS', 'the list of targets is empty');
  // The ledger takes the cap of a single leg for one of its source. A second leg gets the refusal of a waterfall.
  if (targets.length === 1 && !upTo && (first.atMost ?? amount) < amount) targets.push({ account: first.account, atMost: 0n });
  return targets.map(({ account, ...cap }, place) =>
    make('transfer', fields, { to: account, ...cap, toCeiling: upTo || place < targets.length - 1, continues: place > 0 }),
  );
}

/** The sources or the targets of a chain, each as an object. */
function withCaps(name: string, accounts: readonly (string | AtMost)[]): { account: string; atMost?: bigint }[] {
  if (!Array.isArray(accounts)) throw new TypeError(`${name} must be an array such as [{ account: 'gift:4', atMost: 5_00n }, 'wallet:ann'], not ${check.shown(accounts)}`);
  return Array.from(accounts, (one: string | AtMost) => {
    if (typeof one !== 'object' || one === null) return { account: one };
    const { account, atMost } = check.withFields('an account with a cap', one, { account: true, atMost: true });
    return { account, atMost: check.money('atMost', atMost) };
  });
}

function ofHold(kind: 'extend' | 'capture' | 'release', hold: HoldName, fields: object): Leg {
  if (typeof hold === 'string') throw new TypeError('a leg needs the hold with its accounts, not only its id: pass { id, from, to }, or what getHold returns');
  const { id, from, to, currency = '' } = check.object('the hold', hold);
  const taken = Object.keys(check.object('the fields of a leg', fields)).find((name) => FROM_HOLD.includes(name));
  if (taken !== undefined) throw new TypeError(`${kind === 'extend' ? 'an extension' : `a ${kind}`} takes "${taken}" from its hold: leave the field out`);
  return make(kind, fields, { hold: id, from, to, currency });
}

function lifetime(name: string, value: unknown): number | typeof NEVER {
  if (value === NEVER) return value;
  if (typeof value !== 'number') throw new TypeError(`${name} must be a number of milliseconds or NEVER, not ${check.shown(value)}`);
  if (!(value > 0 && value <= EXPIRES_IN_MS_MAX)) throw new RangeError(`${name} must be more than 0 and at most 3660 days, or NEVER, not ${value}`);
  return Math.ceil(value);
}

/** A time past the year 2262, which a message cannot hold, counts as `NEVER`. */
function end(name: string, value: unknown): Date | typeof NEVER {
  if (value === NEVER) return value;
  if (!types.isDate(value) || Number.isNaN(value.getTime())) throw new TypeError(`${name} must be a valid Date or NEVER, not ${check.shown(value)}`);
  if (value.getUTCFullYear() <= 1970) throw new RangeError(`${name} is ${value.toISOString()}, which is before 1971. A Date is made from milliseconds`);
  return toEndNs(value) < NO_END ? new Date(value) : NEVER;
}

function toEndNs(spendUntil: Date | typeof NEVER): bigint {
  return spendUntil === NEVER ? NO_END : BigInt(spendUntil.getTime()) * 1_000_000n;
}

/** Returns a checked copy. Only notes may be `undefined`, because every other field affects the money. */
export function checkLeg(leg: Leg): Leg {
  const kind = kindOf('kind', check.object('a leg', leg).kind);
  const rules = RULES[kind];
  const checked: Record<string, unknown> = { kind };
  const names = new Set([...REQUIRED[kind], ...Object.keys(leg)]);
  names.delete('kind');
  for (const name in rules) if (name in leg) names.add(name); // The getters of a class are not among its keys.
  for (const name of names) {
    if (!Object.hasOwn(rules, name)) throw new TypeError(`a leg '${kind}' cannot have a field "${name}". It can have: ${Object.keys(rules).join(', ')}`);
    const value = (leg as Record<string, unknown>)[name];
    if (value !== undefined || !Object.hasOwn(NOTES, name)) checked[name] = rules[name]!(name, value);
  }
  if (checked['final'] === false && !('amount' in checked)) throw new TypeError('final: false needs an amount: a capture of all leaves nothing to keep open');
  if (checked['beyondHold'] && !('amount' in checked)) throw new TypeError('beyondHold needs an amount: without one, a capture takes only what is held');
  return checked as Leg;
}

/** A checked leg as the request has it. */
export function toMessage(leg: Leg): MessageInitShape<typeof LegSchema> {
  const { kind, memo = '', reference = '', valueDate = '', ...fields } = leg;
  const { from: source, to: target, labels: accountLabels, velocity, spendUntil, expiresInMs, final, ...same } = fields as Partial<HoldFields & CaptureFields & Settings>;
  const value = {
    ...same,
    ...(source === undefined ? { accountLabels } : { source, target }),
    ...((kind === 'capture' || kind === 'release') && { rest: same.amount === undefined, keepOpen: final === false }),
    ...(expiresInMs === NEVER && { neverExpires: true }),
    // A retry is compared as it was sent, so the default has one form only, the same as in the Python client. An extension has no default.
    ...(typeof expiresInMs === 'number' && (kind === 'extend' || expiresInMs !== EXPIRES_IN_MS_DEFAULT) && { expiresInMs: BigInt(expiresInMs) }),
    ...(spendUntil && (kind === 'update' || spendUntil !== NEVER) && { spendUntil: toEndNs(spendUntil) }),
    ...(velocity && (kind === 'update' || velocity.length > 0) && { velocity: { limits: velocity } }),
  };
  return { memo, reference, valueDate, kind: { case: kind === 'close_period' ? 'closePeriod' : kind, value } } as MessageInitShape<typeof LegSchema>;
}
