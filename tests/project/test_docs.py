"""What the pages say is so: links and files exist, commands and snippets work, faults and promises are where they
are cited.
"""

import ast
import importlib
import inspect
import re
from annotationlib import Format
from collections import Counter
from functools import cache
from pathlib import Path

import pytest

from bankctl.program import PROGRAM as BANKCTL
from bankd import SyncBankClient
from bankd.cli.program import PROGRAM as BANKD
from bankd.errors import Exit
from docs.generators.bankctl_page import bankctl_page
from docs.generators.bankd_page import bankd_page
from docs.generators.import_paths import MODULES, import_table
from docs.generators.python_page import FOLDER, has_entry, python_pages, title_of
from tests import ROOT
from tests.project.pages import shell_lines, understand

pytestmark = pytest.mark.slow

FAULTS_PAGE = ROOT / "tests" / "FAULTS.md"
BUGS_PAGE = ROOT / "tests" / "faults" / "planted_bugs" / "README.md"
PAGES = [
    ROOT / "README.md",
    ROOT / "UPGRADING.md",
    *sorted((ROOT / "docs").rglob("*.md")),
    ROOT / "clients" / "typescript" / "README.md",
    ROOT / "deploy" / "kubernetes" / "README.md",
    ROOT / "bench" / "README.md",
    ROOT / "tests" / "README.md",
    FAULTS_PAGE,
    BUGS_PAGE,
]
SOURCE_FOLDERS = ("bankd", "bankctl", "bench", "docs/generators", "proto", "tests")
SOURCES = [path for top in SOURCE_FOLDERS for path in (ROOT / top).rglob("*.*")]
TEXTS = {path: path.read_text() for path in SOURCES if path.suffix in (".py", ".proto", ".txt", ".mjs")}

# Faults (D01, R16) have two digits; promises (K11, S1) have none in front.
FAULT = re.compile(r"(?<![\w@])([DPNRCGX](?:0[1-9]|1\d|2\d))(?![\w@])")
PROMISE = re.compile(r"(?<![\w@])(K[1-9]\d?|[MSRBDV][1-9])(?![\w@])")
MODULE_PATH = re.compile(r"(?<![\w/])(?:\w+/)+\w+\.py\b")


SHELL_LINES = shell_lines(PAGES)


