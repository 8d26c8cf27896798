"""Helpers that several test files use."""

from bankd.errors import Code, Refusal

DENIED = Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", "not this account")
