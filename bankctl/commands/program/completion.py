"""Completion for bash, zsh and fish.

The shells ask bankctl itself, so they always offer its current commands and flags.

Each script hands the words before the cursor and the word under it to `bankctl __complete`, which prints one candidate
a line, or the one line :files where a file's name is wanted. This keeps the logic in one tested place, and a script is
as short as its shell allows.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from bankctl.parsing.command_types import Command, Flag, Grammar, Group
from bankctl.parsing.parser import HELP
from bankctl.session.command_context import CommandContext
from bankd.errors import Exit

FILES: Final = ":files"

BASH: Final = """\
# bankctl completion for bash
_bankctl() {
    local IFS=$'\\n' found
    found=$(bankctl __complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
    if [[ $found == :files ]]; then
        compopt -o filenames
        COMPREPLY=($(compgen -f -- "${COMP_WORDS[COMP_CWORD]}"))
    else
        [[ $found == *[:=] ]] && compopt -o nospace
        COMPREPLY=($found)
    fi
}
complete -F _bankctl bankctl
"""

ZSH: Final = """\
#compdef bankctl
# bankctl completion for zsh
_bankctl() {
    local -a found
    found=("${(@f)$(bankctl __complete "${(@)words[2,CURRENT]}" 2>/dev/null)}")
    if [[ $found[1] == :files ]]; then
        _files
    else
        compadd -- ${found:#}
    fi
}
if [[ $funcstack[1] == _bankctl ]]; then _bankctl "$@"; else compdef _bankctl bankctl; fi
"""

FISH: Final = """\
# bankctl completion for fish
function __bankctl_complete
    set -l words (commandline -opc) (commandline -ct)
    set -l found (bankctl __complete $words[2..] 2>/dev/null)
    if test "$found[1]" = :files
        __fish_complete_path (commandline -ct)
    else
        printf '%s\\n' $found
    end
end
complete -c bankctl -f -a '(__bankctl_complete)'
"""

SCRIPTS: Final = {"bash": BASH, "zsh": ZSH, "fish": FISH}


def completion(context: CommandContext, *, shell: str) -> Exit:
    """Print the completion script for a shell."""
    context.printer.raw(SCRIPTS[shell])
    return Exit.OK


def candidates(grammar: Grammar, typed: Sequence[str]) -> list[str]:
    """Return the completions of the last word in `typed`, which has the words after "bankctl"."""
    *before, current = typed or [""]
    flags = {word: flag for flag in grammar.every_flag() for word in flag.words}
    subject, words, pending_flag = walk(grammar, flags, [word for word in before if word != "="])
    if pending_flag is not None:
        return matching(pending_flag.offers, "" if current == "=" else current)  # bash passes "=" as a separate word.
    word, equals, _ = current.partition("=")
    if equals and word in flags:  # zsh and fish pass --flag=value as one word.
        return matching([f"{word}={offer}" for offer in flags[word].offers], current)
    if current.startswith("-"):
        return matching(own_flags(grammar, subject), current)
    if isinstance(subject, Group):
        return matching([*grammar.members(subject), *([] if subject.path else [HELP])], current)
    if len(words) >= len(subject.arguments):
        return []
    argument = subject.arguments[len(words)]
    return [FILES] if argument.takes_file else matching(argument.offers, current)


def walk(
    grammar: Grammar, flags: Mapping[str, Flag], before: Sequence[str]
) -> tuple[Command | Group, list[str], Flag | None]:
    """Parse the complete words. Return the command or group, its arguments, and the flag that still needs a value."""
    subject: Command | Group = grammar.root
    arguments: list[str] = []
    pending_flag: Flag | None = None
    for word in before:
        if pending_flag is not None:
            pending_flag = None
        elif word in flags:
            pending_flag = flags[word] if flags[word].metavar else None
        elif word.startswith("-") and word != "-":
            continue
        elif isinstance(subject, Group):
            subject = grammar.members(subject).get(word, subject)
        else:
            arguments.append(word)
    return subject, arguments, pending_flag


def own_flags(grammar: Grammar, subject: Command | Group) -> list[str]:
    flags = grammar.flags_of(subject) if isinstance(subject, Command) else grammar.global_flags
    return [flag.word for flag in flags]


def matching(known: Iterable[str], current: str) -> list[str]:
    return [word for word in known if word.startswith(current)]
