"""A bank goes back in time. A receiver that follows the guide must end with the events of the bank that is left."""

import json
import os
import random
import shutil
import time
from contextlib import asynccontextmanager
from datetime import timedelta
from itertools import count
from types import SimpleNamespace

import anyio
import pytest

from bankd import BankClient, TransferRequest, open_bank_async
from bankd.cli.main import main
from bankd.client.drivers import watch
from bankd.errors import AccountExists, BankError, Code, Exit, Refusal, WebhookStopped
from bankd.local import LocalCluster
from bankd.webhooks import Webhook, sender
from tests.bankctl.harness import bankctl
from tests.waiting import GIVE_UP_S, SHORT_S
from tests.webhooks.receivers import name_of, order_of, running, send_all, until

pytestmark = pytest.mark.usefixtures("short_pauses")


class History:
    """Folders of one bank. `paid` has the ids of the payments in the present one."""

    def __init__(self, root):
        self._names = (str(root / f"bank-{number}") for number in count())
        self._ids = (f"p{number}" for number in count())
        self.folder, self.paid = next(self._names), []

    @asynccontextmanager
    async def open(self):
        async with open_bank_async(self.folder) as bank:
            await bank.create_account("ann", initial_balance=10**6, tx_id="ann")
            await bank.create_account("shop", tx_id="shop")
            yield bank

    async def pay(self, payments=1):
        requests = [TransferRequest("ann", "shop", 1, next(self._ids)) for _ in range(payments)]
        async with self.open() as bank:
            await bank.transfer_many(requests)
        self.paid += [request.tx_id for request in requests]

    def copy(self):
        return shutil.copytree(self.folder, next(self._names)), [*self.paid]

    async def go_back(self, copy, how):
        """`how` is "restore", or "copy" for an old copy of the folder that is put back."""
        self.folder, self.paid = next(self._names), [*copy[1]]
        if how == "copy":
            shutil.copytree(copy[0], self.folder)
            return

        source = shutil.copytree(copy[0], next(self._names))
        saved = await anyio.to_thread.run_sync(bankctl, "--data", source, "snapshot", "save", f"{source}.snap")
        os.mkdir(self.folder)
        assert (saved.exit, main(["restore", f"{source}.snap", self.folder])) == (Exit.OK, Exit.OK)


@pytest.fixture
def history(tmp_path):
    return History(tmp_path)


def kept_by(receiver):
    """Handle the requests as the guide says, and return the payments that are left."""
    kept, notices = {}, set()
    for request in receiver.requests:
        event = json.loads(request.body)
        if event["type"] != "bank.restored":
            kept.setdefault(request.id, event)
        elif request.id not in notices:
            notices.add(request.id)
            last, following = (order_of(event["data"].get(name, "0")) for name in ("last_position", "next_position"))
            for key, one in [*kept.items()]:
                position = order_of(one["position"])
                if position > last and (position < following or one["timestamp"] < event["timestamp"]):
                    del kept[key]
    return [name_of(event) for event in kept.values()]


@pytest.mark.parametrize("how", ["restore", pytest.param("copy", marks=pytest.mark.slow)])
@pytest.mark.usefixtures("age")
async def test_run_stops_until_skip_and_then_first_says_what_still_holds(history, add, receiver, how):
    await history.pay(2)
    backup = history.copy()
    await history.pay(2)
    async with history.open() as bank:
        await send_all(webhook := await add(bank, types=["payment.succeeded"]), bank)
    _, kept, _, lost = [event["position"] for event in receiver.events.values()]
    await history.go_back(backup, how)
    await history.pay(3)
    async with history.open() as bank:
        for _ in range(2):  # A supervisor may start it again.
            with pytest.raises(WebhookStopped, match=f"events after position {kept}; .* up to {lost} "):
                await webhook.run(bank)
        status = await webhook.status(bank)
        assert (status.stuck, status.waiting, len(receiver.requests)) == (True, None, 4)
        assert webhook.skip() == "bank.restored"
        with pytest.raises(ValueError, match="no event is failing"):
            webhook.skip()
        await send_all(webhook, bank)
    assert receiver.arrivals[4:] == ["bank.restored", "p4", "p5", "p6"]
    restored, following = (json.loads(request.body) for request in receiver.requests[4:6])
    assert restored["data"] == {"last_position": kept, "next_position": following["position"]}


