// Pay, refund and page with a client that is generated from the OpenAPI document. test_callers.py compiles and runs it.
import createClient from "openapi-fetch";
import type { components, paths } from "./bank.js";

type Schemas = components["schemas"];

function must<T>(answer: { data?: T; error?: Schemas["Problem"] }): T {
  if (answer.data === undefined) throw new Error(answer.error?.detail);
  return answer.data;
}

const key = (id: string) => ({ header: { "Idempotency-Key": id } });

export async function main(baseUrl: string) {
  const bank = createClient<paths>({ baseUrl });
  const legs = [
    { source: "ann", target: "shop", amount: 700 },
    { source: "gift:4", target: "shop", amount: "300" },
  ];
  const tried = must(await bank.POST("/v1/dry-runs", { body: { transactions: [{ legs }] } }));
  const paid = must(await bank.POST("/v1/transactions", { params: key("ts"), body: { legs } }));
  const refund = must(await bank.POST("/v1/reversals", { params: key("ts-back"), body: { original: paid.tx_id } }));
  const leg = must(await bank.GET("/v1/transfers/{id}", { params: { path: { id: `${paid.tx_id}#2` } } }));

  // Each of these values comes from an answer.
  const filter = { account: leg.source, statuses: [leg.status], since: leg.time, amount_min: leg.amount };
  const rows: Schemas["Transfer"][] = [];
  let next: string | null = null;
  do {
    const page: Schemas["TransfersPage"] = must(
      await bank.GET("/v1/transfers", { params: { query: { ...filter, until_index: refund.index, limit: 1, next } } }),
    );
    rows.push(...page.transfers);
    next = page.next;
  } while (next !== null);

  const then = must(await bank.GET("/v1/accounts", { params: { query: { prefix: "gift:", at_index: paid.index } } }));
  const balance = "accounts" in then ? then.accounts[0].balance : then.balance;
  console.log(tried.ok, paid.ok, refund.total, balance, ...rows.map((row) => row.tx_id));
}
