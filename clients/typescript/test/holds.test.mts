// Started by tests/contract/test_typescript.py: BANK_GATEWAY is the address of a new bank. The tests share it, and run in order.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { BankClient, HoldExceededError, HoldNotFoundError, HoldNotOpenError, legs, NEVER, VelocityExceededError, type Leg, type Limit } from 'bank-cluster';

const bank = new BankClient(process.env['BANK_GATEWAY']!, { timeoutMs: 60_000 });
const pair = { from: 'ann', to: 'shop' };
const figures = async (account: string) => {
  const { balance, held, incoming, available } = await bank.getBalance(account);
  return [balance, held, incoming, available];
};

before(async () => {
  await bank.createAccount('ann', { initialBalance: 1000n });
  await bank.submit({ legs: [legs.open('shop'), legs.open('fees')] });
});
after(() => bank.close());

test('a card payment is held, captured with its fee, and refunded', async () => {
  const { repeated, ...hold } = await bank.hold({ ...pair, amount: 300n, expiresInMs: 3_599_999.5, txId: 'card' });
  const { rows: _rows, ageMs: _age, ...read } = (await bank.getHold('card'))!;
  assert.deepEqual([repeated, hold.expiresAt!.getTime() - hold.createdAt.getTime(), hold], [false, 3_600_000, { ...read, index: hold.index }]);
  assert.deepEqual([await figures('ann'), await figures('shop')], [[1000n, 300n, 0n, 700n], [0n, 0n, 300n, 0n]]);
  assert.deepEqual((await bank.sumBalances()).sums.map(({ held, incoming }) => [held, incoming]), [[300n, 300n]]);
  await assert.rejects(bank.capture(hold, { amount: 301n }), (error) => error instanceof HoldExceededError && error.held === 300n);
  await bank.submit({ txId: 'paid', legs: [legs.capture(hold, { amount: 200n }), legs.transfer({ from: 'shop', to: 'fees', amount: 6n })] });
  const { state, captured, released, rows } = (await bank.getHold('card'))!;
  assert.deepEqual([state, captured, released, rows.map(({ txId }) => txId)], ['captured', 200n, 100n, ['card', 'paid#1']]);
  const capture = (await bank.getTransferStatus('paid#1'))!;
  assert.deepEqual([capture.kind, capture.hold, capture.held, capture.released], ['capture', 'card', 0n, 100n]);
  await assert.rejects(bank.release(hold), HoldNotOpenError);
  const back = await bank.reverseTransaction('paid', { labels: { loan: '7' } });
  assert.deepEqual(back.legs.map(({ reverses }) => reverses), ['paid#2', 'paid#1']);
  assert.equal((await bank.getTransaction(back.txId))?.labels['loan'], '7');
  assert.deepEqual(await figures('ann'), [1000n, 0n, 0n, 1000n]);
});

test('the answer to a write is what is read later, where it says something', async () => {
  const hold = { id: 'parts#1', ...pair };
  const velocity: Limit[] = [{ direction: 'out', period: 'week', count: 0n }, { direction: 'in', period: 'day', amount: 5n, utcOffsetMinutes: -60 }];
  const steps: Leg[] = [
    legs.hold({ ...pair, amount: 5000n, upTo: true, expiresInMs: NEVER }), legs.hold({ ...pair, amount: 1n, upTo: true }),
    legs.capture(hold, { amount: 1n, final: false }), legs.release(hold, { amount: 2n }), legs.release(hold),
    legs.hold({ ...pair, amount: 9n }), legs.capture({ ...hold, id: 'parts#6' }), legs.open('other', { velocity }), legs.update('other', { velocity: [] }),
  ];
  const done = await bank.submit({ txId: 'parts', legs: steps });
  const read = (await bank.getTransaction('parts'))!;
  assert.deepEqual(done.legs.map((leg, at) => ({ ...leg, reversed: 0n, held: leg.held ?? read.legs[at]!.held })), read.legs);
  assert.deepEqual(done.legs.slice(0, 7).map(({ held }) => held), [1000n, 0n, undefined, undefined, 0n, 9n, 0n]);
});

