/**
 * Work out the legs that settle a reservation with `beyondHold`.
 *
 * The holds end with ordinary captures and releases, and transfers from the same sources pay the excess. The ledger's own `beyondHold` is not used,
 * because it would pay again for a reservation that was settled a moment ago. An ordinary capture is refused then, and the whole transaction with it.
 *
 * A hold that has expired gets no leg. Nobody can capture or release it any more, so that read cannot become stale.
 */

import { setTimeout } from 'node:timers/promises';
import type { Hold } from './holds.js';
import { legs, type Leg } from './legs.js';
import { NO_CEILING, type Account, type Transfer } from './results.js';
import { endingLeg, placedHolds } from './spending.js';
import type { Transaction, TransactionRequest } from './transactions.js';
import { canGive } from './velocity.js';

const EXPIRY_POLL_MS = 50; // The leader records an expiry a moment after the hold is due.
const OUTBOX_LABEL = 'bankd.outbox';
const LABELS_MAX = 16;
const LABELS_BYTES_MAX = 512;

type Texts = Pick<TransactionRequest, 'memo' | 'labels'>;

/** What each source may still give. `undefined`: it has no cap. */
type Caps = readonly (bigint | undefined)[];

/** Linearizable reads, which reject when the time of the call is up. */
export interface Reads {
  hold(id: string): Promise<Hold>;
  account(id: string): Promise<Account>;
}

/** A call of `settle` with `beyondHold`. */
export class Charge {
  readonly #holds: ReturnType<typeof placedHolds>;
  /** The reservation's row for each source, even if that source had nothing to reserve. */
  readonly #sources: readonly Transfer[];
  readonly #reservation: Transaction;
  readonly #amount: bigint;
  readonly #force: boolean;
  readonly #payment: { to: string; currency: string; reference: string };

  constructor(reservation: Transaction, amount: bigint, force: boolean, hasReference: boolean) {
    this.#holds = placedHolds(reservation);
    this.#sources = reservation.legs.filter(({ kind }) => kind === 'hold');
    this.#reservation = reservation;
    this.#amount = amount;
    this.#force = force;
    const { to, currency } = this.#holds[0]!;
    // A capture belongs to the order of its hold. A transfer names no hold, so it needs the reference itself.
    const { reference } = this.#sources[0]!; // `legs.reserve` puts its reference on the legs.
    const shared = this.#sources.every((row) => row.reference === reference) ? reference : '';
    this.#payment = { to, currency, reference: hasReference ? '' : reservation.reference || shared };
  }

