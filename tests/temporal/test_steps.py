"""What the steps of a payment do in the ledgers, however often and from wherever they are repeated."""

import asyncio
import sys
from enum import Enum

import attrs
import pytest

import bankd.temporal
from bankd.client import NO_FLOOR, Limit, legs
from bankd.embedded import open_bank_async
from bankd.errors import AccountFrozen, BankError, Code, IdConflict, InvalidArgument, NotAllowed, Refusal
from bankd.temporal import Clusters, Payment, reconcile
from tests.temporal.banks import BACK, OF_EU, OF_US, PAYMENT, Watched, on_asyncio, two_banks

PAID, UNPAID, HELD = (70, 0, 130), (100, 0, 100), (100, 30, 100)


@pytest.mark.slow
@on_asyncio
async def test_payment_that_starts_again_after_any_step_pays_once():
    async with two_banks() as banks:
        for done in range(4):
            payment = attrs.evolve(PAYMENT, tx_id=f"p{done}", amount=10)
            await banks.steps(*["hold", "credit", "capture"][:done], payment=payment)
            assert (await banks.steps("hold", payment=payment))[0]["repeated"] == (done == 3)
            assert await asyncio.gather(banks.pay(payment), banks.pay(payment)) == ["paid", "paid"]
            assert await banks.money() == (90 - 10 * done, 0, 110 + 10 * done)
        credit = await banks.us.get_transfer_status("p0#credit-eu")
        assert (credit.source, credit.memo, credit.reference, credit.labels["from"]) == (
            OF_EU,
            "rent",
            "inv-1",
            "eu:ann",
        )


@pytest.mark.slow
@on_asyncio
async def test_refused_credit_stays_refused_when_the_payment_starts_again_after_any_step():
    async with two_banks() as banks:
        for done in (2, 3):
            payment = attrs.evolve(PAYMENT, tx_id=f"p{done}")
            await banks.us.update_account("us:bob", state="frozen")
            await banks.steps(*["hold", "credit", "release"][:done], payment=payment)
            await banks.us.update_account("us:bob", state="open")
            assert await banks.pay(payment) == "ACCOUNT_FROZEN"
            assert await banks.money() == UNPAID


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cluster", "account", "settings", "reason"),
    [
        ("eu", "eu:ann", {"floor": 90}, "INSUFFICIENT_FUNDS"),
        ("us", OF_EU, {"floor": 0}, "INSUFFICIENT_FUNDS"),
        *(
            pytest.param(*case, marks=pytest.mark.seeds)
            for case in [
                ("eu", "eu:ann", {"state": "frozen"}, "ACCOUNT_FROZEN"),
                ("eu", "eu:ann", {"velocity": [Limit("out", "day", amount=29)]}, "VELOCITY_EXCEEDED"),
                ("eu", OF_US, {"state": "closed"}, "ACCOUNT_CLOSED"),
                ("us", OF_EU, {"state": "frozen"}, "ACCOUNT_FROZEN"),
                ("us", "us:bob", {"ceiling": 129}, "CEILING_EXCEEDED"),
            ]
        ),
    ],
)
@on_asyncio
async def test_rules_of_all_four_accounts_refuse_a_payment(cluster, account, settings, reason):
    async with two_banks() as banks:
        await banks.clusters.banks[cluster].update_account(account, **settings)
        assert [await banks.pay(), await banks.pay()] == [reason, reason]
        assert await banks.money() == UNPAID


@pytest.mark.slow
@on_asyncio
async def test_id_again_with_other_fields_is_a_conflict_within_the_cluster_of_the_source():
    async with two_banks() as banks:
        await banks.eu.create_account("eu:eve")
        await banks.eu.transfer("eu:ann", "eu:eve", 1, tx_id="local")
        assert await banks.pay() == "paid"
        for other in [{"amount": 31}, {"target": "us:tom"}, {"source": "eu:eve"}, {"memo": ""}, {"tx_id": "local"}]:
            assert await banks.pay(attrs.evolve(PAYMENT, **other)) == "ID_CONFLICT"
        with pytest.raises(IdConflict):
            await banks.eu.transfer("eu:ann", "eu:eve", 30, tx_id="p")
        assert await banks.pay(attrs.evolve(BACK, tx_id="p")) == "paid"
        assert await banks.money() == (76, 0, 123)


