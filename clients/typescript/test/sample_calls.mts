/** Sample calls of every method, and a gateway whose answers depend only on the request, so that the same call always sends the same. */

import { create, fromBinary, toBinary, type DescMessage, type DescMethod, type MessageInitShape, type MessageShape } from '@bufbuild/protobuf';
import type { BankClient, legs, Transaction } from 'bank-cluster';
import { BankService, TransferStatus } from '../dist/pb/bankd/pb/bank_pb.js';
import { LedgerService } from '../dist/pb/bankd/pb/ledger_pb.js';
import { FakeGateway, type Step } from './fake_gateway.mjs';

export type Method = Exclude<keyof BankClient, 'close'>;

export interface Sample<Arguments = unknown[]> {
  readonly args: Arguments;
  /** What happens to the first requests. */
  readonly script?: readonly (Step | undefined)[];
  /** The reason of the error that the call ends with. */
  readonly refusal?: string;
}

const signal = new AbortController().signal;
const limits = { timeoutMs: 60_000, signal };
const reading = { ...limits, read: { atLeast: 3n } };
const writing = { ...limits, txId: 'id' };
const labels = { tier: 'gold' };
const notes = { memo: 'memo', reference: 'reference', valueDate: '2026-11-30' };
const texts = { ...notes, txId: 'id', labels };
const money = { from: 'ann', to: 'shop', amount: 60n, currency: 'EUR' };
const end = new Date('2100-02-01');
const velocity = [{ direction: 'out', period: 'day', amount: 5n, count: 2n, utcOffsetMinutes: 60 }] as const;
const settings = { floor: -5n, ceiling: 99n, state: 'no-debits', labels, velocity, spendUntil: end } as const;
const hold = { id: 'held', from: 'ann', to: 'shop', currency: 'EUR' };
const capped = ['gift', { account: 'promo', atMost: 6n }];
const transaction = { ...texts, legs: [{ kind: 'transfer', ...money, upTo: true }, { kind: 'open', account: 'new', ...settings }] } as const;
const accounts = { ...reading, prefix: 'credit:', labels, expiresBefore: end };
const history = {
  ...reading, account: 'ann', since: new Date('2026-01-01'), until: end, untilIndex: 9n, statuses: ['COMMITTED_OK'], text: 'rent', reference: 'r',
  caller: 'app', prefix: 'a', labels, amountMin: 1n, amountMax: 9n, valueDateMin: '2026-01-01', valueDateMax: '2026-02-01', kinds: ['hold', 'extend'], newestFirst: true,
} as const;
const changes = { ...reading, account: 'ann', after: '4', kinds: ['hold', 'extend'] } as const;
const past = { ...accounts, by: 'time', at: new Date('2026-12-01'), atIndex: 7n } as const;
const dated = { ...reading, prefix: 'credit:', labels, by: 'value-date', at: '2026-12-01', timeZone: 'Europe/Zurich', atIndex: 7n } as const;
const refund = { ...writing, memo: 'memo', reference: 'reference', labels, amount: 30n };
const refunds: Sample<Parameters<BankClient['planRefund']>>[] = [
  { args: ['order', { ...refund, payer: ['ann'] }] },
  { args: ['order', { ...refund, payer: { prefix: 'ann' }, proRata: true, account: 'shop' }] },
  { args: ['order', { ...refund, legs: ['order', { txId: 'order' }] }] },
  { args: ['order', { ...writing, legs: { order: 30n } }] },
];
const reservedRow = { kind: 'hold', txId: 'held', from: 'ann', to: 'shop', currency: 'EUR', held: 50n, atMost: 150n, reference: 'order 7' };
const reservation = { txId: 'held', ok: true, memo: 'stay', reference: '', labels: { room: '4' }, legs: [reservedRow] } as unknown as Transaction;
const tooMany = Array.from({ length: 1001 }, (_, row) => ({ from: 'ann', to: 'shop', amount: 1n, txId: `row-${row}` }));