test('a hold grows, and captures go beyond it', async () => {
  await bank.submit({ legs: [legs.open('guest', { floor: -100n }), legs.open('inn')] });
  const hold = await bank.hold({ from: 'guest', to: 'inn', amount: 40n, expiresInMs: 3_600_000, txId: 'stay' });
  const more = await bank.extendHold('stay', { amount: 6n, expiresInMs: 7 * 86_400_000 });
  const { amount, expiresAt, rows } = (await bank.getHold('stay'))!;
  assert.deepEqual([amount, expiresAt, rows.map(({ kind }) => kind)], [46n, more.expiresAt, ['hold', 'extend']]);
  await assert.rejects(bank.capture(hold, { amount: 101n, beyondHold: true, txId: 'too-much' }), { shortfall: 1n, message: /54 available, 55 needed beyond/ });
  assert.throws(() => legs.capture(hold, { beyondHold: true }), /needs an amount/);
  const beyond = legs.capture(hold, { amount: 50n, beyondHold: true });
  const done = await bank.submit({ txId: 'bill', legs: [legs.extend(hold, { expiresInMs: NEVER }), beyond, beyond] });
  const read = (await bank.getTransaction('bill'))!;
  assert.deepEqual(done.legs.map((leg, at) => ({ ...leg, reversed: 0n, held: leg.held ?? read.legs[at]!.held })), read.legs);
  assert.deepEqual(done.legs.map((leg) => [leg.beyond, leg.hold, leg.namedHold]), [[0n, 'stay', ''], [4n, 'stay', ''], [50n, '', 'stay']]);
  assert.equal((await bank.getTransferStatus('bill#3'))!.kind, 'capture');
});

test('a settlement charges what an extension has added, and repeats a release that named its amount', async () => {
  const job = await bank.reserve({ from: ['inn'], to: 'guest', amount: 10n });
  await bank.extendHold(job.txId, { amount: 5n });
  assert.equal((await bank.settle(job, { amount: 15n })).legs[0]!.amount, 15n);
  const other = await bank.reserve({ from: ['inn'], to: 'guest', amount: 10n });
  await bank.release(other.txId, { amount: 10n, txId: 'by-amount' });
  assert.equal((await bank.settle(other, { amount: 0n, txId: 'by-amount' })).repeated, true);
});

test('a retry of a capture by id gets its first answer after the hold has ended', async () => {
  await bank.hold({ ...pair, amount: 10n, txId: 'retried' });
  for (const repeated of [false, true]) {
    const done = await bank.capture('retried', { txId: 'all' });
    assert.deepEqual([done.amount, done.repeated], [10n, repeated]);
  }
  await assert.rejects(bank.capture('unknown'), HoldNotFoundError);
  assert.equal(await bank.getHold('unknown'), null);
});

test('open holds are listed over several pages, and an expiry can be watched', async () => {
  await bank.createAccount('rich', { initialBalance: 5000n });
  await bank.submitMany(Array.from({ length: 1001 }, () => ({ legs: [legs.hold({ from: 'rich', to: 'fees', amount: 1n })] })));
  const ids = new Set<string>();
  for await (const { id } of bank.listHolds({ account: 'rich' })) ids.add(id);
  assert.deepEqual([ids.size, (await bank.getHoldsPage({ account: 'ann' })).holds], [1001, []]);
  const { index } = await bank.hold({ ...pair, amount: 7n, expiresInMs: 1, txId: 'brief' });
  for await (const { transfer } of bank.watch({ after: String(index), kinds: ['expire'] })) {
    assert.deepEqual([transfer!.txId, transfer!.hold, transfer!.released], ['', 'brief', 7n]);
    break;
  }
});

