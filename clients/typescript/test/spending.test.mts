// Started by tests/contract/test_typescript.py: BANK_GATEWAY is the address of a new bank. Each test has accounts of its own.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { AccountClosedError, AccountExpiredError, AccountFrozenError, BankClient, InsufficientFundsError, InvalidArgumentError, legs, LimitExceededError, NEVER, NO_FLOOR, NotAllowedError } from 'bank-cluster';
import type { OpenFields, Transaction, TransactionRequest } from 'bank-cluster';

const bank = new BankClient(process.env['BANK_GATEWAY']!, { timeoutMs: 60_000 });
const [PAST, SOON, LATER] = ['2020-01-01', '2099-01-01', '2100-01-01'].map((day) => new Date(day)) as [Date, Date, Date];
const to = 'shop';
const given = (done: Transaction) => done.legs.map(({ from, amount, held }) => `${from} ${amount || held || 0}`);
const balances = (...accounts: string[]) => Promise.all(accounts.map(async (account) => (await bank.getBalance(account)).balance));
const granting = (account: string, amount: bigint, fields: OpenFields = {}) => [
  legs.open(account, fields),
  ...(amount > 0n ? [legs.transfer({ from: 'ext', to: account, amount })] : []),
];
const grant = (account: string, amount: bigint, fields: OpenFields = {}) => bank.submit({ legs: granting(account, amount, fields) });

before(() => bank.submit({ legs: [legs.open('ext', { floor: NO_FLOOR }), legs.open(to), legs.currency('JPY', { exponent: 0 })] }));
after(() => bank.close());

test('spendUntil is set, shown, enforced and removed', async () => {
  await bank.createAccount('gift', { spendUntil: LATER });
  await bank.transfer({ from: 'ext', to: 'gift', amount: 9n });
  const shown = async () => [await bank.getAccount('gift'), await bank.getBalance('gift')].map((one) => [one.spendUntil, one.expired, one.available]);
  assert.deepEqual(await shown(), Array(2).fill([LATER, false, 9n]));
  assert.deepEqual((await bank.updateAccount('gift', { spendUntil: PAST })).legs[0]!.settings, { spendUntil: PAST });
  assert.deepEqual(await shown(), Array(2).fill([PAST, true, 0n]));
  const error = await bank.transfer({ from: 'gift', to, amount: 4n }).catch((thrown: unknown) => thrown);
  const kinds = [AccountExpiredError, InsufficientFundsError, LimitExceededError, AccountFrozenError];
  assert.deepEqual([kinds.map((kind) => error instanceof kind), (error as AccountExpiredError).shortfall], [[true, true, false, false], 4n]);
  assert.equal((error as AccountExpiredError).metadata['shortfall'], '4');
  assert.deepEqual((await bank.updateAccount('gift', { spendUntil: NEVER })).legs[0]!.settings, { spendUntil: NEVER });
  assert.deepEqual(await shown(), Array(2).fill([undefined, false, 9n]));
});

test('the answer to a chain is what is read later, and a refusal says what was missing', async () => {
  await Promise.all([grant('a:1', 5n, { spendUntil: PAST }), grant('a:2', 5n), grant('a:3', 9n), grant('a:4', 1n)]);
  const from = ['a:1', 'a:2', 'a:3', 'a:4'];
  const { repeated: _, ...done } = await bank.submit({ legs: [...legs.spend({ from, to, amount: 7n }), ...legs.reserve({ from, to, amount: 2n })] });
  assert.deepEqual(given(done), ['a:1 0', 'a:2 5', 'a:3 2', 'a:4 0', 'a:1 0', 'a:2 0', 'a:3 2', 'a:4 0']);
  assert.deepEqual(await bank.getTransaction(done.txId), { ...done, legs: done.legs.map((leg) => ({ ...leg, reversed: 0n })) });
  const refusal = { name: 'InsufficientFundsError', shortfall: 4n, message: 'leg 4 of 4: the sources could give 6 in all, 10 needed, 4 missing (minor units)' };
  await assert.rejects(bank.spend({ from, to, amount: 10n }), refusal);
  await assert.rejects(bank.reserve({ from, to, amount: 10n }), refusal);
});