@pytest.mark.slow
async def test_a_restore_that_has_lost_only_unsent_events_does_not_stop_the_webhook(history, add, receiver):
    await history.pay()
    backup = history.copy()
    async with history.open() as bank:
        await bank.create_account("unwanted")
        await send_all(webhook := await add(bank, types=["payment.succeeded"]), bank)
    await history.pay()
    await history.go_back(backup, "restore")
    await history.pay()
    async with history.open() as bank:
        [warning] = await send_all(webhook, bank)
        assert await send_all(webhook, bank) == []
    assert ("has lost no event that was sent" in warning, receiver.arrivals) == (True, ["p0", "bank.restored", "p2"])


@pytest.mark.slow
@pytest.mark.parametrize("concurrency", [1, 4])
async def test_a_receiver_is_told_although_the_file_was_restored_with_the_bank(
    history, add, path, receiver, concurrency
):
    await history.pay()
    async with history.open() as bank:
        await send_all(webhook := await add(bank, types=["payment.succeeded"]), bank)
    backup, old_file = history.copy(), path.read_text()
    await history.pay()
    async with history.open() as bank:
        await send_all(webhook, bank)
    await history.go_back(backup, "restore")
    path.write_text(old_file)
    await history.pay(3)
    receiver.answer = lambda event: 500 if event["type"] == "bank.restored" else 204
    async with history.open() as bank:
        async with running(webhook, bank, concurrency=concurrency) as warnings:
            await until(lambda: len(warnings) > 1)
            with pytest.raises(ValueError, match="cannot be skipped"):
                webhook.skip()
        assert {*receiver.arrivals[2:]} == {"bank.restored"}
        receiver.answer = lambda event: 204
        await send_all(webhook, bank, concurrency=concurrency)
    assert sorted(kept_by(receiver)) == history.paid == ["p0", "p2", "p3", "p4"]


async def run_through_loss(history, webhook):
    async with history.open() as bank:
        with pytest.raises(WebhookStopped, match="was restored"):
            await webhook.run(bank)
        webhook.skip()
        await send_all(webhook, bank)


@pytest.mark.slow
async def test_lost_events_are_undone_although_the_banks_clock_was_ahead(history, add, receiver, monkeypatch):
    await history.pay()
    backup = history.copy()
    await history.pay()
    async with history.open() as bank:
        await send_all(webhook := await add(bank, types=["payment.succeeded"]), bank)
    await history.go_back(backup, "restore")
    await history.pay()
    monkeypatch.setattr("bankd.webhooks.webhook.time", SimpleNamespace(time_ns=lambda: time.time_ns() - 10**14))
    await run_through_loss(history, webhook)
    assert kept_by(receiver) == ["p0", "p2"]


@pytest.mark.slow
async def test_a_second_webhook_from_the_start_undoes_nothing_that_followed_an_old_restore(
    history, add, path, receiver
):
    await history.pay()
    backup = history.copy()
    await history.pay()
    async with history.open() as bank:
        await send_all(webhook := await add(bank, types=["payment.succeeded"]), bank)
    await history.go_back(backup, "restore")
    await history.pay(2)
    await run_through_loss(history, webhook)
    path.unlink()
    async with history.open() as bank:
        await send_all(await add(bank, types=["hold.expired"]), bank)
    assert (receiver.arrivals.count("bank.restored"), kept_by(receiver)) == (2, ["p0", "p2", "p3"])


@pytest.mark.slow
@pytest.mark.parametrize(("how", "old_bank_goes_on"), [("restore", False), ("restore", True), ("copy", False)])
async def test_the_skip_of_a_second_webhook_undoes_nothing_that_the_first_has_brought(
    history, add, path, receiver, how, old_bank_goes_on
):
    await history.pay()
    backup = history.copy()
    await history.pay()
    async with history.open() as bank:
        await send_all(first := await add(bank, types=["payment.succeeded"]), bank)
        second, last = Webhook(path.with_name("second")), json.loads(receiver.requests[-1].body)["position"]
        secret = await second.add(bank, receiver.url, start=last, types=["account.opened"])
    old_folder, first_secret = history.folder, receiver.secret
    await history.go_back(backup, how)
    await history.pay(2)
    if old_bank_goes_on:
        async with open_bank_async(old_folder) as old:
            await old.create_account("lost")
            receiver.secret = secret
            await send_all(second, old)
    receiver.secret = first_secret
    await run_through_loss(history, first)
    receiver.secret = secret
    await run_through_loss(history, second)
    assert (receiver.arrivals.count("bank.restored"), kept_by(receiver)) == (2, ["p0", "p2", "p3"])


