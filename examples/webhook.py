"""Post every change of a bank to a webhook: `python webhook.py BANK_URL WEBHOOK_URL` (docs/guide/http.md).

It signs each change with the secret in WEBHOOK_SECRET, and sends it until the receiver accepts it. If the bank has
tokens, put one into BANK_TOKEN. The file `webhook.position` remembers how far it has come.
"""

import hmac
import json
import os
import sys
import time
from http.client import HTTPException, HTTPResponse
from pathlib import Path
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
                print(request.full_url, answer.status, answer.read(500), file=sys.stderr)
        except (OSError, HTTPException) as error:
            print(request.full_url, error, file=sys.stderr)
        time.sleep(wait_s := min(wait_s * 2, 60))


position = SAVED.read_text().strip() if SAVED.exists() else "0"
while True:
    url = f"{BANK}/v1/changes?{urlencode({'after': position, 'wait_s': 30})}"
    page = json.loads(send_until_accepted(Request(url, headers=AUTHORIZATION)))
    if rollback := page.get("rollback"):  # The receiver has changes that the bank has lost, and that may come again.
        # After a restore from another history, the receiver may also lack earlier changes.
        last = "0" if rollback["may_have_missed"] else rollback["last_position"]
        sys.exit(f"the bank was restored: let the receiver undo the changes after {last}, and write that into {SAVED}")
    for change in page["changes"]:
        body = json.dumps(change).encode()
        headers = {"Content-Type": "application/json", "Signature-SHA256": hmac.new(SECRET, body, "sha256").hexdigest()}
        send_until_accepted(Request(WEBHOOK, body, headers))
    position = page["position"]
    SAVED.with_suffix(".new").write_text(position)
    SAVED.with_suffix(".new").replace(SAVED)
