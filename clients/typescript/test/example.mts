import {
  BankClient,
  OutcomeUnknownError,
  TransferRefusedError,
} from 'bank-cluster';

const bank = new BankClient('127.0.0.1:50051');
await bank.createAccount('dora', { initialBalance: 100_00n, requestId: 'new-dora' });
await bank.createAccount('emil', { requestId: 'new-emil' });
try {
  const bill = { from: 'dora', to: 'emil', amount: 30_00n, txId: 'invoice-77' };
  const transfer = await bank.transfer(bill);
  console.log(transfer.status, (await bank.getBalance('emil')).balance);
} catch (error) {
  if (error instanceof TransferRefusedError) console.log('refused:', error.reason);
  else if (error instanceof OutcomeUnknownError) console.log('send it again later');
  else throw error;
}
await bank.close();
