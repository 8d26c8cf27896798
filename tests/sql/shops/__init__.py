"""One small shop in three frameworks. Each module has `open_shop(app, release)`.

A request buys an order for PRICE. The handler delivers it, and pays the seller SHARE with a second entry. Release 2
adds a handler that deletes a refused order. The request's `ending` says what happens after `add`: "send", "fail" (the
transaction rolls back), or "die" (it commits, and nothing is sent).
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from bankd import legs

PRICE, SHARE = 10, 9
TABLES = {"orders": "id text PRIMARY KEY", "deliveries": "id serial PRIMARY KEY, order_id text"}


class Shop(NamedTuple):
    outbox: Any
    buy: Callable[[str, str, str], int]  # takes the order, the buyer and the ending, and returns the HTTP status


class OutOfStock(Exception):
    pass


def payment(order_id, buyer):
    """Return the arguments of `add`."""
    steps = [legs.transfer(buyer, "shop", PRICE)]
    return {"legs": steps, "tx_id": f"order:{order_id}", "then": "order", "data": order_id, "reference": order_id}


def payout():
    return [legs.transfer("shop", "seller", SHARE)]