test('a refusal by a limit names the account, the limit, its use and its end', async () => {
  const limit: Limit = { direction: 'in', period: 'month', amount: 50n, count: 3n, utcOffsetMinutes: 60 };
  await bank.createAccount('teen', { velocity: [limit] });
  const more = { from: 'ann', to: 'teen', amount: 30n };
  await bank.transfer(more);
  const [use] = (await bank.getAccount('teen')).velocity;
  assert.deepEqual([use!.limit, use!.amount, use!.count], [limit, 30n, 1n]);
  const caught = (error: unknown) => error;
  for (const error of [await bank.transfer(more).catch(caught), (await bank.transferMany([more]))[0]!.error, await bank.hold(more).catch(caught)]) {
    assert.ok(error instanceof VelocityExceededError);
    assert.deepEqual([error.account, error.exceeded], ['teen', use]);
    assert.match(error.message, /^teen had used 30 of its incoming limit of 50 a month, 30 needed \(minor units\); the limit starts again at .*T23:00:00Z \(to try again, use a new id; only this refused payment needs one\)$/);
  }
});

test('a mistake is never taken for the rest, for never, or for no limit', async () => {
  const hold = { id: 'h', ...pair };
  const limited = (limit: object) => () => legs.update('ann', { velocity: [{ direction: 'out', period: 'day', ...limit }] });
  const mistakes: [() => unknown, RegExp][] = [
    [() => legs.capture(hold, { amount: undefined as never }), /amount must be a bigint/],
    [() => legs.capture(hold, { final: false }), /needs an amount/],
    [() => legs.capture(hold, { to: 'other' } as never), /takes "to" from its hold/],
    [() => legs.release('h' as never), /not only its id/],
    [() => legs.hold({ ...pair, amount: 1n, expiresInMs: null as never }), /number of milliseconds or NEVER/],
    ...[0, NaN, Infinity].map((expiresInMs): [() => unknown, RegExp] => [() => legs.hold({ ...pair, amount: 1n, expiresInMs }), /more than 0/]),
    [limited({}), /needs an amount, a count or both/],
    [limited({ amount: undefined, count: 1n }), /amount is undefined/],
    [limited({ count: 20 }), /such as 20n/],
    [limited({ amount: -1n }), /0 or more/],
    [limited({ period: 'daily', count: 1n }), /one of day, week, month/],
  ];
  for (const [mistake, message] of mistakes) assert.throws(mistake, message);
  await assert.rejects(bank.capture(hold, { amount: 0n }), { reason: 'AMOUNT_NOT_POSITIVE' });
  await assert.rejects(bank.release(hold, { txId: undefined as never }), /txId is undefined/);
});

test('beyondHold takes the excess from the sources in their order, within their caps, and only once', async () => {
  const cases = [
    { amount: 15n, expected: [0n, 95n] },
    { amount: 15n, cap: 9n, expected: [1n, 94n] },
    { amount: 150n, force: true, expected: [0n, -40n] },
    { amount: 150n, cap: 9n, force: true, expires: true, expected: [1n, -41n] },
    { amount: 15n, cap: 9n, expires: true, expected: [1n, 94n] },
    { amount: 0n, expires: true, expected: [10n, 100n] },
  ];
  for (const [number, { amount, cap, force = false, expires, expected }] of cases.entries()) {
    const [plan, paid, txId] = [`plan-${number}`, `paid-${number}`, `metered-${number}`];
    await bank.createAccount(plan, { initialBalance: 10n });
    await bank.createAccount(paid, { initialBalance: 100n });
    const from = [cap === undefined ? plan : { account: plan, atMost: cap }, paid];
    const job = await bank.reserve({ from, to: 'fees', amount: 8n, expiresInMs: expires ? 1 : 3_600_000, labels: { job: '7', 'bankd.outbox': 'shop', 'bankd.then': 'job' } });
    while (expires && (await bank.getHold(`${job.txId}#1`))!.state === 'open');
    const request = { amount, force, beyondHold: true, txId };
    const done = await bank.settle(job, request);
    assert.deepEqual({ ...done.labels }, expires && amount ? { job: '7' } : {});
    assert.equal(done.legs.at(-1)!.memo, expires && amount && !force ? `charge after the expiry of ${job.txId}#1` : '');
    assert.deepEqual([(await figures(plan))[0], (await figures(paid))[0]], expected);
    await bank.transfer({ from: 'fees', to: plan, amount: 1n });
    assert.equal((await bank.settle(job.txId, request)).repeated, true);
    await assert.rejects(bank.settle(job, { ...request, amount: amount + 1n }), { name: 'IdConflictError' });
    if (!expires) await assert.rejects(bank.settle(job, { ...request, txId: `${txId}-again` }), HoldNotOpenError);
  }
});

