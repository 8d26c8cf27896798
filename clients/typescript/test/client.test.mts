import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';
import { connect, createServer as createTcpServer, type AddressInfo, type Socket } from 'node:net';
import { afterEach, beforeEach, test } from 'node:test';
import { inspect } from 'node:util';
import {
  AccountExistsError,
  BankClient,
  BankError,
  DeadlineExceededError,
  IdConflictError,
  InsufficientFundsError,
  InvalidAccountError,
  InvalidArgumentError,
  InvalidReversalError,
  legs,
  LimitExceededError,
  NotAllowedError,
  OutcomeUnknownError,
  OverloadedError,
  TransferRefusedError,
  UnavailableError,
} from 'bank-cluster';
import { create, fromBinary, toBinary, type MessageInitShape } from '@bufbuild/protobuf';
import { CreateAccountResponseSchema, TransferResponseSchema } from '../dist/pb/bankd/pb/bank_pb.js';
import { SubmitTransactionsRequestSchema, SubmitTransactionsResponseSchema, SubmitTransfersResponseSchema, type TransactionOutcomeSchema } from '../dist/pb/bankd/pb/ledger_pb.js';
import { FakeGateway, type Step } from './fake_gateway.mjs';
import { startSteadyGateway } from './sample_calls.mjs';

const BILL = { from: 'a', to: 'b', amount: 60n, txId: 'bill' };
const LATER = 3600; // seconds: longer than any call here may take, so it ends at once

let gateway: FakeGateway;
let bank: BankClient;

beforeEach(async () => {
  gateway = await FakeGateway.start();
  bank = new BankClient(gateway.address, { timeoutMs: 60_000 });
});

afterEach(async () => {
  gateway.stop();
  await bank.close();
});

async function failure<T extends BankError>(call: Promise<unknown>, kind: new (...args: never[]) => T): Promise<T> {
  const error = await call.then(
    () => assert.fail('the call did not fail'),
    (found: unknown) => found,
  );
  assert.ok(error instanceof kind, `not ${kind.name}: ${error}`);
  return error;
}

test('a transfer whose answers are lost is sent again with the same id', async () => {
  gateway.script.push({ lose: 'UNAVAILABLE' }, { lose: 'UNKNOWN' }, { lose: 'INTERNAL' }, { lose: 'RESOURCE_EXHAUSTED' });
  const transfer = await bank.transfer({ from: 'a', to: 'b', amount: 2n ** 62n });
  assert.deepEqual([...gateway.arrived], [[transfer.txId, 5]]);
  assert.equal(transfer.amount, 2n ** 62n);
  assert.equal(transfer.status, 'COMMITTED_OK');
  assert.equal(transfer.time.toISOString(), '2023-11-14T22:13:20.000Z');
});

test('an id that the client makes is a UUIDv7 of this moment', async (t) => {
  t.mock.method(Date, 'now', () => 0x01c0_ffee_1234);
  const [first, second] = await bank.transferMany([
    { from: 'a', to: 'b', amount: 1n },
    { from: 'a', to: 'b', amount: 1n },
  ]);
  assert.match(first!.txId, /^01c0ffee-1234-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/);
  assert.notEqual(first!.txId, second!.txId);
});

test('every id that the client makes begins with its prefix, and others stay as they are', async () => {
  const idPrefix = `zürich:${'p'.repeat(56)}`;
  const tenant = new BankClient(gateway.address, { idPrefix });
  const payment = { from: 'a', to: 'b', amount: 1n };
  const transaction = { legs: [legs.transfer(payment)] };
  const sent = [await tenant.transfer(payment), ...(await tenant.transferMany([payment])), await tenant.submit(transaction), ...(await tenant.submitMany([transaction]))];
  assert.deepEqual(sent.map(({ txId }) => txId.slice(0, -36)), Array(4).fill(idPrefix));
  assert.equal((await tenant.transfer(BILL)).txId, 'bill');
  const abort = new AbortController();
  gateway.onCall = () => abort.abort();
  gateway.script.push('silence');
  const unknown = await failure(tenant.createAccount('eve', { signal: abort.signal }), OutcomeUnknownError);
  assert.equal(unknown.metadata['request_id']?.slice(0, -36), idPrefix);
  await tenant.close();
  for (const wrong of [`${idPrefix}p`, 'a\n']) assert.throws(() => new BankClient(gateway.address, { idPrefix: wrong }), /at most 64 bytes/);
  assert.throws(() => new BankClient(gateway.address, { idPrefix: `${undefined}:` }), /a value was missing/);
});

test('the longest pause between two tries doubles, and no try begins after the time limit', async (t) => {
  t.mock.method(Math, 'random', () => 0.999);
  const arrivals: number[] = [];
  gateway.onCall = () => arrivals.push(performance.now());
  gateway.script.push(...Array<Step>(100).fill({ refuse: 'UNAVAILABLE', retryAfterS: 0 }));
  await failure(bank.transfer(BILL, { timeoutMs: 3000 }), BankError);
  for (const [at, pauseMs] of [20, 40, 80, 160, 250].entries()) {
    assert.ok(arrivals[at + 1]! - arrivals[at]! > pauseMs - 5, `pause ${at} of ${arrivals}`);
  }
  assert.ok(arrivals.length <= 5 + 3000 / 250, `${arrivals.length} tries`);
});

