import pytest

from bankd.webhooks import Webhook, sender
from tests.webhooks.receivers import receiving


@pytest.fixture
def receiver():
    with receiving() as receiver:
        yield receiver


@pytest.fixture
def path(tmp_path):
    return tmp_path / "shop.webhook"


@pytest.fixture
def add(receiver, path):
    """Add a webhook for `receiver`, and return it."""

    async def add(bank, start="start", **options):
        webhook = Webhook(path)
        receiver.secret = await webhook.add(bank, options.pop("url", receiver.url), start=start, **options)
        return webhook

    return add


@pytest.fixture
def short_pauses(monkeypatch):
    for name in ("BACKOFF_S_MIN", "BACKOFF_S_MAX", "SKIP_POLL_S", "BANK_RETRY_S"):
        monkeypatch.setattr(sender, name, 0.01)