test('a prefix spends what ends first, and leaves out what cannot pay', async () => {
  await Promise.all([
    grant('b:paid', 9n), grant('b:y', 2n, { spendUntil: LATER }), grant('b:z', 1n, { spendUntil: SOON }), grant('b:old', 9n, { spendUntil: PAST }),
    grant('b:closed', 0n, { state: 'closed' }), grant('b:yen', 0n, { currency: 'JPY' }), grant('b:target', 9n),
  ]);
  assert.deepEqual(given(await bank.spend({ from: { prefix: 'b:' }, to: 'b:target', amount: 5n })), ['b:z 1', 'b:y 2', 'b:paid 2']);
  await grant('b2:old', 9n, { spendUntil: PAST });
  await assert.rejects(bank.spend({ from: { prefix: 'b2:' }, to, amount: 1n }), AccountExpiredError);
  await assert.rejects(bank.spend({ from: { prefix: 'b2:' }, to: 'b2:old', amount: 1n }), { reason: 'NO_SOURCES' });
});

test('a prefix without a separator spends nothing, and a charge beyond a hold needs an id', async () => {
  await grant('user:12:paid', 9n);
  await assert.rejects(bank.spend({ from: { prefix: 'user:1' }, to, amount: 1n }), /end it with a separator/);
  const { txId } = await bank.reserve({ from: { prefix: 'user:12:' }, to, amount: 1n });
  await assert.rejects(bank.settle(txId, { amount: 2n, beyondHold: true }), /pass a txId/);
  await assert.rejects(bank.capture((await bank.hold({ from: 'user:12:paid', to, amount: 1n })).id, { amount: 2n, beyondHold: true }), /pass a txId/);
  assert.deepEqual(await balances('user:12:paid'), [9n]);
});

test('a refund by a prefix that also selects a neighbour is refused', async () => {
  await Promise.all([grant('buyer:1', 9n), grant('seller:1', 0n), grant('seller:12', 0n)]);
  const { txId } = await bank.submit({ legs: ['seller:1', 'seller:12'].map((seller) => legs.transfer({ from: 'buyer:1', to: seller, amount: 2n })) });
  await assert.rejects(bank.reverseTransaction(txId, { prefix: 'seller:1' }), { reason: 'PREFIX_UNCLEAR' });
  await bank.reverseTransaction(txId, { prefix: 'seller:12' });
  assert.deepEqual(await balances('seller:1', 'seller:12'), [2n, 0n]);
});

test('one half of a payment between clusters is not refunded', async () => {
  await Promise.all([grant('eu:ann', 9n), grant('settlement:us:EUR', 0n)]);
  const pay = { from: 'eu:ann', to: 'settlement:us:EUR', amount: 3n };
  const half = await bank.transfer({ ...pay, labels: { from_cluster: 'eu' } });
  await assert.rejects(bank.reverseTransaction(half.txId), { reason: 'HALF_OF_PAYMENT' });
  await bank.reverseTransaction((await bank.transfer(pay)).txId);
  assert.deepEqual(await balances('eu:ann'), [6n]);
});

test('a prefix without an open account is a lack of funds, and keeps its class', async () => {
  await Promise.all([grant('gone:1', 0n, { state: 'closed' }), grant('funded:1', 9n)]);
  const refusal = (prefix: string, target = to) => bank.spend({ from: { prefix }, to: target, amount: 4n, txId: `${prefix}job` }).catch((error: unknown) => error);
  for (const [prefix, kind] of [['never:', InvalidArgumentError], ['gone:', AccountClosedError]] as const) {
    const error = await refusal(prefix);
    assert.ok(error instanceof InsufficientFundsError);
    assert.deepEqual([error.needed, error.shortfall, error.name, error instanceof kind, error instanceof AccountExpiredError], [4n, 4n, kind.name, true, false]);
  }
  assert.equal(await bank.getTransaction('never:job'), null);
  await grant('gone:2', 9n);
  assert.ok((await refusal('gone:')) instanceof InsufficientFundsError);
  assert.ok(!((await refusal('funded:', 'gone:1')) instanceof InsufficientFundsError));
});