test('each pause is drawn, and may be short', async (t) => {
  t.mock.method(Math, 'random', () => 0);
  gateway.script.push(...Array<Step>(100).fill({ refuse: 'UNAVAILABLE', retryAfterS: 0 }));
  await bank.transfer(BILL, { timeoutMs: 20_000 }); // the longest pauses would take 24 s
  assert.equal(gateway.calls, 101);
});

// What happens to the tries of one call, and what it may say in the end.
const ENDS: [string, Step[], new (...args: never[]) => BankError][] = [
  ['refused until the end', [{ refuse: 'UNAVAILABLE', retryAfterS: LATER }], UnavailableError],
  ['no room until the end', [{ refuse: 'RESOURCE_EXHAUSTED', retryAfterS: LATER }], OverloadedError],
  ['never sent on by the gateway', [{ refuse: 'DEADLINE_EXCEEDED', retryAfterS: LATER }], DeadlineExceededError],
  ['not allowed', [{ refuse: 'PERMISSION_DENIED' }], NotAllowedError],
  ['sent on without an answer', [{ refuse: 'UNKNOWN', reason: 'OUTCOME_UNKNOWN', retryAfterS: LATER }], OutcomeUnknownError],
  ['spoilt by a fault of the gateway', [{ refuse: 'INTERNAL' }], OutcomeUnknownError],
  ['lost, then refused', [{ lose: 'UNAVAILABLE' }, { refuse: 'UNAVAILABLE', retryAfterS: LATER }], OutcomeUnknownError],
  ['lost, then not allowed', [{ lose: 'UNAVAILABLE' }, { refuse: 'UNAUTHENTICATED' }], OutcomeUnknownError],
  ['lost, then a conflict', [{ lose: 'UNAVAILABLE' }, { refuse: 'ALREADY_EXISTS', reason: 'ID_CONFLICT' }], IdConflictError],
];
for (const [title, steps, kind] of ENDS) {
  test(`a transfer fails with ${kind.name} if it was ${title}`, async () => {
    gateway.script.push(...steps);
    const error = await failure(bank.transfer(BILL), kind);
    assert.ok(error.cause instanceof Error, 'the error of gRPC is kept');
    if (error instanceof OutcomeUnknownError) assert.equal(error.txId, 'bill');
  });
}

test('a transfer was not done if no gateway could be reached', async () => {
  gateway.stop();
  const error = await failure(bank.transfer(BILL, { timeoutMs: 2000 }), UnavailableError);
  assert.match(error.message, /ECONNREFUSED/);
});

test('what the ledger refuses has an error of its own', async () => {
  const kinds = [InsufficientFundsError, InvalidAccountError, LimitExceededError, InvalidReversalError];
  for (const [number, kind] of kinds.entries()) {
    gateway.outcome = number + 2;
    const error = await failure(bank.transfer(BILL), kind);
    assert.ok(error instanceof TransferRefusedError);
    if (error instanceof InsufficientFundsError) assert.deepEqual([error.available, error.needed], [5n, 60n]);
  }
});

test('a transfer has an unknown outcome if the bank answers with a status that the client does not know', async () => {
  gateway.outcome = 6;
  assert.equal((await failure(bank.transfer(BILL), OutcomeUnknownError)).txId, 'bill');
});

test('a refused reversal says how much could be reversed, if anything', async () => {
  gateway.outcome = 5;
  const reversal = { ...BILL, reverses: 'order' };
  assert.match((await failure(bank.transfer(reversal), InvalidReversalError)).message, /^of transfer order, 5 was left/);
  gateway.available = 0n;
  assert.equal((await failure(bank.transfer(reversal), InvalidReversalError)).message, 'nothing of order could be reversed');
});

test('each transfer of many has its own result', async () => {
  const results = await bank.transferMany(['paid', 'poor', 'conflict'].map((txId) => ({ ...BILL, txId })));
  assert.deepEqual(
    results.map(({ txId, error }) => [txId, error?.reason]),
    [['paid', undefined], ['poor', 'INSUFFICIENT_FUNDS'], ['conflict', 'ID_CONFLICT']],
  );
  gateway.script.push({ refuse: 'UNKNOWN', reason: 'OUTCOME_UNKNOWN' });
  const unknown = await bank.transferMany([BILL, { ...BILL, txId: 'second' }]);
  assert.deepEqual(unknown.map(({ error }) => error instanceof OutcomeUnknownError && error.txId), ['bill', 'second']);
});

test('a request that fails as a whole stops the next one, as in Python', async () => {
  gateway.script.push({ refuse: 'UNAVAILABLE', retryAfterS: LATER });
  const results = await bank.transferMany(Array.from({ length: 1001 }, (_, number) => ({ ...BILL, txId: `wage-${number}` })));
  assert.equal(results.filter(({ error }) => error instanceof UnavailableError).length, 1001);
  assert.deepEqual([gateway.calls, results[1000]?.error?.reason, results[1000]?.error?.metadata], [1, 'NOT_SENT', { client_tx_id: 'wage-1000' }]);
});

