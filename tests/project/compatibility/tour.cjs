// tour.py for Node.js: `node tour.cjs PACKAGE ADDRESS`, where PACKAGE is the folder of a built client.
const [folder, address] = process.argv.slice(2);
const { BankClient, BankError, legs, NEVER, NO_FLOOR, ROW_KINDS } = require(folder);

const bank = new BankClient(address, { timeoutMs: 60_000 });
const notes = { memo: 'März 🏦', reference: '№ 7', valueDate: '2025-11-04', labels: { till: '2' } };
const pair = { from: 'ann', to: 'shop' };
const order = [legs.transfer({ ...pair, amount: 9_70n }), legs.transfer({ from: 'ann', to: 'fees', amount: 30n })];
const accounts = [
  legs.currency('EUR', { exponent: 2, isDefault: true }),
  legs.currency('JPY', { exponent: 0 }),
  legs.open('ext', { floor: NO_FLOOR }),
  legs.open('ext:yen', { currency: 'JPY', floor: NO_FLOOR }),
  legs.open('ann:yen', { currency: 'JPY' }),
  legs.open('credit:gift', { spendUntil: new Date('2100-01-01') }),
  legs.open('capped', { ceiling: 5_00n }),
  ...['ann', 'shop', 'fees', 'credit:paid', 'frozen'].map((name) => legs.open(name)),
];
const grants = ['ann', 'credit:gift', 'credit:paid', 'nobody'].map((to) => ({ from: 'ext', to, amount: 200_00n, txId: `fund ${to}` }));

async function paged(conditions) {
  const pages = [await bank.getTransfersPage({ ...conditions, limit: 3 })];
  while (pages.at(-1).nextPageToken) {
    pages.push(await bank.getTransfersPage({ ...conditions, limit: 3, pageToken: pages.at(-1).nextPageToken }));
  }
  return pages.flatMap((page) => page.transfers);
}

async function first(count, iterator) {
  const items = [];
  for await (const item of iterator) if (items.push(item) === count) break;
  return items;
}

const calls = {
  open: () => bank.submit({ legs: accounts, txId: 'open' }),
  create: () => bank.createAccount('bob', { initialBalance: 5_00n, requestId: 'open bob' }),
  freeze: () => bank.updateAccount('frozen', { state: 'frozen' }, { txId: 'freeze' }),
  many: () => bank.transferMany(grants),
  notes: () => bank.transfer({ ...pair, ...notes, amount: 12_00n, txId: 'notes' }),
  yen: () => bank.transfer({ from: 'ext:yen', to: 'ann:yen', amount: 1630n, currency: 'JPY', txId: 'yen' }),
  order: () => bank.submit({ ...notes, legs: order, txId: 'order' }),
  orders: () => bank.submitMany([0, 1].map((number) => ({ legs: order, txId: `order ${number}` }))),
  reverse: () => bank.transfer({ from: 'shop', to: 'ann', amount: 2_00n, reverses: 'notes', txId: 'notes back' }),
  refund: () => bank.reverseTransaction('order', { amount: 5_00n, proRata: true, txId: 'order back' }),
  hold: () => bank.hold({ ...pair, amount: 40_00n, expiresInMs: 3_600_000, txId: 'stay' }),
  extend: () => bank.extendHold('stay', { amount: 6_00n, expiresInMs: NEVER, txId: 'stay longer' }),
  capture: () => bank.capture('stay', { amount: 10_00n, final: false, txId: 'stay paid' }),
  release: () => bank.release('stay', { amount: 1_00n, txId: 'stay less' }),
  spend: () => bank.spend({ from: { prefix: 'credit:' }, to: 'shop', amount: 250_00n, txId: 'spend' }),
  reserve: () => bank.reserve({ from: [{ account: 'credit:paid', atMost: 2_00n }, 'ann'], to: 'shop', amount: 3_00n, txId: 'job' }),
  settle: () => bank.settle('job', { amount: 4_00n, beyondHold: true, txId: 'job done' }),
  waterfall: () => bank.waterfall({ from: 'ann', to: ['capped', 'fees'], amount: 6_00n, txId: 'waterfall' }),
  close: () => bank.closePeriod('2025-10-31', { txId: 'october' }),
  conflict: () => bank.transfer({ ...pair, amount: 12_01n, txId: 'notes' }),
  'too little': () => bank.transfer({ from: 'bob', to: 'shop', amount: 5_01n, txId: 'too little' }),
  'to frozen': () => bank.transfer({ from: 'ann', to: 'frozen', amount: 1n, txId: 'to frozen' }),
  'over the hold': () => bank.capture('stay', { amount: 99_00n, txId: 'over the hold' }),
  'dated back': () => bank.transfer({ ...pair, amount: 1n, valueDate: '2025-10-31', txId: 'dated back' }),

  account: () => bank.getAccount('ann'),
  'no account': () => bank.getBalance('nobody'),
  status: () => Promise.all(['notes', 'yen', 'too little', 'unknown'].map((txId) => bank.getTransferStatus(txId))),
  transactions: () => Promise.all(['order', 'stay longer'].map((txId) => bank.getTransaction(txId))),
  'extended hold': () => bank.getHold('stay'),
  accounts: () => first(99, bank.listAccounts()),
  holds: () => first(99, bank.listHolds()),
  rows: () => paged({ account: 'ann', kinds: ROW_KINDS }),
  search: () => paged({ labels: { till: '2' }, amountMin: 31n }),
  ending: () => first(99, bank.listAccounts({ expiresBefore: new Date('2100-01-02') })),
  changes: async () => (await bank.getChangesPage({ account: 'ann', after: '0', kinds: ROW_KINDS })).changes,
  watch: () => first(8, bank.watch({ account: 'shop', after: '0' })),
  sums: () => bank.sumBalances({ prefix: 'credit:' }),
  'trial balance': () => bank.trialBalance({ at: '2025-12-01', by: 'value-date' }),
  turnover: () => bank.turnover({ month: '2025-11', groups: { Income: ['shop', 'fees'] } }),
  'planned refund': () => bank.planRefund('order 1', { amount: 1_00n, proRata: true, txId: 'planned' }),
};

function plain(key, value) {
  if (value instanceof BankError) return { error: value.name, code: value.code, reason: value.reason };
  return typeof value === 'bigint' ? String(value) : value;
}

(async () => {
  const results = {};
  for (const [name, call] of Object.entries(calls)) {
    results[name] = await call().catch((error) => (error instanceof BankError ? error : Promise.reject(error)));
  }
  console.log(JSON.stringify(results, plain));
  await bank.close();
})();
