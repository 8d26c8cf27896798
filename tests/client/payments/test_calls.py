"""The calls that each kind of search makes. They are its cost, and its page tokens are valid only with them.

The transcripts are in tests/golden/payments. A time is written as the id of the first transaction that has it, and
`until` excludes its time. `get` names the rows that the node must send, and counts those that the client has.
"""

import json
from itertools import count

import attrs
import pytest

from bankd.client import NO_FLOOR, TransactionRequest, legs
from bankd.client.payments import node_reads, open_holds, row_source, search
from bankd.client.payments.node_reads import NodeReads
from bankd.core.ledger.queries import GetRows, ListHolds, ListTransfers
from bankd.types import LegKind, Linearizable
from bankd.wire.requests import decode_request
from tests.client.payments.shop import JOB, run_job
from tests.core.transcripts import Transcript, each_transcript

SMALL_STEPS = {  # so that a short history needs several of each
    node_reads: {"PAGE_RECORDS_MAX": 3},
    open_holds: {"PAGE_RECORDS_MAX": 4, "STEP_CALLS_MAX": 3},
    row_source: {"FEW_MATCHES": 5, "STEP_PERIOD_ROWS": 6, "STEP_EARLIER_ROWS": 4, "FIRST_STEP_EARLIER_ROWS": 2},
    search: {"STEP_PAYMENTS": 8},
}


def write_history(bank):
    """After the job of shop.py in the accounts `t:`, Ben uses his cafe, and the job has refunds and a late capture."""
    run_job(bank, "t:")
    bank.submit([legs.open("ben", floor=NO_FLOOR), *map(legs.open, ["cafe", "t:fees2", "t:gym"])], tx_id="ben")
    for number in range(1, 7):
        bank.transfer("ben", "cafe", 3, tx_id=f"tea{number}", memo="Tea")
    makers = [legs.hold, *[legs.transfer] * 8, legs.hold]
    bank.submit_many(
        [
            TransactionRequest([make("ben", "cafe", 4)], f"rush{n}", "Rush", f"R{n // 2}")
            for n, make in enumerate(makers)
        ]
    )
    bank.release(bank.hold("ben", "cafe", 5, tx_id="tab", reference="tab"), tx_id="tab-end")
    refused = [legs.hold("t:gym", "ben", 999), legs.capture("stay", 1, source="t:ann", target="t:card")]
    bank.try_submit([*refused, legs.transfer("cafe", "ben", 3, reverses="tea1")], tx_id="refused", reference="tab")
    bank.reverse("lone", 1_00, tx_id="lone-back")
    bank.capture("stay", 2_00, beyond_hold=True, tx_id="minibar")
    bank.reverse_transaction("room", tx_id="room-back", reference="noise")
    bank.hold("t:shop", "t:fees", 8, tx_id="deposit", **JOB)
    bank.capture("deposit", 1, final=False, tx_id="part")
    bank.transfer("ben", "cafe", 3, tx_id="last", memo="Tea")


class Searches(Transcript):
    def __init__(self, bank):
        super().__init__(bank)
        self.prefixes = ()
        rows = bank.iter_transfers(kinds=list(LegKind), newest_first=True)
        self.times = {row.time_ns: row.tx_id.partition("#")[0] for row in rows}

    def run(self, words):
        calls = count(1)
        return [line if line.startswith("=") else f"{next(calls)}. {line}" for line in super().run(words)]

    def do_tenant(self, *prefixes):
        """From now on the node says that the caller has these prefixes. It still hides no row."""
        self.prefixes = prefixes

    def do_list(self, *words):
        arguments, token = self.arguments(words), ""
        while True:
            page = self.cluster.list_payments(**arguments, page_token=token)
            ending = f", stopped at {self.times.get(page.reached_ns)}" if page.stopped_early else ""
            self.output.append(f"= {' '.join(payment.tx_id for payment in page) or 'nothing'}{ending}")
            if not (token := page.next_page_token):
                return

    def do_get(self, tx_id):
        payment = self.cluster.get_payment(tx_id)
        self.output.append(f"= {payment.state}, {payment.memo!r}")

    def do_plan(self, *words):
        plan = self.cluster.plan_undo(**self.arguments(words))
        for name in "payments", "left_out", "refunds":
            self.output.append(f"= {name}: {' '.join(payment.tx_id for payment in getattr(plan, name)) or 'none'}")

    def arguments(self, words):
        times = {tx_id: time_ns for time_ns, tx_id in self.times.items()}
        parsers = dict.fromkeys(["limit", "amount", "leg_amount", "search_s", "newest_first", "holds"], json.loads)
        parsers |= {
            "since": times.__getitem__,
            "until": times.__getitem__,
            "labels": lambda text: dict([text.split(":")]),
        }
        return {name: parsers.get(name, str)(value) for name, value in (word.split("=") for word in words)}

    async def run_call(self, run, node, call):
        read, response = decode_request(call.method, call.body), await run(node, call)
        if read.query == GetRows():
            found = attrs.evolve(response[0], read_prefixes=self.prefixes)
            response = found, response[1]
        self.output.append(
            self.describe(read.query, response) + " (linearizable)" * isinstance(read.mode, Linearizable)
        )
        return response

    def describe(self, query, response):
        match query:
            case GetRows(ids=(), hold_ids=()):
                return "the caller's prefixes"
            case GetRows():
                ids = [
                    *[row_id for row_id in query.ids if row_id not in query.listed],
                    *[f"hold:{id_}" for id_ in query.hold_ids],
                ]
                return f"get {' '.join(ids) or 'nothing new'}, beside {len(query.listed)} listed"
            case ListTransfers():
                return f"rows {self.conditions(query)}: {len(response.transfers)} of {query.limit}"
            case ListHolds():
                return f"open holds of {query.account or 'the bank'}: {len(response.holds)}"
        return f"accounts: {len(response.accounts)}" if hasattr(response, "accounts") else f"refunds of {query.tx_id}"

    def conditions(self, query):
        kinds = "+".join(kind.name.lower() for kind in query.kinds)
        shown = {
            "kinds": "all" if len(query.kinds) > 6 else kinds,
            **{name: getattr(query, name) for name in ("account", "prefix", "reference", "text", "caller")},
            "labels": bool(query.labels),
            "refused": bool(query.statuses),
            "amount": query.amount_min,
            "since": query.since_ns and self.times.get(query.since_ns, query.since_ns),
            "until": query.until_ns and self.times.get(query.until_ns, query.until_ns),
            "index": query.until_index,
            "continued": query.position is not None,
        }
        return " ".join(name if value is True else f"{name}={value}" for name, value in shown.items() if value)


@pytest.mark.slow
@each_transcript("payments")
def test_transcript(bank, path, monkeypatch):
    for module, values in SMALL_STEPS.items():
        for name, value in values.items():
            monkeypatch.setattr(module, name, value)
    write_history(bank)
    searches, run = Searches(bank), NodeReads.run
    monkeypatch.setattr(NodeReads, "run", lambda node, call: searches.run_call(run, node, call))
    searches.check(path)
