"""Read the commands of a page of docs/, and compare what they say."""

import re


def session(page):
    """Every command of the page, with what it says there."""
    for block in re.findall(r"^```console\n\$ (.*?)^```", page, re.DOTALL | re.MULTILINE):
        for part in block.split("\n$ "):
            command, *said = part.strip().splitlines()
            yield command, said


def lasting(lines):
    """What is the same each time: not times, indexes, who of the others speaks, and widths of columns."""
    text = "\n".join(lines)
    for volatile in (r"^\S+Z ", r"(?<=index )\d+", r"(?<=says )n\d", r"(?<=voter|erver|moved)  +\d+", r"[\d.]+ m?s\b"):
        text = re.sub(volatile, "~", text, flags=re.MULTILINE)
    return [re.sub(r" +", " ", re.sub(r" -(?= |$)", " ~", line)) for line in text.splitlines()]


def typed(section):
    """Every command of a section, as (machine, command, what it says there).

    `n1$` means the machine of n1, `$` the reader's own.
    """
    for block in re.findall(r"^```console\n(.*?)^```", section, re.DOTALL | re.MULTILINE):
        for machine, command, said in re.findall(r"^(n\d|)\$ (.*)\n((?:(?!n?\d?\$ ).*\n)*)", block, re.MULTILINE):
            yield machine, command, said.splitlines()


def section_of(page, title):
    """The text below a heading, up to the next one of any level."""
    return re.search(rf"^#+ {title}\n(.*?)(?=^#|\Z)", page, re.DOTALL | re.MULTILINE)[1]
