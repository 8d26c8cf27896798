"""Write the Python reference from the docstrings. `make docs` runs this, and test_docs.py compares the pages with it.

python_page.txt is the outline. A line `=== NAME` begins a page. A line `::: bankd.client.Hold` stands for that function
or class. Names behind it choose its members, or leave them out if they begin with `-`. A lone `-` leaves out all
members. The member `__init__` is the signature of a class.

A line with a module, such as `::: bankd.status`, stands for the functions and classes in its `__all__` that no other
line has. So a new public name enters the reference by itself. Constants are described in the outline. With
`__doc__` behind it, the module's docstring comes first. import_paths.py decides which names are public.

Signatures come from the text of the sources, which has the names of aliases and constants, and the comments of fields.
The client's calls show a keyword argument without its type if the outline lists it under "Common arguments".
"""

import ast
import inspect
import pkgutil
import re
import sys
import textwrap
from enum import Enum
from functools import cache
from itertools import takewhile
from pathlib import Path
from types import FunctionType, MethodType

from bankd import errors
from bankd.types import Reason
from docs.generators import DOCS
from docs.generators.import_paths import import_table

FOLDER = DOCS / "reference"
OUTLINE = Path(__file__).with_suffix(".txt")
SIGNATURE_COLUMNS_MAX = 88
COMMON_SECTION = OUTLINE.read_text().partition("## Common arguments\n")[2].partition("\n## ")[0]
COMMON_ARGUMENTS = re.findall(r"^- `(\w+: .*? = .*?)`", COMMON_SECTION, re.MULTILINE)
# Headings call the clients as the guides do. With the names of their classes, the site would cut the headings off.
VARIABLES = {"SyncBankClient": "bank", "SyncClusterAdmin": "cluster"}
# The text of these functions, or of their class, says whose arguments they have. So their signatures leave them out.
WITH_ARGUMENTS_OF_ANOTHER = {
    *("open_bank_async", "open_faulty_bank", "open_memory_bank_async", "open_faulty_bank_async"),
    *(f"FaultPlan.{name}" for name in ("lose_request", "kill_leader", "lose_quorum", "overload")),
}
# `help()` shows one docstring alone, so many of them repeat these sentences. The pages have them in one place: under
# "Common arguments", at the head of the results, or at the class of the error.
SAID_ELSEWHERE = (
    r"(?<=\n\n)`read` and `at_least` work as in `get_balance`\.\n\n",
    r"The result of a write is true only if it is `ok`\. A result that was looked up is always true.*\n\n",
    r"(?<=- `IdConflict`): (the id|`tx_id`) is recorded with other fields\. That first outcome stands\.(?=\n[^ ])",
    r"(?<=- `AccountNotFound`): the account does not exist\.(?=\n[^ ])",
)
SECTION = re.compile(r"^(Args|Attributes|Raises|Returns|Yields):\n((?: .*\n?)+)", re.MULTILINE)
TYPES_LINE = re.compile(r"^TYPES (.*)\n\n", re.MULTILINE)
# These results only share their name with a class on the pages, so they get no link.
NAMESAKES = {"Pending", "Outbox.Report"}
ENTRY_LINE = re.compile(r"^::: (.*)\n+", re.MULTILINE)
NOTICE = "\n\n<!-- Made by `make docs` from the docstrings and docs/generators/python_page.txt; do not edit. -->\n\n"


@cache
def source_of(module_name):
    text = Path(sys.modules[module_name].__file__).read_text()
    return ast.parse(text), text.splitlines()


def name_of(node):
    match node:
        case ast.Assign(targets=[ast.Name(name)]) | ast.AnnAssign(target=ast.Name(name)):
            return name
    return getattr(node, "name", "")


def definition_of(thing):
    """Return the syntax tree of a class or a function, also of a method that a client takes from another class."""
    thing = inspect.unwrap(thing)
    node, _ = source_of(thing.__module__)
    path = thing.__qualname__ if inspect.isclass(thing) else thing.__code__.co_qualname
    for name in path.split("."):
        node = [child for child in node.body if name_of(child) == name][-1]  # Overloads come first.
    return node


def chosen(names, choice):
    if choice == ["-"]:
        return []
    if choice and not choice[0].startswith("-"):
        return choice
    public = [name for name in dict.fromkeys(names) if name[:1].isalpha() or name == "__init__"]
    return [name for name in public if name != "to_dict" and f"-{name}" not in choice]


def prose(docstring):
    """Return a docstring as Markdown."""

    def section(found):
        title, body = found[1], textwrap.dedent(found[2])
        if title in ("Returns", "Yields"):
            return f"**{title}:** {body}"
        items = re.sub(r"^(\S[^:\n]*):", r"- `\1`:", body, flags=re.MULTILINE)
        return f"**{'Arguments' if title == 'Args' else title}:**\n\n{items}"

    return SECTION.sub(section, inspect.cleandoc(docstring or ""))


