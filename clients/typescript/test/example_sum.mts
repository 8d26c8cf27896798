import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { BankClient } from 'bank-cluster';

const bank = new BankClient('127.0.0.1:50051');
const saved = existsSync('sum.json') ? JSON.parse(readFileSync('sum.json', 'utf8')) : {};
let after: string = saved.after ?? '0';
let received = BigInt(saved.received ?? 0);
for (let more = true; more; ) {
  const page = await bank.getChangesPage({ account: 'emil', after });
  if (page.rollback) throw new Error('the bank was restored: delete sum.json to count again');
  for (const { transfer } of page.changes) {
    if (transfer?.ok && transfer.to === 'emil') received += transfer.amount;
  }
  after = page.position;
  more = page.more;
  writeFileSync('sum.new', JSON.stringify({ after, received: String(received) }));
  renameSync('sum.new', 'sum.json'); // saves the sum and its position atomically
}
console.log(received);
await bank.close();