test('with force or one source, a charge counts whole and as one payment', async () => {
  for (const [number, [count, force, expires]] of ([[1, false, false], [1, false, true], [2, true, false], [2, true, true]] as const).entries()) {
    const from = [`limited-${number}`, `spare-${number}`];
    for (const account of from) await bank.createAccount(account, { initialBalance: 100n });
    await bank.updateAccount(from[0]!, { velocity: [{ direction: 'out', period: 'month', amount: 500n, count: 1n }] });
    const job = await bank.reserve({ from: from.slice(0, count), to: 'fees', amount: 8n, expiresInMs: expires ? 1 : 3_600_000 });
    while (expires && (await bank.getHold(job.legs[0]!.txId))!.state === 'open');
    const request = { amount: 60n, force, beyondHold: true, txId: `counted-${number}` };
    await bank.settle(job, request);
    assert.equal((await bank.settle(job, request)).repeated, true);
    assert.deepEqual((await bank.getAccount(from[0]!)).velocity.map(({ amount, count }) => [amount, count]), [[60n, 1n]]);
  }
});

test('a charge that was recorded with transfers gets its outcome', async () => {
  const [plan, paid, to] = ['earlier-plan', 'earlier-paid', 'fees'];
  for (const account of [plan, paid]) await bank.createAccount(account, { initialBalance: 10n });
  const job = await bank.reserve({ from: [plan, paid], to, amount: 8n });
  const capture = legs.capture({ id: `${job.txId}#1`, from: plan, to, currency: '' }, { amount: 8n, force: true });
  const excess = [legs.check(plan, { availableMin: 2n }), legs.transfer({ from: plan, to, amount: 2n, force: true }), legs.transfer({ from: paid, to, amount: 20n, force: true })];
  await bank.submit({ txId: 'earlier-done', legs: [capture, ...excess] });
  assert.equal((await bank.settle(job, { amount: 30n, force: true, beyondHold: true, txId: 'earlier-done' })).repeated, true);
});

test('a hold that takes no more extensions is charged once', async () => {
  await bank.createAccount('extended', { initialBalance: 500n });
  const job = await bank.reserve({ from: ['extended'], to: 'fees', amount: 8n });
  await bank.submit({ legs: Array(100).fill(legs.extend({ id: job.txId, from: 'extended', to: 'fees', currency: '' }, { amount: 1n })) });
  for (const isRetry of [false, true]) assert.equal((await bank.settle(job, { amount: 300n, beyondHold: true, txId: 'extended-done' })).repeated, isRetry);
  await assert.rejects(bank.settle(job, { amount: 300n, beyondHold: true, txId: `${job.txId}-late` }), HoldNotOpenError);
  assert.equal((await figures('extended'))[0], 200n);
});

test('an excess keeps the reference that is on the legs of its reservation', async () => {
  const from = ['referenced-plan', 'referenced-paid'];
  for (const account of from) await bank.createAccount(account, { initialBalance: 10n });
  const job = await bank.submit({ legs: legs.reserve({ from, to: 'fees', amount: 8n, reference: 'order-2' }) });
  const done = await bank.settle(job, { amount: 15n, beyondHold: true, txId: `${job.txId}-done` });
  assert.deepEqual(done.legs.slice(1).map(({ reference }) => reference), ['order-2', 'order-2']);
});
