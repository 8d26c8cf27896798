"""The help of every command, and its examples."""

import shlex
from itertools import groupby

import pytest

from bankctl.command_table import COMMANDS, GRAMMAR, GROUPS
from bankctl.parsing.command_types import Command
from bankctl.parsing.help import WIDTH, help_text
from bankctl.parsing.parser import HelpRequest, Invocation, parse
from bankd.errors import Exit
from tests.bankctl.harness import bankctl

EVERYTHING = [*COMMANDS, *GROUPS]
IDS = [subject.typed or "bankctl" for subject in EVERYTHING]


@pytest.mark.parametrize("subject", EVERYTHING, ids=IDS)
def test_every_help_ends_in_two_examples_that_work(subject):
    *_, title, first, second = help_text(GRAMMAR, subject).splitlines()
    assert title == "examples:"
    for line in (first, second):
        program, *argv = shlex.split(line.partition(" > ")[0].partition(" < ")[0].partition(" | ")[0])
        asked = parse(GRAMMAR, argv, {})
        assert program == "bankctl"
        assert isinstance(asked, Invocation)
        assert asked.command.path[: len(subject.path)] == subject.path


@pytest.mark.parametrize("subject", EVERYTHING, ids=IDS)
def test_every_help_fits_a_terminal_and_names_all_its_flags(subject):
    text = help_text(GRAMMAR, subject)
    assert max(map(len, text.splitlines())) <= WIDTH
    flags = GRAMMAR.flags_of(subject) if isinstance(subject, Command) else GRAMMAR.global_flags
    assert [flag.word for flag in flags if f"  {flag.typed}" not in text] == []


def test_a_flag_means_the_same_arity_wherever_it_stands():
    flags = sorted(GRAMMAR.every_flag(), key=lambda flag: flag.word)
    for word, same in groupby(flags, key=lambda flag: flag.word):
        assert len({bool(flag.metavar) for flag in same}) == 1, word


def test_bare_bankctl_shows_every_command():
    asked = parse(GRAMMAR, [], {})
    assert isinstance(asked, HelpRequest)
    text = help_text(GRAMMAR, asked.subject)
    assert [command.typed for command in COMMANDS if f"\n  {command.typed} " not in text] == []


@pytest.mark.parametrize("argv", [[], ["help"], ["-h"], ["--help"]], ids=" ".join)
def test_program_without_a_command_shows_its_help(argv):
    ran = bankctl(*argv)
    assert (ran.exit, ran.err) == (Exit.OK, "")
    assert ran.out == help_text(GRAMMAR, GRAMMAR.root)
