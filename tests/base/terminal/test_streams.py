"""Both programs, started with a standard stream closed or full."""

import os
import subprocess
import sys

import pytest

from bankd.base.config.render import annotated_file

CLOSED = """\
import os, sys
from bankd.base.terminal.output import prepare_streams

prepare_streams(needs_stdout=True)
with open(sys.argv[1], "w") as file:
    file.write(" ".join(os.readlink(f"/proc/self/fd/{number}") for number in range(3)))
"""


def ran(redirection, *words, unbuffered=False):
    environ = {**os.environ, "PYTHONUNBUFFERED": "1" if unbuffered else ""}
    return subprocess.run(
        ["sh", "-c", f'exec "$@" {redirection}', "sh", sys.executable, *words],
        capture_output=True,
        text=True,
        env=environ,
    )


@pytest.mark.slow
def test_standard_descriptors_that_were_closed_are_given_to_nothing_else(tmp_path):
    assert ran("0<&- 1>&- 2>&-", "-c", CLOSED, str(tmp_path / "found")).returncode == 0
    assert (tmp_path / "found").read_text() == "/dev/null /dev/null /dev/null"


@pytest.mark.tools
@pytest.mark.parametrize("words", ["version", "--help", "completion bash"])
@pytest.mark.parametrize(
    ("redirection", "why"), [("1>&-", "Bad file descriptor"), ("1>/dev/full", "No space left on device")]
)
def test_a_result_of_bankctl_that_cannot_be_written_is_one_line_and_2(redirection, why, words):
    end = ran(redirection, "-m", "bankctl", *words.split())
    assert end.stderr.startswith(f"error: OUTPUT_FAILED: the result could not be written: {why} (nothing was changed")
    assert end.stderr.count("\n") == 1
    assert end.returncode == 2


@pytest.mark.slow
@pytest.mark.parametrize("redirection", ["1>&-", "0<&-", "2>&-"])
def test_with_a_stream_closed_an_error_of_bankctl_keeps_its_exit_code(redirection):
    end = ran(redirection, "-m", "bankctl", "balance")
    assert (end.returncode, end.stdout) == (2, "")
    assert end.stderr.count("\n") == (redirection != "2>&-")


@pytest.mark.tools
@pytest.mark.parametrize("program", ["bankctl", "bankd"])
@pytest.mark.parametrize("redirection", ["0<&-", "2>&-"])
def test_a_result_needs_neither_stdin_nor_stderr(program, redirection):
    end = ran(redirection, "-m", program, "version")
    assert (end.returncode, end.stdout.count("\n"), end.stderr) == (0, 1, "")


@pytest.mark.tools
def test_a_batch_from_a_closed_stdin_is_not_taken_for_an_empty_one():
    end = ran("0<&-", "-m", "bankctl", "batch", "-", "--format", "csv")
    assert end.returncode == 2
    assert end.stderr == "error: USAGE: - cannot be read: Bad file descriptor (nothing was sent)\n"


@pytest.mark.tools
def test_bankd_needs_stdout_only_where_the_text_is_the_result(tmp_path):
    assert ran("1>&-", "-m", "bankd", "init", str(tmp_path / "bank.toml")).returncode == 0
    end = ran("1>&-", "-m", "bankd", "inspect", "wal", str(tmp_path))
    assert end.returncode == 2
    assert end.stderr.startswith("error: OUTPUT_UNUSABLE: stdout is closed")


@pytest.mark.tools
@pytest.mark.parametrize("unbuffered", [False, True])
@pytest.mark.parametrize("words", ["version", "--help", "serve --help", "check bank.toml --print"])
def test_a_full_disk_under_stdout_of_bankd_is_one_line_and_2(words, unbuffered, tmp_path):
    config = tmp_path / "bank.toml"
    config.write_text(annotated_file())
    end = ran("1>/dev/full", "-m", "bankd", *words.replace("bank.toml", str(config)).split(), unbuffered=unbuffered)
    assert end.stderr == "error: OUTPUT_UNUSABLE: stdout cannot be written: No space left on device\n"
    assert end.returncode == 2