def parameters_of(arguments):
    def typed(argument, default=None):
        return ast.unparse(argument) + (f" = {ast.unparse(default)}" if default else "")

    positional = arguments.posonlyargs + arguments.args
    defaults = [None] * (len(positional) - len(arguments.defaults)) + arguments.defaults
    parameters = list(map(typed, positional, defaults, strict=False))
    if arguments.posonlyargs:
        parameters.insert(len(arguments.posonlyargs), "/")
    if arguments.vararg or arguments.kwonlyargs:
        parameters.append(f"*{typed(arguments.vararg)}" if arguments.vararg else "*")
    parameters += map(typed, arguments.kwonlyargs, arguments.kw_defaults, strict=False)
    if arguments.kwarg:
        parameters.append(f"**{typed(arguments.kwarg)}")
    return [parameter for parameter in parameters if parameter.partition(":")[0] not in ("self", "cls")]


def common_arguments_of(function: FunctionType) -> list[str]:
    """Return the common arguments that a function has with the same type and default.

    Only keywords count, because a signature lists them out of order. Outside the client, the same names have other
    meanings: the outbox makes no `tx_id`, and an archive has no default timeout.
    """
    if not inspect.unwrap(function).__module__.startswith("bankd.client."):
        return []
    node = definition_of(function)
    keywords = {argument.arg for argument in node.args.kwonlyargs}
    parameters = parameters_of(node.args)
    return [common for common in COMMON_ARGUMENTS if common in parameters and common.partition(":")[0] in keywords]


def signature(name, node, result="", common=()):
    parameters = [parameter for parameter in parameters_of(node.args) if parameter not in common]
    if common:
        position = len(parameters) - bool(node.args.kwarg)
        parameters.insert(position, ", ".join(re.sub(r": .* = ", "=", argument) for argument in common))
    text = f"{name}({', '.join(parameters)}){result}"
    if len(text) > SIGNATURE_COLUMNS_MAX:
        text = "\n".join([f"{name}(", *(f"    {parameter}," for parameter in parameters), f"){result}"])
    return f"```python\n{text}\n```"


def function_parts(title, function):
    node = definition_of(function)
    result = ast.unparse(node.returns)
    if inspect.isgeneratorfunction(function):  # The blocking client wraps the async generators.
        result = result.replace("AsyncIterator", "Iterator")
    keyword = "async def" if inspect.iscoroutinefunction(function) else "def"
    decorators = [
        f"@{name}\n" for name in map(ast.unparse, node.decorator_list) if name.endswith(("method", "manager"))
    ]
    yield f"### `{title}`"
    name = f"{''.join(decorators)}{keyword} {title.rpartition('.')[2]}"
    if title in WITH_ARGUMENTS_OF_ANOTHER:
        yield f"```python\n{name}(...) -> {result}\n```"
    else:
        yield signature(name, node, f" -> {result}", common_arguments_of(function))
    yield prose(function.__doc__)
    yield f"TYPES {title.partition('.')[0]} {result}"


def default_of(field):
    if isinstance(field.value, ast.Call) and ast.unparse(field.value.func) == "attrs.field":
        return next((keyword.value for keyword in field.value.keywords if keyword.arg == "default"), None)
    return field.value


def field_item(cls, node, description=""):
    """Return the line of a field, a property or a member of an enum, with its `description` or its comment."""
    declaration = name_of(node)
    if isinstance(node, ast.FunctionDef):
        declaration += f": {ast.unparse(node.returns)}"
        text = " ".join(["(property)", *(ast.get_docstring(node) or "").split()])
    else:
        if isinstance(node, ast.AnnAssign):
            declaration += f": {ast.unparse(node.annotation)}"
        if (default := default_of(node)) and cls is not Reason:  # The value of a reason is its name.
            declaration += f" = {ast.unparse(default)}"
        _, lines = source_of(cls.__module__)
        comment = re.search(r"  # (?!noqa|type:)(.*)", lines[node.end_lineno - 1])
        above = list(takewhile(lambda line: line.startswith("    # "), reversed(lines[: node.lineno - 1])))
        text = comment[1] if comment else " ".join(line.removeprefix("    # ") for line in reversed(above))
        text = " ".join(filter(None, [description, text]))
        text = f"- {text}" if text else ""
    return f"- `{declaration}` {text}".rstrip()


def without_attributes(docstring: str, fields: list[str]) -> tuple[str, dict[str, str]]:
    """Take the section "Attributes" out of a docstring, and return its texts by name, if it describes only `fields`."""
    for section in SECTION.finditer(docstring):
        items = re.findall(r"^(\w+): (.*(?:\n .*)*)", textwrap.dedent(section[2]), re.MULTILINE)
        if section[1] == "Attributes" and all(name in fields for name, _ in items):
            return docstring.replace(f"\n{section[0]}", ""), dict(items)
    return docstring, {}


def error_parts(cls):
    """Yield what the head of the page on errors does not say: it has their hierarchy, and the rule for reasons."""
    if cls not in public_members(errors):
        yield f"A subclass of {' and '.join(f'`{base.__name__}`' for base in cls.__bases__)}."
    if issubclass(cls, errors.NodeError) and cls.reason != re.sub(r"\B([A-Z])", r"_\1", cls.__name__).upper():
        yield f'Its `reason` is "{cls.reason}".'


