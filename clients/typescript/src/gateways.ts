/** Connections to the gateways, and single tries of calls on them. */

import { fromBinary, toBinary, type DescMessage, type DescMethodUnary, type MessageShape } from '@bufbuild/protobuf';
import { Client, connectivityState, Metadata, status, type ServiceError } from '@grpc/grpc-js';
import { Failure, readFailure } from './errors.js';
import { isLoopback } from './options.js';
import { SilenceWatch, type OutageLog } from './outages.js';
import { onAbort } from './signals.js';
import { Sockets } from './sockets.js';
import { NO_BANK, UNNAMED, type Shown } from './survey.js';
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
  'grpc.use_local_subchannel_pool': 1, // a channel destroys its sockets, and its successor must not get a silent connection again
  // Each new channel tries the addresses of a name in another order.
  'grpc.service_config': JSON.stringify({ loadBalancingConfig: [{ pick_first: { shuffleAddressList: true } }] }),
};
// Asking it moves no money and needs no token. Its answer names the server's bank (docs/internals/protocol.md).
const HEALTH_CHECK = '/grpc.health.v1.Health/Check';
const IDENTITY_KEY = 'bankd-identity';
const SERVING = Buffer.from([0x08, 0x01]); // a HealthCheckResponse with that status
const EMPTY = Buffer.alloc(0);
const OLD_CONNECTION_MS = 2000;
const SILENT = 'the server did not answer';

/** A question that opens the connection, for all calls that began without one. */
interface Attempt {
  readonly answer: Promise<Shown | ServiceError>;
  /** It ends with the last call that waits for it. */
  readonly abort: AbortController;
  waiting: number;
}

/** One gateway, with a connection of its own that gRPC opens when it is needed. */
export class Gateway {
  readonly #newClient: () => Client;
  #client: Client;
  #sockets: Sockets;
  #attempt: Attempt | undefined;
  /** What the server has shown on the present connection, unless it must be asked again. */
  #shown: Shown | undefined;
  /** For each request that waits for its response, a function that ends it with an error. */
  readonly #waiting = new Set<(error: ServiceError) => void>();
  readonly #silence: SilenceWatch;
  #wasSilent = false;

