/**
 * Make a call until it has an answer or its time is over.
 *
 * A write keeps its id over all tries, so it takes effect at most once. Once a try may have taken effect, the call ends with an answer of
 * the ledger or with an `OutcomeUnknownError`, whatever else happens afterwards.
 */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { DescMessage, DescMethodUnary, MessageShape } from '@bufbuild/protobuf';
import { Metadata, status, type ServiceError } from '@grpc/grpc-js';
import { withFields } from './arguments.js';
import { Binding } from './binding.js';
import { Failure, outcomeUnknown, toError, type BankError, type Code } from './errors.js';
import { Gateways, type Gateway, type Limits } from './gateways.js';
import { CLIENT_FIELDS, parseAddresses, parseCredentials, parseIdPrefix, parseLogger, parseSignal, parseTimeout, parseToken, TIMEOUT_MS, type BankClientOptions, type CallOptions } from './options.js';
import { OutageLog } from './outages.js';
import { hasToken, refuseNewWrites } from './own_token.js';
import { ReadMode, type ReadOptions } from './pb/bankd/pb/bank_pb.js';
import { pause } from './signals.js';
import { Slots } from './slots.js';

/** The id of a write, under the name that it has in errors. */
export type WriteId = { readonly client_tx_id: string } | { readonly request_id: string };

const BEARER = 'Bearer ';
const DELAY_MS_FIRST = 20;
const DELAY_MS_MAX = 250;
const TRY_MS_MIN = 1000;
const WRITES_AT_ONCE_MAX = 500; // Reads take no slot, because a watch would keep its own for long.
// True whatever earlier tries did: the ledger's answer to this id, or a fault in the request itself.
const DEFINITE: ReadonlySet<Code> = new Set(['INVALID_ARGUMENT', 'ALREADY_EXISTS', 'NOT_FOUND']);

/** What a method of the client sends its requests with. */
export interface Caller {
  call<I extends DescMessage, O extends DescMessage>(method: DescMethodUnary<I, O>, request: MessageShape<I>, options: CallOptions, id?: WriteId): Promise<MessageShape<O>>;
}

/**
 * The key of an inner option: the caller of the method that makes this call as one of its steps. A refund sends its legs with the public
 * `submit`, which a subclass may override. Without this option, `close` would refuse that step as a new call.
 */
export const STEP_OF = Symbol('step of');
export type StepOptions = CallOptions & { readonly [STEP_OF]?: Caller };

/** For a method that begins after `close`. It still checks its arguments, and `transferMany` still has a result for each row. */
const CLOSED: Caller = {
  async call(_method, _request, { timeoutMs = TIMEOUT_MS, signal }) {
    parseTimeout(timeoutMs);
    parseSignal(signal);
    throw toError({ code: 'UNAVAILABLE', reason: 'CLIENT_CLOSED', message: 'the client is closed; nothing was sent', retryable: false, metadata: {} });
  },
};

/** The connections of one client, and its methods that are under way. */
export class Calls implements Caller {
  readonly #gateways: Gateways;
  readonly #binding: Binding;
  readonly #outages: OutageLog;
  /** Of a call, unless it has its own. */
  readonly timeoutMs: number;
  readonly idPrefix: string;
  readonly #token: BankClientOptions['token'];
  readonly #underWay = new Set<Promise<void>>();
  readonly #writeSlots = new Slots(WRITES_AT_ONCE_MAX);
  readonly #admitted: Caller = { call: (method, request, options, id) => this.#runInTurn(method, request, options, id) };
  #closed = false;

  constructor(addresses: string | readonly string[], given: BankClientOptions) {
    const parsed = parseAddresses(addresses);
    if (typeof given === 'string') throw new TypeError('options must be an object such as { token }, not a string');
    const options = withFields('options', given, CLIENT_FIELDS);
    this.timeoutMs = parseTimeout(options.timeoutMs ?? TIMEOUT_MS);
    this.idPrefix = parseIdPrefix(options.idPrefix ?? '');
    this.#token = options.token;
    this.#outages = new OutageLog(parseLogger(options.logger));
    this.#gateways = new Gateways(parsed, parseCredentials(parsed, options), this.#outages);
    this.#binding = new Binding(this.#gateways);
  }

