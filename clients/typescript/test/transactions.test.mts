// Started by tests/contract/test_typescript.py: BANK_GATEWAY is the address of a new bank. The tests share it, and run in order.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import {
  AccountExistsError,
  AccountNotEmptyError,
  AccountNotFoundError,
  BankClient,
  CeilingExceededError,
  CurrencyMismatchError,
  HoldNotFoundError,
  IdConflictError,
  InvalidReversalError,
  legs,
  NO_FLOOR,
  NotATransferError,
  NotFoundError,
  TransferNotFoundError,
  type Leg,
  type Transfer,
} from 'bank-cluster';
import { refusalOf } from '../dist/refusals.js';

const bank = new BankClient(process.env['BANK_GATEWAY']!, { timeoutMs: 60_000 });
const pay = (to: string, amount: bigint) => legs.transfer({ from: 'ann', to, amount });
const balances = (...accounts: string[]) => Promise.all(accounts.map(async (account) => (await bank.getBalance(account)).balance));

before(async () => {
  await bank.addCurrency('JPY', { exponent: 0 });
  await bank.createAccount('ann', { initialBalance: 1000n });
  await bank.createAccount('yen:ext', { currency: 'JPY', floor: NO_FLOOR });
  await bank.submit({ txId: 'setup', legs: [legs.open('seller'), legs.open('tax', { ceiling: 10n }), legs.open('yen:ann', { currency: 'JPY' })] });
});
after(() => bank.close());

test('the answer to a transaction is what is read later, and a retry is repeated', async () => {
  const lists: Leg[][] = [
    [legs.transfer({ from: 'yen:ext', to: 'yen:ann', amount: 500n, currency: 'JPY', memo: 'own' })],
    [legs.transfer({ from: 'seller', to: 'ann', amount: 5n, upTo: true }), legs.check('ann', { balanceMin: 0n })],
    [legs.currency('KWD', { exponent: 3 }), legs.open('kwd', { currency: 'KWD', floor: 0n, state: 'frozen', labels: { a: 'b' } })],
  ];
  for (const steps of lists) {
    const request = { legs: steps, memo: 'common', valueDate: '2026-11-30', labels: { k: 'v' } };
    const { repeated, ...done } = await bank.submit(request);
    assert.deepEqual(await bank.getTransaction(done.txId), { ...done, legs: done.legs.map((leg) => ({ ...leg, reversed: 0n })) });
    assert.deepEqual([repeated, (await bank.submit({ ...request, txId: done.txId })).repeated], [false, true]);
  }
  assert.equal(await bank.getTransaction('never'), null);
});

test('a closed period refuses its value dates', async () => {
  const { index, time, legs: [leg] } = await bank.closePeriod('2001-12-31');
  assert.deepEqual([leg!.kind, leg!.settings], ['close_period', { lastDay: '2001-12-31' }]);
  assert.deepEqual(await bank.listClosedPeriods(), [{ lastDay: '2001-12-31', index, time }]);
  await assert.rejects(bank.transfer({ from: 'ann', to: 'seller', amount: 1n, valueDate: '2001-12-31' }), { name: 'PeriodClosedError', message: /2001-12-31/ });
  await assert.rejects(bank.closePeriod('2400-01-01'), { name: 'PeriodNotOverError', message: /2400-01-01/ });
});

test('a refusal names the leg and the cause, and nothing moves', async () => {
  const message = 'leg 2 of 2: tax had room for 10 below its ceiling, 11 needed (minor units)';
  await assert.rejects(bank.submit({ txId: 'refused', legs: [pay('seller', 5n), pay('tax', 11n)] }), (error) => {
    assert.ok(error instanceof CeilingExceededError);
    assert.deepEqual([error.leg, error.room, error.message], [2, 10n, message]);
    return true;
  });
  const { leg, reason, error, legs: rows } = (await bank.getTransaction('refused#1'))!;
  assert.deepEqual([leg, reason, error?.message, rows[0]!.reason], [2, 'CEILING_EXCEEDED', message, 'OTHER_LEG_REFUSED']);
  assert.deepEqual(await balances('ann', 'seller'), [1000n, 0n]);
  await assert.rejects(bank.getTransferStatus('refused'), NotATransferError);
  await assert.rejects(bank.transfer({ from: 'ann', to: 'yen:ann', amount: 1n }), CurrencyMismatchError);
  await assert.rejects(bank.createAccount('ann', { floor: 0n }), AccountExistsError);
});