@on_asyncio
async def test_payment_is_not_credited_again_after_its_cluster_got_another_name():
    async with two_banks() as banks:
        assert await banks.pay() == "paid"
        renamed = attrs.evolve(banks, clusters=Clusters({"europe": banks.eu, "us": banks.us}, {}))
        await renamed.clusters.open_settlement_accounts("EUR")
        assert await renamed.pay(attrs.evolve(PAYMENT, source_cluster="europe")) == "ID_CONFLICT"
        with pytest.raises(BankError, match="no client of the cluster 'eu'"):
            await renamed.pay()


@pytest.mark.slow
@on_asyncio
async def test_error_at_the_target_that_is_no_recorded_refusal_releases_nothing():
    async def deny(name, *_):
        if name == "submit":
            raise NotAllowed(Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", "no"))

    async with two_banks() as banks:
        with pytest.raises(NotAllowed):
            await banks.through(us=Watched(banks.us, deny)).pay()
        await banks.us.try_transfer("us:bob", "us:nobody", 1, tx_id="p#credit-eu")
        with pytest.raises(IdConflict):
            await banks.pay()
        assert await banks.money() == HELD
        assert [one.step for one in (await reconcile(banks.clusters)).under_way] == ["credit"]
        await banks.eu.release("p")
        assert (await banks.pay(), await banks.money()) == ("HOLD_NOT_OPEN", UNPAID)


@pytest.mark.slow
@on_asyncio
async def test_payment_that_is_sent_again_adds_the_half_that_a_cluster_has_lost():
    async with two_banks() as first, two_banks() as restored:
        assert await first.pay() == "paid"
        for eu, us in ((first.eu, restored.us), (restored.eu, first.us)):
            banks = attrs.evolve(first.through(eu=eu, us=us), eu=eu, us=us)
            assert not (await reconcile(banks.clusters)).ok
            assert await banks.pay() == "paid"
            assert await banks.money() == PAID


@pytest.mark.slow
@on_asyncio
async def test_payment_that_has_its_hold_is_not_called_invalid_if_a_settlement_account_is_missing():
    async with two_banks() as banks, open_bank_async(":memory:") as empty:
        await banks.steps("hold", "credit")
        with pytest.raises(InvalidArgument, match="cluster us has no account settlement:eu:EUR"):
            await banks.through(us=empty).pay()
        assert await banks.pay() == "paid"


@on_asyncio
async def test_hold_with_the_labels_of_a_payment_and_too_long_an_id_is_no_payment():
    async with two_banks() as banks:
        leg = legs.hold("eu:ann", OF_US, 5, expires_in=legs.NEVER)
        await banks.eu.submit([leg], tx_id="x" * 128, labels=PAYMENT.labels)
        report = await reconcile(banks.clusters)
        assert (report.ok, report.under_way) == (True, ())


@pytest.mark.slow
@on_asyncio
async def test_payment_under_way_whose_source_has_lost_the_hold_says_how_it_ends():
    async with two_banks() as first, two_banks() as restored:
        await first.steps("hold", "credit")
        banks = attrs.evolve(first.through(eu=restored.eu), eu=restored.eu)
        with pytest.raises(BankError, match="terminate the workflow, and send the payment again"):
            await banks.steps("capture")
        assert await banks.pay() == "paid"
        assert await banks.money() == PAID


class Unforced(Watched):
    """A client whose `force` has no effect, like that of a manager of other accounts."""

    async def submit(self, sent, **named):
        [leg] = sent
        values = {name: value for name, value in leg.values.items() if name != "force"}
        return await self._bank.submit([type(leg)(leg.kind, leg.source, leg.target, leg.amount, values)], **named)


@pytest.mark.slow
@on_asyncio
async def test_capture_is_forced_and_each_refused_one_is_followed_by_the_next_number():
    async with two_banks() as banks:
        await banks.steps("hold", "credit")
        await banks.eu.update_account("eu:ann", state="frozen")
        unforced = banks.through(eu=Unforced(banks.eu, lambda *_: asyncio.sleep(0)))
        for _ in range(5):
            with pytest.raises(AccountFrozen):
                await unforced.pay()
        assert [await banks.pay(), await banks.pay()] == ["paid", "paid"]
        captures = [(row.tx_id, row.ok) async for row in banks.eu.iter_transfers(OF_US)]
        assert captures == [(f"p#capture-{number}", number == 7) for number in range(1, 8)]
        assert await banks.money() == PAID


@on_asyncio
async def test_source_that_is_frozen_after_the_credit_still_pays():
    async with two_banks() as banks:
        await banks.steps("hold", "credit")
        await banks.eu.update_account("eu:ann", state="frozen")
        assert await banks.pay() == "paid"
        assert await banks.money() == PAID


@pytest.mark.slow
@pytest.mark.parametrize("amount", [None, 10])
@on_asyncio
async def test_hold_that_another_caller_releases_before_the_credit_blocks_a_late_credit(amount):
    async with two_banks() as banks:
        await banks.steps("hold")
        await banks.eu.release("p", amount)
        assert [await banks.pay(), await banks.pay()] == ["HOLD_NOT_OPEN", "HOLD_NOT_OPEN"]
        with pytest.raises(IdConflict):
            await banks.us.transfer(OF_EU, "us:bob", 30, tx_id="p#credit-eu")
        assert await banks.money() == UNPAID


@pytest.mark.slow
@pytest.mark.parametrize("amount", [None, 10])
@on_asyncio
async def test_hold_that_another_caller_captures_still_pays_once(amount):
    async with two_banks() as banks:
        await banks.steps("hold")
        await banks.eu.capture("p", amount, final=amount is None)
        assert await banks.pay() == "paid"
        assert await banks.money() == PAID


@pytest.mark.slow
@pytest.mark.parametrize(
    ("target", "change", "difference", "repair"),
    [("us:bob", "release", -10, ("eu:ann", OF_US)), ("us:typo", "capture", 10, (OF_US, "eu:ann"))],
)
@on_asyncio
async def test_hold_that_is_changed_against_the_credit_is_reported_with_its_repair(target, change, difference, repair):
    async with two_banks() as banks:
        payment = attrs.evolve(PAYMENT, target=target)
        await banks.steps("hold", "credit", payment=payment)
        await (banks.eu.release("p", 10) if change == "release" else banks.eu.capture("p", 10, final=False))
        assert [one.difference for one in (await reconcile(banks.clusters)).settlements] == [difference]
        assert await banks.pay(payment) == "HOLD_CHANGED"
        [outcome] = await banks.steps("capture" if change == "release" else "release", payment=payment)
        assert "transfer that much from {} to {} in cluster eu".format(*repair) in outcome["error"]["message"]
        assert not (await reconcile(banks.clusters)).ok
        await banks.eu.transfer(*repair, 10)
        assert (await reconcile(banks.clusters)).ok
        assert await banks.money() == (PAID if change == "release" else UNPAID)


@pytest.mark.slow
@pytest.mark.parametrize(("target", "money"), [("us:bob", PAID), ("us:typo", UNPAID)])
@on_asyncio
async def test_extension_of_the_hold_is_no_part_of_the_payment_and_goes_back(target, money):
    async with two_banks() as banks:
        payment = attrs.evolve(PAYMENT, target=target)
        await banks.steps("hold", "credit", payment=payment)
        await banks.eu.extend_hold("p", 7)
        await banks.eu.release("p", 2)
        found = await reconcile(banks.clusters)
        assert (found.ok, [one.payment for one in found.under_way]) == (True, [payment])
        await banks.pay(payment)
        assert await banks.money() == money


@pytest.mark.slow
@on_asyncio
async def test_extension_that_was_captured_is_reported_with_its_repair():
    async with two_banks() as banks:
        await banks.steps("hold", "credit")
        await banks.eu.extend_hold("p", 7)
        await banks.eu.capture("p")
        [outcome] = await banks.steps("capture")
        assert f"7 more was captured (minor units; transfer that much from {OF_US} to" in outcome["error"]["message"]


@pytest.mark.slow
@on_asyncio
async def test_currency_crosses_only_with_settlement_accounts_and_one_exponent():
    async with two_banks() as banks:
        yen = attrs.evolve(PAYMENT, source="eu:yen", target="us:yen", currency="JPY", amount=2**63 - 1)
        for bank, account, exponent in ((banks.eu, "eu:yen", 2), (banks.us, "us:yen", 3)):
            with pytest.raises(InvalidArgument, match="fewer than two clusters"):
                await banks.clusters.open_settlement_accounts("JPY")
            currencies = [legs.currency("JPY", exponent=0), legs.currency("KWD", exponent=exponent)]
            await bank.submit([*currencies, legs.open(account, currency="JPY", floor=NO_FLOOR)])
        assert await banks.pay(yen) == "SETTLEMENT_ACCOUNT_MISSING"
        for _ in range(2):
            await banks.clusters.open_settlement_accounts("JPY")
        assert await banks.pay(yen) == "paid"
        assert await banks.pay(attrs.evolve(yen, tx_id="euros", currency="EUR", amount=1)) == "CURRENCY_MISMATCH"

        with pytest.raises(InvalidArgument, match="the exponent of KWD is 2 in eu, 3 in us"):
            await banks.clusters.open_settlement_accounts("KWD")
        await banks.eu.create_account("settlement:us:KWD", currency="KWD")
        await banks.us.create_account("settlement:eu:KWD", currency="KWD")
        assert await banks.pay(attrs.evolve(yen, tx_id="dinars", currency="KWD")) == "EXPONENTS_DIFFER"
        balances = {one.currency: one.balances for one in (await reconcile(banks.clusters)).settlements}
        assert balances == {"EUR": (0, 0), "JPY": (yen.amount, -yen.amount), "KWD": (0, 0)}


@on_asyncio
async def test_longest_id_fits_with_the_longest_name_of_a_cluster():
    async with two_banks() as banks:
        banks = attrs.evolve(banks, clusters=Clusters({"e" * 20: banks.eu, "us": banks.us}, {}))
        await banks.clusters.open_settlement_accounts("EUR")
        assert await banks.pay(attrs.evolve(PAYMENT, tx_id="é" * 50, source_cluster="e" * 20)) == "paid"


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"tx_id": "é" * 50 + "x"}, "CLIENT_TX_ID_INVALID"),
        ({"tx_id": "p#capture-1"}, "CLIENT_TX_ID_INVALID"),
        ({"tx_id": ""}, "CLIENT_TX_ID_MISSING"),
        ({"amount": 0}, "AMOUNT_NOT_POSITIVE"),
        ({"target": "us:" + "x" * 126}, "ACCOUNT_ID_INVALID"),
        ({"target": "@opening"}, "SYSTEM_ACCOUNT"),
        ({"target": OF_EU}, "SETTLEMENT_ACCOUNT"),
        ({"source": OF_US}, "SETTLEMENT_ACCOUNT"),
        ({"currency": ""}, "CURRENCY_INVALID"),
        ({"memo": "\n"}, "MEMO_INVALID"),
    ],
)
def test_payment_that_a_later_step_could_not_send_is_invalid(fields, reason):
    with pytest.raises(InvalidArgument) as raised:
        attrs.evolve(PAYMENT, **fields).validate()
    assert raised.value.reason == reason


