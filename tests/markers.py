"""What only `make test-long` runs: tests marked with `@pytest.mark.long`, and parameters that go through `long`."""

import pytest


def long(values):
    return [pytest.param(value, marks=pytest.mark.long) for value in values]


# Where a test damages all of a file, bit by bit: how far those bits are apart. Prime,
# so that no bit of a byte is spared.
BITS_APART = [61, *long([7])]
BYTES_APART = [7, *long([1])]