test('a payment that only lacks its currency keeps its id free', async () => {
  await bank.createAccount('lacks:a', { currency: 'JPY', floor: -10n });
  await bank.createAccount('lacks:b', { currency: 'JPY' });
  const payment = { from: 'lacks:a', to: 'lacks:b', amount: 1n };
  const message = 'lacks:a and lacks:b have the currency JPY, but the payment named none (set currency to "JPY", and send it again; its id is still free)';
  await assert.rejects(bank.transfer({ ...payment, txId: 'lacks' }), { name: 'CurrencyMismatchError', message });
  await assert.rejects(bank.submit({ txId: 'lacks', legs: [legs.transfer(payment)] }), { name: 'CurrencyMismatchError', message });
  await bank.createAccount('lacks:euros');
  await assert.rejects(bank.spend({ ...payment, from: { prefix: 'lacks:' }, txId: 'lacks' }), { name: 'CurrencyMismatchError', message });
  const [row] = await bank.transferMany([{ ...payment, txId: 'lacks' }]);
  assert.equal(row!.error?.metadata['needed_currency'], 'JPY');
  assert.equal((await bank.transfer({ ...payment, txId: 'lacks', currency: 'JPY' })).repeated, false);
});

test('a whole transaction is reversed once, last leg first', async () => {
  await bank.submit({ txId: 'order', legs: [pay('seller', 97n), pay('tax', 3n)] });
  await bank.transfer({ from: 'seller', to: 'ann', amount: 7n, reverses: 'order#1', txId: 'part' });
  await assert.rejects(bank.reverseTransaction('order', { txId: 'part' }), IdConflictError);
  for (const repeated of [false, true]) {
    const back = await bank.reverseTransaction('order', { txId: 'back' });
    assert.deepEqual([back.repeated, back.legs.map(({ reverses, amount }) => [reverses, amount])], [repeated, [['order#2', 3n], ['order#1', 90n]]]);
  }
  await assert.rejects(bank.reverseTransaction('order'), InvalidReversalError);
  await assert.rejects(bank.reverseTransaction('order#1'), { reason: 'NOT_A_TRANSACTION' });
  assert.deepEqual(await balances('ann', 'seller', 'tax'), [1000n, 0n, 0n]);
  await bank.transfer({ from: 'ann', to: 'seller', amount: 100n, txId: 'paid' });
  await bank.transfer({ from: 'seller', to: 'ann', amount: 50n, reverses: 'paid', txId: 'half' });
  await assert.rejects(bank.reverseTransaction('paid', { txId: 'half' }), IdConflictError);
  await bank.reverseTransaction('paid');
});

test('each of many gets its own answer', async () => {
  const results = await bank.submitMany([1n, 0n, 5000n, 2n].map((amount) => ({ legs: [pay('seller', amount)] })));
  assert.deepEqual(results.map(({ error }) => error?.reason), [undefined, 'AMOUNT_NOT_POSITIVE', 'INSUFFICIENT_FUNDS', undefined]);
  const sent = await bank.transferMany([
    { from: 'yen:ext', to: 'yen:ann', amount: 1n, currency: 'JPY', reference: 'inv-117' },
    { from: 'seller', to: 'ann', amount: 9n, upTo: true },
  ]);
  assert.deepEqual(sent.map((one) => one.ok && [one.amount, one.exponent]), [[1n, 0], [3n, 2]]);
  assert.deepEqual((await bank.transferMany(sent)).map((one) => one.ok && one.repeated), [true, true]);
});

test('accounts have settings, and lists and sums select by them', async () => {
  await bank.updateAccount('yen:ann', { floor: -9n, labels: { tier: 'gold', city: 'Kobe' } });
  await bank.updateAccount('yen:ann', { labels: { city: null } });
  const { accounts } = await bank.getAccountsPage({ prefix: 'yen:' });
  assert.deepEqual(accounts.map(({ exponent, available, labels }) => [exponent, available, labels]), [[0, 510n, { tier: 'gold' }], [0, undefined, {}]]);
  const { sums } = await bank.sumBalances({ labels: { tier: 'gold' } });
  assert.deepEqual(sums, [{ currency: (await bank.listCurrencies())[1], balance: 501n, accounts: 1, held: 0n, incoming: 0n, available: 510n }]);
  await assert.rejects(bank.closeAccount('yen:ann'), AccountNotEmptyError);
  assert.equal((await bank.closeAccount('yen:ann', { sweepTo: 'yen:ext' })).legs[0]!.amount, 501n);
  assert.equal((await bank.getAccount('yen:ann')).state, 'closed');
});

