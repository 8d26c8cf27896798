/**
 * Add to a refusal what the ledger does not record.
 *
 * That is which account or velocity limit stood in the way, how much the targets of a waterfall would have taken, and how far a source was
 * below its floor. The client reads the accounts for that. If a read fails, the error stays as it is.
 */

import type { Caller } from './calls.js';
import type { BankError } from './errors.js';
import type { AccountState } from './legs.js';
import type { CallOptions } from './options.js';
import { ACCOUNTS_READ_MAX, PastAccounts, type ReadAccount } from './past_accounts.js';
import { asPlainPayment, chainOf, limitCause, limitMetadata, refusalOf, refusedRows, restated, withNote } from './refusals.js';
import { NO_CEILING, type Transfer } from './results.js';
import { sum } from './transactions.js';
import { canGive, hadBegun } from './velocity.js';

/** The key of an inner option: the accounts that have velocity limits, if they are known. That saves reads after a refusal. */
export const LIMITED = Symbol('limited');
export type Hinted = CallOptions & { readonly [LIMITED]?: ReadonlySet<string> };

/** The error to throw for a refused write. Its class and its reason stay. `left` has the time that the call has left. */
export async function explained(caller: Caller, error: BankError, left: Hinted): Promise<BankError> {
  const refused = refusedRows(error);
  if (refused === undefined) return error;
  const chain = chainOf(refused.row, refused.legs);
  const past = new PastAccounts(caller, refused.row, refused.legs.filter(({ leg }) => leg < chain[0]!.leg), left);
  return improved(error, past, chain, left[LIMITED]).catch(() => error);
}

async function improved(error: BankError, past: PastAccounts, chain: readonly Transfer[], limited?: ReadonlySet<string>): Promise<BankError> {
  const { reason, upTo, continues, available } = past.row;
  const isWaterfall = chain[0]!.toCeiling;
  if (reason === 'VELOCITY_EXCEEDED') return isWaterfall && !upTo ? withUseBefore(error, past, chain) : error;
  if (reason !== 'INSUFFICIENT_FUNDS') return withAccount(error, past);
  if (continues && !isWaterfall) {
    const named = await withLimit(error, past, chain.filter(({ from }) => limited?.has(from) ?? true));
    return withOverdraftOfLast(named, past, chain).catch(() => named);
  }
  const exact = chain.at(-1)!.toCeiling ? await withNeeded(error, past, chain) : error;
  return available === 0n ? withOverdraft(exact, past) : exact;
}

/** Say which of the two accounts was closed or frozen. */
async function withAccount(error: BankError, past: PastAccounts): Promise<BankError> {
  const { row } = past;
  // The ledger skips a closed account among several sources of a payment, so that account is not the cause.
  const mayBeInChain = row.continues || (row.upTo && !row.sweep && row.leg < row.legs);
  const mayBeClosed = mayBeInChain ? [row.to] : [row.to, row.from];
  const suspects: Record<string, [account: string, states: AccountState[], words: string][]> = {
    ACCOUNT_CLOSED: mayBeClosed.map((account) => [account, ['closed'], 'was closed']),
    ACCOUNT_FROZEN: [[row.from, ['frozen', 'no-debits'], 'allowed no debits'], [row.to, ['frozen', 'no-credits'], 'allowed no credits']],
  };
  for (const [account, states, words] of suspects[error.reason] ?? []) {
    const found = await past.unchanged(account);
    if (found && states.includes(found.state)) return restated(error, { cause: `${account} ${words}` }, { account });
  }
  return error;
}

/**
 * Name a velocity limit that keeps a source from giving what its funds and its cap allow. That may be the last source, because a lack of money
 * hides its limit. The balance and the use of the limit may have changed since the refusal, so the note does not call it the cause.
 */
async function withLimit(error: BankError, past: PastAccounts, legs: readonly Transfer[]): Promise<BankError> {
  for (const [from, cap] of capsBySource(legs).slice(0, ACCOUNTS_READ_MAX)) {
    const found = await past.unchanged(from);
    const use = found && canGive(least(cap, found.available), found.velocity.filter((one) => hadBegun(one, past.row.time))).limitedBy;
    if (use !== undefined) {
      const payment = asPlainPayment({ ...past.row, from }, past.row.asked);
      const note = `when the client looked afterwards, a velocity limit held money back: ${limitCause(payment, use)}`;
      return withNote(error, note, limitMetadata(payment, use));
    }
  }
  return error;
}

/** Say what the targets would have taken. The row has only the amount that was offered to them. */
async function withNeeded(error: BankError, past: PastAccounts, waterfall: readonly Transfer[]): Promise<BankError> {
  const parts = await partsOf(past, waterfall);
  return parts ? asOnePayment(past, asPlainPayment(past.row, sum(parts))) : error;
}