  async close(): Promise<void> {
    this.#closed = true;
    if (this.#underWay.size > 0) {
      await Promise.all(this.#underWay);
      await nextTurn(); // The program gets the results first, because it may exit right after `close`.
    }
    this.#gateways.close();
  }

  /**
   * Run a method that makes several requests. It must send all of them with the `caller` that it gets, which works until the method ends, even
   * if `close` is called meanwhile. If `options` say that it is a step of such a method of this client, it works as long as that method.
   */
  async asOneCall<Result>(work: (caller: Caller) => Promise<Result>, options: StepOptions = {}): Promise<Result> {
    if (options[STEP_OF] === this.#admitted) return work(this.#admitted);
    if (this.#closed) return work(CLOSED);
    // The method counts before it begins, because it may call the program's token function or generator, which may call `close`.
    let finish!: () => void;
    const finished = new Promise<void>((resolve) => (finish = resolve));
    this.#underWay.add(finished);
    try {
      return await work(this.#admitted);
    } finally {
      this.#underWay.delete(finished);
      finish();
    }
  }

  /** Send the only request of a method. */
  call<I extends DescMessage, O extends DescMessage>(method: DescMethodUnary<I, O>, request: MessageShape<I>, options: CallOptions, id?: WriteId): Promise<MessageShape<O>> {
    return this.asOneCall((caller) => caller.call(method, request, options, id), options);
  }

  /** Run a call. A write first waits for a slot, within its time. */
  async #runInTurn<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageShape<I>,
    options: CallOptions,
    id: WriteId | undefined,
  ): Promise<MessageShape<O>> {
    if (id === undefined) return this.#run(method, request, options, id);
    let { timeoutMs = this.timeoutMs } = options;
    const { signal } = options;
    if (!this.#writeSlots.tryTake()) {
      const end = performance.now() + parseTimeout(timeoutMs);
      parseSignal(signal);
      if (!(await this.#writeSlots.wait({ timeoutMs, signal }))) {
        const message = `not sent, because ${WRITES_AT_ONCE_MAX} other writes of this client were under way for all its time (use transferMany or submitMany)`;
        throw signal?.aborted ? signal.reason : toError({ code: 'UNAVAILABLE', reason: 'NOT_SENT', message, retryable: true, metadata: id });
      }
      timeoutMs = Math.max(end - performance.now(), 1);
    }
    try {
      return await this.#run(method, request, { timeoutMs, signal }, id);
    } finally {
      this.#writeSlots.giveBack();
    }
  }

  async #run<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageShape<I>,
    { timeoutMs = this.timeoutMs, signal }: CallOptions,
    id: WriteId | undefined,
  ): Promise<MessageShape<O>> {
    const end = performance.now() + parseTimeout(timeoutMs);
    parseSignal(signal);
    let unknown = false;
    let mayRenewToken = typeof this.#token === 'function';
    let last: Failure | undefined;
    for (let tries = 1; ; tries++) {
      if (signal?.aborted) throw aborted(signal, unknown ? id : undefined);
      const metadata = this.#metadata();
      if (id !== undefined && tries === 1 && metadata instanceof Metadata) {
        const token = String(metadata.get('authorization')[0] ?? '').slice(BEARER.length);
        const left = () => ({ timeoutMs: Math.max(end - performance.now(), 1), signal });
        if (token && hasToken(request, token)) await refuseNewWrites(request, token, (read, message) => this.#run(read, message, left(), undefined));
      }
      const mustChoose = this.#binding.isChoosing && metadata instanceof Metadata;
      const ready = (mustChoose && (await this.#binding.choose({ timeoutMs: end - performance.now(), signal }))) || metadata;
      const gateway = this.#gateways.current;
      const limits = { timeoutMs: this.#tryMs(end - performance.now()), signal };
      const answer = ready instanceof Failure ? ready : await this.#try(gateway, method, request, ready, limits);
      if (!(answer instanceof Failure)) {
        this.#outages.served(gateway.address, needsLeader(request));
        return unknown ? withoutRepeats(answer) : answer;
      }
      this.#outages.refused(answer.refusal.reason, needsLeader(request));
      unknown ||= id !== undefined && answer.mayBeDone;
      if (signal?.aborted) continue;
      if (mayRenewToken && answer.refusal.reason === 'UNAUTHENTICATED') {
        mayRenewToken = false;
        continue;
      }
      if (answer.refusal.reason === 'WRONG_CLUSTER') this.#gateways.leave(gateway); // The next call may find its bank at another address.
      if (!answer.refusal.retryable) throw final(answer, unknown, id);
      if (last === undefined || !isTimeout(answer)) last = answer; // the last try may only say that its time was short
      this.#gateways.leave(gateway);
      const delayMs = answer.retryAfterMs + Math.random() * Math.min(DELAY_MS_MAX, DELAY_MS_FIRST * 2 ** (tries - 1));
      if (performance.now() + delayMs >= end) {
        if (last.refusal.code === 'UNAVAILABLE' || isTimeout(last)) this.#outages.begin(last.refusal.message);
        throw final(last, unknown, id);
      }
      await pause(delayMs, signal); // an abort is looked for above
    }
  }

  /** Send a request once, if the gateway can be reached and has the client's bank. */
  async #try<I extends DescMessage, O extends DescMessage>(
    gateway: Gateway,
    method: DescMethodUnary<I, O>,
    request: MessageShape<I>,
    metadata: Metadata,
    { timeoutMs, signal }: Limits,
  ): Promise<MessageShape<O> | Failure> {
    const end = performance.now() + timeoutMs;
    const shown = await gateway.greet({ timeoutMs, signal });
    if (shown instanceof Failure) return shown;
    return this.#binding.check(gateway.address, shown) ?? gateway.call(method, request, metadata, { timeoutMs: end - performance.now(), signal });
  }

  /** The time of one try. A gateway that hangs must leave some for another one. */
  #tryMs(leftMs: number): number {
    return this.#gateways.count === 1 ? leftMs : Math.min(leftMs, Math.max(leftMs / 2, TRY_MS_MIN));
  }

  #metadata(): Metadata | Failure {
    const metadata = new Metadata();
    try {
      const token = typeof this.#token === 'function' ? this.#token() : this.#token;
      if (this.#token !== undefined) metadata.set('authorization', BEARER + parseToken(token));
      return metadata;
    } catch (error) {
      const message = 'there is no token that can be sent';
      return new Failure({ code: 'UNAUTHENTICATED', reason: 'TOKEN_UNUSABLE', message, retryable: false, metadata: {} }, false, error);
    }
  }
}

/** The answer to a write whose earlier try may have taken effect. What that try has recorded is no repeat to the caller. */
function withoutRepeats<T extends object>(answer: T): T {
  const { details, outcomes } = answer as { details?: unknown; outcomes?: unknown };
  const rows: object[] = [details, outcomes].filter(Array.isArray).flat();
  for (const part of [answer, ...rows]) {
    if ('repeated' in part) part.repeated = false;
  }
  return answer;
}

/** Whether the request is a write or a linearizable read. */
function needsLeader(request: object): boolean {
  const { read } = request as { read?: ReadOptions };
  return read === undefined || read.mode === ReadMode.LINEARIZABLE;
}

function isTimeout({ cause }: Failure): boolean {
  return (cause as Partial<ServiceError> | undefined)?.code === status.DEADLINE_EXCEEDED;
}

/** The error of a call that is not tried again. */
function final({ refusal, cause }: Failure, unknown: boolean, id: WriteId | undefined): BankError {
  if (unknown && !DEFINITE.has(refusal.code)) return outcomeUnknown(refusal.message, cause, id);
  return toError(refusal, cause);
}

function aborted(signal: AbortSignal, unknownId: WriteId | undefined): unknown {
  return unknownId === undefined ? signal.reason : outcomeUnknown('the call was aborted', signal.reason, unknownId);
}