def test_members_of_an_enum_reach_the_workflow_as_their_values():
    words = Enum("Words", {"CURRENCY": "EUR", "MEMO": "rent"}, type=str)
    assert Payment.from_dict(attrs.evolve(PAYMENT, currency=words.CURRENCY, memo=words.MEMO).to_dict()) == PAYMENT


def test_longest_prefix_decides_the_cluster():
    banks = dict.fromkeys(["a", "b", "c"])
    clusters = Clusters(banks, {"eu:": "a", "eu:shop:": "b"})
    assert [clusters.cluster_of(account) for account in ("eu:ann", "eu:shop:7", "eu:")] == ["a", "b", "a"]
    with pytest.raises(InvalidArgument, match="no prefix of a cluster fits the account 'eu'"):
        clusters.cluster_of("eu")
    assert Clusters(banks, {"": "c", "eu:": "a"}).cluster_of("eu") == "c"


@pytest.mark.parametrize(("name", "named"), [("a:b", "a:b"), ("", ""), ("x" * 21, "x" * 21), ("a", "b")])
def test_invalid_map_is_refused(name, named):
    with pytest.raises(ValueError, match="cluster"):
        Clusters({name: None}, {"": named})


def test_missing_extra_says_how_to_install_it(monkeypatch):
    monkeypatch.delitem(sys.modules, "bankd.temporal.payments", raising=False)
    monkeypatch.setitem(sys.modules, "temporalio", None)
    with pytest.raises(ImportError, match=r"pip install .*temporalio>="):
        _ = bankd.temporal.Payments


@on_asyncio
async def test_one_half_of_a_payment_is_not_refunded():
    async with two_banks() as banks:
        await banks.pay(PAYMENT)
        for bank, half in (banks.eu, "p#capture-1"), (banks.us, "p#credit-eu"):
            for refund in bank.reverse, bank.reverse_transaction, bank.plan_refund:
                with pytest.raises(InvalidArgument, match="make a new payment between the clusters"):
                    await refund(half, tx_id="back")
            done = await bank.undo(await bank.plan_undo(reference="inv-1"))
            assert [reversal.error.reason for reversal in done.refused] == ["HALF_OF_PAYMENT"]
        assert await banks.money() == PAID
        await banks.eu.transfer("eu:ann", OF_US, 5, currency="EUR", tx_id="by-hand")
        assert (await banks.eu.reverse("by-hand")).ok
