"""Write docs/reference/python-api.md from the docstrings. `make docs` runs this, and test_docs.py compares the page
with it.

python_page.txt is the outline of the page. A line `::: bankd.client.Hold` stands for that function, class or module.
Names behind it choose its members, or leave them out if they begin with `-`. A lone `-` leaves out all members. The
member `__init__` is the signature of a class.

Signatures come from the text of the sources, which has the names of aliases and constants, and the comments of fields.
"""

import ast
import inspect
import pkgutil
import re
import sys
import textwrap
from enum import Enum
from functools import cache
from pathlib import Path
from types import FunctionType, MethodType

from tests import ROOT

PAGE = ROOT / "docs/reference/python-api.md"
OUTLINE = Path(__file__).with_suffix(".txt")
SIGNATURE_COLUMNS_MAX = 88
# Headings call the clients as the guides do. With the names of their classes, the site would cut the headings off.
VARIABLES = {"SyncBankClient": "bank", "SyncClusterAdmin": "cluster"}
SECTION = re.compile(r"^(Args|Attributes|Raises|Returns|Yields):\n((?: .*\n?)+)", re.MULTILINE)
TYPES_LINE = re.compile(r"^TYPES (.*)\n\n", re.MULTILINE)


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
    parameters = list(map(typed, positional, defaults))
    if arguments.posonlyargs:
        parameters.insert(len(arguments.posonlyargs), "/")
    if arguments.vararg or arguments.kwonlyargs:
        parameters.append(f"*{typed(arguments.vararg)}" if arguments.vararg else "*")
    parameters += map(typed, arguments.kwonlyargs, arguments.kw_defaults)
    if arguments.kwarg:
        parameters.append(f"**{typed(arguments.kwarg)}")
    return [parameter for parameter in parameters if parameter.partition(":")[0] not in ("self", "cls")]


def signature(name, node, result=""):
    parameters = parameters_of(node.args)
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
    yield signature(f"{''.join(decorators)}{keyword} {title.rpartition('.')[2]}", node, f" -> {result}")
    yield prose(function.__doc__)
    yield f"TYPES {ast.unparse(node.args)} {result}"


def default_of(field):
    if isinstance(field.value, ast.Call) and ast.unparse(field.value.func) == "attrs.field":
        return next((keyword.value for keyword in field.value.keywords if keyword.arg == "default"), None)
    return field.value


def field_item(cls, node):
    """Return the line of a field, a property or a member of an enum. A field's text is the comment behind it."""
    declaration = name_of(node)
    if isinstance(node, ast.FunctionDef):
        declaration += f": {ast.unparse(node.returns)}"
        text = " ".join(["(property)", *(ast.get_docstring(node) or "").split()])
    else:
        if isinstance(node, ast.AnnAssign):
            declaration += f": {ast.unparse(node.annotation)}"
        if default := default_of(node):
            declaration += f" = {ast.unparse(default)}"
        _, lines = source_of(cls.__module__)
        comment = re.search(r"  # (?!noqa|type:)(.*)", lines[node.end_lineno - 1])
        text = f"- {comment[1]}" if comment else ""
    return f"- `{declaration}` {text}".rstrip()


def class_parts(title, cls, choice):
    definition = definition_of(cls)
    members = {name_of(node): node for node in definition.body}
    names = chosen(members, choice)
    methods = [name for name in names if isinstance(getattr(cls, name, None), FunctionType | MethodType)]
    yield f"### `{title}`"
    if issubclass(cls, BaseException):
        yield f"A subclass of {' and '.join(f'`{base.__name__}`' for base in cls.__bases__)}."
    elif "__init__" in names:
        yield signature(title, members["__init__"])
    yield prose(ast.get_docstring(definition))
    if fields := [field_item(cls, members[name]) for name in names if name not in methods]:
        yield "**Values:**" if issubclass(cls, Enum) else "**Fields:**"
        yield "\n".join(fields)
    for name in methods:
        if name != "__init__":
            heading, *parts = function_parts(f"{VARIABLES.get(title, title)}.{name}", getattr(cls, name))
            yield from (f"#{heading}", *parts)


def parts_of(title, thing, choice=()):
    if inspect.isclass(thing):
        yield from class_parts(title, thing, choice)
    elif inspect.ismodule(thing):
        tree, _ = source_of(thing.__name__)
        if title != "errors":  # That header is written for the developers of the bank.
            yield prose(thing.__doc__)
        for name in chosen([getattr(node, "name", "") for node in tree.body], choice):
            member = getattr(thing, name)
            yield from parts_of(name if inspect.isclass(member) else f"{title}.{name}", member)
    else:
        yield from function_parts(title, thing)


def entry(line):
    path, *choice = line[1].split()
    parts = parts_of(path.rpartition(".")[2], pkgutil.resolve_name(path), choice)
    return "".join(f"{part.strip()}\n\n" for part in parts if part)


def with_links(page):
    """Link each function to the classes of its signature, because a block of code cannot have links."""
    classes = set(re.findall(r"^### `([A-Z]\w+)`$", page, re.MULTILINE))

    def links(line):
        names = [name for name in dict.fromkeys(re.findall(r"\w+", line[1])) if name in classes]
        return f"See {', '.join(f'[`{name}`](#{name.lower()})' for name in names)}.\n\n" if names else ""

    return TYPES_LINE.sub(links, page)


def python_page():
    page = re.sub(r"^::: (.*)\n+", entry, OUTLINE.read_text(), flags=re.MULTILINE)
    page = page.replace("| OrNone", "| None")  # Only a type checker tells the two apart.
    return with_links(page).rstrip() + "\n"


if __name__ == "__main__":
    PAGE.write_text(python_page())