def anchors(page):
    """The anchors that GitHub gives a page's headings."""
    headings = re.findall(r"^#+ (.*)$", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.parametrize(
    "page",
    sorted({*PAGES, *ROOT.glob("*.md"), *ROOT.glob("examples/*/README.md")}),
    ids=lambda page: str(page.relative_to(ROOT)),
)
def test_links_and_named_files_exist(page):
    text = page.read_text()
    missing = []
    for link in re.findall(r"\]\(([^)]+)\)", text):
        name, _, anchor = link.partition("#")
        target = page.parent / name if name else page
        if "://" not in link and not (target.exists() and (not anchor or anchor in anchors(target))):
            missing.append(link)
    files = re.findall(r"`([a-z_]+/[a-z_/]*[a-z_]+\.(?:py|proto))`", text)
    missing += [
        file for file in files if not any((top / file).exists() for top in (ROOT, ROOT / "bankd", ROOT / "tests"))
    ]
    assert missing == []


@pytest.mark.parametrize("line", SHELL_LINES)
def test_command_in_a_page_is_understood(line):
    understand(line)


def test_reference_of_bankctl_is_what_its_table_says():
    assert (ROOT / "docs/reference/bankctl.md").read_text() == bankctl_page(), "run `make docs`"


def test_reference_of_bankd_is_what_its_commands_say():
    assert (ROOT / "docs/reference/bankd.md").read_text() == bankd_page(), "run `make docs`"


@pytest.mark.parametrize("program", [BANKCTL, BANKD], ids=lambda program: program.name)
def test_reference_explains_each_flag_at_its_command_or_behind_a_link(program):
    _, *parts = re.split(r"^#+ (.*)\n", (FOLDER / f"{program.name}.md").read_text(), flags=re.MULTILINE)
    sections = {title.lower().replace(" ", "-"): text for title, text in zip(parts[::2], parts[1::2], strict=True)}
    for command in program.leaves():
        section = sections["-".join(command.path)]
        links = dict(re.findall(r"\[`(-[\w-]+)`\]\(#([\w-]+)\)", section))
        assert links.keys() <= {flag.word for flag in command.flags}, command.typed
        for flag in command.flags:
            explanation = sections[links[flag.word]] if flag.word in links else section
            default = f"; default: `{flag.default_text}`" if flag.default_text else ""
            assert flag.hidden or f"| `{flag.typed}` | {flag.help}{default}" in explanation, (command.typed, flag.word)


def test_reference_of_python_is_what_the_docstrings_say():
    for path, page in python_pages().items():
        assert path.read_text().splitlines() == page.splitlines(), "run `make docs`"


def test_reference_of_python_shows_every_argument_of_each_call():
    page = (FOLDER / "python-api.md").read_text()
    signatures = re.findall(r"^#### `bank\.(\w+)`\n\n```python\n(.*?)\n```", page, re.MULTILINE | re.DOTALL)
    assert len(signatures) > 40
    for name, signature in signatures:
        [function] = ast.parse(f"{signature}: ...").body
        shown = {node.arg for node in ast.walk(function) if isinstance(node, ast.arg)}
        code = inspect.unwrap(getattr(SyncBankClient, name))
        assert shown == inspect.signature(code, annotation_format=Format.STRING).parameters.keys() - {"self"}, name


@pytest.mark.parametrize("module_name", MODULES)
def test_reference_of_python_describes_every_public_name(module_name):
    module = importlib.import_module(module_name)
    reference = "".join(page.read_text() for page in FOLDER.glob("python-*.md")).replace(import_table(), "")
    public = {name: getattr(module, name) for name in module.__all__}
    expected = [f"### `{title_of(thing)}`" if has_entry(thing) else f"`{name}`" for name, thing in public.items()]
    assert [text for text in expected if text not in reference] == [], "see docs/generators/python_page.txt"


def test_reference_of_python_gives_each_public_name_exactly_one_module():
    rows = re.findall(r"^\| `(bankd[\w.]*)` \| (.*) \|$", (FOLDER / "python-api.md").read_text(), re.MULTILINE)
    listed = [(module, name) for module, names in rows for name in re.findall(r"\w+", names)]
    counts = Counter(identity(module, name) for module, name in listed)
    assert [name for (name, _), count in counts.items() if count > 1] == []
    exported = {identity(module, name) for module in MODULES for name in importlib.import_module(module).__all__}
    assert exported <= counts.keys()


def identity(module_name, name):
    """Tell a thing that has two import paths from two things that have the same name."""
    return name, id(getattr(importlib.import_module(module_name), name))


@pytest.mark.parametrize(
    ("module_name", "homes", "internal"),
    [
        (
            "bankd.errors",
            "errors node_errors",
            "HandshakeRefused MustInstall MustJoin MustRefill MustRestart ProtocolError "
            "ReplacedOutcomeUnknown ReplacedUnavailable TlsFailed Unbalanced UsageError",
        ),
        ("bankd.status", "status", "Newcomer SnapshotPart"),
    ],
)
def test_no_error_or_status_is_missing_from_all(module_name, homes, internal):
    sources = [(ROOT / "bankd" / f"{home}.py").read_text() for home in homes.split()]
    classes = set(re.findall(r"^class (\w+)", "".join(sources), re.MULTILINE))
    assert classes - set(importlib.import_module(module_name).__all__) == set(internal.split())


def test_each_page_that_introduces_repeated_warns_against_shipping_by_it():
    pages = [*PAGES, *(ROOT / "proto").glob("*.proto")]
    texts = {page.relative_to(ROOT).as_posix(): " ".join(page.read_text().split()) for page in pages}
    warning = "can be false after a lost answer, so it must not decide whether to ship"
    naming = {name for name, text in texts.items() if re.search(r'[`."]repeated[`",]|bool repeated', text)}
    unwarned = {name for name in naming if warning not in texts[name]}
    # These pages only mention the field, or describe the report of a payment file.
    others = {"docs/guide/spending.md", "docs/reference/guarantees.md"}
    others |= {"docs/finance/batch.md", "docs/reference/bankctl.md"}
    assert unwarned <= others


def test_every_exit_code_is_in_the_reference():
    assert [int(code) for code in re.findall(r"^\| (\d+) \|", bankctl_page(), re.MULTILINE)] == sorted(Exit)


def test_the_index_and_the_site_list_every_page():
    pages = {page.relative_to(ROOT / "docs").as_posix() for page in (ROOT / "docs").rglob("*.md")}
    assert set(
        re.findall(r"^\| \[.*?\]\(([\w/-]+\.md)\)", (ROOT / "docs" / "index.md").read_text(), re.MULTILINE)
    ) == pages - {"index.md"}
    assert set(re.findall(r": docs/(\S+\.md)$", (ROOT / "mkdocs.yml").read_text(), re.MULTILINE)) == pages


MANUAL = {page: page.read_text() for page in [ROOT / "README.md", *(ROOT / "docs").rglob("*.md")]}


# tests/FAULTS.md


class Fault:
    """An entry: its heading, and the text below it up to the next heading."""

    def __init__(self, id_, title, text):
        self.id, self.title, self.text = id_, title, text
        self.tests = re.findall(r"`([\w/]+\.py)::(\w+)(?:\[(\w+)\])?`", text)
        self.checkers = names_after("checkers?", text)
        self.bugs = names_after("planted bugs?", text)


def names_after(words, text):
    """Of "checkers `disks`, `refills`" the names."""
    lists = re.findall(rf"\b{words} ((?:`[\w-]+`(?:, )?)+)", text)
    return [name for names in lists for name in re.findall(r"`([\w-]+)`", names)]


def read_faults():
    heading = re.compile(r"^#+ (?:([A-Z]\d\d): )?(.*)\n", re.MULTILINE)
    _, *parts = heading.split(FAULTS_PAGE.read_text())
    return [Fault(*parts[at : at + 3]) for at in range(0, len(parts), 3) if parts[at]]


FAULTS = read_faults()
each_fault = pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.id)