def class_parts(title, cls, choice):
    definition = definition_of(cls)
    members = {name_of(node): node for node in definition.body}
    names = [] if issubclass(cls, errors.NodeError) else chosen(members, choice)
    methods = [name for name in names if isinstance(getattr(cls, name, None), FunctionType | MethodType)]
    yield f"### `{title}`"
    if issubclass(cls, BaseException):
        yield from error_parts(cls)
    elif "__init__" in names:
        yield signature(title, members["__init__"])
    fields = [name for name in names if name not in methods]
    docstring, descriptions = without_attributes(ast.get_docstring(definition) or "", fields)
    yield prose(docstring)
    if fields:
        yield "**Values:**" if issubclass(cls, Enum) else "**Fields:**"
        yield "\n".join(field_item(cls, members[name], descriptions.get(name, "")) for name in fields)
    for name in methods:
        if name != "__init__":
            heading, *parts = function_parts(f"{VARIABLES.get(title, title)}.{name}", getattr(cls, name))
            yield from (f"#{heading}", *parts)


def title_of(thing):
    """Return the name of a function or a class, with its module where the guides write it, or where names collide."""
    qualified = ("calls", "django", "legs", "money", "temporal")
    module = next((name for name in qualified if name in thing.__module__.split(".")), "")
    is_qualified = module and not (module == "legs" and inspect.isclass(thing))
    return f"{module}.{thing.__name__}" if is_qualified else thing.__name__


def has_entry(thing):
    return inspect.isclass(thing) or inspect.isfunction(thing)


def public_members(module):
    """Return the public functions and classes of a module, in the order of their sources."""
    members = [getattr(module, name) for name in module.__all__]
    return sorted(filter(has_entry, members), key=lambda member: (member.__module__, definition_of(member).lineno))


def entry(thing, choice=()):
    title = title_of(thing)
    parts = class_parts(title, thing, choice) if inspect.isclass(thing) else function_parts(title, thing)
    return "".join(f"{part.strip()}\n\n" for part in parts if part)


def with_entries(outline):
    placed = {pkgutil.resolve_name(line.split()[0]) for line in ENTRY_LINE.findall(outline)}

    def entries(line):
        path, *choice = line[1].split()
        if not inspect.ismodule(thing := pkgutil.resolve_name(path)):
            return entry(thing, choice)
        members = [member for member in public_members(thing) if member not in placed]
        placed.update(members)
        header = f"{prose(thing.__doc__)}\n\n" if "__doc__" in choice else ""
        return header + "".join(map(entry, members))

    return ENTRY_LINE.sub(entries, outline)


def error_tree(classes, parent=Exception, depth=0):
    """Yield the lines of a nested list. An error with two parents is below both."""
    for cls in classes:
        if parent in cls.__bases__:
            yield f"{'    ' * depth}- [`{cls.__name__}`](#{anchor_of(cls.__name__)})"
            yield from error_tree(classes, cls, depth + 1)


def anchor_of(title):
    return title.lower().replace(".", "")


def with_links(name, pages):
    """Link each function of a page to the classes of its result, because a block of code cannot have links."""
    targets = {
        title: f"{'' if other == name else other}#{anchor_of(title)}"
        for other, page in pages.items()
        for title in re.findall(r"^### `((?:\w+\.)?[A-Z]\w+)`$", page, re.MULTILINE)
    }

    def links(line):
        module, *words = re.findall(r"\w+", line[1])
        titles = dict.fromkeys(f"{module}.{word}" if f"{module}.{word}" in targets else word for word in words)
        linked = [
            f"[`{title}`]({targets[title]})"
            for title in titles
            if title in targets and NAMESAKES.isdisjoint([title, f"{module}.{title}"])
        ]
        return f"See {', '.join(linked)}.\n\n" if linked else ""

    return TYPES_LINE.sub(links, pages[name])


def python_pages():
    """Return the text of each page by its path."""
    text = with_entries(OUTLINE.read_text())
    text = text.replace("IMPORT_TABLE", import_table())
    text = text.replace("ERROR_TREE", "\n".join(error_tree(list(filter(inspect.isclass, public_members(errors))))))
    text = text.replace("| OrNone", "| None")  # Only a type checker tells the two apart.
    text = re.sub(r" \(K\d+\)", "", text)  # The numbers of rules are for the developers of the bank.
    text = re.sub("|".join(SAID_ELSEWHERE), "", text)
    _, *parts = re.split(r"^=== (.*)\n", text, flags=re.MULTILINE)
    pages = dict(zip(parts[::2], parts[1::2], strict=True))
    return {FOLDER / name: with_links(name, pages).replace("\n\n", NOTICE, 1).rstrip() + "\n" for name in pages}


if __name__ == "__main__":
    for path, page in python_pages().items():
        path.write_text(page)