test('a retry with a prefix gets its first outcome after a new grant, and after all credit has ended', async () => {
  await Promise.all([grant('c:1', 5n), grant('c:2', 5n)]);
  const job = { from: { prefix: 'c:' }, to, amount: 7n, txId: 'c-job', memo: 'a job' };
  await bank.reserve(job);
  await assert.rejects(bank.spend({ ...job, txId: 'c-short' }), { shortfall: 4n });
  await grant('c:0', 50n);
  for (const ends of [[], ['c:0', 'c:1', 'c:2']]) {
    for (const account of ends) await bank.updateAccount(account, { spendUntil: PAST });
    const again = await bank.reserve(job);
    assert.deepEqual([again.repeated, given(again)], [true, ['c:1 5', 'c:2 2']]);
    await assert.rejects(bank.spend({ ...job, txId: 'c-short' }), { shortfall: 4n });
    await assert.rejects(bank.reserve({ ...job, amount: 8n }), { name: 'IdConflictError', differs: ['amount'] });
    await assert.rejects(bank.reserve({ ...job, from: { prefix: 'b:' } }), { name: 'IdConflictError' });
  }
  assert.deepEqual([(await bank.getBalance('c:0')).held, await balances('c:0')], [0n, [50n]]);
});

test('with a prefix, an id is refused at once if a second account would make its retry invalid', async () => {
  await grant('g:1', 5n);
  const spend = (txId: string) => bank.spend({ from: { prefix: 'g:' }, to, amount: 1n, txId });
  await assert.rejects(spend('é'.repeat(62)), { name: 'InvalidArgumentError', message: /at most 123 bytes/ });
  await spend('x'.repeat(123));
  await grant('g:2', 5n);
  assert.deepEqual([(await spend('x'.repeat(123))).repeated, await balances('g:1')], [true, [4n]]);
});

test('a retry gets its first outcome although the caller may not spend from a new account', async (t) => {
  await grant('h:1', 5n);
  const job = { from: { prefix: 'h:' }, to, amount: 1n, txId: 'h-job' };
  await bank.spend(job);
  await grant('h:2', 5n);
  const denied = new NotAllowedError({ code: 'PERMISSION_DENIED', reason: 'PERMISSION_DENIED', message: 'no', retryable: false, metadata: {} });
  const submit = bank.submit.bind(bank);
  t.mock.method(bank, 'submit', (request: TransactionRequest) => (request.legs.length > 1 ? Promise.reject(denied) : submit(request)));
  assert.equal((await bank.spend(job)).repeated, true);
  await assert.rejects(bank.spend({ ...job, txId: 'h-new' }), denied);
});

test('among more than a page of accounts, a payment has 100 sources unless they leave little margin', async () => {
  const names = Array.from({ length: 1110 }, (_, number) => `d:${String(number).padStart(4, '0')}`);
  await bank.submitMany(names.map((name, number) => ({ legs: granting(name, number < 1000 ? 0n : 10n) })));
  const spend = async (amount: bigint) => (await bank.spend({ from: { prefix: 'd:' }, to, amount })).legs.map(({ from }) => from);
  assert.deepEqual(await spend(1n), names.slice(1000, 1100));
  assert.deepEqual(await spend(1049n), names.slice(1000));
  assert.deepEqual(await spend(5n), [...names.slice(0, 95), ...names.slice(1105)]);
  await bank.transferMany(names.slice(0, 1000).map((name) => ({ from: 'ext', to: name, amount: 1n })));
  await assert.rejects(spend(1001n), { name: 'InsufficientFundsError', message: /left out 5 more that have money/ });
});