test('a trial balance has the accounts of then, and sums that are 0', async () => {
  const { index, time } = (await bank.getTransaction('setup'))!;
  const found = await bank.trialBalance({ atIndex: index });
  assert.deepEqual(found.accounts.map(({ account }) => account), ['@opening', 'ann', 'seller', 'tax', 'yen:ann', 'yen:ext']);
  assert.deepEqual(found.sums.map(({ balance, positive }) => [balance, positive]), [[0n, 1000n], [0n, 0n]]);
  assert.deepEqual((await bank.trialBalance({ at: new Date(time.getTime() - 3_600_000) })).accounts.map(({ account }) => account), ['@opening']);
  assert.equal((await bank.sumBalancesAt({ at: new Date('2200-01-01') })).provisional, true);
  await assert.rejects(bank.trialBalance({}), TypeError);
});

test('history and watch show other kinds only on request', async () => {
  const kinds = async (conditions: object) => (await bank.getTransfersPage(conditions)).transfers.map(({ kind }) => kind);
  assert.deepEqual(new Set(await kinds({})), new Set(['transfer']));
  assert.deepEqual(await kinds({ kinds: ['empty', 'check'] }), ['empty', 'check']);
  assert.deepEqual(await kinds({ reference: 'inv-117' }), ['transfer']);
  assert.deepEqual(await kinds({ valueDateMin: '2026-11-30', valueDateMax: '2026-11-30' }), ['transfer']);
  const { changes } = await bank.getChangesPage({ after: '0', kinds: ['currency'] });
  assert.deepEqual(changes.flatMap(({ transfer }) => transfer?.currency ?? []), ['JPY', 'KWD']);
});

test('a turnover counts by value date or by time, in any zone, for accounts and for groups', async () => {
  await bank.createAccount('dated:ext', { floor: NO_FLOOR });
  await bank.createAccount('dated:ann');
  const { time } = await bank.transfer({ from: 'dated:ext', to: 'dated:ann', amount: 70n, valueDate: '2018-11-04' });
  const asked = { month: '2018-11', prefix: 'dated:', timeZone: 'America/Sao_Paulo' }; // that day had no midnight there
  const { accounts, totals, closed } = await bank.turnover(asked);
  assert.deepEqual(accounts.map((one) => [one.name, one.openingBalance, one.debits, one.credits, one.closingBalance]), [
    ['dated:ann', 0n, 0n, 70n, 70n],
    ['dated:ext', 0n, 70n, 0n, -70n],
  ]);
  assert.deepEqual([totals[0]!.count, closed, (await bank.turnover({ month: '2001-12' })).closed], [2, false, true]);
  assert.deepEqual((await bank.turnover({ ...asked, by: 'time' })).accounts, []);
  const groups = { Customers: ['dated:a*'] };
  const found = await bank.turnover({ ...asked, groups, daily: true });
  assert.deepEqual([found.groups[0]!.days, found.unmatched[0]!.days, found.unmatchedAccounts], [{ '2018-11-04': 70n }, { '2018-11-04': -70n }, ['dated:ext']]);
  assert.deepEqual((await bank.turnover({ ...asked, groups, group: 'Customers' })).accounts, [accounts[0]]);
  for (const [timeZone, hours] of [['Pacific/Kiritimati', 14], ['Pacific/Pago_Pago', -11]] as const) {
    const day = (later: number) => new Date(time.getTime() + (hours + 24 * later) * 3_600_000).toISOString().slice(0, 10);
    const today = await bank.turnover({ since: day(0), until: day(1), timeZone, by: 'time', prefix: 'dated:ann' });
    assert.equal(today.accounts[0]!.credits, 70n);
  }
  const fromNovember = { since: '2018-11-01', prefix: 'dated:' };
  assert.deepEqual((await bank.turnover({ ...fromNovember, until: '9999-12-31' })).accounts, (await bank.turnover(fromNovember)).accounts);
  for (const until of [new Date('9999-12-31T23:59:59-12:00'), new Date(8.64e15)]) {
    assert.equal((await bank.getTransfersPage({ account: 'dated:ann', until })).transfers.length, 1);
  }
  await assert.rejects(bank.getTransfersPage({ until: new Date(Date.now() * 1000) }), RangeError);
  for (const wrong of [{}, { ...asked, since: '2018-11-01' }, { ...asked, daily: true }]) await assert.rejects(bank.turnover(wrong), TypeError);
  for (const wrong of [{ month: '2018-13' }, { since: '2018-02-30' }, { ...asked, timeZone: 'Mars' }]) await assert.rejects(bank.turnover(wrong), RangeError);
});

