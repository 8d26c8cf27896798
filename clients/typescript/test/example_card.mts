import { BankClient, legs, NO_FLOOR } from 'bank-cluster';

const bank = new BankClient('127.0.0.1:50051');
await bank.submit({
  txId: 'open-hotel',
  legs: [
    legs.open('ext:visa', { floor: NO_FLOOR }),
    legs.open('hotel'),
    legs.open('commission'),
  ],
});
const hold = await bank.hold({
  from: 'ext:visa',
  to: 'hotel',
  amount: 300_00n,
  expiresInMs: 72 * 3_600_000,
  txId: 'stay-4',
});
await bank.submit({
  txId: 'stay-4-paid',
  legs: [
    legs.capture(hold, { amount: 240_00n }),
    legs.transfer({ from: 'hotel', to: 'commission', amount: 24_00n }),
  ],
});
const ended = await bank.getHold('stay-4');
const hotel = await bank.getBalance('hotel');
console.log(ended?.state, ended?.released, hotel.available);
await bank.close();
