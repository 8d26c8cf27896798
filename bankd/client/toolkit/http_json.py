"""Write results as the JSON of the HTTP API, which the events of a webhook have, too."""

import json
from typing import Final

from bankd.client.core.records import transaction_of

__all__ = ["add_row_fields", "encode_json", "transaction_of"]

# The fields in which `add_row_fields` looks for rows. It must skip fields such as `labels`, where a user may have
# chosen a key such as "status".
_WITH_ROWS: Final = frozenset(
    {"changes", "holds", "legs", "lines", "parts", "payments", "results", "rows", "transfer", "transfers"}
)

encode_json: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


def add_row_fields(answer: object) -> None:
    """Add `ok`, `source` and `target` to each row in an answer, at any depth. `to_dict` does not include them."""
    if isinstance(answer, list):
        for item in answer:
            add_row_fields(item)
    elif isinstance(answer, dict):
        if "status" in answer:
            answer["ok"] = answer["status"] == "COMMITTED_OK"
        if "to" in answer:
            answer["source"], answer["target"] = answer["from"], answer["to"]
        for name in _WITH_ROWS.intersection(answer):
            add_row_fields(answer[name])
