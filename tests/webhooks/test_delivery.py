"""Receivers that fail, and what an operator does about them."""

import asyncio
import json
import os
import ssl
import time
from base64 import b64encode
from itertools import islice
from threading import Barrier

import attrs
import pytest
import trio

from bankd import TransferRequest, open_bank, open_bank_async
from bankd.client.drivers import watch
from bankd.errors import Code, ConfigInvalid, FileUnusable, Refusal, Unavailable, WebhookStopped
from bankd.local import free_ports
from bankd.webhooks import Webhook, sender
from bankd.webhooks import receiver as posting
from bankd.webhooks import webhook as calls
from bankd.webhooks.file import WebhookFile
from tests.waiting import GIVE_UP_S
from tests.webhooks.receivers import endless, hang, hang_up, name_of, receiving, running, send_all, trickle, until
from tests.wire.tls.certificates import Certificates, node

pytestmark = pytest.mark.usefixtures("short_pauses")


@pytest.fixture
async def shop(async_bank, add):
    """A bank, and a webhook for which the payments p0, p1 and p2 wait."""
    await async_bank.create_account("ann", initial_balance=10**6)
    await async_bank.create_account("shop")
    webhook = await add(async_bank, "now")
    await pay(async_bank, range(3))
    return async_bank, webhook


async def pay(bank, numbers):
    await bank.transfer_many([TransferRequest("ann", "shop", 1, f"p{number}") for number in numbers])


def once(name, answer):
    """Give this answer to the first request for an event."""
    answers = [answer]
    return lambda event: answers.pop() if answers and name_of(event) == name else 204


FAILURES = {
    "answered 500 Internal Server Error": 500,
    "answered 400 Bad Request": 400,
    "answered 307 Temporary Redirect, and redirects are not followed": 307,
    "the request failed: Server disconnected": hang_up,
    "answered 503": endless(503),
    "the request failed: ": lambda handler: handler.wfile.write(b"nonsense\r\n\r\n"),
}


@pytest.mark.parametrize("cause", FAILURES)
async def test_a_failing_event_is_repeated_with_its_id_before_any_later_one(shop, receiver, cause):
    bank, webhook = shop
    receiver.answer = once("p1", FAILURES[cause])
    [warning] = await send_all(webhook, bank)
    assert (receiver.arrivals, receiver.names) == (["p0", "p1", "p1", "p2"], ["p0", "p1", "p2"])
    assert {request.path for request in receiver.requests} == {"/events"}
    status = await webhook.status(bank)
    assert cause in status.last_error
    assert status.last_error in warning
    assert (status.stuck, status.running, status.lag_ms) == (False, False, 0)


@pytest.mark.faults
@pytest.mark.parametrize("answer", [hang, trickle(b"HTTP/1.1 200 OK\r\nheader: ")], ids=["hangs", "trickles"])
async def test_a_request_without_a_whole_answer_ends_at_the_timeout(shop, receiver, monkeypatch, answer):
    bank, webhook = shop
    monkeypatch.setattr(posting, "TIMEOUT_S", 0.5)
    receiver.answer = once("p1", answer)
    assert "did not answer within 0.5 s" in (await send_all(webhook, bank))[0]
    assert (len(receiver.accepted), receiver.names) == (3, ["p0", "p1", "p2"])


@pytest.mark.parametrize("answer", [endless(200), trickle(b"HTTP/1.1 200 OK\r\n\r\n")], ids=["floods", "trickles"])
async def test_an_endless_body_of_an_accepted_event_is_cut_off(shop, receiver, monkeypatch, answer):
    bank, webhook = shop
    # Only the limit that this answer should meet can end it.
    monkeypatch.setattr(posting, "BODY_WAIT_S", 2 * GIVE_UP_S if hasattr(answer, "accepts") else 0.05)
    receiver.answer = once("p1", answer)
    assert await send_all(webhook, bank) == []
    assert receiver.arrivals == ["p0", "p1", "p2"]


