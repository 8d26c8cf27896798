import pytest

pytest.register_assert_rewrite("tests.core.ledger.both_banks")  # so that a difference is shown