test('a trial balance goes by value date on request', async () => {
  await bank.createAccount('late:ext', { floor: NO_FLOOR });
  await bank.createAccount('late:ann', { labels: { tier: 'gold' } });
  const pay = (amount: bigint, valueDate: string) => bank.transfer({ from: 'late:ext', to: 'late:ann', amount, valueDate });
  const { index } = await pay(1n, '2018-11-03');
  await pay(2n, '2018-11-04');
  await pay(4n, '2018-11-05');
  const asked = { at: '2018-11-05', by: 'value-date', prefix: 'late:', timeZone: 'Europe/Zurich' } as const;
  const balances = async (other: object) => (await bank.trialBalance({ ...asked, ...other })).accounts.map(({ balance }) => balance);
  assert.deepEqual(await balances({}), [3n, -3n]);
  assert.deepEqual(await balances({ atIndex: index, labels: { tier: 'gold' } }), [1n]);
  assert.deepEqual([await balances({ at: '2018-11-03' }), await balances({ at: '9999-12-31' })], [[], [7n, -7n]]);
  assert.deepEqual((await bank.sumBalancesAt(asked)).sums.map((sum) => [sum.balance, sum.positive, sum.accounts]), [[0n, 3n, 2]]);
  for (const wrong of [{ at: new Date() }, { at: undefined }, { by: 'time' }]) await assert.rejects(balances(wrong), TypeError);
});

test('an unknown transaction, hold and account each have an error of their own, with one parent', async () => {
  const kinds = [NotFoundError, TransferNotFoundError, HoldNotFoundError, AccountNotFoundError];
  const caughtBy = (call: Promise<unknown>) => call.catch((error: unknown) => kinds.filter((kind) => error instanceof kind));
  assert.deepEqual(await caughtBy(bank.reverseTransaction('never')), [NotFoundError, TransferNotFoundError]);
  assert.deepEqual(await caughtBy(bank.capture('never')), [NotFoundError, HoldNotFoundError]);
  assert.deepEqual(await caughtBy(bank.getBalance('never')), [NotFoundError, AccountNotFoundError]);
});

test('a history is searched by a prefix, labels and amounts', async () => {
  for (const account of ['eva:a', 'eva:b', 'evan']) await bank.createAccount(account, { initialBalance: 100n });
  await bank.transfer({ from: 'eva:a', to: 'eva:b', amount: 10n, labels: { job: '7' } });
  await bank.transfer({ from: 'evan', to: 'eva:b', amount: 20n, labels: { job: '70' } });
  await bank.transfer({ from: 'evan', to: 'seller', amount: 30n, labels: { job: '7' } });
  const amounts = async (conditions: object) => (await bank.getTransfersPage(conditions)).transfers.map(({ amount }) => amount);
  assert.deepEqual(await amounts({ prefix: 'eva:' }), [10n, 20n]);
  assert.deepEqual(await amounts({ labels: { job: '7' } }), [10n, 30n]);
  assert.deepEqual(await amounts({ prefix: 'eva', amountMin: 11n, amountMax: 20n }), [20n]);
  assert.deepEqual(await amounts({ amountMax: 0n }), []);
  const { nextPageToken: pageToken } = await bank.getTransfersPage({ prefix: 'eva:', limit: 1 });
  assert.deepEqual(await amounts({ prefix: 'eva:', pageToken }), [20n]);
  await assert.rejects(amounts({ prefix: 'eva', pageToken }), { reason: 'PAGE_TOKEN_INVALID' });
  for (const wrong of [{ amountMin: 5 }, { prefix: undefined }]) await assert.rejects(amounts(wrong), TypeError);
});