test('a refusal names the velocity limit that held money back, or the closed account', async () => {
  const limit = { direction: 'out', period: 'month', amount: 50n, utcOffsetMinutes: 60 } as const;
  await Promise.all([grant('v:1', 100n, { velocity: [limit] }), grant('v:2', 5n), grant('v-gone', 0n, { state: 'closed' })]);
  for (const from of [{ prefix: 'v:' }, ['v:1', 'v:2']]) {
    const error = (await bank.spend({ from, to, amount: 60n }).catch((thrown: unknown) => thrown)) as InsufficientFundsError;
    assert.deepEqual([error.name, error.exceeded?.limit, error.metadata['account']], ['InsufficientFundsError', limit, 'v:1']);
  }
  await assert.rejects(bank.spend({ from: ['v:2', 'v:1'], to, amount: 200n }), { message: /looked afterwards, .* v:1 had used 0 of/ });
  await assert.rejects(bank.transfer({ from: 'v:1', to: 'v-gone', amount: 1n }), { name: 'AccountClosedError', message: 'v-gone was closed' });
  await bank.updateAccount('v:2', { state: 'no-debits' });
  await assert.rejects(bank.transfer({ from: 'v:2', to, amount: 1n }), { name: 'AccountFrozenError', message: 'v:2 allowed no debits' });
});

test('a closed source that a payment skips is not named as the cause', async () => {
  await Promise.all([grant('k:old', 0n, { state: 'closed' }), grant('k:paid', 5n), grant('k-shop', 0n, { state: 'closed' })]);
  const job = { from: ['k:old', 'k:paid'], to: 'k-shop', amount: 1n, txId: 'k-job' };
  await assert.rejects(bank.spend(job), { message: 'leg 1 of 2: k-shop was closed' });
  await bank.updateAccount('k-shop', { state: 'open' });
  await assert.rejects(bank.spend(job), { message: 'leg 1 of 2: k:old or k-shop was closed' });
});

test('ended credit is not available in a sum, and its account can be closed', async () => {
  await Promise.all([grant('x:1', 7n, { spendUntil: PAST }), grant('x:2', 5n)]);
  assert.equal((await bank.sumBalances({ prefix: 'x:' })).sums[0]!.available, 5n);
  const close = () => bank.closeAccount('x:1', { sweepTo: 'ext', sweepExpired: true, txId: 'x-end' });
  assert.equal((await close()).legs[1]!.amount, 7n);
  await bank.updateAccount('x:1', { state: 'open', spendUntil: NEVER });
  assert.equal((await close()).repeated, true);
});

test('a write with the own token is refused, unless it is recorded', async () => {
  const token = `bank_${'Secret'.repeat(7)}A`;
  const owner = new BankClient(process.env['BANK_GATEWAY']!, { timeoutMs: 60_000, token });
  const pay = { from: 'ext', to, amount: 1n };
  const writes = [
    (client: BankClient) => client.transfer({ ...pay, txId: token }),
    (client: BankClient) => client.submit({ legs: [legs.transfer(pay)], txId: 'own-1', labels: { key: token } }),
    (client: BankClient) => client.createAccount('own', { requestId: token }),
  ];
  for (const write of writes) {
    await assert.rejects(write(owner), { name: 'InvalidArgumentError', reason: 'TOKEN_IN_WRITE' });
    assert.deepEqual([(await write(bank)).repeated, (await write(owner)).repeated], [false, true]);
  }
  const job = { from: { prefix: 'own:' }, to, amount: 1n, txId: 'own-2', memo: token };
  await grant('own:1', 5n);
  await assert.rejects(owner.spend(job), { reason: 'TOKEN_IN_WRITE' });
  await bank.spend(job);
  await grant('own:2', 5n);
  assert.equal((await owner.spend(job)).repeated, true);
  const results = await owner.transferMany([pay, { ...pay, memo: `by ${token}` }, pay]);
  assert.deepEqual(results.map(({ error }) => error?.reason), [undefined, 'TOKEN_IN_WRITE', undefined]);
  await owner.close();
});