  /**
   * A charge after the expiry has no capture that names a hold. So it takes the reservation's memo and labels, or a search and an undo of the order
   * would miss it. The call's own texts come first, also if there is no room for all labels.
   */
  inheritedTexts(steps: readonly Leg[], given: Texts): Texts {
    const kinds = new Set(steps.map(({ kind }) => kind));
    if (kinds.has('capture') || !kinds.has('transfer')) return {};
    const { [OUTBOX_LABEL]: _, ...inherited } = this.#reservation.labels;
    const labels = { ...inherited, ...given.labels };
    const pairs = Object.entries(labels);
    const fits = pairs.length <= LABELS_MAX && Buffer.byteLength(pairs.flat().join('')) <= LABELS_BYTES_MAX;
    return { memo: given.memo || this.#reservation.memo, ...(fits ? { labels } : {}) };
  }

  async legs(read: Reads): Promise<Leg[]> {
    const steps: Leg[] = [];
    const caps: (bigint | undefined)[] = [];
    let excess = this.#amount;
    for (const { txId, held, atMost } of this.#sources) {
      const hold = held ? await readUnlessDue(read, txId) : undefined;
      let part = 0n;
      if (hold !== undefined && hold.state !== 'expired') {
        // A hold that was captured or released gets a leg, too, so that the ledger refuses the charge.
        part = least(excess, hold.held || hold.amount);
        steps.push(endingLeg(hold, part, this.#force));
      }
      excess -= part;
      const given = part + (hold?.captured ?? 0n);
      caps.push(atMost === undefined ? undefined : atMost - least(atMost, given));
    }
    if (excess > 0n) return [...steps, ...(this.#force ? await this.#forced(excess, caps, read) : this.#chain(excess, caps))];
    // If an expired reservation is settled with the amount 0, a check records the id.
    return steps.length > 0 ? steps : [legs.check(this.#sources[0]!.from, { balanceMax: NO_CEILING })];
  }

  /** The legs that repeat `sent`, or none unless it charges this reservation with this amount. */
  recordedLegs(sent: Transaction): Leg[] {
    const ending = sent.legs.filter(({ hold }) => hold !== '');
    const others = sent.legs.filter(({ hold }) => hold === '');
    const excess = this.#amount - total(ending);
    const steps: Leg[] = [];
    for (const row of ending) {
      const hold = this.#holds.find(({ id }) => id === row.hold);
      if (hold === undefined) return [];
      steps.push(endingLeg(hold, row.amount, this.#force));
    }
    if (excess <= 0n) return excess === 0n && others.length === 0 ? steps : [];
    const copies = others.some(({ force }) => force) ? this.#copyForced(others, excess) : this.#copyChain(others, excess);
    return copies.length > 0 ? [...steps, ...copies] : [];
  }

  #chain(excess: bigint, caps: Caps): Leg[] {
    const from = this.#sources.map(({ from: account }, at) => {
      const atMost = caps[at];
      return atMost === undefined ? account : { account, atMost };
    });
    return legs.spend({ ...this.#payment, from, amount: excess });
  }

  /** Take what the earlier sources have, and force the rest on the last source. */
  async #forced(excess: bigint, caps: Caps, read: Reads): Promise<Leg[]> {
    const steps: Leg[] = [];
    const taken = new Map<string, bigint>();
    let rest = excess;
    for (const [at, { from }] of this.#sources.slice(0, -1).entries()) {
      const { state, available, velocity } = await read.account(from);
      const before = taken.get(from) ?? 0n;
      const funds = state === 'closed' ? 0n : (canGive(available, velocity).amount ?? NO_CEILING);
      const share = least(least(rest, funds - before), caps[at] ?? rest);
      if (share <= 0n) continue;
      steps.push(hasAvailable(from, share), this.#forcedTransfer(from, share));
      taken.set(from, before + share);
      rest -= share;
    }
    if (rest > (caps.at(-1) ?? rest)) return this.#chain(excess, caps); // `force` lifts no cap. The ledger records how much is missing.
    return rest > 0n ? [...steps, this.#forcedTransfer(this.#sources.at(-1)!.from, rest)] : steps;
  }

  #copyChain(rows: readonly Transfer[], excess: bigint): Leg[] {
    if (rows.length !== this.#sources.length || (this.#force && this.#sources.at(-1)!.atMost === undefined)) return [];
    return this.#chain(excess, rows.map(({ atMost }) => atMost));
  }

  #copyForced(rows: readonly Transfer[], excess: bigint): Leg[] {
    const sources = new Set(this.#sources.map(({ from }) => from));
    const isOurs = ({ from, kind, amount, settings }: Transfer) => sources.has(from) && (kind === 'transfer' ? amount > 0n : settings.availableMin !== undefined);
    if (!this.#force || total(rows) !== excess || !rows.every(isOurs)) return [];
    return rows.map(({ from, kind, amount, settings }) => (kind === 'transfer' ? this.#forcedTransfer(from, amount) : hasAvailable(from, settings.availableMin!)));
  }

  #forcedTransfer(from: string, amount: bigint): Leg {
    return legs.transfer({ ...this.#payment, from, amount, force: true });
  }
}

/** A hold is due by the clock of one node. Until its expiry is recorded, another settlement may still capture it. */
async function readUnlessDue(read: Reads, id: string): Promise<Hold> {
  for (;;) {
    const hold = await read.hold(id);
    if (hold.state !== 'due') return hold;
    await setTimeout(EXPIRY_POLL_MS);
  }
}

/** Without this check, a payment since the read would put another source than the last one into debt. */
function hasAvailable(source: string, share: bigint): Leg {
  return legs.check(source, { availableMin: share });
}

function least(a: bigint, b: bigint): bigint {
  return a < b ? a : b;
}

function total(rows: readonly Transfer[]): bigint {
  return rows.reduce((sum, { amount }) => sum + amount, 0n);
}
