"""A suggested command gives its program the exact names, and the shell runs nothing of them."""

import os
import subprocess
from types import SimpleNamespace

import pytest

from bankd.base.text.shell import shell_command, shell_word, with_variable

NAMES = (
    "ann", "", "a b", "a:$(touch${IFS}ran)", "`touch ran`", "a;touch ran", "it's", "'", '"', "a\\", "\\'; touch ran #",
    "*", "~", "#1", "!!", "{a,b}", "=ls", "é€", "\ufeffann", "a\u00a07", "a\n'; touch ran #", "\u202e\\", "\udcff",
)  # fmt: skip


def words_read_by(shell, folder):
    script = shell_command("printf '%s\\0'", *NAMES)
    assert script.isprintable()
    printed = subprocess.run([shell, "-c", script], cwd=folder, capture_output=True, check=True).stdout
    assert not list(folder.iterdir())
    return [os.fsdecode(word) for word in printed.split(b"\0")[:-1]]


@pytest.mark.tools
def test_bash_reads_every_name_as_it_is(tmp_path):
    assert words_read_by("bash", tmp_path) == list(NAMES)


def test_the_plain_shell_reads_printable_names_as_they_are_and_runs_nothing_of_the_others(tmp_path):
    for name, word in zip(NAMES, words_read_by("sh", tmp_path), strict=True):
        assert word == name or not name.isprintable()


@pytest.mark.parametrize("name", ["ann", "shop:7", "@opening", "0193-ab.c_d", "/var/lib/bank", "tier=gold"])
def test_usual_names_get_no_quotes(name):
    assert shell_word(name) == name


def test_windows_gets_double_quotes_or_a_placeholder(monkeypatch):
    monkeypatch.setattr("bankd.base.text.shell.sys", SimpleNamespace(platform="win32"))
    words = {
        "shop:7": "shop:7",
        "C:\\bank\\": "C:\\bank\\",
        "invoice#17": '"invoice#17"',
        "@opening": '"@opening"',
        "a,b": '"a,b"',
        "it's a&b": '"it\'s a&b"',
        "%OS%": "<<quote for your shell: [PERCENT SIGN]OS[PERCENT SIGN]>>",
        "$a": "<<quote for your shell: [DOLLAR SIGN]a>>",
        '"&a\n': "<<quote for your shell: [QUOTATION MARK][AMPERSAND]a[U+000A]>>",
        "a b\\": "<<quote for your shell: a b\\>>",
    }
    assert {text: shell_word(text) for text in words} == words
    assert with_variable("SEED", 7, "pytest") == "with the environment variable SEED set to 7, run pytest"


def test_a_name_that_begins_with_a_dash_is_not_taken_for_a_flag():
    assert shell_command("bankctl status", "-q") == "bankctl status -- -q"
    assert shell_command("mv", "a", "--b c") == "mv -- a '--b c'"
