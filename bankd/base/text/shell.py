"""Write the commands that messages suggest, so that they are safe to paste into a shell.

Users choose the names of accounts and the ids of transfers, and an operator may paste the command that an error
suggests. So every name, id and path in such a command goes through this module.

`shlex.quote` is not enough, for two reasons. It leaves unprintable characters as they are. Those are replaced when the
message is printed, so the pasted command would name another account. And fish, unlike POSIX shells, reads a backslash
within single quotes as an escape.

On Windows a program cannot know whether cmd.exe or PowerShell will read its advice. Single quotes are ordinary
characters in cmd.exe, so only double quotes work in both. A few characters have no spelling that both read alike. A
word with one of them becomes a placeholder that both shells refuse. If a shell silently changed a transfer's id, the
retry would count as a new payment.
"""

import re
import sys
import unicodedata
from typing import Final

# Words that need no quotes. Each pattern has the allowed first characters, and then those allowed in the rest.
_PLAIN: Final = r"[A-Za-z0-9_@+:,./-][A-Za-z0-9_@%+=:,./-]*"  # zsh expands a word that begins with =
# PowerShell gives a meaning to @ and to commas, and may split a word that begins with a dash.
_PLAIN_ON_WINDOWS: Final = r"[A-Za-z0-9_+:./\\][A-Za-z0-9_+=:./\\-]*"
# Within double quotes, cmd.exe still expands %, and PowerShell $ and `. PowerShell also takes curly quotes for quotes,
# and its version 5 drops an empty word. A backslash at the end would escape the closing quote.
_QUOTABLE_ON_WINDOWS: Final = r'[^"%$`\u201c-\u201e]+(?<!\\)'


def shell_command(start: str, *arguments: object) -> str:
    """Return a command line. `start` is our own text: the program, its command and its flags.

    The arguments are quoted. If one of them looks like a flag, `--` stands before them, so no flag may follow.
    """
    words = [str(argument) for argument in arguments]
    end_of_flags = ["--"] if any(word.startswith("-") for word in words) else []
    return " ".join([start, *end_of_flags, *map(shell_word, words)])


def shell_word(value: object) -> str:
    """Return a word that a shell reads as exactly this text.

    Use it for the value of a flag. A positional argument may look like a flag, and so needs `shell_command`.
    """
    return _windows_word(str(value)) if sys.platform == "win32" else _posix_word(str(value))


def with_variable(name: str, value: int, command: str) -> str:
    """Say how to run a command with an environment variable. The shells of Windows have no common way to set one."""
    if sys.platform == "win32":
        return f"with the environment variable {name} set to {value}, run {command}"
    return f"{name}={value} {command}"


def _windows_word(text: str) -> str:
    if re.fullmatch(_PLAIN_ON_WINDOWS, text):
        return text
    if text.isprintable() and re.fullmatch(_QUOTABLE_ON_WINDOWS, text):
        return f'"{text}"'
    return f"<<quote for your shell: {''.join(map(_spelled, text))}>>"


def _spelled(character: str) -> str:
    """Return a harmless character as it is, and any other by its Unicode name, such as [DOLLAR SIGN]."""
    if character.isalnum() or character in " _+=:./\\-":
        return character
    return f"[{unicodedata.name(character, f'U+{ord(character):04X}')}]"


def _posix_word(text: str) -> str:
    if re.fullmatch(_PLAIN, text):
        return text
    if text.isprintable():
        # Escape each quote and backslash outside of the quotes, where all shells agree: it's becomes 'it'\''s'.
        return "'" + re.sub(r"['\\]", r"'\\\g<0>'", text) + "'"
    # Bash, zsh and POSIX.1-2024 know this form. An older shell reads it as another text, and runs nothing of it.
    return "$'" + "".join(map(_escaped, text)) + "'"


def _escaped(character: str) -> str:
    """Return a character for use within $'...': as it is, or as octal escapes of its UTF-8 bytes."""
    if character.isprintable() and character not in "'\\":
        return character
    # Python represents the undecodable bytes of a file name as these surrogates (PEP 383).
    is_byte_of_a_path = "\udc80" <= character <= "\udcff"
    encoded = character.encode(errors="surrogateescape" if is_byte_of_a_path else "surrogatepass")
    return "".join(f"\\{byte:03o}" for byte in encoded)
