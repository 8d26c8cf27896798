import { BankClient, legs, NO_FLOOR, TransferRefusedError } from 'bank-cluster';

const bank = new BankClient('127.0.0.1:50051');
await bank.submit({
  txId: 'open-shop',
  legs: [
    legs.open('ext:card', { floor: NO_FLOOR }),
    legs.open('shop:7', { labels: { tier: 'gold' } }),
    legs.open('fees'),
  ],
});
try {
  const order = await bank.submit({
    txId: 'order-7',
    legs: [
      legs.transfer({ from: 'ext:card', to: 'shop:7', amount: 97_00n }),
      legs.transfer({ from: 'ext:card', to: 'fees', amount: 3_00n }),
    ],
  });
  const { sums } = await bank.sumBalances({ prefix: 'shop:' });
  console.log(order.legs.map(({ txId }) => txId), sums[0]?.balance);
} catch (error) {
  if (!(error instanceof TransferRefusedError)) throw error;
  console.log(`nothing was paid: leg ${error.leg}, ${error.reason}`);
}
await bank.close();
