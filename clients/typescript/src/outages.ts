/** Notice that a server has fallen silent, and log the beginning and the end of an outage. */

import type { BankClientOptions } from './options.js';

const TICK_MS = 250; // Silence is counted in ticks, so a blocked event loop costs the server only one.
const PING_AFTER_TICKS = 3;
const SILENT_TICKS_FIRST = 8;
const SILENT_TICKS_MAX = 128;

/**
 * Counts for how long a server has owed a response. The count belongs to the connection, so it goes on when a call times out or is aborted.
 *
 * gRPC's keepalive cannot do this: proxies close a connection that sends its pings every second.
 */
export class SilenceWatch {
  readonly #ping: () => void;
  readonly #giveUp: () => void;
  #timer: NodeJS.Timeout | undefined;
  #isExpecting = false;
  #ticks = 0;
  #ticksMax = SILENT_TICKS_FIRST;

  constructor(ping: () => void, giveUp: () => void) {
    this.#ping = ping;
    this.#giveUp = giveUp;
  }

  /** Record that a request was sent. */
  expect(): void {
    this.#isExpecting = true;
    this.#timer ??= setInterval(() => this.#tick(), TICK_MS).unref();
  }

  /** Record a response of any kind. */
  heard(isExpectingMore: boolean): void {
    this.#isExpecting = isExpectingMore;
    this.#ticks = 0;
  }

  /** Return to the shortest limit, because a call has succeeded. */
  resetLimit(): void {
    this.#ticksMax = SILENT_TICKS_FIRST;
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
    this.heard(false);
  }

  #tick(): void {
    if (!this.#isExpecting) return this.stop();
    this.#ticks++;
    if (this.#ticks === PING_AFTER_TICKS) this.#ping();
    if (this.#ticks < this.#ticksMax) return;
    // A slow name server, or a large request on a slow link, looks like silence. With a fixed limit it would never get through.
    this.#ticksMax = Math.min(2 * this.#ticksMax, SILENT_TICKS_MAX);
    this.#giveUp();
  }
}

/** Logs each outage once, however many calls meet it. */
export class OutageLog {
  readonly #logger: BankClientOptions['logger'];
  #isOngoing = false;
  /** A server has said so, and no call that needs a leader was served since. */
  #lacksLeader = false;

  constructor(logger: BankClientOptions['logger']) {
    this.#logger = logger;
  }

  begin(why: string): void {
    if (!this.#isOngoing) this.#log('warn', `bank_unavailable why=${JSON.stringify(why)}`);
    this.#isOngoing = true;
  }

  refused(reason: string, needsLeader: boolean): void {
    this.#lacksLeader ||= needsLeader && (reason === 'NO_LEADER' || reason === 'NOT_LEADER');
  }

  /** Ends the outage. But a cluster without a leader still serves stale reads, so there they prove nothing. */
  served(address: string, needsLeader: boolean): void {
    if (this.#lacksLeader && !needsLeader) return;
    this.#lacksLeader = false;
    if (this.#isOngoing) this.#log('info', `bank_available node=${address}`);
    this.#isOngoing = false;
  }

  #log(level: 'warn' | 'info', message: string): void {
    try {
      this.#logger?.[level](message);
    } catch {
      // The error of a logger must not replace the result of a payment.
    }
  }
}
