import { readFileSync } from 'node:fs';
import { BankClient } from 'bank-cluster';

const bank = new BankClient('localhost:50052', {
  tls: { ca: readFileSync('certs/ca.pem') },
  token: process.env['BANK_TOKEN'],
});
for await (const account of bank.listAccounts()) {
  console.log(account.account, account.balance);
}
await bank.close();