test('writes beyond 500 wait for a slot, and reads do not', async (context) => {
  const client = new BankClient(gateway.address, { timeoutMs: 60_000 });
  context.after(() => client.close());
  const abort = new AbortController();
  gateway.script.push(...Array<Step>(500).fill('silence'));
  const allArrived = new Promise<void>((resolve) => (gateway.onCall = () => void (gateway.calls === 500 && resolve())));
  const stuck = Array.from({ length: 500 }, (_, number) => client.transfer({ ...BILL, txId: `stuck-${number}` }, { signal: abort.signal }).catch(() => {}));
  await allArrived;
  const patient = client.transfer({ ...BILL, txId: 'patient' });
  await assert.rejects(client.transfer({ ...BILL, txId: 'hasty' }, { timeoutMs: 1 }), { name: 'UnavailableError', reason: 'NOT_SENT' });
  await client.getAccountsPage({});
  assert.deepEqual([gateway.arrived.has('patient'), gateway.arrived.has('hasty')], [false, false]);
  abort.abort();
  await Promise.all(stuck);
  assert.ok((await patient).ok);
});

test('a write that hangs on the abandoned connection is sent again', async (context) => {
  const client = new BankClient(gateway.address, { timeoutMs: 60_000 });
  context.after(() => client.close());
  gateway.script.push('silence', { refuse: 'UNAVAILABLE', reason: 'NO_LEADER', retryAfterS: 0 });
  const hasArrived = new Promise<void>((resolve) => (gateway.onCall = resolve));
  const hanging = client.transfer({ ...BILL, txId: 'hanging' });
  await hasArrived;
  await client.transfer({ ...BILL, txId: 'refused once' });
  assert.deepEqual([(await hanging).ok, gateway.arrived.get('hanging')], [true, 2]);
});

test('a client with one address dials again if its server has no leader', async (context) => {
  const client = new BankClient(gateway.address, { timeoutMs: 60_000 });
  context.after(() => client.close());
  await client.transfer({ ...BILL, txId: 'first' });
  const greetings: number[] = [];
  for (const reason of ['OVERLOADED', 'NO_LEADER']) {
    let count = 0;
    gateway.onHealthCheck = () => count++;
    gateway.script.push({ refuse: 'UNAVAILABLE', reason, retryAfterS: 0 });
    await client.transfer({ ...BILL, txId: reason });
    greetings.push(count);
  }
  assert.deepEqual(greetings, [0, 1]);
});

test('an invalid transfer of many does not stop the others', async () => {
  gateway.script.push({ refuse: 'INVALID_ARGUMENT', metadata: { row: '1' } }, { refuse: 'INVALID_ARGUMENT', metadata: { row: '1' } });
  const results = await bank.transferMany(['first', 'invalid', 'invalid too', 'last'].map((txId) => ({ ...BILL, txId })));
  assert.deepEqual(
    results.map(({ txId, error }) => [txId, error instanceof InvalidArgumentError]),
    [['first', false], ['invalid', true], ['invalid too', true], ['last', false]],
  );
  assert.deepEqual(results[2]?.error?.metadata, { client_tx_id: 'invalid too' }); // no row: its number is that of another request
  assert.deepEqual([...gateway.arrived.keys()], ['first', 'last']);
});

for (const [title, bytes] of [['is empty', []], ['cannot be read', [0xff]]] as const) {
  test(`a transfer has an unknown outcome if its answer ${title}`, async () => {
    const answer = Buffer.from(bytes);
    gateway.script.push({ answer }, { answer });
    assert.equal((await failure(bank.transfer(BILL), OutcomeUnknownError)).txId, 'bill');
    const [result] = await bank.transferMany([BILL]);
    assert.ok(result?.error instanceof OutcomeUnknownError);
  });
}

test('a repeat says so, unless it may be the work of a try of the same call', async () => {
  const again = { index: 7n, repeated: true };
  const batch = { index: 8n, outcomes: Uint8Array.of(1), details: [again] };
  const writes = [
    [toBinary(CreateAccountResponseSchema, create(CreateAccountResponseSchema, { ...again, success: true })), () => bank.createAccount('a')],
    [toBinary(TransferResponseSchema, create(TransferResponseSchema, { ...again, status: 1 })), () => bank.transfer(BILL)],
    [toBinary(SubmitTransfersResponseSchema, create(SubmitTransfersResponseSchema, batch)), async () => (await bank.transferMany([BILL]))[0]],
  ] as const;
  for (const [bytes, write] of writes) {
    const answer = Buffer.from(bytes);
    gateway.script.push({ answer }, { lose: 'UNAVAILABLE' }, { answer });
    const results = [await write(), await write()] as { repeated?: boolean }[];
    assert.deepEqual(results.map(({ repeated }) => repeated), [true, false]);
  }
});

test('an opening that was refused before says where that is recorded', async () => {
  const refused = create(CreateAccountResponseSchema, { index: 7n, repeated: true });
  gateway.script.push({ answer: Buffer.from(toBinary(CreateAccountResponseSchema, refused)) });
  assert.match((await failure(bank.createAccount('a'), AccountExistsError)).message, /recorded at index 7, nothing moved now/);
});

test('an empty answer is neither a balance of 0 nor an account of someone else', async () => {
  assert.equal((await failure(bank.createAccount('a', { requestId: 'open' }), OutcomeUnknownError)).txId, 'open');
  for (const read of [bank.getBalance('a'), bank.getAccount('a'), bank.getTransferStatus('bill')]) {
    assert.equal((await failure(read, BankError)).reason, 'ANSWER_UNREADABLE');
  }
});