@pytest.mark.slow
async def test_a_lost_event_is_undone_although_the_restored_bank_had_begun_before_it(history, add, path, receiver):
    await history.pay()
    async with history.open() as bank:
        await send_all(webhook := await add(bank, types=["payment.succeeded"]), bank)
    old_folder, old_file = history.folder, path.read_text()
    await history.go_back(history.copy(), "restore")
    await history.pay()
    async with open_bank_async(old_folder) as old:
        await old.transfer("ann", "shop", 1, tx_id="lost")
        await send_all(webhook, old)
    path.write_text(old_file)
    async with history.open() as bank:
        await send_all(webhook, bank)
    assert (receiver.arrivals, kept_by(receiver)) == (["p0", "lost", "bank.restored", "p1"], ["p0", "p1"])


@pytest.mark.slow
async def test_the_same_events_can_be_lost_twice(history, add, receiver):
    await history.pay()
    backup, forks = history.copy(), []
    for _ in range(2):
        await history.go_back(backup, "restore")
        await history.pay()
        forks.append(history.copy())
    async with history.open() as bank:
        await send_all(webhook := await add(bank, types=["payment.succeeded"]), bank)
    for fork in forks * 2:
        await history.go_back(fork, "copy")
        await run_through_loss(history, webhook)
        assert kept_by(receiver) == history.paid


@pytest.mark.slow
async def test_the_return_to_an_older_fork_undoes_events_that_the_file_does_not_know(history, add, path, receiver):
    await history.pay()
    backup = history.copy()
    await history.go_back(backup, "restore")
    await history.pay()
    older = history.copy()
    await history.go_back(backup, "restore")
    await history.pay()
    async with history.open() as bank:
        await send_all(webhook := await add(bank, types=["payment.succeeded"]), bank)
    old_file = path.read_text()
    await history.pay()
    async with history.open() as bank:
        await send_all(webhook, bank)
    await history.go_back(older, "copy")
    path.write_text(old_file)
    await run_through_loss(history, webhook)
    assert kept_by(receiver) == history.paid == ["p0", "p1"]


@pytest.mark.slow
async def test_the_event_of_a_skip_keeps_its_id_when_the_bank_gets_its_next_change(history, add, receiver, monkeypatch):
    await history.pay()
    backup = history.copy()
    await history.pay()
    async with history.open() as bank:
        await send_all(webhook := await add(bank, types=["payment.succeeded"]), bank)
    await history.go_back(backup, "restore")
    monkeypatch.setattr("bankd.webhooks.webhook.time", SimpleNamespace(time_ns=lambda: time.time_ns() + 10**14))
    receiver.answer = lambda event: 410
    async with history.open() as bank:
        with pytest.raises(WebhookStopped, match="was restored"):
            await webhook.run(bank)
        webhook.skip()
        for _ in range(2):
            with pytest.raises(WebhookStopped, match="answered 410"):
                await webhook.run(bank)
            await bank.transfer("ann", "shop", 1)
    assert (receiver.arrivals[2:], receiver.names[2:]) == (["bank.restored"] * 2, ["bank.restored"])


@pytest.mark.slow
async def test_a_restore_that_was_read_but_not_sent_hides_no_lost_event(history, add, receiver):
    await history.pay()
    backup, forks = history.copy(), []
    for _ in range(2):
        await history.go_back(backup, "copy")
        await history.pay()
        forks.append(history.copy())
    await history.go_back(forks[0], "copy")
    await history.pay()
    await history.go_back(history.copy(), "restore")
    await history.pay()
    receiver.answer = lambda event: 410 if name_of(event) == "p1" else 204
    async with history.open() as bank:
        webhook = await add(bank, types=["payment.succeeded"])
        with pytest.raises(WebhookStopped, match="answered 410"):
            await webhook.run(bank)
    await history.go_back(forks[1], "copy")
    await run_through_loss(history, webhook)
    assert kept_by(receiver) == history.paid == ["p0", "p2"]


