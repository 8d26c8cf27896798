/** What a client and its calls are made with, checked. */

import { newId, shown, text, TOKEN, withFields, type Fields } from './arguments.js';
import type { Tls } from './tls.js';

export interface BankClientOptions {
  /** How long a call may take with all its tries, in milliseconds: 5000 without it. An election takes 1 to 2 seconds. */
  timeoutMs?: number | undefined;
  /** `true` for a gateway whose certificate the CAs of Node.js signed, or the CA of the cluster as PEM. */
  tls?: boolean | { ca: string | Buffer } | undefined;
  /** The token that `bankd token add` prints, or a function that returns the current one. White space around it is ignored. */
  token?: string | (() => string) | undefined;
  /**
   * A prefix of at most 64 bytes for every id that the client makes. Set it if the token allows only ids with this
   * prefix. Your own ids are sent as they are.
   */
  idPrefix?: string | undefined;
  /** Gets one warning when an outage begins, and one line when it ends. Pass `console`, or the logger of your program. */
  logger?: { warn(message: string): void; info(message: string): void } | undefined;
}

export interface CallOptions {
  /** Instead of the client's own. */
  timeoutMs?: number | undefined;
  /** Gives the call up. A write that was sent fails with an `OutcomeUnknownError`, other calls with the signal's reason. */
  signal?: AbortSignal | undefined;
}

export const CALL_FIELDS: Fields<CallOptions> = { timeoutMs: true, signal: true };
export const CLIENT_FIELDS: Fields<BankClientOptions> = { timeoutMs: true, tls: true, token: true, idPrefix: true, logger: true };
export const TIMEOUT_MS = 5000;
const TIMEOUT_MS_MAX = 2 ** 31 - 1; // of a timer in Node.js; a longer one would fire at once
const PORT = 50051;
const ID_PREFIX_BYTES_MAX = 64; // half of an id; the rest holds a UUID, and the number of a leg

/** Addresses as host:port, each once. Throws a TypeError. */
export function parseAddresses(addresses: string | readonly string[]): string[] {
  const texts = typeof addresses === 'string' ? addresses.split(',') : addresses;
  if (!Array.isArray(texts)) throw new TypeError(`the address of a gateway must be a string, such as "127.0.0.1:${PORT}", not ${shown(texts)}`);
  const parsed = [...new Set(texts.map((one) => parseAddress(text('an address', one).trim())))];
  if (parsed.length === 0) throw new TypeError('no address of a gateway was given');
  return parsed;
}

function parseAddress(text: string): string {
  if (TOKEN.test(text)) throw new TypeError('a token was given as the address of a gateway'); // its look-up would send it to a name server
  // A resolver takes such a number for an IPv4 address. A longer one may be the id of a container.
  if (/^\d{1,10}$/.test(text)) throw new TypeError(`"${text}" is not the address of a gateway: the host is missing, as in "127.0.0.1:${PORT}"`);
  const [, host, port = String(PORT)] = /^(\[[0-9a-f:.]+\]|[^\s:/[\]]+)(?::(\d{1,5}))?$/i.exec(text) ?? [];
  if (host === undefined || Number(port) < 1 || Number(port) > 65535) {
    throw new TypeError(`${shown(text)} is not the address of a gateway, such as "127.0.0.1:${PORT}"`);
  }
  return `${host}:${port}`;
}

export function parseTimeout(timeoutMs: number): number {
  if (typeof timeoutMs !== 'number' || !(timeoutMs > 0)) throw new TypeError(`timeoutMs must be a number above 0, not ${shown(timeoutMs)}`);
  return Math.min(timeoutMs, TIMEOUT_MS_MAX);
}

export function parseLogger(logger: BankClientOptions['logger']): BankClientOptions['logger'] {
  if (logger !== undefined && (typeof logger?.warn !== 'function' || typeof logger.info !== 'function')) {
    throw new TypeError('logger must have the methods warn and info, as console has');
  }
  return logger;
}

export function parseIdPrefix(value: unknown): string {
  const prefix = newId('idPrefix', value);
  if (Buffer.byteLength(prefix) > ID_PREFIX_BYTES_MAX || /\p{Cc}/u.test(prefix)) {
    throw new RangeError(`idPrefix must be at most ${ID_PREFIX_BYTES_MAX} bytes of UTF-8 without control characters, not ${shown(prefix)}`);
  }
  return prefix;
}

/** Anything else would fail when the call is under way already. */
export function parseSignal(signal: AbortSignal | undefined): AbortSignal | undefined {
  if (signal !== undefined && (typeof signal?.aborted !== 'boolean' || typeof signal.addEventListener !== 'function')) {
    throw new TypeError(`signal must be an AbortSignal, such as that of an AbortController, not ${shown(signal)}`);
  }
  return signal;
}

/**
 * Returns the token without the line end of its file. Throws a TypeError that, unlike gRPC's, does not show the token.
 */
export function parseToken(value: unknown): string {
  if (typeof value !== 'string') throw new TypeError(`the token must be a string, not ${typeof value}`);
  const token = value.trim();
  if (/[^ -~]/.test(token)) throw new TypeError('the token has a line break, or another character that is not printable ASCII');
  return token;
}

/** Throws a TypeError where a token would be readable on the network. */
export function parseCredentials(addresses: readonly string[], { tls = false, token }: BankClientOptions): Tls {
  if (token !== undefined && typeof token !== 'string' && typeof token !== 'function') {
    throw new TypeError(`token must be a string, or a function that returns one, not ${typeof token}`);
  }
  if (tls === true) return true;
  if (tls !== false) return parseCa(withFields('tls', tls, { ca: false }).ca);
  if (token !== undefined && !addresses.every(isLoopback)) {
    throw new TypeError('a token is sent only with TLS, or to this machine: give tls: { ca }, the CA of the cluster');
  }
  return false;
}

function parseCa(ca: string | Buffer): Buffer {
  const bytes = typeof ca === 'string' || Buffer.isBuffer(ca) ? Buffer.from(ca) : Buffer.alloc(0);
  if (!bytes.includes('-----BEGIN ')) throw new TypeError('tls.ca must be a certificate in PEM: what its file holds, not its name');
  return bytes;
}

export function isLoopback(address: string): boolean {
  return /^(localhost|127\.\d+\.\d+\.\d+|\[::1\]):\d+$/i.test(address);
}