test('a gateway that hangs leaves time for another', async () => {
  const other = await FakeGateway.start();
  const both = new BankClient([gateway.address, other.address]);
  for (const one of [gateway, other]) {
    one.onCall = () => {
      gateway.script.length = other.script.length = 0; // only the first call gets no answer
    };
    one.script.push('silence');
  }
  assert.equal((await both.transfer(BILL, { timeoutMs: 2000 })).status, 'COMMITTED_OK');
  assert.deepEqual([gateway.arrived.get('bill'), other.arrived.get('bill')], [1, 1]);
  other.stop();
  await both.close();
});

/** Forward connections to the gateway. After `freeze`, those that exist stay open and pass nothing on. */
async function startRelay() {
  const sockets: Socket[] = [];
  const server = createTcpServer((near) => {
    const far = connect(Number(gateway.address.split(':')[1]), '127.0.0.1');
    for (const socket of [near, far]) sockets.push(socket.on('error', () => {}));
    near.pipe(far).pipe(near);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    freeze: () => sockets.forEach((socket) => socket.unpipe()),
    stop: () => {
      sockets.forEach((socket) => socket.destroy());
      server.close();
    },
  };
}

test('a silent connection is left, whether calls are short, aborted or long, and the outage is logged once', async (context) => {
  const limits = [
    { tries: 50, options: () => ({ timeoutMs: 200 }) },
    { tries: 50, options: () => ({ signal: AbortSignal.timeout(200) }) },
    { tries: 1, options: () => ({ timeoutMs: 20_000 }) },
  ];
  const check = async ({ tries, options }: (typeof limits)[number]) => {
    const [relay, lines] = [await startRelay(), [] as string[]];
    context.after(relay.stop);
    const client = new BankClient(relay.address, { timeoutMs: 60_000, logger: { warn: () => lines.push('warn'), info: () => lines.push('info') } });
    await client.transfer(BILL);
    lines.length = 0;
    relay.freeze();
    let paid;
    while (!paid && tries-- > 0) paid = await client.transfer(BILL, options()).catch(() => undefined);
    await client.close();
    assert.deepEqual([paid?.status, lines], ['COMMITTED_OK', ['warn', 'info']]);
  };
  await Promise.all(limits.map(check));
});

test('a stale read ends an outage, unless the cluster has no leader', async (context) => {
  const lines: string[] = [];
  const client = new BankClient(gateway.address, { timeoutMs: 60_000, logger: { warn: () => lines.push('warn'), info: () => lines.push('info') } });
  context.after(() => client.close());
  const failThenRead = async (reason: string) => {
    gateway.script.push({ refuse: 'UNAVAILABLE', reason, retryAfterS: LATER });
    await failure(client.transfer(BILL), UnavailableError);
    await client.getAccountsPage({ read: 'stale' });
  };
  await failThenRead('NO_LEADER');
  await failThenRead('NO_LEADER');
  assert.deepEqual(lines, ['warn']);
  await client.getAccountsPage();
  assert.deepEqual(lines, ['warn', 'info']);
  await failThenRead('SHUTTING_DOWN');
  assert.deepEqual(lines, ['warn', 'info', 'warn', 'info']);
});

test('a gateway that answers pings may take its time', async () => {
  const abort = new AbortController();
  let checks = 0;
  gateway.onHealthCheck = () => ++checks === 5 && abort.abort();
  gateway.script.push('silence');
  await failure(bank.transfer(BILL, { signal: abort.signal }), OutcomeUnknownError);
  assert.deepEqual([checks, gateway.calls], [5, 1]);
});

test('the token function is called once more when its token is refused', async () => {
  let count = 0;
  const client = new BankClient(gateway.address, { token: () => String(++count), timeoutMs: 60_000 });
  gateway.script.push(...Array<Step>(3).fill({ refuse: 'UNAUTHENTICATED' }));
  await failure(client.transfer(BILL), NotAllowedError);
  await client.transfer(BILL);
  assert.deepEqual(gateway.tokens, ['Bearer 1', 'Bearer 2', 'Bearer 3', 'Bearer 4']);
  await client.close();
});

test('an aborted transfer that was sent has an unknown outcome, and one that was not is aborted', async () => {
  const abort = new AbortController();
  gateway.script.push('silence');
  gateway.onCall = () => abort.abort();
  const error = await failure(bank.transfer(BILL, { signal: abort.signal }), OutcomeUnknownError);
  assert.equal(error.cause, abort.signal.reason);
  await assert.rejects(bank.transfer(BILL, { signal: abort.signal }), { name: 'AbortError' });
  assert.equal(gateway.arrived.get('bill'), 1);
});

test('a transfer that is aborted while the client connects is not sent', async () => {
  const abort = new AbortController();
  gateway.onHealthCheck = () => abort.abort();
  await assert.rejects(bank.transfer(BILL, { signal: abort.signal }), { name: 'AbortError' });
  assert.equal(gateway.arrived.size, 0);
});

test('a list of accounts is of one moment', async () => {
  const listed = [];
  for await (const { balance } of bank.listAccounts()) listed.push(balance);
  assert.deepEqual(listed, [1n, 1n, 1n]);
});

test('a list with expiresBefore rejects if a later page ignores it', async () => {
  const accounts = bank.listAccounts({ expiresBefore: new Date('2100-01-01') });
  assert.equal((await accounts.next()).value?.account, 'a');
  gateway.knows = 'no expiresBefore';
  await assert.rejects(accounts.next(), { reason: 'PROGRAM_TOO_OLD' });
});

test('a recorded transfer says whether it moved money, and why not', async () => {
  const seen = [];
  for (gateway.outcome of [1, 2]) {
    const transfer = (await bank.getChangesPage({ after: '3' })).changes[0]?.transfer;
    seen.push([transfer?.ok, transfer?.error?.reason]);
  }
  assert.deepEqual(seen, [[true, undefined], [false, 'INSUFFICIENT_FUNDS']]);
  const results = await bank.transferMany(['paid', 'poor', 'conflict'].map((txId) => ({ ...BILL, txId })));
  assert.deepEqual(results.map(({ ok }) => ok), [true, false, false]);
});

test('a watch goes on where it was when no gateway could answer', async () => {
  const seen: string[] = [];
  for await (const { position, transfer } of bank.watch({ after: '3' })) {
    seen.push(`${position}: ${transfer?.txId}`);
    if (seen.length === 1) gateway.script.push({ refuse: 'UNAVAILABLE', retryAfterS: LATER });
    if (seen.length === 3) break;
  }
  assert.deepEqual(seen, ['4: change 4', '5: change 5', '6: change 6']);
  gateway.script.push({ refuse: 'INVALID_ARGUMENT' });
  await failure(bank.watch({ after: 'nowhere' }).next(), InvalidArgumentError);
});

test('a watch warns once of a restore, also if it must retry afterwards', async (context) => {
  const warn = context.mock.method(process, 'emitWarning', () => {});
  gateway.lostPosition = '4';
  for await (const { position } of bank.watch({ after: '3' })) {
    if (position === '5') gateway.script.push({ refuse: 'UNAVAILABLE', retryAfterS: LATER });
    if (position === '6') break;
  }
  assert.equal(warn.mock.callCount(), 1);
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /after 2_1 are lost/);
  assert.deepEqual((await bank.getChangesPage({ after: '4' })).rollback, { lastPosition: '2_1', mayHaveMissed: false });
});

