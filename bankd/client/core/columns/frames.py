"""Turn transfers or accounts into a frame of pandas or Polars.

Each column is given its type. Left to guess, pandas makes floats of integers if one is missing, which loses cents, and
neither library knows the type of a column without values.
"""

import json
from collections.abc import Callable, Iterable, Mapping
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final, Literal

from bankd.client.account_results import Account
from bankd.client.results import Transfer
from bankd.types import NO_CEILING, NO_FLOOR

if TYPE_CHECKING:
    import pandas as pd  # type: ignore[import-untyped, unused-ignore]
    import polars as pl

_Kind = Literal["text", "integer", "flag", "time", "day"]  # A time is given in nanoseconds.
_Columns = Mapping[str, tuple[_Kind, Callable[[Any], object]]]  # by name: the type, and the getter of a row's value


def _fields(kind: _Kind, *names: str) -> _Columns:
    return {name: (kind, attrgetter(name)) for name in names}


def _labels(row: Transfer | Account) -> str | None:
    return json.dumps(dict(row.labels), ensure_ascii=False) if row.labels else None


_OF_TRANSFERS: Final[_Columns] = {
    **_fields("text", "tx_id", "source", "target"),
    **_fields("integer", "amount"),
    **_fields("text", "currency"),
    **_fields("integer", "exponent"),
    **_fields("flag", "ok"),
    "reason": ("text", lambda row: "OK" if row.error is None else row.error.reason),
    "time": ("time", lambda row: row.time_ns or None),
    **_fields("day", "value_date"),
    "kind": ("text", attrgetter("kind.value")),
    **_fields("text", "memo", "reference", "reverses", "hold", "caller"),
    "labels": ("text", _labels),
    **_fields("integer", "balance", "index"),
}
_OF_ACCOUNTS: Final[_Columns] = {
    **_fields("text", "account"),
    **_fields("integer", "balance"),
    **_fields("text", "currency"),
    **_fields("integer", "exponent", "available", "held", "incoming"),
    "floor": ("integer", lambda row: None if row.floor == NO_FLOOR else row.floor),
    "ceiling": ("integer", lambda row: None if row.ceiling == NO_CEILING else row.ceiling),
    "state": ("text", lambda row: None if row.state is None else row.state.value),
    "labels": ("text", _labels),
    **_fields("integer", "initial_balance"),
    "created_at": ("time", lambda row: row.created_ns or None),
    **_fields("integer", "index"),
    "spend_until": ("time", attrgetter("spend_until_ns")),
    **_fields("flag", "expired"),
}


def to_pandas(rows: Iterable[Transfer] | Iterable[Account]) -> "pd.DataFrame":
    """Return transfers or accounts as a DataFrame of pandas, which must be installed.

    Amounts are 64-bit integers of minor units, and times are in UTC, with nanoseconds. `labels` is JSON text. Unknown
    values are missing values, and so is a floor or a ceiling that an account does not have. If there are no rows, the
    frame has the columns of both transfers and accounts.

    A history has refused transfers, too, so select the rows that are `ok` before you add up their `amount`.
    Do not build a frame from `to_dict()`, whose amounts are strings.

    Raises:
      TypeError: the rows are neither all transfers nor all accounts.
    """
    import numpy as np
    import pandas as pd

    def series(kind: _Kind, values: list[Any]) -> "pd.Series[Any]":
        if kind == "time":
            return pd.Series(np.array(values, "datetime64[ns]")).dt.tz_localize("UTC")
        if kind == "day":
            return pd.Series(np.array(values, "datetime64[s]"))
        return pd.Series(values, dtype={"text": "string", "integer": "Int64", "flag": "bool"}[kind])

    return pd.DataFrame({name: series(kind, values) for name, kind, values in _columns(rows)})


def to_polars(rows: Iterable[Transfer] | Iterable[Account]) -> "pl.DataFrame":
    """Return transfers or accounts as a DataFrame of Polars, which must be installed. All else is as in `to_pandas`."""
    import polars as pl

    def series(name: str, kind: _Kind, values: list[Any]) -> pl.Series:
        if kind == "time":
            return pl.Series(name, values, pl.Int64).cast(pl.Datetime("ns", "UTC"))
        return pl.Series(
            name, values, {"text": pl.String, "integer": pl.Int64, "flag": pl.Boolean, "day": pl.Date}[kind]
        )

    return pl.DataFrame([series(*column) for column in _columns(rows)])


def _columns(given: Iterable[object]) -> Iterable[tuple[str, _Kind, list[Any]]]:
    """Yield the name, the kind and the values of each column."""
    if getattr(given, "__iter__", None) is None:
        examples = "bank.iter_transfers(), bank.iter_accounts() or page.transfers"
        advice = " (with the async client, make a list with `async for`)" if hasattr(given, "__aiter__") else ""
        raise TypeError(f"rows must be transfers or accounts, such as {examples}, not {type(given).__name__}{advice}")
    rows = list(given)
    wanted = Account if rows and isinstance(rows[0], Account) else Transfer
    for number, row in enumerate(rows):
        if not isinstance(row, wanted):
            raise TypeError(f"rows must be all transfers or all accounts, and row {number} is a {type(row).__name__}")
    if rows:
        columns = _OF_ACCOUNTS if wanted is Account else _OF_TRANSFERS
    else:
        columns = {**_OF_TRANSFERS, **_OF_ACCOUNTS}
    for name, (kind, value_of) in columns.items():
        yield name, kind, list(map(value_of, rows))
