import { BankClient, legs, NO_FLOOR } from 'bank-cluster';

const bank = new BankClient('127.0.0.1:50051');
await bank.submit({
  txId: 'open-credit',
  legs: [
    legs.open('ext:sales', { floor: NO_FLOOR }),
    legs.open('revenue'),
    legs.open('credit:ann:paid'),
    legs.open('credit:ann:welcome', { spendUntil: new Date('2100-02-01') }),
    legs.transfer({ from: 'ext:sales', to: 'credit:ann:paid', amount: 50_00n }),
    legs.transfer({ from: 'ext:sales', to: 'credit:ann:welcome', amount: 5_00n }),
  ],
});
const credit = { from: { prefix: 'credit:ann:' }, to: 'revenue' };
const paid = await bank.spend({ ...credit, amount: 8_00n, txId: 'job-7' });
console.log(paid.legs.map(({ amount }) => amount));

await bank.reserve({ ...credit, amount: 20_00n, txId: 'job-8' });
await bank.settle('job-8', { amount: 12_00n, txId: 'job-8-done' });
await bank.close();
