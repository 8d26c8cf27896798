"""The blocking client asks several nodes at once in threads."""

import pytest

from bankd.client.toolkit.blocking import in_threads


def test_error_of_a_thread_reaches_the_caller():
    assert in_threads(int, ["1", "2"]) == [1, 2]
    with pytest.raises(ValueError, match="two"):
        in_threads(int, ["1", "two"])