test('a reservation is settled once, also after its credit has ended, and is refunded in parts', async () => {
  await Promise.all([grant('e:1', 5n), grant('e:2', 5n), grant('e:3', 5n), grant('e:4', 5n)]);
  const reservation = await bank.reserve({ from: { prefix: 'e:' }, to, amount: 12n, txId: 'e-job', expiresInMs: 3_600_000 });
  await bank.updateAccount('e:1', { spendUntil: PAST });
  await assert.rejects(bank.settle(reservation, { amount: 13n }), { reason: 'MORE_THAN_RESERVED' });
  const done = await bank.settle(reservation, { amount: 7n, txId: 'e-done' });
  assert.deepEqual(done.legs.map(({ kind, amount }) => `${kind} ${amount}`), ['capture 5', 'capture 2', 'release 0']);
  assert.equal((await bank.settle('e-job', { amount: 7n, txId: 'e-done' })).repeated, true);
  await assert.rejects(bank.settle('e-job', { amount: 0n }), { name: 'HoldNotOpenError' });

  const refund = (amount: bigint, txId: string) => bank.reverseTransaction('e-done', { amount, payer: { prefix: 'e:' }, txId });
  const tries = await Promise.all([refund(3n, 'e-back'), refund(3n, 'e-back')]);
  assert.deepEqual([tries.filter(({ repeated }) => repeated).length, (await refund(3n, 'e-back')).repeated], [1, true]);
  assert.deepEqual(await balances('e:1', 'e:2', 'e:3'), [1n, 5n, 5n]);
  await assert.rejects(refund(2n, 'e-back'), { name: 'IdConflictError', differs: ['amount'] });
  await assert.rejects(refund(5n, 'e-more'), { name: 'InvalidReversalError', left: 4n });
  await refund(4n, 'e-more');
  assert.equal((await refund(3n, 'e-back')).repeated, true);
  assert.deepEqual(await balances('e:1', 'e:2', 'e:3'), [5n, 5n, 5n]);
});

test('what cannot be settled or refunded in part says why', async () => {
  await Promise.all([grant('f:1', 5n), grant('f:2', 0n)]);
  await bank.submit({ txId: 'f-two', legs: [to, 'f:2'].map((target) => legs.transfer({ from: 'f:1', to: target, amount: 1n })) });
  await assert.rejects(bank.reserve({ from: ['f:1', 'f:2'], to, amount: 99n, txId: 'f-refused' }), InsufficientFundsError);
  await assert.rejects(bank.settle('f-refused', { amount: 0n }), { name: 'HoldNotOpenError' });
  await assert.rejects(bank.settle('f-none', { amount: 0n }), { name: 'HoldNotFoundError' });
  await assert.rejects(bank.settle('f-two', { amount: 0n }), { reason: 'NOT_A_RESERVATION' });
  await assert.rejects(bank.settle('f-two#1', { amount: 0n }), { reason: 'NOT_A_TRANSACTION' });
  await assert.rejects(bank.reverseTransaction('f-two', { amount: 1n }), { reason: 'SEVERAL_TARGETS' });
  await assert.rejects(bank.reverseTransaction({ txId: 'f-two' } as never), TypeError); // A result may show only a part.
  await assert.rejects(bank.reverseTransaction('f-two', { amount: 0n }), { reason: 'AMOUNT_NOT_POSITIVE' });
});