test('the warning of a restore arrives before the first change of the restored bank', async (context) => {
  const seen: string[] = [];
  const listen = (warning: Error) => seen.push(warning.message);
  process.on('warning', listen);
  context.after(() => process.off('warning', listen));
  gateway.lostPosition = '4';
  for (const after of ['3', '4']) {
    for await (const { position } of bank.watch({ after })) {
      seen.push(position);
      if (position === '5') break;
    }
  }
  const warning =
    'the bank was restored: of the changes handled before this warning, any after 2_1 are lost (undo what was done for them, and keep the changes that follow)';
  assert.deepEqual(seen, ['4', warning, '5', warning, '5']);
});

test('a watch asks for suffixes, and sends them back', async () => {
  const suffix = (gateway.suffix = 'kqzmxwimfhjqtrb');
  const seen: string[] = [];
  for await (const { position } of bank.watch({ after: '3' })) {
    if (seen.push(position) === 2) break;
  }
  assert.deepEqual(seen, [`4-${suffix}`, `5-${suffix}`]);
  assert.deepEqual(gateway.positionsSent, ['3', `4-${suffix}`]);
});

test('calls that share a signal add one listener to it, and remove it when the last one ends', async () => {
  const { signal } = new AbortController();
  const listeners = new Set<number>();
  gateway.onHealthCheck = gateway.onCall = () => void listeners.add(getEventListeners(signal, 'abort').length);
  gateway.script.push(...Array<Step>(20).fill({ refuse: 'UNAVAILABLE', retryAfterS: 0 })); // They also wait before a retry.
  await Promise.all(Array.from({ length: 20 }, (_, number) => bank.transfer({ ...BILL, txId: `bill-${number}` }, { signal })));
  assert.deepEqual([...listeners], [1]); // Node.js warns of more than 10.
  assert.equal(getEventListeners(signal, 'abort').length, 0);
});

test('a shared signal aborts every call that is left, whether it waits for an answer or for its retry', async () => {
  const abort = new AbortController();
  const pay = (txId: string) => bank.transfer({ ...BILL, txId }, { signal: abort.signal, timeoutMs: 2000 * LATER });
  await pay('before');
  gateway.script.push({ refuse: 'UNAVAILABLE', retryAfterS: LATER }, 'silence', 'silence');
  const calls = ['waits', 'silent', 'silent too'].map((txId) => pay(txId).catch((error: Error) => error.name));
  await pay('meanwhile');
  abort.abort();
  assert.deepEqual(await Promise.all(calls), ['AbortError', 'OutcomeUnknownError', 'OutcomeUnknownError']);
  assert.equal(getEventListeners(abort.signal, 'abort').length, 0);
});

test('calls that begin together wait for one connection, each for as long as it likes', async () => {
  let asked = 0;
  gateway.onHealthCheck = () => asked++;
  const abort = new AbortController();
  const calls = ['first', 'second', 'third'].map((txId) => bank.transfer({ ...BILL, txId }, txId === 'first' ? { signal: abort.signal } : {}));
  abort.abort();
  await assert.rejects(calls[0]!, { name: 'AbortError' });
  await Promise.all(calls.slice(1));
  assert.deepEqual([asked, [...gateway.arrived.keys()]], [1, ['second', 'third']]);
});