@pytest.mark.slow
async def test_add_refuses_a_lost_position_at_which_the_bank_has_an_older_change(history, add, receiver):
    await history.pay()
    backup, forks = history.copy(), []
    for _ in range(2):
        await history.go_back(backup, "restore")
        await history.pay()
        forks.append(history.copy())
    async with history.open() as bank:
        lost = (await bank.list_changes(after=0)).changes[-1].position
    await history.go_back(forks[0], "restore")
    async with history.open() as bank:
        with pytest.raises(ValueError, match="was restored"):
            await add(bank, lost)


@pytest.mark.slow
async def test_an_old_copy_that_has_lost_no_sent_event_is_reported(history, add, receiver):
    await history.pay()
    backup = history.copy()
    async with history.open() as bank:
        await bank.create_account("unwanted")
        await send_all(webhook := await add(bank, types=["payment.succeeded"]), bank)
    await history.go_back(backup, "copy")
    await history.pay()
    async with history.open() as bank:
        await send_all(webhook, bank)
    assert receiver.arrivals == ["p0", "bank.restored", "p1"]


async def test_a_position_that_a_node_does_not_know_makes_the_sender_look_again(add, receiver, async_bank, monkeypatch):
    """The log of an old copy may end before the position of a watch."""
    watch_pages, errors = async_bank.watch_pages, [BankError(Refusal(Code.OUT_OF_RANGE, "POSITION_UNKNOWN", "unknown"))]

    def fail_once(**options):
        if errors:
            raise errors.pop()
        return watch_pages(**options)

    monkeypatch.setattr(async_bank, "watch_pages", fail_once)
    await async_bank.create_account("ann")
    await send_all(await add(async_bank), async_bank)
    assert (receiver.names, errors) == (["ann"], [])


@pytest.mark.slow
@pytest.mark.parametrize("is_last_failing", [False, True])
async def test_after_an_old_copy_the_first_history_can_come_back(history, add, receiver, is_last_failing):
    await history.pay()
    old = history.copy()
    for _ in range(6):
        await history.pay()
    whole = history.copy()
    async with history.open() as bank:
        await send_all(webhook := await add(bank, types=["payment.succeeded"]), bank)
    await history.go_back(old, "copy")
    await history.pay()
    await run_through_loss(history, webhook)
    await history.pay()
    receiver.answer = lambda event: 500 if is_last_failing else 204
    async with history.open() as bank, running(webhook, bank):
        await until(lambda: "p8" in receiver.names)
    receiver.answer = lambda event: 204
    await history.go_back(whole, "restore")
    await history.pay()
    await run_through_loss(history, webhook)
    assert kept_by(receiver) == history.paid


@pytest.mark.slow
async def test_a_second_restore_to_the_same_change_is_reported_with_an_old_file(history, add, path, receiver):
    await history.pay()
    backup = history.copy()
    await history.pay()
    async with history.open() as bank:
        await send_all(webhook := await add(bank, types=["payment.succeeded"]), bank)
    await history.go_back(backup, "restore")
    await run_through_loss(history, webhook)
    backup, old_file = history.copy(), path.read_text()
    for is_restored in False, True:
        if is_restored:
            await history.go_back(backup, "restore")
            path.write_text(old_file)
        await history.pay()
        async with history.open() as bank:
            await send_all(webhook, bank)
    assert kept_by(receiver) == history.paid == ["p0", "p3"]


async def test_the_position_of_a_filtered_page_is_accepted_without_its_letters(add, receiver, async_bank):
    await async_bank.create_account("ann")
    for number in range(3):
        await async_bank.try_transfer("ann", "missing", 1, tx_id=f"p{number}")
        await async_bank.clock.advance(timedelta(seconds=1))
    page = await async_bank.list_changes("ann", after=0, limit=2)
    position, _, letters = page.position.partition("-")
    later_letters = (await async_bank.list_changes()).position.partition("-")[2]
    assert later_letters != letters
    with pytest.raises(ValueError, match="leave out its letters"):  # A lost event's position can look the same.
        await add(async_bank, f"{position}-{later_letters}")
    await send_all(await add(async_bank, position), async_bank)
    assert receiver.names == ["p1", "p2"]


