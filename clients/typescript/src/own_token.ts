/**
 * Keep the client's own token out of the history, which never forgets. A write with the token in an id or a text is refused, unless the bank
 * has recorded it already: the retry of a recorded write needs its answer.
 */

import { create, isMessage, type DescMessage, type DescMethodUnary, type Message, type MessageShape } from '@bufbuild/protobuf';
import { BankError, invalid } from './errors.js';
import { CreateAccountRequestSchema, TransferRequestSchema } from './pb/bankd/pb/bank_pb.js';
import { DryRunRequestSchema, LedgerService, SubmitTransactionsRequestSchema, SubmitTransfersRequestSchema, type DryRunCall } from './pb/bankd/pb/ledger_pb.js';

const SECRET_CHARS_MIN = 16; // A shorter token is a placeholder such as 'test', which real ids contain, too.

export type Read = <I extends DescMessage, O extends DescMessage>(method: DescMethodUnary<I, O>, request: MessageShape<I>) => Promise<MessageShape<O>>;

type Write = DryRunCall['request'];

export function hasToken(value: unknown, token: string): boolean {
  if (typeof value === 'string') return token.length >= SECRET_CHARS_MIN && value.includes(token);
  if (Array.isArray(value)) return value.some((one) => hasToken(one, token));
  if (typeof value !== 'object' || value === null) return false;
  for (const key in value) {
    if (hasToken(key, token) || hasToken((value as Record<string, unknown>)[key], token)) return true; // A key may be that of a label.
  }
  return false;
}

/** Reject for the first write of the request that has the token and is not recorded. Nothing is written. */
export async function refuseNewWrites(request: Message, token: string, read: Read): Promise<void> {
  for (const [row, write] of eachAlone(request).entries()) {
    if (hasToken(write, token) && !(await isRecorded(write, read))) {
      const message = "an id or a text of this write contains the caller's token, which the history would keep forever; the write was not sent (pass another value)";
      throw invalid('TOKEN_IN_WRITE', message, { row: String(row) });
    }
  }
}

function eachAlone(request: Message): Write[] {
  if (isMessage(request, CreateAccountRequestSchema)) return [{ case: 'createAccount', value: request }];
  if (isMessage(request, SubmitTransactionsRequestSchema)) {
    return request.transactions.map((one) => ({ case: 'submitTransactions', value: create(SubmitTransactionsRequestSchema, { transactions: [one] }) }));
  }
  if (isMessage(request, TransferRequestSchema)) {
    const { clientTxId, from, to, amount, memo, reference, reverses } = request;
    return [transfer(clientTxId!.id, from!.id, to!.id, amount, memo, reference, reverses)];
  }
  const { clientTxIds, sources, targets, amounts, memos, references, reverses } = request as MessageShape<typeof SubmitTransfersRequestSchema>;
  return clientTxIds.map((txId, row) => transfer(txId, sources[row]!, targets[row]!, amounts[row]!, memos[row], references[row], reverses[row]));
}

function transfer(txId: string, from: string, to: string, amount: bigint, memo?: string, reference?: string, reverses?: string): Write {
  const required = { clientTxIds: [txId], sources: [from], targets: [to], amounts: [amount] };
  const optional = { memos: memo ? [memo] : [], references: reference ? [reference] : [], reverses: reverses ? [reverses] : [] };
  return { case: 'submitTransfers', value: create(SubmitTransfersRequestSchema, { ...required, ...optional }) };
}

/** Ask with a dry run, which compares all fields and logs nothing. Even an id conflict would enter the log. */
async function isRecorded(write: Write, read: Read): Promise<boolean> {
  try {
    const { answers } = await read(LedgerService.method.dryRun, create(DryRunRequestSchema, { calls: [{ request: write }] }));
    const answer = answers[0]?.response;
    if (answer?.case === 'createAccount') return answer.value.repeated;
    if (answer?.case === 'submitTransfers') return answer.value.details.some(({ repeated }) => repeated);
    return answer?.value?.outcomes.some(({ repeated }) => repeated) ?? false;
  } catch (error) {
    if (error instanceof BankError && error.code === 'INVALID_ARGUMENT') return false;
    throw error;
  }
}