test('close waits for calls under way, and refuses further ones', async () => {
  let closed: Promise<void> | undefined;
  gateway.script.push({ lose: 'UNAVAILABLE' });
  gateway.onCall = () => (closed ??= bank.close());
  assert.equal((await bank.transfer(BILL)).status, 'COMMITTED_OK');
  await closed;
  const error = await failure(bank.transfer(BILL), UnavailableError);
  assert.equal(error.reason, 'CLIENT_CLOSED');
});

test('a token is read for each try, and never sent in plain text to another machine', async () => {
  const tokens = ['old', 'new'];
  const client = new BankClient(gateway.address, { token: () => tokens.shift() ?? '' });
  gateway.script.push({ lose: 'UNAVAILABLE' });
  await client.transfer(BILL);
  assert.deepEqual(gateway.tokens, ['Bearer old', 'Bearer new']);
  await client.close();
  assert.throws(() => new BankClient('bank.example.com', { token: 'secret' }), TypeError);
});

test('a token may have the byte order mark and the line end of its file', async () => {
  const client = new BankClient(gateway.address, { token: '\ufeffsecret\r\n', timeoutMs: 60_000 });
  await client.transfer(BILL).finally(() => client.close());
  assert.deepEqual(gateway.tokens, ['Bearer secret']);
});

test('no error shows a token, wherever it was put', async () => {
  const token = `bank_${'secret'.padEnd(43, 'x')}`;
  const pay = async (address: unknown, options?: unknown) => {
    const client = new BankClient(address as string, options as object);
    await client.transfer(BILL).finally(() => client.close());
  };
  const mistakes = [
    () => pay(gateway.address, { token: 'secret\nsecond line' }),
    () => pay(gateway.address, { token: () => 'secret\u00e9' }),
    () => pay(gateway.address, { token: Buffer.from('secret') }),
    () => pay(gateway.address, { idPrefix: token + token }),
    () => pay(gateway.address, 'secret'),
    () => pay({ address: gateway.address, token: 'secret' }),
    () => pay([{ token: 'secret' }]),
    () => pay(`bank://app:secret@${gateway.address}`),
    () => pay(`${gateway.address}/?token=secret`),
    () => bank.getBalance('a', token as never),
  ];
  for (const mistake of mistakes) await assert.rejects(mistake, (error) => !inspect(error, { depth: 9 }).includes('secret'), String(mistake));
  assert.throws(() => new BankClient(token), { message: 'a token was given as the address of a gateway' });
  assert.equal(gateway.calls, 0);
});

test('an id keeps a byte order mark at its beginning', async () => {
  const { accounts } = await bank.getAccountsPage({ after: '\ufeff' });
  assert.equal(accounts[0]?.account, '\ufeffa');
});

test('a call to this machine does not go through a proxy', async () => {
  const proxied: (string | undefined)[] = [];
  const proxy = createServer().on('connect', ({ url }, socket) => {
    proxied.push(url);
    socket.destroy();
  });
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve));
  process.env['grpc_proxy'] = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const client = new BankClient(gateway.address, { token: 'secret', timeoutMs: 2000 });
  try {
    await client.transfer(BILL).catch(() => {});
    assert.deepEqual([proxied, gateway.tokens], [[], ['Bearer secret']]);
  } finally {
    delete process.env['grpc_proxy'];
    await client.close();
    proxy.close();
  }
});

