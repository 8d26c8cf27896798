"""Where a long line breaks."""

import shlex

import pytest

from bankd.base.text.shell import shell_command
from bankd.base.text.wrapping import width, wrap


@pytest.mark.parametrize(
    ("line", "wrapped"),
    [
        ("ann  208.50 EUR   available 208.50 EUR", "ann  208.50 EUR\n    available 208.50 EUR"),
        ("the wallet has only 20008.50 EUR, sorry", "the wallet has only\n    20008.50 EUR, sorry"),
        ("send it again with --tx-id 'my id'", "send it again with\n    --tx-id 'my id'"),
        ("it has failed (see: bankctl status a)", "it has failed (see:\n    bankctl status a)"),
        ("ledger   1 account and 20 transfers", "ledger   1 account and 20\n         transfers"),
        ("\x1b[1;31merror:\x1b[0m colors take no room", "\x1b[1;31merror:\x1b[0m colors take no room"),
        ("口座口座口座口座 口座口座口座口座", "口座口座口座口座\n    口座口座口座口座"),
        (f"see {'x' * 40} now", f"see\n {'x' * 40}\n    now"),
        pytest.param("padded" + " " * 10**6, "padded", id="padded"),
    ],
)
def test_fields_amounts_and_commands_stay_whole(line, wrapped):
    assert wrap(line, 30) == wrapped


@pytest.mark.parametrize("room", range(40, 100, 7))
def test_a_command_that_needs_several_lines_can_be_pasted(room):
    command = shell_command(
        "bankctl transfer --memo rent --prefix shop: --label a=b,c:d", "it's (a;  b)", "wallet:ann, jr", "1.00"
    )
    wrapped = wrap(f"it has failed (run: {command})", room)
    pasted = wrapped[wrapped.index("bankctl") : -1].replace("\\\n", "")
    assert "\n" not in pasted
    assert shlex.split(pasted) == shlex.split(command)
    assert max(map(width, wrapped.splitlines())) <= room


def test_text_continues_below_itself_after_a_label_of_several_words():
    assert wrap("may be lost  all later writes", 24) == "may be lost  all later\n             writes"
