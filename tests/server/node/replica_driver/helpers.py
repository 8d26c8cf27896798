"""Helpers that several test files use."""

from bankd.wire import client_codec as codec


def create(account, balance=0):
    return codec.encode_create_account(account, balance, None)