// What programs in JavaScript pass by accident, and what the error says.
const BAD_TRANSFERS: [unknown, RegExp][] = [
  [{ ...BILL, txId: undefined }, /txId is undefined/], // with a random one, the next run would pay again
  [{ ...BILL, reverses: undefined }, /reverses is undefined/], // an ordinary transfer would pay a second time
  [{ ...BILL, txID: 'bill' }, /cannot have a field "txID"/],
  [{ ...BILL, txId: `invoice-${undefined}` }, /a value was missing/],
  [{ ...BILL, txId: `invoice-${null}` }, /a value was missing/],
  [{ ...BILL, txId: `invoice-${Promise.resolve(7)}` }, /a value was missing/],
  [{ ...BILL, txId: 'half \ud83d' }, /surrogate/],
  [{ ...BILL, amount: 60 }, /amount must be a bigint of minor units, such as 12_50n, not 60/],
  [{ ...BILL, amount: NaN }, /not NaN/],
  [{ ...BILL, amount: '60' }, /not '60'/],
  [{ ...BILL, amount: 2n ** 63n }, /64 bits/],
  [{ ...BILL, to: undefined }, /to must be a string, not undefined/],
  [{ ...BILL, from: 7 }, /from must be a string, not 7/],
  [{ ...BILL, memo: null }, /memo must be a string, not null/],
  [undefined, /transfer must be an object, not undefined/],
  ['a', /transfer must be an object, not 'a'/],
];
const BAD_CALLS: [string, (bank: any) => Promise<unknown>, RegExp][] = [
  ['one transfer in place of many', (bank) => bank.transferMany(BILL), /iterable/],
  ['a promise of transfers', (bank) => bank.transferMany(Promise.resolve([BILL])), /iterable, not Promise/],
  ['a time limit in place of options', (bank) => bank.transfer(BILL, 5000), /options must be an object, not 5000/],
  ['a misspelt option', (bank) => bank.transfer(BILL, { timeout: 5000 }), /field "timeout"/],
  ['a time limit of 0', (bank) => bank.transferMany([BILL], { timeoutMs: 0 }), /timeoutMs must be a number above 0/],
  ['a controller in place of its signal', (bank) => bank.transfer(BILL, { signal: new AbortController() }), /must be an AbortSignal/],
  ['a balance in place of options', (bank) => bank.createAccount('a', 100n), /options must be an object, not 100n/],
  ['a balance that is undefined', (bank) => bank.createAccount('a', { initialBalance: undefined }), /initialBalance is undefined/],
  ['an age that is not a number', (bank) => bank.getBalance('a', { read: { maxAgeMs: NaN } }), /maxAgeMs must be/],
  ['an index that is no bigint', (bank) => bank.getBalance('a', { read: { atLeast: 7 } }), /atLeast must be a bigint/],
  ['a way to read that does not exist', (bank) => bank.getBalance('a', { read: null }), /read must be .*, not null/],
  ['an account that is undefined', (bank) => bank.getTransfersPage({ account: undefined }), /account is undefined/], // all would be shown
  ['the token of a page that is undefined', (bank) => bank.getTransfersPage({ pageToken: undefined }), /pageToken is undefined/],
  ['a position that is undefined', (bank) => bank.watch({ after: undefined }).next(), /after is undefined/],
  ['a position that is empty', (bank) => bank.watch({ after: '' }).next(), /after is empty/], // it would begin now, and miss changes
  ['milliseconds in place of a date', (bank) => bank.getTransfersPage({ since: Date.now() }), /since must be a valid Date/],
  ['a date that is none', (bank) => bank.getTransfersPage({ until: new Date('soon') }), /until must be a valid Date/],
  ['a date made from seconds', (bank) => bank.getTransfersPage({ since: new Date(1_700_000_000) }), /made from milliseconds/],
  ['a date made from microseconds', (bank) => bank.getTransfersPage({ since: new Date(1.7e15) }), /made from milliseconds/],
  ['a status that does not exist', (bank) => bank.getTransfersPage({ statuses: ['OK'] }), /'OK', which is no status/],
  ['a text in place of a flag', (bank) => bank.listTransfers({ newestFirst: 'false' }).next(), /newestFirst must be true or false/],
  ['a page of a size that is no number', (bank) => bank.getAccountsPage({ limit: '10' }), /limit must be a whole number/],
];

test('a transfer with a wrong field is refused before anything is sent', async () => {
  for (const [transfer, message] of BAD_TRANSFERS) {
    await assert.rejects(bank.transfer(transfer as typeof BILL), message);
    await assert.rejects(bank.transferMany([BILL, transfer as typeof BILL]), message);
  }
  assert.equal(gateway.calls, 0);
});

for (const [title, call, message] of BAD_CALLS) {
  test(`${title} is refused before anything is sent`, async () => {
    await assert.rejects(async () => call(bank), message);
    assert.equal(gateway.calls, 0);
  });
}

test('a client cannot be made with wrong options', () => {
  const addresses = [undefined, '', 'http://127.0.0.1:1', '127.0.0.1:0', '::1', 50051, '50051', 'a:50051,50052', [], [undefined]];
  for (const address of addresses) assert.throws(() => new BankClient(address as string), TypeError);
  const options = [{ timeoutMs: 0 }, { timeout: 1 }, { tls: 'certs/ca.pem' }, { tls: { ca: 'certs/ca.pem' } }, { token: Promise.resolve('secret') }, 5000];
  for (const wrong of options) assert.throws(() => new BankClient('localhost', wrong as object), TypeError);
});

test('results of transfers can be sent again as they are', async () => {
  const unsure = await bank.transferMany([{ ...BILL, txId: 'poor' }]);
  await bank.transferMany([...unsure, await bank.transfer(BILL)]);
  assert.deepEqual([...gateway.arrived], [['poor', 2], ['bill', 2]]);
});

test('programs with require get the same classes as those with import', () => {
  assert.equal((createRequire(import.meta.url)('bank-cluster') as { BankClient: unknown }).BankClient, BankClient);
});

const ORDER = { txId: 'order', legs: [legs.transfer({ from: 'a', to: 'b', amount: 97n }), legs.transfer({ from: 'a', to: 'fees', amount: 3n })] };

function answerWith(outcome: MessageInitShape<typeof TransactionOutcomeSchema>): Step {
  return { answer: Buffer.from(toBinary(SubmitTransactionsResponseSchema, create(SubmitTransactionsResponseSchema, { outcomes: [outcome] }))) };
}

test('a transaction whose answer is lost is sent again with the same id, and is no repeat', async () => {
  gateway.script.push({ lose: 'UNAVAILABLE' }, answerWith({ status: 1, index: 7n, repeated: true }));
  const done = await bank.submit({ legs: ORDER.legs });
  assert.deepEqual([[...gateway.arrived], done.repeated], [[[done.txId, 2]], false]);
});

test('an answer that does not say what happened to a transaction is an unknown outcome', async () => {
  for (const step of [{ answer: Buffer.alloc(0) }, answerWith({}), answerWith({ status: 9 as never, leg: 1 })]) {
    gateway.script.push(step);
    assert.equal((await failure(bank.submit(ORDER), OutcomeUnknownError)).txId, 'order');
  }
});

