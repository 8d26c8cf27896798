"""Helpers that several test files use."""

from bankd.client import legs


def grant(bank, account, amount, **settings):
    bank.submit([legs.open(account, **settings), legs.transfer("ext", account, amount)])