/** Give a new method a sample with all its fields, and one for each path on which it makes several requests. */
export const SAMPLES: { readonly [Name in Method]: readonly Sample<Parameters<BankClient[Name]>>[] } = {
  createAccount: [{ args: ['ann', { ...limits, initialBalance: 5n, requestId: 'id' }] }, { args: ['ann', { ...limits, ...settings, currency: 'EUR', requestId: 'id' }] }],
  updateAccount: [{ args: ['ann', { ...settings, ...notes, labels: { tier: 'gold', old: null } }, writing] }],
  closeAccount: [{ args: ['ann', writing] }, { args: ['ann', { ...writing, sweepTo: 'shop', sweepExpired: true }] }],
  addCurrency: [{ args: ['EUR', { exponent: 2, isDefault: true, ...notes }, writing] }],
  listCurrencies: [{ args: [{ ...limits, read: { maxAgeMs: 5 } }] }],
  closePeriod: [{ args: ['2026-11-30', writing] }],
  listClosedPeriods: [{ args: [reading] }],
  sumBalances: [{ args: [{ ...accounts, system: true }] }],
  sumBalancesAt: [{ args: [past] }, { args: [dated] }],
  trialBalance: [{ args: [past] }, { args: [dated] }],
  turnover: [{ args: [{ ...reading, month: '2026-11', timeZone: 'Europe/Zurich', by: 'time', prefix: 'a', groups: { All: ['a*'] }, daily: true, atIndex: 7n }] }],
  getBalance: [{ args: ['ann', reading] }],
  getAccount: [{ args: ['ann', reading] }],
  listAccounts: [{ args: [{ ...accounts, system: true, after: 'b' }] }],
  getAccountsPage: [{ args: [{ ...accounts, system: true, after: 'b', limit: 5, atIndex: 7n }] }],
  listTransfers: [{ args: [history] }],
  getTransfersPage: [{ args: [{ ...history, limit: 5, pageToken: 'last' }] }],
  watch: [{ args: [changes] }],
  getChangesPage: [{ args: [{ ...changes, limit: 5, waitMs: 9 }] }],
  transfer: [
    { args: [{ ...money, ...texts, reverses: 'order', upTo: true, toCeiling: true, sweep: true, force: true }, limits] },
    { args: [{ from: 'ann', to: 'shop', amount: 60n, txId: 'poor' }, limits], refusal: 'INSUFFICIENT_FUNDS' },
    { args: [{ ...money, txId: 'poor' }, limits], refusal: 'INSUFFICIENT_FUNDS' },
  ],
  transferMany: [{ args: [[{ ...money, ...texts }], limits] }, { args: [tooMany, limits] }],
  getTransferStatus: [{ args: ['order', reading] }],
  submit: [{ args: [transaction, limits] }, { args: [{ txId: 'poor', legs: [{ kind: 'transfer', ...money }] }, limits], refusal: 'INSUFFICIENT_FUNDS' }],
  submitMany: [{ args: [[transaction, transaction], limits], script: [{ refuse: 'INVALID_ARGUMENT', metadata: { row: '0' } }] }],
  getTransaction: [{ args: ['order', reading] }],
  reverseTransaction: refunds,
  planRefund: refunds,
  spend: [{ args: [{ ...money, ...texts, from: capped }, limits] }, { args: [{ ...money, ...texts, from: { prefix: 'credit:' } }, limits] }],
  waterfall: [{ args: [{ ...money, ...texts, to: capped, upTo: true }, limits] }],
  reserve: [{ args: [{ ...money, ...texts, from: { prefix: 'credit:' }, expiresInMs: 5000 }, limits] }],
  settle: [
    { args: ['held', { ...texts, amount: 20n, force: true }, limits] },
    { args: [reservation, { ...texts, amount: 60n }, limits] },
    { args: [{ txId: 'held', ok: false } as Transaction, { ...texts, amount: 20n }, limits] },
    { args: [{ ...reservation, legs: [{ ...reservation.legs[0]!, txId: 'expired' }] }, { txId: 'id', labels, amount: 200n, beyondHold: true }, limits] },
  ],
  hold: [{ args: [{ ...money, ...texts, expiresInMs: 5000, upTo: true, force: true }, limits] }],
  extendHold: ['held', hold].map((named) => ({ args: [named, { ...texts, amount: 5n, expiresInMs: 5000 }, limits] })),
  capture: ['held', hold].map((named) => ({ args: [named, { ...texts, amount: 5n, final: false, force: true, beyondHold: true }, limits] })),
  release: ['held', hold].map((named) => ({ args: [named, { ...texts, amount: 5n }, limits] })),
  getHold: [{ args: ['held', reading] }],
  listHolds: [{ args: [{ ...reading, account: 'ann', after: 'b' }] }],
  getHoldsPage: [{ args: [{ ...reading, account: 'ann', after: 'b', limit: 5 }] }],
};