def test_the_pause_doubles_from_1_s_to_60_s(monkeypatch):
    monkeypatch.undo()
    pauses = list(islice(sender.backoffs_s(), 2000))
    assert all(2**number <= pause <= 1.1 * 2**number for number, pause in enumerate(pauses[:6]))
    assert set(pauses[6:]) == {60}


@pytest.mark.parametrize(("header", "pause_s"), [("7", 7), ("9" * 400, 60), ("soon", 0), ("-5", 0)])
async def test_retry_after_lengthens_the_pause_up_to_the_limit(shop, receiver, monkeypatch, header, pause_s):
    bank, webhook = shop
    monkeypatch.setattr(sender, "BACKOFF_S_MAX", 60)
    response = f"HTTP/1.1 429 X\r\nretry-after: {header}\r\ncontent-length: 0\r\n\r\n".encode()
    receiver.answer = lambda event: lambda handler: handler.wfile.write(response)
    async with running(webhook, bank) as warnings:
        await until(lambda: warnings)
    assert warnings[0].endswith(f"(trying again in {pause_s} s)")


async def test_410_stops_the_run_and_loses_nothing(shop, receiver):
    bank, webhook = shop
    receiver.answer = once("p1", 410)
    with pytest.raises(WebhookStopped, match="answered 410"):
        await webhook.run(bank)
    assert (await webhook.status(bank)).waiting == 2
    await send_all(webhook, bank)
    assert receiver.arrivals == ["p0", "p1", "p1", "p2"]


async def test_a_closed_port_is_named_as_the_cause(add, async_bank):
    await async_bank.create_account("ann")
    webhook = await add(async_bank, url=f"http://user:s3cret@127.0.0.1:{free_ports(1)[0]}/")
    async with running(webhook, async_bank) as warnings:
        await until(lambda: len(warnings) > 1)
        status = await webhook.status(async_bank)
    assert "Connection refused" in status.last_error
    assert (status.ok, status.running, status.stuck, status.waiting) == (False, True, True, 1)
    assert "s3cret" not in f"{status} {warnings}"


@pytest.mark.parametrize("is_running", [True, False])
async def test_skip_passes_the_failing_event_and_no_other(shop, receiver, path, monkeypatch, is_running):
    bank, webhook = shop
    with pytest.raises(ValueError, match="no event is failing"):
        webhook.skip()
    for name in "BACKOFF_S_MIN", "BACKOFF_S_MAX":  # A skip must end the pause.
        monkeypatch.setattr(sender, name, 2 * GIVE_UP_S)
    receiver.answer = lambda event: 422 if name_of(event) == "p1" else 204

    def skip():
        assert webhook.skip() == receiver.requests[1].id
        with pytest.raises(ValueError, match="no event is failing"):
            webhook.skip()

    async with running(webhook, bank):
        await until(lambda: json.loads(path.read_text())["progress"]["failing"])
        if is_running:
            skip()
            await until(lambda: len(receiver.accepted) == 2)
    if not is_running:
        skip()
    await send_all(webhook, bank)
    assert (receiver.names, receiver.arrivals.count("p1")) == (["p0", "p1", "p2"], 1)
    assert json.loads(path.read_text())["skipped"] == [receiver.requests[1].id]


async def test_no_delivery_fails_whenever_the_receiver_changes_its_secret(shop, receiver):
    bank, webhook = shop
    secrets = [receiver.secret]
    async with running(webhook, bank) as warnings:
        for number in range(3, 13):
            await until(lambda: len(receiver.accepted) == number)  # noqa: B023
            secrets.append(webhook.rotate())
            if number % 5 == 2:  # It has missed four secrets, and takes the fifth at once.
                receiver.secret = secrets[-1]
            await pay(bank, [number])
        await until(lambda: len(receiver.accepted) == 13)
    assert (warnings, receiver.forged, len({*secrets})) == ([], 0, 11)
    assert len(receiver.requests[-1].headers["webhook-signature"].split()) == 5


