/** The legs of a transaction: what each kind can have, and how it is checked and sent. Amounts and bounds are bigints of the minor unit. */

import type { MessageInitShape } from '@bufbuild/protobuf';
import * as check from './arguments.js';
import type { LegSchema } from './pb/bankd/pb/ledger_pb.js';
import { ACCOUNT_STATES, type AccountState, type Labels } from './results.js';

/** A leg without these gets those of its transaction. */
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
  /** Move what the source has above its floor, at most `amount`. If that is nothing, the leg succeeds as a row of the kind 'empty'. */
  upTo?: boolean;
  /** With `upTo`, take only the balance above 0, even if the floor is lower. */
  sweep?: boolean;
  /** Skip the floor, the ceiling and a freeze, as for a chargeback. It needs the role of a manager. */
  force?: boolean;
}

export interface Settings<Value = string> {
  /** The lowest balance that a debit may leave, at first 0. An external account, through which money enters and leaves, has `NO_FLOOR`. */
  floor?: bigint;
  /** The highest balance that a credit may leave, at first `NO_CEILING`. */
  ceiling?: bigint;
  state?: AccountState;
  /** At most 16 pairs and 512 bytes. They stay in the history forever. */
  labels?: Labels<Value>;
}

export interface OpenFields extends Settings, Notes {
  /** It never changes. Without it the account has the default currency. */
  currency?: string;
  /** If the account exists with this currency, succeed and change none of its settings. */
  existOk?: boolean;
}

/** What is left out stays as it is. The value `null` or '' removes a label. */
export interface UpdateFields extends Settings<string | null>, Notes {}

/** The limits are included. What is available is the balance above the floor. */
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

/** One step of a transaction. */
export type Leg =
  | Readonly<{ kind: 'transfer' } & TransferFields>
  | Readonly<{ kind: 'open'; account: string } & OpenFields>
  | Readonly<{ kind: 'update'; account: string } & UpdateFields>
  | Readonly<{ kind: 'check'; account: string } & CheckFields>
  | Readonly<{ kind: 'currency'; currency: string } & CurrencyFields>;

type Rule = (name: string, value: unknown) => unknown;

const NOTES = { memo: check.text, reference: check.text, valueDate: check.day };
const SETTINGS = { floor: check.money, ceiling: check.money, state: check.oneOf(ACCOUNT_STATES) };
const RULES: Readonly<Record<Leg['kind'], Readonly<Record<string, Rule>>>> = {
  transfer: {
    from: check.text, to: check.text, amount: check.money, currency: check.text, reverses: check.text,
    upTo: check.flag, sweep: check.flag, force: check.flag,
  },
  open: { account: check.text, ...SETTINGS, labels: check.labels, currency: check.text, existOk: check.flag },
  update: { account: check.text, ...SETTINGS, labels: (name, value) => check.labels(name, value, true) },
  check: { account: check.text, balanceMin: check.money, balanceMax: check.money, availableMin: check.money, availableMax: check.money },
  currency: { currency: check.text, exponent: (name, value) => check.whole(name, value, 0, 9), isDefault: check.flag },
};
const REQUIRED: Readonly<Record<Leg['kind'], readonly string[]>> = {
  transfer: ['from', 'to', 'amount'], open: ['account'], update: ['account'], check: ['account'], currency: ['currency', 'exponent'],
};
const kindOf = check.oneOf(Object.keys(RULES) as Leg['kind'][]);

/** Make the legs for `submit`. These functions send nothing, and throw a `TypeError` or `RangeError` for a wrong argument. */
export const legs = {
  /** Move money between two accounts. */
  transfer: (fields: TransferFields): Leg => make('transfer', fields, {}),
  /** Open an account with the balance 0. */
  open: (account: string, fields: OpenFields = {}): Leg => make('open', fields, { account }),
  /** Change the settings that are named. */
  update: (account: string, fields: UpdateFields): Leg => make('update', fields, { account }),
  /** Refuse the transaction unless the account meets these conditions, after the legs before this one. */
  check: (account: string, fields: CheckFields): Leg => make('check', fields, { account }),
  /** Add a currency. Its code has 2 to 12 capital letters and digits. If the bank has exactly this one, nothing changes. */
  currency: (currency: string, fields: CurrencyFields): Leg => make('currency', fields, { currency }),
};

function make(kind: Leg['kind'], fields: object, named: object): Leg {
  return checkLeg({ ...check.object('the fields of a leg', fields), ...named, kind } as Leg);
}

/** Returns a checked copy. Only notes may be `undefined`: elsewhere money depends on the field. */
export function checkLeg(leg: Leg): Leg {
  const { kind: given, ...fields } = check.object('a leg', leg);
  const kind = kindOf('kind', given);
  const rules: Readonly<Record<string, Rule>> = { ...RULES[kind], ...NOTES };
  const checked: Record<string, unknown> = { kind };
  for (const name of new Set([...REQUIRED[kind], ...Object.keys(fields)])) {
    if (!Object.hasOwn(rules, name)) throw new TypeError(`a leg '${kind}' cannot have a field "${name}". It can have: ${Object.keys(rules).join(', ')}`);
    const value = (fields as Record<string, unknown>)[name];
    if (value !== undefined || !Object.hasOwn(NOTES, name)) checked[name] = rules[name]!(name, value);
  }
  return checked as Leg;
}

/** A checked leg as the request has it. */
export function toMessage(leg: Leg): MessageInitShape<typeof LegSchema> {
  const { kind, memo = '', reference = '', valueDate = '', ...fields } = leg;
  const { from: source, to: target, labels: accountLabels, ...same } = fields as Partial<TransferFields & Settings>;
  const value = kind === 'transfer' ? { ...same, source, target } : { ...same, accountLabels };
  return { memo, reference, valueDate, kind: { case: kind, value } } as MessageInitShape<typeof LegSchema>;
}
