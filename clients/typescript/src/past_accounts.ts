/**
 * Read accounts as a refused leg found them.
 *
 * The reads have the caller's own rights, so a tenant learns nothing that it could not read itself. The bank keeps no past settings or holds.
 * So an account whose settings or holds have changed since is not known.
 */

import { create } from '@bufbuild/protobuf';
import { toAccount, toListed } from './answers.js';
import * as check from './arguments.js';
import type { Caller } from './calls.js';
import { NotAllowedError } from './errors.js';
import type { CallOptions } from './options.js';
import { GetAccountRequestSchema, LedgerService, ListTransfersRequestSchema } from './pb/bankd/pb/ledger_pb.js';
import { transactionId } from './refusals.js';
import { ROW_KINDS, type Account, type Transfer } from './results.js';

export const ACCOUNTS_READ_MAX = 20; // for one refusal; each is read by itself
const ROWS_UNDONE_MAX = 100; // of one account, so that the retry of an old refusal stays cheap
const LOOK_MS_MAX = 1000; // for all reads together: the caller waits for a refusal that is certain already

export type ReadAccount = Account & { readonly index: bigint };

export class PastAccounts {
  readonly #end: number;
  readonly #found = new Map<string, ReadAccount | undefined>();

  /** `earlier` are the legs before the chain of `row`. The refusal has undone them, so no read shows their effect. */
  constructor(
    private readonly caller: Caller,
    readonly row: Transfer,
    readonly earlier: readonly Transfer[],
    private readonly left: CallOptions,
  ) {
    this.#end = performance.now() + Math.min(left.timeoutMs ?? LOOK_MS_MAX, LOOK_MS_MAX);
  }

  /** The account as it is now, if the caller may read it and its settings are those of the refusal. */
  async unchanged(id: string): Promise<ReadAccount | undefined> {
    if (!this.#found.has(id)) this.#found.set(id, await this.#read(id));
    return this.#found.get(id);
  }

  async #read(id: string): Promise<ReadAccount | undefined> {
    if (this.earlier.some(({ kind, from }) => (kind === 'open' || kind === 'update') && from === id) || performance.now() >= this.#end) return undefined;
    const request = create(GetAccountRequestSchema, { account: { id }, read: check.readOptions({ atLeast: this.row.index }) });
    const found = await this.caller.call(LedgerService.method.getAccount, request, this.#limits()).catch((failure: unknown) => {
      if (!(failure instanceof NotAllowedError)) throw failure;
    });
    return found?.account && found.account.updatedIndex < this.row.index ? { ...toAccount(found.account), index: found.index } : undefined;
  }

  /** The balance that the row's chain began with, or `undefined` if that or the holds of then are not known. */
  async balanceThen({ account: id, balance, index }: ReadAccount): Promise<bigint | undefined> {
    if (this.earlier.some(({ from, to }) => to && [from, to].includes(id))) return undefined;
    const request = create(ListTransfersRequestSchema, {
      account: { id }, untilIndex: index, newestFirst: true, limit: ROWS_UNDONE_MAX, kinds: [...ROW_KINDS], read: check.readOptions({ atLeast: index }),
    });
    const page = await this.caller.call(LedgerService.method.listTransfers, request, this.#limits());
    for (const later of page.transfers.map(toListed)) {
      if (later.index < this.row.index || transactionId(later) === transactionId(this.row)) return balance;
      if (later.ok && later.held !== undefined) return undefined;
      if (later.ok) balance += later.from === id ? later.amount : -later.amount;
    }
    return page.nextPageToken ? undefined : balance;
  }

  #limits(): CallOptions {
    return { timeoutMs: Math.max(this.#end - performance.now(), 1), signal: this.left.signal };
  }
}