async def test_concurrent_requests_overlap_and_the_position_waits_for_the_first(shop, receiver):
    bank, webhook = shop
    await pay(bank, range(3, 12))
    together = Barrier(4)

    def answer(event):
        if len(receiver.requests) <= 4:
            together.wait(GIVE_UP_S)
        return 500 if name_of(event) == "p1" else 204

    receiver.answer = answer
    async with running(webhook, bank, concurrency=4):
        await until(lambda: len(receiver.accepted) == 11)
    assert (await webhook.status(bank)).waiting in (11, 12)  # The answer for p0 may have been on its way.
    receiver.answer = lambda event: 204
    await send_all(webhook, bank, concurrency=4)
    assert len(receiver.accepted) == 12


async def test_the_later_pages_of_a_backlog_wait_for_a_failing_event(shop, receiver, monkeypatch):
    bank, webhook = shop
    monkeypatch.setattr(watch, "SMALL_PAGE_CHANGES", 1)
    monkeypatch.setattr(watch, "PAGE_RECORDS_MAX", 2)
    for number in range(3, 12):
        await pay(bank, [number])
    receiver.answer = lambda event: 500 if name_of(event) == "p4" else 204
    async with running(webhook, bank) as warnings:
        await until(lambda: len(warnings) > 2)
    assert (receiver.names[-1], (await webhook.status(bank)).waiting) == ("p4", 8)
    receiver.answer = lambda event: 204
    await send_all(webhook, bank)
    assert receiver.names == [f"p{number}" for number in range(12)]


async def test_only_one_sender_runs_a_file_by_any_name(shop, path, receiver, monkeypatch):
    bank, webhook = shop
    monkeypatch.setattr("bankd.webhooks.file.RUN_WAIT_S", 0.01)
    (link := path.with_name("link")).symlink_to(path)
    async with running(webhook, bank):
        await until(lambda: receiver.requests)
        with pytest.raises(FileUnusable, match="another process runs this webhook"):
            await Webhook(link).run(bank, standby=False)


async def test_a_second_sender_waits_and_takes_over(shop, path, receiver, monkeypatch):
    bank, webhook = shop
    monkeypatch.setattr("bankd.webhooks.file.RUN_WAIT_S", 0)
    monkeypatch.setattr(calls, "STANDBY_POLL_S", 0.01)
    second, polls = Webhook(path), []
    is_running = second._file.is_running
    monkeypatch.setattr(second._file, "is_running", lambda: polls.append(1) or is_running())
    async with trio.open_nursery() as nursery:
        async with running(webhook, bank):
            await until(lambda: receiver.requests)
            nursery.start_soon(second.run, bank)
            await until(lambda: len(polls) > 2 and len(receiver.accepted) == 3)
            assert receiver.arrivals == ["p0", "p1", "p2"]
        await pay(bank, [3])
        await until(lambda: receiver.names == ["p0", "p1", "p2", "p3"])
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("is_added_again", [False, True])
async def test_a_sender_stops_if_its_file_is_gone_or_replaced(shop, add, path, receiver, is_added_again):
    bank, webhook = shop
    other = path.with_name("other")
    await Webhook(other).add(bank, receiver.url, start="now")
    text = other.read_text()
    receiver.answer = lambda event: (other.replace(path) if is_added_again else path.unlink(), 204)[1]
    with pytest.raises(FileUnusable, match="was replaced" if is_added_again else "No such file"):
        await webhook.run(bank)
    assert receiver.arrivals == ["p0"]
    assert path.read_text() == text if is_added_again else not path.exists()


async def test_a_frozen_sender_counts_as_stuck(shop, receiver, monkeypatch):
    bank, webhook = shop
    async with running(webhook, bank):
        await until(lambda: receiver.requests)
        assert (await webhook.status()).ok
        monkeypatch.setattr(calls, "SILENCE_S_MAX", -1)
        monkeypatch.setattr(calls, "FIRST_SAVE_S", 0)
        assert (await webhook.status()).stuck


async def test_a_sender_that_has_not_saved_yet_is_not_stuck(shop, path, monkeypatch):
    _, webhook = shop
    file = WebhookFile(path)

    async def save(_seconds):
        file.change(
            lambda content: attrs.evolve(content, progress=attrs.evolve(content.progress, saved_ns=time.time_ns()))
        )

    monkeypatch.setattr(calls.anyio, "sleep", save)
    with file.running():
        assert (await webhook.status()).ok