@pytest.mark.slow
async def test_events_behind_a_failing_one_do_not_count_as_sent(history, add, receiver):
    await history.pay()
    backup = history.copy()
    await history.pay()
    receiver.answer = lambda event: 500
    async with history.open() as bank, running(webhook := await add(bank), bank) as warnings:
        await until(lambda: warnings)
    await history.go_back(backup, "restore")
    receiver.answer = lambda event: 204
    async with history.open() as bank:
        await send_all(webhook, bank)
    assert receiver.names == ["ann", "shop", "p0"]


@pytest.mark.parametrize("concurrency", [1, 4])
async def test_the_file_says_that_an_event_was_sent_before_it_arrives(add, receiver, path, monkeypatch, concurrency):
    """So a kill at any moment cannot hide a loss."""
    monkeypatch.setattr(sender, "SAVE_AHEAD_EVENTS", 3)
    monkeypatch.setattr(sender, "SAVE_S", 0.002)
    seen = []

    def answer(event):
        progress = json.loads(path.read_text())["progress"]
        seen.append(order_of(progress["position"]) < order_of(event["position"]) <= order_of(progress["sent"]))
        return 204

    receiver.answer = answer
    async with open_bank_async(":memory:") as bank:
        await bank.create_account("ann")
        await bank.transfer_many([TransferRequest("ann", "missing", 1) for _ in range(39)])
        await send_all(await add(bank), bank, concurrency=concurrency)
    assert seen == [True] * 40


@pytest.mark.slow
@pytest.mark.parametrize("how", ["restore", "copy"])
@pytest.mark.usefixtures("age")
async def test_a_position_that_was_given_counts_as_sent_and_a_lost_one_is_refused(history, add, path, receiver, how):
    await history.pay()
    backup = history.copy()
    await history.pay()
    async with history.open() as bank:
        last = (await bank.list_changes(after=0)).changes[-1].position
        webhook = await add(bank, last)
    await history.go_back(backup, how)
    for _ in range(3):
        await history.pay(4)
    async with history.open() as bank:
        with pytest.raises(WebhookStopped, match="was restored"):
            await webhook.run(bank)
        with pytest.raises((ValueError, BankError), match="was restored"):
            await Webhook(path.with_name("new")).add(bank, receiver.url, start=last)


@pytest.mark.slow
@pytest.mark.parametrize(("start", "earlier_payments"), [("start", 0), ("now", 0), ("now", 1)])
async def test_an_older_history_from_the_same_backup_is_not_taken_for_the_one_that_was_sent(
    history, add, receiver, start, earlier_payments
):
    await history.pay()
    first = history.copy()
    await history.go_back(first, "restore")
    await history.pay()
    older = history.copy()
    await history.go_back(first, "restore")
    for _ in range(earlier_payments):
        await history.pay()
    async with history.open() as bank:
        webhook = await add(bank, start, types=["payment.succeeded"])
    await history.pay(2)
    async with history.open() as bank:
        await send_all(webhook, bank)
    await history.go_back(older, "restore")
    async with history.open() as bank:
        with pytest.raises(WebhookStopped):
            await webhook.run(bank)
        webhook.skip()
        await send_all(webhook, bank)
    assert kept_by(receiver) == (["p0", "p1"] if start == "start" else ["p1"])


@pytest.mark.slow
async def test_the_event_of_a_restore_cannot_be_skipped_and_a_second_restore_moves_it_back(history, add, receiver):
    backups = []
    for _ in range(3):
        await history.pay()
        backups.append(history.copy())
    async with history.open() as bank:
        await send_all(webhook := await add(bank, types=["payment.succeeded"]), bank)
    receiver.answer = lambda event: 400
    for backup in backups[1], backups[0]:
        await history.go_back(backup, "restore")
        async with history.open() as bank:
            with pytest.raises(WebhookStopped):
                await webhook.run(bank)
            webhook.skip()
            async with running(webhook, bank) as warnings:
                await until(lambda: warnings)
                with pytest.raises(ValueError, match="cannot be skipped"):
                    webhook.skip()
    receiver.answer = lambda event: 204
    del receiver.requests[3:]
    async with history.open() as bank:
        await send_all(webhook, bank)
    assert kept_by(receiver) == ["p0"]


