"""The page tokens of nodes, of the client's list of payments and of the JSON API, and the positions of changes."""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from contextlib import suppress

from bankd.client import HoldsPage
from bankd.client.payments.cursor import Cursor, Stage
from bankd.client.payments.selection import Selection, Texts
from bankd.core.ledger.queries import ChangePosition, ListTransfers, Mark, Position
from bankd.errors import BankError, InvalidArgument, Refusal
from bankd.web.api.paging import next_of, resumed
from bankd.wire import page_token
from tests.fuzz.targets import MIB

COVERED = ("bankd.wire.page_token", "bankd.client.payments.cursor", "bankd.web.api.paging", "bankd.web.api.reading")
MEMORY_BYTES_MAX = MIB

QUERY = ListTransfers("alice")
SELECTION = Selection(Texts())
PATH = "/v1/holds"


def seeds():
    token = page_token.encode_token(QUERY, Position(9, 7, 3))
    bare = [token, page_token.encode_position(ChangePosition(4182, 3))]
    suffixed = [page_token.join_suffix(text, page_token.encode_suffix(Mark(5, 10**12))) for text in bare]
    cursor = Cursor(Stage.BY_TEXT, 9, 1, 2, 3, token, "order-1", token, 5).encode(SELECTION)
    of_the_api = next_of(
        PATH, {"account": ["é"], "limit": ["5"]}, HoldsPage(holds=(), next_after="h#1", index=9, age_ms=0)
    )
    return [*map(str.encode, (*bare, *suffixed, cursor, of_the_api)), urlsafe_b64decode(f"{of_the_api}==")]


def read(data):
    text = data.decode(errors="surrogateescape")  # as Python reads a command line
    accepted = [read_token(text), read_position(text), read_cursor(text), read_next(text)]
    return read_next(urlsafe_b64encode(data).decode()) or any(accepted)


def read_token(text):
    decoded = page_token.decode_token(QUERY, text)
    if isinstance(decoded, Refusal):
        return False
    position, _ = decoded
    assert page_token.decode_token(QUERY, page_token.encode_token(QUERY, position)) == (position, None)
    return True


def read_position(text):
    decoded = page_token.decode_position(text)
    if isinstance(decoded, Refusal):
        decoded.message.encode()  # It is sent to the client.
        return False
    _, mark = decoded
    assert mark is None or text.endswith(page_token.encode_suffix(mark))
    return True


def read_cursor(text):
    with suppress(InvalidArgument):
        return bool(Cursor.decode(text, SELECTION).encode(SELECTION))
    return False


def read_next(text):
    with suppress(BankError):
        return bool(resumed(PATH, {"next": [text], "limit": ["7"]}))
    return False