@pytest.mark.faults
async def test_an_idle_sender_keeps_saving(add, path, monkeypatch):
    monkeypatch.setattr(watch, "WAIT_S", 0.02)
    monkeypatch.setattr(sender, "IDLE_SAVE_S", 0.02)
    saves = set()
    async with open_bank_async(":memory:") as bank, running(await add(bank), bank):
        await until(lambda: saves.add(json.loads(path.read_text())["progress"]["saved_ns"]) or len(saves) > 6)


async def test_a_password_reaches_the_receiver_and_no_log(add, async_bank, receiver, caplog):
    caplog.set_level("INFO")
    await async_bank.create_account("ann")
    await send_all(
        webhook := await add(async_bank, url=receiver.url.replace("//", "//me:s%403@") + "?key=k"), async_bank
    )
    [request] = receiver.requests
    assert (request.headers["Authorization"], request.path) == (
        f"Basic {b64encode(b'me:s@3').decode()}",
        "/events?key=k",
    )
    assert ("HTTP Request" in caplog.text, "me:" in caplog.text) == (True, False)
    assert (await webhook.status()).url == receiver.url


async def test_a_missing_file_of_certificates_is_named_in_the_status(add, async_bank, monkeypatch):
    bank, webhook = async_bank, await add(async_bank, url="https://127.0.0.1:1/")
    monkeypatch.setenv("SSL_CERT_FILE", "missing.pem")
    with pytest.raises(ConfigInvalid, match="SSL_CERT_FILE"):
        await webhook.run(bank)
    assert "SSL_CERT_FILE" in (await webhook.status()).last_error


@pytest.mark.slow
async def test_status_counts_a_long_backlog_only_so_far(add, tmp_path, monkeypatch):
    monkeypatch.setattr(calls, "STATUS_PAGES_MAX", 2)
    async with open_bank_async(":memory:") as bank:
        began_s = time.time()
        await bank.create_account("ann", initial_balance=10**6)
        await bank.create_account("shop")
        for start in range(0, 3000, 500):
            await pay(bank, range(start, start + 500))
        status = await (await add(bank)).status(bank)
    assert (status.waiting, status.more) == (1502, True)
    assert 0 < status.lag_ms <= (time.time() - began_s) * 1000


WRONG = {
    "would cross the network unencrypted": {"url": "http://shop.example/events"},
    "unencrypted: use https": {"url": "http://localhost@shop.example/"},
    "must look like": {"url": "shop.example/events"},
    "URL must look": {"url": "https://"},
    "the URL must": {"url": "https://shop.example:99999/"},
    "look like https": {"url": "ftp://127.0.0.1/"},
    "the limit is 4,096": {"url": "https://shop.example/" + "x" * 5000},
    "'payment' is not a type": {"types": ["payment"]},
    "is always sent": {"types": ["bank.restored"]},
    "now, start or a position": {"start": "yesterday"},
}


@pytest.mark.parametrize("message", WRONG)
async def test_add_refuses_wrong_input_and_writes_no_file(add, async_bank, path, message):
    with pytest.raises(ValueError, match=message):
        await add(async_bank, **WRONG[message])
    assert os.listdir(path.parent) == []


@pytest.mark.parametrize("url", ["http://localhost:1/", "http://[::1]/", "https://bücher.example/a?b=c"])
async def test_add_makes_a_private_file_and_overwrites_none(add, async_bank, path, url):
    await add(async_bank, url=url)
    text = path.read_text()
    with pytest.raises(FileUnusable, match="exists and was not changed"):
        await add(async_bank, url="http://shop.example/", allow_remote_plaintext=True)
    assert (path.read_text(), path.stat().st_mode & 0o777) == (text, 0o600)


