"""Where every command is declared and implemented, its help, and its examples."""

import re
import shlex
from importlib import import_module
from itertools import groupby
from pkgutil import iter_modules, resolve_name

import pytest

from bankctl import command_table, commands
from bankctl.command_table import COMMANDS, GRAMMAR, GROUPS
from bankctl.command_table.history import KIND
from bankctl.parsing.command_types import Command
from bankctl.parsing.help import WIDTH, help_text
from bankctl.parsing.parser import HelpRequest, Invocation, parse
from bankctl.parsing.values import KINDS
from bankd.cli import main as bankd
from bankd.errors import Exit
from tests.bankctl.harness import bankctl

EVERYTHING = [*COMMANDS, *GROUPS]
IDS = [subject.typed or "bankctl" for subject in EVERYTHING]
SUBJECTS = [module.name for module in iter_modules(command_table.__path__) if not module.name.endswith("_flags")]


def declared_in(subject):
    """The commands in the constants of a module of the table, alone or in a tuple."""
    constants = vars(import_module(f"bankctl.command_table.{subject}")).values()
    values = [value for constant in constants for value in (constant if isinstance(constant, tuple) else [constant])]
    return [value for value in values if isinstance(value, Command)]


def test_table_has_one_module_for_each_folder_of_commands():
    assert [module.name for module in iter_modules(commands.__path__)] == SUBJECTS


def test_every_command_is_declared_in_one_subject_and_listed_once():
    declared = [command.typed for subject in SUBJECTS for command in declared_in(subject)]
    assert sorted(declared) == sorted(command.typed for command in COMMANDS)
    assert len(set(declared)) == len(declared)


@pytest.mark.parametrize("subject", SUBJECTS)
def test_command_is_implemented_in_the_folder_of_its_subject(subject):
    declared = declared_in(subject)
    # The examples reach the other forms of a command, such as `reverse` without an id.
    examples = [example for command in declared if command.choose_form for example in command.examples]
    forms = [parse(GRAMMAR, shlex.split(example), {}).command for example in examples]
    for command in [*declared, *forms]:
        module = resolve_name(command.run).__module__
        assert module.split(".")[:3] == ["bankctl", "commands", subject], command.typed


def test_commands_with_the_same_first_word_have_one_subject():
    homes = sorted({(command.path[0], subject) for subject in SUBJECTS for command in declared_in(subject)})
    assert homes == sorted(dict(homes).items())


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.parametrize("subject", EVERYTHING, ids=IDS)
def test_every_help_fits_a_terminal_and_names_all_its_flags(subject):
    text = help_text(GRAMMAR, subject)
    assert max(map(len, text.splitlines())) <= WIDTH
    flags = subject.flags if isinstance(subject, Command) else ()
    assert [flag.word for flag in flags if f"  {flag.typed}" not in text] == []
    assert "bankctl help flags" in text
    assert not re.search(r"\w-\n", text)


def test_help_of_kind_lists_every_kind():
    listed = KIND.summary.partition(": ")[2].replace(", or ", ", ").split(", ")
    assert sorted(listed) == sorted(KINDS)


def test_global_flags_have_a_help_of_their_own():
    text = bankctl("help", "flags").out
    assert [flag.word for flag in GRAMMAR.global_flags if f"  {flag.typed}" not in text] == []
    assert "--token-file" not in bankctl("transfer", "--help").out


def test_a_likely_guess_names_a_command_that_exists(capsys):
    def exists(program, meant):
        words = meant.split()
        program = words.pop(0) if words[0].startswith("bank") else program
        return words[0] in bankd.COMMANDS if program == "bankd" else bankctl(*words, "-h").exit == Exit.OK

    for guess in GRAMMAR.guesses:
        assert exists("bankctl", re.search(r"did you mean (.*)\?", bankctl(*guess.split()).err)[1])
    for guess in (*bankd.GUESSES, *bankd.BANKCTL_COMMANDS):
        assert bankd.main([guess]) == Exit.USAGE
        assert exists("bankd", re.search(r"did you mean (.*)\?", capsys.readouterr().err)[1])
    assert "did you mean reverse?" in bankctl("refund", "order-7", "--amount", "1").err


def test_a_flag_means_the_same_arity_wherever_it_stands():
    flags = sorted(GRAMMAR.every_flag(), key=lambda flag: flag.word)
    for word, same in groupby(flags, key=lambda flag: flag.word):
        assert len({bool(flag.metavar) for flag in same}) == 1, word


def test_bare_bankctl_shows_every_command():
    asked = parse(GRAMMAR, [], {})
    assert isinstance(asked, HelpRequest)
    text = help_text(GRAMMAR, asked.subject)
    entries = dict(re.findall(r"^  (\w+)  (.*(?:\n   .*)*)", text, re.MULTILINE))
    assert entries.keys() == GRAMMAR.members(GRAMMAR.root).keys()
    assert all(word in entries[command.path[0]] for command in COMMANDS for word in command.path[1:])
    assert len(text.splitlines()) <= 52


@pytest.mark.parametrize("argv", [[], ["help"], ["-h"], ["--help"]], ids=" ".join)
def test_program_without_a_command_shows_its_help(argv):
    ran = bankctl(*argv)
    assert (ran.exit, ran.err) == (Exit.OK, "")
    assert ran.out == help_text(GRAMMAR, GRAMMAR.root)