test('a wrong argument is refused before anything is sent', async () => {
  const closed = new BankClient(process.env['BANK_GATEWAY']!);
  await closed.close(); // so a call that is sent has another error
  const spend = (fields: object) => closed.spend({ from: { prefix: 'a:' }, to, amount: 1n, ...fields });
  for (const from of ['a:1', new Set(['a:1']), { prefix: undefined }, [undefined]]) await assert.rejects(spend({ from }), TypeError);
  for (const fields of [{ amount: 1 }, { upTo: true }, { txId: undefined }]) await assert.rejects(spend(fields), TypeError);
  await assert.rejects(spend({ from: { prefix: '' } }), RangeError);
  await assert.rejects(spend({ from: [] }), { reason: 'NO_SOURCES' });
  await assert.rejects(closed.settle('e-job', {} as never), TypeError);
  await assert.rejects(closed.reverseTransaction('e-done', { amount: undefined as never }), TypeError);
  assert.throws(() => legs.open('x', { spendUntil: '2027-02-01' as never }), /must be a valid Date or NEVER/);
  assert.throws(() => legs.open('x', { spendUntil: new Date(1_800_000_000) }), /made from milliseconds/);
});

test('a waterfall pays debts in order, says what was left over, and is refunded from its end', async () => {
  const [from, debts] = ['ext', ['w:fees', 'w:loan']];
  const parts = (done: Transaction) => done.legs.map(({ amount }) => amount);
  const owing = (debt: string) => [legs.open(debt, { floor: NO_FLOOR, ceiling: 0n }), legs.transfer({ from: debt, to: from, amount: 10n })];
  await bank.submit({ legs: debts.flatMap(owing) });
  const message = 'leg 2 of 2: the targets could take 20 in all, 23 offered, 3 left over (minor units)';
  await assert.rejects(bank.waterfall({ from, to: debts, amount: 23n, txId: 'w-much' }), { name: 'CeilingExceededError', leftOver: 3n, message });
  assert.equal((await bank.getTransaction('w-much'))!.error!.message, message);
  await assert.rejects(bank.waterfall({ from, to: ['w:fees'], amount: 23n }), { leftOver: 13n });
  await assert.rejects(bank.waterfall({ from, to: [{ account: to, atMost: 1n }], amount: 23n }), { leftOver: 22n });
  const { repeated: _, ...done } = await bank.waterfall({ from, to: [{ account: to, atMost: 0n }, ...debts], amount: 14n });
  assert.deepEqual(parts(done), [0n, 10n, 4n]);
  assert.deepEqual(await bank.getTransaction(done.txId), { ...done, legs: done.legs.map((leg) => ({ ...leg, reversed: 0n })) });
  assert.deepEqual(given(await bank.reverseTransaction(done.txId, { amount: 5n })), ['w:loan 4', 'w:fees 1']);
  const writtenOff = await bank.transfer({ from, to: 'w:loan', amount: 99n, toCeiling: true });
  assert.deepEqual([writtenOff.amount, (await bank.transfer(writtenOff)).repeated], [10n, true]);
  assert.deepEqual(parts(await bank.waterfall({ from, to: debts, amount: 99n, upTo: true })), [1n, 0n]);
  assert.deepEqual(parts(await bank.spend({ from: [{ account: 'w:fees', atMost: 2n }, 'w:loan'], to: from, amount: 9n })), [2n, 7n]);
  assert.throws(() => legs.waterfall({ from, to: [], amount: 1n }), { reason: 'NO_TARGETS' });
  assert.throws(() => legs.waterfall({ from, to: [{ account: to } as never], amount: 1n }), /atMost/);
});