  constructor(
    readonly address: string,
    tls: Tls,
    onSilent: (gateway: Gateway) => void,
    private readonly isOnly: boolean,
  ) {
    // gRPC would use a proxy for this machine too, and a token may go there in plain text.
    const proxy = { 'grpc.enable_http_proxy': isLoopback(address) ? 0 : 1 };
    const [credentials, serverName] = secure(address, tls);
    this.#newClient = () => new Client(`dns:${address}`, credentials, { ...CHANNEL_OPTIONS, ...proxy, ...serverName });
    this.#client = this.#newClient();
    this.#sockets = new Sockets(address);
    this.#silence = new SilenceWatch(
      () => this.#ping(),
      () => {
        this.#replaceConnection();
        onSilent(this);
      },
    );
  }

  close(): void {
    this.#disconnect('the client is closed');
  }

  /** Returns false if it was silent, and has not accepted a connection since. Asking starts one in the background. */
  seemsAlive(): boolean {
    return !this.#wasSilent || this.#sockets.track(() => this.#client.getChannel().getConnectivityState(true)) === connectivityState.READY;
  }

  #ping(): void {
    void this.#send(HEALTH_CHECK, EMPTY, new Metadata(), { timeoutMs: Infinity, signal: undefined });
  }

  /** A new channel tries all addresses of the name. */
  #replaceConnection(): void {
    this.#disconnect(SILENT);
    this.#client = this.#newClient();
    this.#sockets = new Sockets(this.address);
    this.#wasSilent = true;
  }

  /** The name or the balancer may also lead to servers that are not cut off from the leader. */
  #dialAgain(): void {
    // Calls under way may finish on the old connection. But nothing watches it for silence, so they are soon tried again.
    const left = [...this.#waiting];
    setTimeout(() => {
      for (const fail of left) if (this.#waiting.delete(fail)) fail(serviceError(status.UNAVAILABLE, SILENT));
      if (this.#waiting.size === 0) this.#silence.stop();
    }, OLD_CONNECTION_MS).unref();
    this.#shown = undefined;
    this.#client.close();
    this.#client = this.#newClient();
  }

  #disconnect(why: string): void {
    this.#shown = undefined;
    this.#silence.stop();
    for (const fail of this.#waiting) fail(serviceError(status.UNAVAILABLE, why));
    this.#waiting.clear();
    this.#client.close();
    this.#sockets.destroy();
  }

  /** Send a request once, after `greet`. */
  async call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageShape<I>,
    metadata: Metadata,
    limits: Limits,
  ): Promise<MessageShape<O> | Failure> {
    const client = this.#client;
    const answer = await this.#send(`/${method.parent.typeName}/${method.name}`, Buffer.from(toBinary(method.input, request)), metadata, limits);
    if (!(answer instanceof Error)) {
      this.#wasSilent = false;
      this.#silence.resetLimit();
    }
    try {
      if (!(answer instanceof Error)) return fromBinary(method.output, answer);
      const failure = readFailure(answer);
      if (this.isOnly && failure.refusal.reason === 'NO_LEADER' && client === this.#client) this.#dialAgain();
      return failure;
    } catch (error) {
      const message = `${this.address}: the answer cannot be read`;
      return new Failure({ code: 'INTERNAL', reason: 'ANSWER_UNREADABLE', message, retryable: false, metadata: {} }, true, error);
    }
  }

  /**
   * Connect, and return which bank the server has, or why there is no connection. When a call fails, gRPC does not say whether it was sent.
   * So a write begins only after the connection is there: if none can be made, the write certainly had no effect.
   */
  async greet(limits: Limits): Promise<Shown | Failure> {
    if (this.#shown !== undefined && this.#isConnected()) return this.#shown;
    const answer = await this.#ask(limits);
    if (!(answer instanceof Error)) return answer;
    const message = `${this.address}: ${answer.details || answer.message}`;
    return new Failure({ code: 'UNAVAILABLE', reason: 'NO_ENDPOINT', message, retryable: true, metadata: {} }, false, answer);
  }

  async #ask(limits: Limits): Promise<Shown | ServiceError> {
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
    return { answer: this.#checkHealth(abort.signal), abort, waiting: 0 };
  }

  async #checkHealth(signal: AbortSignal): Promise<Shown | ServiceError> {
    let identity = '';
    const readHeaders = (headers: Metadata) => (identity = String(headers.get(IDENTITY_KEY)[0] ?? ''));
    const answer = await this.#send(HEALTH_CHECK, EMPTY, new Metadata(), { timeoutMs: Infinity, signal }, readHeaders);
    const hasFailed = answer instanceof Error;
    if (hasFailed && (isGivenUp(answer) || !this.#isConnected())) return answer;
    const shown = readShown(this.address, identity, !hasFailed && answer.equals(SERVING));
    const mayChange = shown.bank === NO_BANK || (hasFailed && answer.code === status.UNAVAILABLE);
    if (!mayChange && this.#isConnected()) {
      this.#shown = shown;
      // gRPC reconnects by itself, and the next connection may lead to another server.
      this.#client.getChannel().watchConnectivityState(connectivityState.READY, Infinity, () => (this.#shown = undefined));
    }
    return shown;
  }

  #isConnected(): boolean {
    return this.#client.getChannel().getConnectivityState(false) === connectivityState.READY;
  }

  #send(path: string, body: Buffer, metadata: Metadata, { timeoutMs, signal }: Limits, onHeaders?: (headers: Metadata) => void): Promise<Buffer | ServiceError> {
    return new Promise((resolve) => {
      const cancel = () => call.cancel();
      const fail = (error: ServiceError) => {
        resolve(error);
        cancel();
      };
      const finish = (error: ServiceError | null, answer?: Buffer) => {
        unregister();
        if (this.#waiting.delete(fail) && !(error && isGivenUp(error))) this.#silence.heard(this.#waiting.size > 0);
        resolve(error ?? answer ?? EMPTY);
      };
      const deadline = Date.now() + timeoutMs;
      const call = this.#sockets.track(() => this.#client.makeUnaryRequest(path, asIs, asIs, body, metadata, { deadline }, finish));
      if (onHeaders !== undefined) call.once('metadata', onHeaders);
      this.#waiting.add(fail);
      this.#silence.expect();
      const unregister = onAbort(signal, cancel);
    });
  }
}

function readShown(address: string, identity: string, isServing: boolean): Shown {
  const [server, clusterId, number] = identity.split(' ');
  if (!server || !number) return { server: address, bank: UNNAMED, number: '', isServing };
  if (number === '0') return { server, bank: NO_BANK, number: '', isServing };
  return { server, bank: `bank number ${number}, cluster id ${clusterId}`, number, isServing };
}

/** The answer, or an error as gRPC has it if the caller's time is over before, or the caller gives up. */
function within(answer: Promise<Shown | ServiceError>, { timeoutMs, signal }: Limits): Promise<Shown | ServiceError> {
  return new Promise((resolve) => {
    const end = (result: Shown | ServiceError) => {
      clearTimeout(timer);
      unregister();
      resolve(result);
    };
    const fail = (code: status, details: string) => end(serviceError(code, details));
    const cancel = () => fail(status.CANCELLED, 'the call was aborted');
    const timer = setTimeout(() => fail(status.DEADLINE_EXCEEDED, 'no connection in time'), Math.max(timeoutMs, 0));
    const unregister = onAbort(signal, cancel);
    void answer.then(end);
  });
}

function serviceError(code: status, details: string): ServiceError {
  return Object.assign(new Error(details), { code, details, metadata: new Metadata() });
}

/** Returns whether the call was aborted, or its time is over. gRPC makes these errors without a word from the server. */
function isGivenUp({ code }: ServiceError): boolean {
  return code === status.CANCELLED || code === status.DEADLINE_EXCEEDED;
}

function asIs(bytes: Buffer): Buffer {
  return bytes;
}

/** Calls go to one gateway, drawn at first, until it fails; then to the next. */
export class Gateways {
  readonly count: number;
  readonly all: readonly Gateway[];
  #current: number;

  constructor(addresses: readonly string[], tls: Tls, outages: OutageLog) {
    const onSilent = (gateway: Gateway) => {
      if (gateway === this.current) outages.begin(`${gateway.address}: ${SILENT}`);
      this.leave(gateway);
    };
    this.all = addresses.map((address) => new Gateway(address, tls, onSilent, addresses.length === 1));
    this.count = addresses.length;
    this.#current = Math.floor(Math.random() * this.count);
  }

  get current(): Gateway {
    return this.all[this.#current]!;
  }

  /** Move to one of these addresses, unless the current gateway is among them. */
  useOneOf(addresses: readonly string[]): void {
    if (addresses.includes(this.current.address)) return;
    const drawn = addresses[Math.floor(Math.random() * addresses.length)];
    this.#current = this.all.findIndex(({ address }) => address === drawn);
  }

  /** `gateway` failed. Many calls may report the same one, which moves on only once. */
  leave(gateway: Gateway): void {
    if (gateway !== this.current) return;
    // During an election all gateways refuse calls. Going round must not lead back to the frozen leader.
    const following = this.all.map((_, step) => (this.#current + 1 + step) % this.count);
    this.#current = following.find((number) => this.all[number]!.seemsAlive()) ?? following[0]!;
  }

  close(): void {
    for (const gateway of this.all) gateway.close();
  }
}
