"""Post a bank's events to another service, signed as Standard Webhooks specifies. It needs the extra `webhooks`.

The sender is only a client of the bank, and keeps its progress in one file.

`events` turns the change feed into events, `positions` compares a stored position with the bank's history, `file` keeps
the settings and the progress, and `receiver` makes one HTTP request. `sender` is the loop that joins them, and
`webhook` has the public calls.
"""

from bankd.base.extras import install_command

try:
    from bankd.webhooks.webhook import Webhook, WebhookStatus
except ModuleNotFoundError as error:
    _package = (error.name or "bankd").partition(".")[0]
    if _package == "bankd":
        raise
    _message = f"{__name__} needs the package {_package} ({install_command('webhooks')})"
    raise ModuleNotFoundError(_message, name=error.name) from None

__all__ = ["Webhook", "WebhookStatus"]