test('the figures of a refusal are true', async () => {
  const [from, debts] = ['t:ann', ['t:fees', 't:loan']];
  const owing = (debt: string) => [legs.open(debt, { floor: NO_FLOOR, ceiling: 0n }), legs.transfer({ from: debt, to: 'ext', amount: 100n })];
  await bank.submit({ legs: [...debts.flatMap(owing), ...granting(from, 90n), ...granting('t:empty', 0n)] });
  for (const debt of [...debts].reverse()) {
    await assert.rejects(bank.transfer({ from, to: 't:loan', amount: 5000n, toCeiling: true, txId: 't-all' }), { needed: 100n, shortfall: 10n });
    await bank.transfer({ from: 'ext', to: debt, amount: 60n });
  }
  const recorded = (await bank.getTransaction('t-all'))!.error as InsufficientFundsError;
  assert.deepEqual([recorded.shortfall, recorded.message], [0n, 't:ann had 90, up to 5000 needed (minor units)']);
  await assert.rejects(bank.waterfall({ from: 't:empty', to: debts, amount: 70n }), { shortfall: 70n });

  await bank.updateAccount(from, { velocity: [{ direction: 'out', period: 'month', amount: 50n }] });
  await assert.rejects(bank.spend({ from: [{ account: from, atMost: 6n }, 't:empty'], to, amount: 60n }), { shortfall: 54n, exceeded: undefined });
  await assert.rejects(bank.waterfall({ from, to: debts, amount: 60n, txId: 't-fast' }), { message: /t:ann had used 0 of .*, 60 needed/ });
  assert.match((await bank.getTransaction('t-fast'))!.error!.message, /after the earlier legs, t:ann had used 40 of .*, up to 60 needed/);

  await bank.transfer({ from: 't:empty', to, amount: 30n, force: true });
  await assert.rejects(bank.transfer({ from: 't:empty', to, amount: 10n }), { available: 0n, shortfall: 40n });
  const sources = [{ account: from, atMost: 6n }, 't:empty'];
  for (const order of [sources, [...sources].reverse()]) await assert.rejects(bank.spend({ from: order, to, amount: 10n }), { shortfall: 34n });
});

test('a refund of an excess goes by the sources, last first', async () => {
  await Promise.all([grant('r:plan', 100n), grant('r:paid', 100n)]);
  await bank.reserve({ from: ['r:plan'], to, amount: 90n, txId: 'r-other' });
  await bank.reserve({ from: ['r:plan', 'r:paid'], to, amount: 50n, txId: 'r-job' });
  await bank.settle('r-other', { amount: 0n });
  await bank.settle('r-job', { amount: 100n, beyondHold: true, txId: 'r-cost' });
  await assert.rejects(bank.reverseTransaction('r-cost', { amount: 45n }), { reason: 'PAYER_NEEDED' });
  await bank.reverseTransaction('r-cost', { amount: 45n, payer: ['r:plan', 'r:paid'] });
  assert.deepEqual(await balances('r:plan', 'r:paid'), [45n, 100n]);
});

test('expiresBefore selects the open accounts that end by then', async () => {
  await Promise.all([grant('eb:1', 1n, { spendUntil: PAST }), grant('eb:2', 2n, { spendUntil: SOON }), grant('eb:3', 4n, { spendUntil: LATER })]);
  await Promise.all([grant('eb:4', 8n), grant('eb:5', 0n, { spendUntil: PAST, state: 'closed' })]);
  const ending = { prefix: 'eb:', expiresBefore: SOON };
  const listed = [];
  for await (const { account } of bank.listAccounts(ending)) listed.push(account);
  assert.deepEqual(listed, ['eb:1', 'eb:2']);
  const { sums, index } = await bank.sumBalances(ending);
  assert.deepEqual(sums.map(({ balance, available }) => [balance, available]), [[3n, 2n]]);
  const then = await bank.trialBalance({ ...ending, atIndex: index });
  assert.deepEqual([then.accounts.length, then.sums[0]!.balance], [2, 3n]);
  await assert.rejects(bank.sumBalances({ expiresBefore: new Date(0) }), InvalidArgumentError);
  for (const wrong of [undefined, '2099-01-01', NEVER]) await assert.rejects(bank.sumBalances({ expiresBefore: wrong as never }), TypeError);
  await assert.rejects(bank.trialBalance({ ...ending, by: 'value-date', at: '2099-01-01' } as never), /expiresBefore/);
});
