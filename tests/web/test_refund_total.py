"""The total of a refund over HTTP."""

import pytest

from bankd.web import create_app
from tests.web.checked_api import api_of
from tests.web.everyone import WRITERS


@pytest.mark.slow
def test_money_that_was_passed_on_counts_once():
    for api in api_of(create_app(":memory:", **WRITERS, timeout_s=60)):
        for name in ("ann", "card", "shop"):
            api.post("accounts", name, {"account": name, "initial_balance": 63_00})
        steps = [
            {"kind": "transfer", "source": source, "target": target, "amount": 63_00}
            for source, target in [("ann", "card"), ("card", "shop")]
        ]
        api.post("transactions", "purchase", {"legs": steps})
        _, refund = api.post("reversals", "refund", {"original": "purchase"})
        assert (refund["total"], len(refund["parts"])) == ("6300", 2)
