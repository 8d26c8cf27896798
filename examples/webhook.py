"""Post every change of a bank to a webhook: `python webhook.py BANK_URL WEBHOOK_URL` (docs/guide/http.md).

It signs each change with the secret in WEBHOOK_SECRET, and sends it until the receiver accepts it. If the bank has
tokens, put one into BANK_TOKEN. The file `webhook.position` remembers how far it has come, and the change in flight.
"""

import hmac
import json
import os
import sys
import time
from http.client import HTTPException, HTTPResponse
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import HTTPErrorProcessor, Request, build_opener

if len(sys.argv) != 3 or "WEBHOOK_SECRET" not in os.environ:
    sys.exit(__doc__)
BANK, WEBHOOK = sys.argv[1:]
SECRET = os.environ["WEBHOOK_SECRET"].encode()
AUTHORIZATION = {"Authorization": f"Bearer {os.environ['BANK_TOKEN']}"} if "BANK_TOKEN" in os.environ else {}
SAVED = Path("webhook.position")


class NoRedirects(HTTPErrorProcessor):
    """A redirect would turn the POST into a GET, and lose the change."""

    def http_response(self, request: Request, response: HTTPResponse) -> HTTPResponse:
        return response

    https_response = http_response


def send_until_accepted(request: Request) -> bytes:
    wait_s = 0.25
    while True:
        try:
            with build_opener(NoRedirects).open(request, timeout=90) as answer:
                if 200 <= answer.status < 300:
                    return bytes(answer.read())
                problem = answer.read(2000)
                if request.data is None and b'"POSITION_UNKNOWN"' in problem:
                    advice = f"let the receiver undo all changes, and delete {SAVED}"
                    sys.exit(f"this is another bank, or it was restored again (if that is intended, {advice})")
                print(request.full_url, answer.status, problem[:500], file=sys.stderr)
        except (OSError, HTTPException) as error:
            print(request.full_url, error, file=sys.stderr)
        time.sleep(wait_s := min(wait_s * 2, 60))


def read_page(after: str, wait_s: int) -> Any:
    url = f"{BANK}/v1/changes?{urlencode({'after': after, 'wait_s': wait_s})}"
    return json.loads(send_until_accepted(Request(url, headers=AUTHORIZATION)))


def exit_if_restored(page: Any) -> None:
    if rollback := page.get("rollback"):  # The receiver has changes that the bank has lost, and that may come again.
        # After a restore from another history, the receiver may also lack earlier changes.
        last = "0" if rollback["may_have_missed"] else rollback["last_position"]
        advice = f"let the receiver undo the changes after {last}, and overwrite {SAVED} with that position"
        sys.exit(f"the bank was restored: {advice}")


def save(position: str, in_flight: str) -> None:
    """Replace the saved positions atomically, and wait for the disk, so that they survive a power failure."""
    with SAVED.with_suffix(".new").open("w") as file:
        file.write(f"{position} {in_flight}".strip())
        file.flush()
        os.fsync(file.fileno())
    SAVED.with_suffix(".new").replace(SAVED)
    if os.name == "posix":  # Windows cannot open a folder.
        folder = os.open(SAVED.parent, os.O_RDONLY)
        os.fsync(folder)
        os.close(folder)


# The receiver has accepted every change up to `position`. It may also have the next one, at the position `in_flight`.
position, _, in_flight = (SAVED.read_text().strip() if SAVED.exists() else "0").partition(" ")
read_up_to = position  # This also passes the log entries without a change.
while True:
    page = read_page(read_up_to, wait_s=1 if in_flight else 30)
    if page.get("rollback") and read_up_to != position:  # The restore may have lost only such entries.
        read_up_to = position
        continue
    exit_if_restored(page)
    if in_flight:
        # A restore may have lost only that change. Ask after reading the page, or a restore in between goes unnoticed.
        exit_if_restored(read_page(in_flight, wait_s=0))
    for change in page["changes"]:
        save(position, in_flight=change["position"])
        body = json.dumps(change).encode()
        headers = {"Content-Type": "application/json", "Signature-SHA256": hmac.new(SECRET, body, "sha256").hexdigest()}
        send_until_accepted(Request(WEBHOOK, body, headers))
        position, in_flight = change["position"], ""
    if page["changes"]:
        save(position, in_flight)
    read_up_to = page["position"]