@cache
def functions_of(file):
    return frozenset(re.findall(r"^(?:async )?def (\w+)", (ROOT / "tests" / file).read_text(), re.MULTILINE))


@each_fault
def test_tests_named_for_a_fault_exist(fault):
    assert fault.text.count("::") == len(fault.tests), "a test is named in a way that this one cannot read"
    for file, name, transcript in fault.tests:
        assert name in functions_of(file), f"{file} has no {name}"
        assert not transcript or (ROOT / "tests" / "golden" / Path(file).parent.name / f"{transcript}.txt").exists()


def test_planted_bugs_and_checkers_named_for_a_fault_exist():
    planted = set(re.findall(r"^\| `([a-z-]+)` \|", BUGS_PAGE.read_text(), re.MULTILINE))
    checkers = {path.stem for path in (ROOT / "bankd" / "simulator" / "world" / "checkers").rglob("*.py")}
    bugs_named = {bug for fault in FAULTS for bug in fault.bugs}
    checkers_named = {checker for fault in FAULTS for checker in fault.checkers}
    assert len(bugs_named) > 25
    assert len(checkers_named) > 10
    assert (bugs_named - planted, checkers_named - checkers) == (set(), set())


def cited(pattern, texts):
    for path, text in texts.items():
        yield from ((id_, path) for id_ in set(pattern.findall(text)))


def comments(path, text):
    """What is written for people: all of a page, the comments and docstrings of a program."""
    if path.suffix != ".py":
        return text
    docstrings = re.findall(r'^ *"""(.*?)"""', text, re.DOTALL | re.MULTILINE)
    return "\n".join([*docstrings, *re.findall(r"#.*", text)])


@cache
def written():
    """What every file says to people."""
    sources = {path: comments(path, text) for path, text in TEXTS.items() if "pb" not in path.parts}
    return sources | {page: page.read_text() for page in PAGES}


def test_every_fault_that_is_cited_has_its_entry():
    known = {fault.id for fault in FAULTS}
    assert [(id_, path.name) for id_, path in cited(FAULT, written()) if id_ not in known] == []


def test_every_promise_that_is_cited_stands_in_the_contract():
    contract = MANUAL[ROOT / "docs/reference/rules.md"] + MANUAL[ROOT / "docs/reference/guarantees.md"]
    known = re.findall(r"^(?:- \*\*|### )([A-Z]\d+)\b", contract, re.MULTILINE)
    numbers = sorted(int(id_[1:]) for id_ in known if id_.startswith("K"))
    assert numbers == list(range(1, len(numbers) + 1)), "a rule's number is missing, or stands twice"
    assert [(id_, path.name) for id_, path in cited(PROMISE, written()) if id_ not in known] == []


def test_each_alert_names_the_section_with_its_remedy():
    for rule in (ROOT / "deploy/prometheus/alerts.yml").read_text().split("- alert: ")[1:]:
        [(page, anchor)] = re.findall(r"^ +runbook: (\S+)#(\S+)$", rule, re.MULTILINE)
        assert anchor in anchors(ROOT / page), rule


def test_the_architecture_gives_the_size_of_the_core():
    section = MANUAL[ROOT / "docs/internals/architecture.md"].partition("## Read the core first")[2].split("\n## ")[0]
    rows = re.findall(r"^\| \d \| `(\S+)` \| (.*?) \|", section, re.MULTILINE)
    files = [ROOT / "bankd" / folder / name for folder, names in rows for name in re.findall(r"\w+\.py", names)]
    count, lines = re.search(r"(\d+) files with about ([\d,]+) lines", section).groups()
    assert len(files) == int(count)
    assert sum(file.read_text().count("\n") for file in files) == pytest.approx(int(lines.replace(",", "")), rel=0.05)


def test_no_document_is_cited_that_is_not_here():
    names = {(name, path) for path, text in written().items() for name in re.findall(r"[\w./-]*\b\w+\.md\b", text)}
    places = (ROOT, ROOT / "docs", ROOT / "docs" / "reference", ROOT / "tests")
    assert [
        (name, path.name) for name, path in names if not any((at / name).exists() for at in (path.parent, *places))
    ] == []


def test_modules_that_comments_name_with_their_folder_exist():
    """A comment may leave out the upper folders, so only the end of a path is compared."""
    paths = [path.relative_to(ROOT).parts for path in [*TEXTS, *ROOT.glob("examples/**/*.py")]]
    ends = {"/".join(parts[first:]) for parts in paths for first in range(len(parts))}
    named = [(name, path.name) for path, text in written().items() for name in MODULE_PATH.findall(text)]
    assert len(named) > 100
    assert [(name, where) for name, where in named if name not in ends] == []


def test_pages_hold_something_to_check():
    assert len(SHELL_LINES) > 15
    assert len(FAULTS) > 80