/** Say what was used of a limit before the waterfall. The row also counts the waterfall's own earlier legs. */
async function withUseBefore(error: BankError, past: PastAccounts, waterfall: readonly Transfer[]): Promise<BankError> {
  const { row } = past;
  const use = row.exceeded;
  const parts = use && (await partsOf(past, waterfall));
  if (!use || !parts) return error;
  const counted = parts.filter(({ amount, to }) => amount > 0n && (use.limit.direction === 'out' || to === row.to));
  const earlier = counted.filter(({ leg }) => leg < row.leg);
  const exceeded = { ...use, amount: use.amount - sum(earlier), count: use.count - BigInt(earlier.length) };
  return asOnePayment(past, asPlainPayment({ ...row, exceeded }, sum(counted)));
}

/** Build the error again, as if `payment` had been sent in place of the refused waterfall. */
function asOnePayment(past: PastAccounts, payment: Transfer): BankError {
  return refusalOf(payment, [...past.earlier, payment]);
}

/** Add to the shortfall how far the source was below its floor. The row says only that nothing was available. */
async function withOverdraft(error: BankError, past: PastAccounts): Promise<BankError> {
  const source = shortfallOf(error) > 0n ? await past.unchanged(past.row.from) : undefined;
  const funds = source && (await fundsOf(past, source));
  return funds === undefined ? error : withFunds(error, past.row.from, funds);
}

/** Like `withOverdraft`, for the last of several sources that would give the missing money if it had it. */
async function withOverdraftOfLast(error: BankError, past: PastAccounts, chain: readonly Transfer[]): Promise<BankError> {
  const missing = shortfallOf(error);
  if (missing === 0n) return error;
  const { time } = past.row;
  for (const [from, cap] of capsBySource(chain).reverse().slice(0, ACCOUNTS_READ_MAX)) {
    const source = await past.unchanged(from);
    if (source === undefined) return error;
    if (source.state === 'closed' || (source.spendUntil && source.spendUntil <= time)) continue;
    const funds = await fundsOf(past, source);
    if (funds === undefined) return error;
    const allowed = canGive(cap, source.velocity.filter((one) => hadBegun(one, time))).amount ?? cap;
    if ((funds > 0n ? funds : 0n) + missing <= allowed) return withFunds(error, from, funds);
  }
  return error;
}

/** What a source had above its floor and its holds, which may be negative, or `undefined` if that is not known. */
async function fundsOf(past: PastAccounts, source: ReadAccount): Promise<bigint | undefined> {
  const balanceMin = source.floor + source.held;
  // An account that is simply empty is the usual case, and not worth a second read.
  const balance = source.balance === balanceMin ? balanceMin : await past.balanceThen(source);
  return balance === undefined ? undefined : balance - balanceMin;
}

function withFunds(error: BankError, from: string, funds: bigint): BankError {
  if (funds >= 0n) return error;
  const facts = { overdrawn: from, below_floor: String(-funds), shortfall: String(shortfallOf(error) - funds) };
  return withNote(error, `${from} was ${-funds} below its floor, so it needed ${facts.shortfall} more`, facts);
}

function shortfallOf(error: BankError): bigint {
  return BigInt(error.metadata['shortfall'] ?? 0);
}

function capsBySource(legs: readonly Transfer[]): [from: string, cap: bigint][] {
  const caps = new Map<string, bigint>();
  for (const leg of legs) caps.set(leg.from, (caps.get(leg.from) ?? 0n) + least(leg.asked, leg.atMost));
  return [...caps];
}

/** The legs with the amounts that they would have paid from a source without bounds, or `undefined` if those are not known. */
async function partsOf(past: PastAccounts, waterfall: readonly Transfer[]): Promise<Transfer[] | undefined> {
  const parts: Transfer[] = [];
  const rooms = new Map<string, bigint>();
  let open = waterfall[0]!.asked;
  for (const leg of waterfall) {
    let amount = least(open, leg.atMost);
    if (amount > 0n && leg.toCeiling) {
      const room = rooms.get(leg.to) ?? (rooms.size < ACCOUNTS_READ_MAX ? await roomOf(past, leg.to) : undefined);
      if (room === undefined) return undefined;
      amount = least(amount, room);
      rooms.set(leg.to, room - amount);
    }
    parts.push({ ...leg, amount });
    open -= amount;
  }
  return parts;
}

/** What a target could take at the refusal, or `undefined` if that is not known. */
async function roomOf(past: PastAccounts, id: string): Promise<bigint | undefined> {
  const target = await past.unchanged(id);
  if (target === undefined) return undefined;
  if (target.state === 'closed') return 0n;
  if (target.ceiling === NO_CEILING) return NO_CEILING;
  const balance = await past.balanceThen(target);
  if (balance === undefined) return undefined;
  const room = target.ceiling - balance - target.incoming;
  return room > 0n ? room : 0n;
}

function least(amount: bigint, bound: bigint | undefined): bigint {
  return bound !== undefined && bound < amount ? bound : amount;
}