test('a reason that is newer than the client is a refusal, and has the class of its status unless that is about limits', async () => {
  for (const [status, name] of [[3, 'InvalidAccountError'], [4, 'TransferRefusedError']] as const) {
    gateway.script.push(answerWith({ status, reason: 'OF_TOMORROW', leg: 2 }));
    await assert.rejects(bank.submit(ORDER), { name, reason: 'OF_TOMORROW', leg: 2 });
  }
});

test('many transactions are cut into requests by their legs', async () => {
  const results = await bank.submitMany([600, 400, 1000, 1].map((count) => ({ legs: Array(count).fill(ORDER.legs[0]) })));
  assert.deepEqual([results.map(({ ok }) => ok), gateway.calls], [[true, true, true, true], 3]);
});

test('the answer of a server that has ignored a condition is refused', async () => {
  gateway.knows = 'none';
  for (const method of ['SumBalances', 'ListTransfers']) gateway.serve(`/bank.v1.LedgerService/${method}`, () => Buffer.alloc(0));
  const expiresBefore = new Date('2100-01-01');
  const calls = [
    () => bank.getAccountsPage({ labels: { tier: 'gold' } }),
    () => bank.spend({ from: { prefix: 'credit:' }, to: 'b', amount: 1n }),
    () => bank.sumBalances({ expiresBefore }),
    () => bank.sumBalancesAt({ atIndex: 1n, expiresBefore }),
    ...[{ prefix: 'shop:' }, { labels: { job: '7' } }, { amountMin: 0n }, { amountMax: 9n }].map((search) => () => bank.getTransfersPage(search)),
  ];
  for (const call of calls) await assert.rejects(call(), { reason: 'PROGRAM_TOO_OLD' });
  assert.equal(gateway.moved.size, 0);
});

test('a late charge names its hold in a check, if the caller may not send the empty transfer', async (context) => {
  const steady = await startSteadyGateway();
  const client = new BankClient(steady.address, { timeoutMs: 60_000 });
  context.after(() => client.close().then(() => steady.stop()));
  const others = steady.refusalOf;
  steady.refusalOf = (path, body) => {
    const sent = path.endsWith('/SubmitTransactions') ? fromBinary(SubmitTransactionsRequestSchema, body).transactions[0]!.legs : [];
    return sent.some(({ kind }) => kind.case === 'transfer' && kind.value.toCeiling) ? { refuse: 'PERMISSION_DENIED' } : others(path, body);
  };
  const hold = { kind: 'hold', to: 'shop', currency: 'EUR', reference: '' };
  const rows = [{ ...hold, txId: 'expired', from: 'ann', held: 100n }, { ...hold, txId: 'empty', from: 'bob', held: 0n }];
  const done = await client.settle({ txId: 'job', ok: true, memo: '', reference: '', labels: {}, legs: rows } as never, { amount: 5n, beyondHold: true, txId: 'late' });
  assert.deepEqual(done.legs.map(({ kind, from, memo }) => [kind, from, memo]), [
    ['transfer', 'ann', ''], ['transfer', 'bob', ''], ['check', 'ann', 'charge after the expiry of expired'],
  ]);
});

test('sources or targets with amounts in an object or a Map are refused, and the error names atMost', async () => {
  const refusal = { name: 'TypeError', message: /atMost/ };
  for (const amounts of [{ gift: 5n }, new Map([['gift', 5n]]), [['gift', 5n]], [{ gift: 5n }]] as never[]) {
    const payment = { from: amounts, to: 'shop', amount: 9n };
    await assert.rejects(bank.spend(payment), refusal);
    await assert.rejects(bank.reserve(payment), refusal);
    await assert.rejects(bank.waterfall({ from: 'ann', to: amounts, amount: 9n }), refusal);
    assert.throws(() => legs.spend(payment), refusal);
  }
  assert.equal(gateway.calls, 0);
});

test('a wrong leg or transaction is refused before anything is sent', async () => {
  const wrong: [() => unknown, RegExp][] = [
    [() => legs.transfer({ from: 'a', to: 'b', amount: 1 as never }), /amount must be a bigint/],
    [() => legs.transfer({ from: 'a', to: 'b', amount: 1n, upto: true } as never), /cannot have a field "upto"/],
    [() => legs.open('a', { floor: undefined as never }), /floor must be a bigint/],
    [() => legs.open('a', { state: 'gone' as never }), /state must be one of open, /],
    [() => legs.currency('JPY', {} as never), /exponent must be a whole number/],
    [() => bank.submit(ORDER.legs as never), /not an array/],
    [() => bank.submit({ legs: [] }), /1 to 1000 legs, not 0/],
    [() => bank.submit({ legs: [BILL as never] }), /kind must be one of/],
    [() => bank.submit({ ...ORDER, valueDate: new Date() as never }), /not a Date/],
    [() => bank.submit({ ...ORDER, labels: { n: 7 as never } }), /label 'n' must be a string/],
    [() => bank.submit({ ...ORDER, labels: new Map() as never }), /labels must be an object such as/],
    [() => bank.submit({ ...ORDER, labels: JSON.parse('{"__proto__": "x"}') }), /__proto__/],
    [() => bank.createAccount('a', { initialBalance: 1n, floor: 0n }), /has no initialBalance/],
    [() => bank.getTransfersPage({ kinds: 'open' as never }), /kinds must be an array/],
  ];
  for (const [call, message] of wrong) await assert.rejects(async () => call(), message);
  assert.equal(gateway.calls, 0);
});
