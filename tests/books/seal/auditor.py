"""Compute a seal from the published messages, by the words of docs/reference/formats.md. It shares no code with
books/seal/.
"""

import re
from hashlib import sha256

from bankd.pb import bank_pb2
from tests import ROOT

PAGE = (ROOT / "docs/reference/formats.md").read_text()


def fields_on_the_page(record):
    return re.findall(r"`(\w+)`", re.search(rf"^\| {record} \|(.*)", PAGE, re.MULTILINE)[1])


def limit_text(limit):
    figures = [getattr(limit, name) if limit.HasField(name) else "" for name in ("amount", "count")]
    return ",".join(map(str, [limit.direction, limit.period, limit.utc_offset_minutes, *figures]))


def text_of(message, name):
    value = getattr(message, name)
    if message.DESCRIPTOR.fields_by_name[name].has_presence and not message.HasField(name):
        return ""
    match name:
        case "account":
            return value.id
        case "reason":
            return value or bank_pb2.TransferStatus.Name(message.status).removeprefix("COMMITTED_")
        case "missing":
            return "\x1e".join(value)
        case "labels" | "account_labels":
            return "\x1e".join(f"{key}\x1f{value[key]}" for key in sorted(value))
        case "velocity":
            limits = sorted(value.limits, key=lambda limit: (limit.direction, limit.period))
            return ";".join(map(limit_text, limits)) or "none"
        case "exceeded":
            return f"{limit_text(value.limit)};{value.amount};{value.count};{value.resets_ns}"
    if isinstance(value, str):
        return value
    keeps_zero = name.startswith(("floor", "ceiling", "at_most", "available", "balance"))
    return str(int(value)) if value or keeps_zero else ""


def record_of(message, record, default_code):
    texts = {name: text_of(message, name) for name in fields_on_the_page(record)}
    kind = texts.get("kind")
    if kind != "currency" and texts["currency"] in ("", default_code):
        texts["currency"] = texts["exponent"] = ""
    elif kind != "currency" and record == "row":
        texts["exponent"] = ""
        texts["currency"] = "" if kind in ("update", "check") else texts["currency"]
    elif not texts["exponent"] and not message.HasField("exponent"):
        texts["exponent"] = "2"
    words = [word.encode() for name in sorted(texts) if texts[name] for word in (name, texts[name])]
    return b"".join(str(len(word)).encode() + b":" + word for word in words)


def chain_of(messages, record, default_code):
    """Return the checkpoint after each record."""
    chain, checkpoints = bytes(32), []
    for count, message in enumerate(messages, 1):
        chain = sha256(chain + record_of(message, record, default_code)).digest()
        time_ns = message.time_ns if record == "row" else message.created_ns
        checkpoints.append({"count": str(count), "time_ns": str(time_ns), "sha256": chain.hex()})
    return checkpoints
