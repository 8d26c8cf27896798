/** Connections to the gateways, and single tries of calls on them. */

import { fromBinary, toBinary, type DescMessage, type DescMethodUnary, type MessageShape } from '@bufbuild/protobuf';
import { Client, connectivityState, Metadata, status, type ServiceError } from '@grpc/grpc-js';
import { Failure, readFailure } from './errors.js';
import { isLoopback } from './options.js';
import { secure, type Tls } from './tls.js';

export interface Limits {
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

const CHANNEL_OPTIONS = {
  'grpc.keepalive_time_ms': 30_000, // finds connections that a firewall forgot
  'grpc.keepalive_timeout_ms': 5_000,
  'grpc.initial_reconnect_backoff_ms': 100, // the default goes up to 2 minutes: too long after a restart
  'grpc.max_reconnect_backoff_ms': 1_000,
  'grpc.dns_min_time_between_resolutions_ms': 1_000, // the default is 30 s: too long after a gateway moved
  'grpc.service_config_disable_resolution': 1, // no look-ups of TXT records
};
// Any answer will do: it is asked because asking it moves no money.
const HEALTH_CHECK = '/grpc.health.v1.Health/Check';
const EMPTY = Buffer.alloc(0);

/** A question that opens the connection, for all calls that began without one. */
interface Attempt {
  readonly answer: Promise<Buffer | ServiceError>;
  /** It ends with the last call that waits for it. */
  readonly abort: AbortController;
  waiting: number;
}

/** One gateway, with a connection of its own that gRPC opens when it is needed. */
export class Gateway {
  readonly #client: Client;
  #attempt: Attempt | undefined;

  constructor(
    readonly address: string,
    tls: Tls,
  ) {
    // gRPC would use a proxy for this machine too, and a token may go there in plain text.
    const proxy = { 'grpc.enable_http_proxy': isLoopback(address) ? 0 : 1 };
    const [credentials, serverName] = secure(address, tls);
    this.#client = new Client(`dns:${address}`, credentials, { ...CHANNEL_OPTIONS, ...proxy, ...serverName });
  }

  close(): void {
    this.#client.close();
  }

  /** Send a request once. */
  async call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageShape<I>,
    metadata: Metadata,
    limits: Limits,
  ): Promise<MessageShape<O> | Failure> {
    const began = performance.now();
    const failure = await this.#connect(limits);
    if (failure !== undefined) return failure;
    const answer = await this.#send(`/${method.parent.typeName}/${method.name}`, Buffer.from(toBinary(method.input, request)), metadata, {
      timeoutMs: limits.timeoutMs - (performance.now() - began),
      signal: limits.signal,
    });
    try {
      return answer instanceof Error ? readFailure(answer) : fromBinary(method.output, answer);
    } catch (error) {
      const message = `${this.address}: the answer cannot be read`;
      return new Failure({ code: 'INTERNAL', reason: 'ANSWER_UNREADABLE', message, retryable: false, metadata: {} }, true, error);
    }
  }

  /**
   * Returns why there is no connection. When a call fails, gRPC does not say whether it was sent. So a write begins only
   * after the connection is there: if none can be made, the write certainly had no effect.
   */
  async #connect(limits: Limits): Promise<Failure | undefined> {
    if (this.#isConnected()) return undefined;
    const answer = await this.#ask(limits);
    if (!(answer instanceof Error)) return undefined;
    // These are our own: the call was aborted, or its time is over. Nothing may be sent after them.
    const over = answer.code === status.CANCELLED || answer.code === status.DEADLINE_EXCEEDED;
    if (!over && this.#isConnected()) return undefined;
    const message = `${this.address}: ${answer.details || answer.message}`;
    return new Failure({ code: 'UNAVAILABLE', reason: 'NO_ENDPOINT', message, retryable: true, metadata: {} }, false, answer);
  }

  async #ask(limits: Limits): Promise<Buffer | ServiceError> {
    const attempt = (this.#attempt ??= this.#begin());
    attempt.waiting++;
    const answer = await within(attempt.answer, limits);
    attempt.waiting--;
    if (attempt.waiting === 0) {
      attempt.abort.abort();
      if (this.#attempt === attempt) this.#attempt = undefined;
    }
    return answer;
  }

  #begin(): Attempt {
    const abort = new AbortController();
    const answer = this.#send(HEALTH_CHECK, EMPTY, new Metadata(), { timeoutMs: Infinity, signal: abort.signal });
    return { answer, abort, waiting: 0 };
  }

  #isConnected(): boolean {
    return this.#client.getChannel().getConnectivityState(false) === connectivityState.READY;
  }

  #send(path: string, body: Buffer, metadata: Metadata, { timeoutMs, signal }: Limits): Promise<Buffer | ServiceError> {
    return new Promise((resolve) => {
      const cancel = () => call.cancel();
      const call = this.#client.makeUnaryRequest(path, asIs, asIs, body, metadata, { deadline: Date.now() + timeoutMs }, (error, answer) => {
        signal?.removeEventListener('abort', cancel);
        resolve(error ?? answer ?? EMPTY);
      });
      signal?.addEventListener('abort', cancel);
    });
  }
}

/** The answer, or an error as gRPC has it if the caller's time is over before, or the caller gives up. */
function within(answer: Promise<Buffer | ServiceError>, { timeoutMs, signal }: Limits): Promise<Buffer | ServiceError> {
  return new Promise((resolve) => {
    const end = (result: Buffer | ServiceError) => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', cancel);
      resolve(result);
    };
    const fail = (code: status, details: string) => end(Object.assign(new Error(details), { code, details, metadata: new Metadata() }));
    const cancel = () => fail(status.CANCELLED, 'the call was aborted');
    const timer = setTimeout(() => fail(status.DEADLINE_EXCEEDED, 'no connection in time'), timeoutMs);
    signal?.addEventListener('abort', cancel);
    void answer.then(end);
  });
}

function asIs(bytes: Buffer): Buffer {
  return bytes;
}

/** Calls go to one gateway, drawn at first, until it fails; then to the next. */
export class Gateways {
  readonly count: number;
  readonly #gateways: readonly Gateway[];
  #current: number;

  constructor(addresses: readonly string[], tls: Tls) {
    this.#gateways = addresses.map((address) => new Gateway(address, tls));
    this.count = addresses.length;
    this.#current = Math.floor(Math.random() * this.count);
  }

  get current(): Gateway {
    return this.#gateways[this.#current]!;
  }

  /** `gateway` failed. Many calls may report the same one, which moves on only once. */
  leave(gateway: Gateway): void {
    if (gateway === this.current) this.#current = (this.#current + 1) % this.count;
  }

  close(): void {
    for (const gateway of this.#gateways) gateway.close();
  }
}