@pytest.mark.tools
@pytest.mark.processes
async def test_a_running_sender_reports_an_outage_and_an_old_copy_of_a_folder(
    add, receiver, path, tmp_path, monkeypatch
):
    monkeypatch.setattr(watch, "WAIT_S", 0.1)
    with LocalCluster(tmp_path / "cluster", nodes=1) as cluster:
        cluster.start()
        [node] = cluster.nodes.values()
        folder, copy = tmp_path / "cluster" / node.name, tmp_path / "copy"
        async with BankClient(cluster.endpoints, timeout_s=GIVE_UP_S) as bank:
            await bank.create_account("kept")
            webhook = await add(bank)
            async with BankClient(cluster.endpoints, timeout_s=SHORT_S) as hasty, running(webhook, hasty) as warnings:
                await until(lambda: receiver.requests)
                node.terminate()
                await until(lambda: warnings and json.loads(path.read_text())["progress"]["is_stuck"])
                assert "the bank cannot be read" in (await webhook.status()).last_error
                shutil.copytree(folder, copy)
                node.start()
                await bank.create_account("lost")
                await until(lambda: len(receiver.accepted) == 2)

            async def put_copy_back():
                await bank.create_account("also lost")
                await until(lambda: len(receiver.accepted) == 3)
                node.terminate()
                shutil.rmtree(folder)
                shutil.copytree(copy, folder)
                node.start()
                with cluster.client(timeout_s=GIVE_UP_S) as other:  # This blocks the sender meanwhile.
                    for _ in range(5):  # The log passes the sender's position without a change.
                        with pytest.raises(AccountExists):
                            other.create_account("kept")
                    other.create_account("new")

            async with anyio.create_task_group() as tasks:
                tasks.start_soon(put_copy_back)
                with anyio.fail_after(2 * GIVE_UP_S), pytest.raises(WebhookStopped, match="was restored"):
                    await webhook.run(bank)
    assert receiver.names == ["kept", "lost", "also lost"]


@pytest.mark.parametrize("start", ["start", "now"])
@pytest.mark.parametrize("has_account", [True, False])
async def test_another_bank_gets_no_skip_and_sends_nothing(add, receiver, path, start, has_account):
    async with open_bank_async(":memory:") as bank, open_bank_async(":memory:") as other:
        await bank.create_account("ann")
        webhook = await add(bank, start)
        if has_account:
            await other.create_account("zoe")
            [change] = (await other.list_changes(after=0)).changes
            with pytest.raises(BankError, match="another bank"):
                await Webhook(path.with_name("new")).add(bank, receiver.url, start=change.position)
        with pytest.raises(WebhookStopped, match="belongs to another bank"):
            await webhook.run(other)
        with pytest.raises(ValueError, match="no event is failing"):
            webhook.skip()
        await bank.create_account("bob")
        await send_all(webhook, bank)
    assert receiver.arrivals == (["ann", "bob"] if start == "start" else ["bob"])


@pytest.mark.seeds
@pytest.mark.gate(cases=2)
@pytest.mark.parametrize("seed", range(40))
async def test_the_receiver_ends_with_the_payments_of_the_bank_after_any_restores(history, add, path, receiver, seed):
    """A backup may be from any earlier history, and may be used twice."""
    draw = random.Random(seed)
    await history.pay()
    backups = [history.copy()]
    async with history.open() as bank:
        webhook = await add(bank, types=["payment.succeeded"])
    for _ in range(6):
        for _ in range(draw.randrange(3)):
            await history.pay(draw.randrange(1, 4))
            backups.append(history.copy())
        if draw.random() < 0.5:
            await history.go_back(draw.choice(backups), "restore")
        if draw.random() < 0.2:  # The file is lost, and the receiver's last event is still in the bank.
            last = [json.loads(one.body) for one in receiver.requests[-1:] if b"payment.succeeded" in one.body]
            if last and name_of(last[0]) in history.paid:
                path.unlink()
                async with history.open() as bank:
                    await add(bank, last[0]["position"], types=["payment.succeeded"])
        if draw.random() < 0.2:
            continue
        async with history.open() as bank:
            if has_lost := not {*kept_by(receiver)} <= {*history.paid}:
                with pytest.raises(WebhookStopped, match="was restored"):
                    await webhook.run(bank)
                webhook.skip()
            sent = len(receiver.requests)
            await send_all(webhook, bank)
        assert receiver.arrivals[sent : sent + 1] == ["bank.restored"] or not has_lost
        assert kept_by(receiver) == history.paid