export const LEG_SAMPLES: { readonly [Name in keyof typeof legs]: Parameters<(typeof legs)[Name]> } = {
  transfer: [{ ...money, ...notes, reverses: 'order', upTo: true, toCeiling: true, sweep: true, force: true, continues: true, atMost: 5n }],
  hold: [{ ...money, ...notes, expiresInMs: 5000, upTo: true, force: true, continues: true, atMost: 5n }],
  spend: [{ ...money, ...notes, from: capped }],
  reserve: [{ ...money, ...notes, from: capped, expiresInMs: 5000 }],
  waterfall: [{ ...money, ...notes, to: capped, upTo: true }],
  extend: [hold, { ...notes, amount: 5n, expiresInMs: 5000 }],
  capture: [hold, { ...notes, amount: 5n, final: false, force: true, beyondHold: true }],
  release: [hold, { ...notes, amount: 5n }],
  open: ['ann', { ...settings, ...notes, currency: 'EUR', existOk: true }],
  update: ['ann', { ...settings, ...notes }],
  check: ['ann', { ...notes, balanceMin: 1n, balanceMax: 2n, availableMin: 3n, availableMax: 4n }],
  currency: ['EUR', { ...notes, exponent: 2, isDefault: true }],
  closePeriod: ['2026-11-30', notes],
};

/** Each list has two pages. Writes with the id 'poor' are refused, and the client reads why. The payment 'order' and the holds 'held' and 'expired' exist. */
export async function startSteadyGateway(): Promise<FakeGateway> {
  const gateway = await FakeGateway.start();
  const serve = <I extends DescMessage, O extends DescMessage>(
    { parent, name, input, output }: Pick<DescMethod, 'parent' | 'name'> & { input: I; output: O },
    answer: (request: MessageShape<I>) => MessageInitShape<O>,
  ) => gateway.serve(`/${parent.typeName}/${name}`, (body) => toBinary(output, create(output, answer(fromBinary(input, body)))));
  const [bank, ledger] = [BankService.method, LedgerService.method];
  const outcome = (txId = '') => ({ status: txId === 'poor' ? TransferStatus.COMMITTED_INSUFFICIENT_FUNDS : TransferStatus.COMMITTED_OK, index: 7n, available: 0n, leg: 1 });
  const row = { ...outcome(), leg: 0, source: 'ann', target: 'shop', currency: 'EUR' };
  const recorded = new Map([['order', { ...row, amount: 100n }], ['held', { ...row, kind: 'hold', held: 100n }]]);
  const account = (id: string) => ({ account: { id }, balance: 100n, available: 100n, currency: 'EUR' });
  const openHold = (id: string) => ({ id, source: 'ann', target: 'shop', currency: 'EUR', state: id === 'expired' ? id : 'open', amount: 100n, held: 100n });
  const next = (after: string) => (after === 'last' ? '' : 'last');

  serve(bank.createAccount, () => ({ success: true, index: 7n }));
  serve(bank.getBalance, () => ({ balance: 100n, spendUntil: 4_000_000_000_000_000_000n }));
  serve(bank.getTransferStatus, () => ({ ...outcome(), from: { id: 'ann' }, to: { id: 'shop' } }));
  serve(bank.transfer, ({ clientTxId }) => outcome(clientTxId?.id));
  serve(ledger.submitTransactions, ({ transactions }) => ({ outcomes: transactions.map(({ txId }) => outcome(txId)) }));
  serve(ledger.dryRun, () => ({ answers: [{ response: { case: 'submitTransactions' as const, value: { outcomes: [outcome()] } } }] }));
  serve(ledger.getAccount, (request) => ({ account: account(request.account!.id) }));
  serve(ledger.listCurrencies, () => ({ currencies: [{ code: 'EUR', exponent: 2, isDefault: true }] }));
  serve(ledger.listClosedPeriods, () => ({}));
  serve(ledger.sumBalances, ({ atNs, expiresBeforeNs }) => ({ atNs, expiresBeforeNs, index: 7n }));
  serve(ledger.getTurnover, ({ after }) => ({ nextAfter: next(after), index: 7n }));
  serve(ledger.listAccounts, ({ prefix, after, atNs, expiresBeforeNs }) => {
    return { accounts: [account(`${prefix}${after}1`)], nextAfter: next(after), more: after !== 'last', atNs, expiresBeforeNs, index: 7n };
  });
  serve(ledger.listTransfers, ({ pageToken }) => ({ transfers: [row], nextPageToken: next(pageToken), searched: true }));
  serve(ledger.listHolds, ({ after }) => ({ holds: [openHold('held')], nextAfter: next(after) }));
  serve(ledger.getHold, (request) => ({ hold: openHold(request.hold) }));
  serve(ledger.getTransaction, ({ txId }) => ({ rows: [{ ...recorded.get(txId), clientTxId: txId }] }));
  gateway.refusalOf = (path, body) => {
    const isUnknownId = path.endsWith('/GetTransaction') && !recorded.has(fromBinary(ledger.getTransaction.input, body).txId);
    return isUnknownId ? { refuse: 'NOT_FOUND', reason: 'TRANSFER_NOT_FOUND' } : undefined;
  };
  return gateway;
}