DAMAGES = {
    "is damaged": lambda text: text[: len(text) // 2],
    "not the file of a webhook": lambda text: "[]",
    "damaged, or": lambda text: text.replace("whsec_", "whsec_!"),
    "or is not": lambda text: text.replace('"position": "', '"position": "x'),
    "has a wrong url": lambda text: text.replace("/events", "x/events"),
    "larger than the limit": lambda text: text + " " * 2**22,
    "newer release": lambda text: text.replace('"format": 1', '"format": 2'),
    "unencrypted": lambda text: text.replace("127.0.0.1", "shop.example"),
}


@pytest.mark.parametrize("message", DAMAGES)
async def test_run_refuses_a_damaged_file(shop, path, receiver, message):
    bank, webhook = shop
    path.write_text(text := DAMAGES[message](path.read_text()))
    with pytest.raises(FileUnusable, match=message) as raised:
        await webhook.run(bank)
    assert (path.read_text(), receiver.secret[6:] in str(raised.value)) == (text, False)


async def test_run_refuses_a_missing_file_and_one_that_others_can_read(shop, path):
    bank, webhook = shop
    path.chmod(0o644)
    with pytest.raises(FileUnusable, match="can be read by others"):
        await webhook.run(bank)
    path.unlink()
    with pytest.raises(FileUnusable, match="if the file is lost"):
        await webhook.run(bank)
    assert os.listdir(path.parent) == []


async def test_a_blocking_client_is_refused(path):
    with open_bank(":memory:") as bank, pytest.raises(TypeError, match="needs an async client"):
        await Webhook(path).run(bank)


async def test_a_proxy_gets_no_event_for_this_machine(shop, receiver, monkeypatch):
    bank, webhook = shop
    for name in "NO_PROXY", "no_proxy":
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{free_ports(1)[0]}")
    assert await send_all(webhook, bank) == []


@pytest.mark.slow
async def test_https_needs_a_certificate_that_is_trusted(async_bank, path, tmp_path, monkeypatch):
    files = Certificates(tmp_path).issue(node("n1"), hosts=["127.0.0.1"])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files.certificate, files.key)
    await async_bank.create_account("ann")
    with receiving(lambda socket: context.wrap_socket(socket, server_side=True)) as receiver:
        webhook = Webhook(path)
        receiver.secret = await webhook.add(async_bank, receiver.url.replace("http", "https"), start="start")
        async with running(webhook, async_bank) as warnings:
            await until(lambda: warnings)
        assert ("certificate verify failed" in warnings[0], receiver.requests) == (True, [])
        monkeypatch.setenv("SSL_CERT_FILE", str(files.ca))
        await send_all(webhook, async_bank)
        assert receiver.names == ["ann"]


def test_a_task_of_asyncio_that_is_cancelled_saves_its_position_and_frees_the_file(add, receiver):
    async def main():
        async with open_bank_async(":memory:") as bank:
            webhook = await add(bank)
            receiver.answer = lambda event: hang if name_of(event) == "bob" else 204
            task = asyncio.create_task(webhook.run(bank))
            for name in "ann", "bob":
                await bank.create_account(name)
            await until(lambda: len(receiver.requests) == 2)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            return await webhook.status(bank)

    status = asyncio.run(main())
    assert (status.running, status.waiting) == (False, 1)


@pytest.mark.slow
async def test_the_task_of_a_replaced_instance_leaves_the_file_to_the_new_one(
    add, receiver, path, tmp_path, monkeypatch
):
    async def refuse(*_, **__):
        raise Unavailable(Refusal(Code.UNAVAILABLE, "BANK_REPLACED", "taken over"))

    async with (
        open_bank_async(tmp_path / "bank", shared=True) as old,
        open_bank_async(tmp_path / "bank", shared=True) as new,
    ):
        await old.create_account("ann")
        async with running(await add(old), old) as warnings:
            await until(lambda: receiver.accepted)
            async with running(Webhook(path), new):
                monkeypatch.setattr(old, "list_changes", refuse)
                await new.create_account("bob")
                await until(lambda: len(receiver.accepted) == 2)
    assert receiver.arrivals == ["ann", "bob"]
    assert warnings == ["the webhook waits: another instance has taken the bank over"]