test('a recorded refusal that gives advice asks for a new id', async () => {
  const setUp = (txId: string) => bank.submit({ txId, legs: [legs.open('cards', { currency: 'CHF' })] });
  const message = 'the bank did not have the currency CHF (add it first, and use a new id; only this refused transaction needs one)';
  await assert.rejects(setUp('set-up'), { message });
  await bank.addCurrency('CHF', { exponent: 2 });
  await assert.rejects(setUp('set-up'), { message });
  await setUp('set-up-2');

  const [row] = (await bank.getTransaction('set-up'))!.legs;
  const advising = ['CURRENCY_MISMATCH', 'UNKNOWN_CURRENCY', 'TOO_MANY_HOLDS', 'TOO_MANY_HOLD_PARTS', 'TOO_MANY_HOLD_EXTENSIONS', 'PERIOD_CLOSED'];
  for (const reason of [...advising, 'VELOCITY_EXCEEDED', 'PERIOD_NOT_OVER']) {
    assert.match(refusalOf({ ...row!, to: 'bob', reason } as Transfer).message, /use a new id; only this refused payment needs one\)$/, reason);
  }
});

test('a figure says whether earlier legs have changed it', async () => {
  const move = (from: string, to: string, amount: bigint, more = {}) => legs.transfer({ from: `f:${from}`, to: `f:${to}`, amount, ...more });
  const daily = { velocity: [{ direction: 'out', period: 'day', amount: 10n }] } as const;
  const accounts = [legs.open('f:ext', { floor: NO_FLOOR }), legs.open('f:camp'), legs.open('f:ann', { ceiling: 10n }), legs.open('f:fees')];
  await bank.submit({ legs: [...accounts, legs.open('f:slow', { floor: NO_FLOOR, ...daily })] });
  await bank.submit({ txId: 'f-gift', legs: [move('ext', 'camp', 42n)] });
  await bank.submit({ txId: 'f-hold', legs: [legs.hold({ from: 'f:ext', to: 'f:fees', amount: 10n })] });
  const capture = (amount: bigint) => legs.capture({ id: 'f-hold', from: 'f:ext', to: 'f:fees' }, { amount, final: false });
  const back = (amount: bigint) => move('camp', 'ext', amount, { reverses: 'f-gift' });
  const [topUp, other, AFTER] = [move('ext', 'camp', 8n), move('ext', 'fees', 1n), 'after the earlier legs, '];
  const cases: [Leg[], string][] = [
    [[topUp, move('camp', 'fees', 60n)], `${AFTER}f:camp had 50, 60 needed`],
    [[legs.update('f:camp', { floor: -8n }), move('camp', 'fees', 60n)], `${AFTER}f:camp had 50, 60 needed`],
    [[other, move('camp', 'fees', 60n)], 'f:camp had 42, 60 needed'],
    [[legs.check('f:camp', { balanceMin: 0n }), move('camp', 'fees', 60n)], 'f:camp had 42, 60 needed'],
    [[move('camp', 'ext', 60n, { upTo: true }), move('fees', 'ext', 60n, { continues: true })], 'the sources could give 42 in all'],
    [[other, move('camp', 'fees', 60n, { toCeiling: true })], 'f:camp had 42, 60 needed'],
    [[move('ext', 'ann', 8n), move('camp', 'ann', 5n)], `${AFTER}f:ann had room for 2`],
    [[topUp, move('camp', 'ann', 11n)], 'f:ann had room for 10'],
    [[topUp, legs.check('f:camp', { balanceMax: 45n })], `${AFTER}the check of f:camp found 50`],
    [[move('slow', 'fees', 8n), move('slow', 'camp', 5n)], `${AFTER}f:slow had used 8`],
    [[move('ext', 'slow', 8n), move('slow', 'camp', 11n)], 'f:slow had used 0'],
    [[back(40n), back(3n)], `${AFTER}of transfer f-gift, 2 was left`],
    [[topUp, back(43n)], 'of transfer f-gift, 42 was left'],
    [[capture(4n), capture(7n)], `${AFTER}hold f-hold had 6 left`],
    [[other, capture(11n)], 'hold f-hold had 10 left'],
  ];
  for (const [number, [steps, words]] of cases.entries()) {
    const txId = `figure-${number}`;
    await assert.rejects(bank.submit({ txId, legs: steps }), { message: new RegExp(`^leg 2 of 2: ${words}`) });
    assert.equal((await bank.getTransaction(txId))!.error!.message.includes(AFTER), words.includes(AFTER), words);
  }
});
