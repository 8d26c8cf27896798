"""Shape the API reference. Griffe reads the sources for mkdocstrings, and does not run them."""

import copy
import re

import griffe

CLIENT_MODULES = ("client.sync", "client.aio")
SHARED_METHOD = re.compile(r"(blocking\w*\()?(\w+Operations)\.(\w+)\)?")


class Bank(griffe.Extension):
    def on_attribute_instance(self, *, node, attr, agent, **kwargs):
        """Use the comment behind a field as its docstring."""
        line = attr.lines_collection[attr.filepath][node.end_lineno - 1]
        if not attr.docstring and (comment := re.search(r"  # (?!noqa|type:)(.*)", line)):
            attr.docstring = griffe.Docstring(comment[1], parent=attr)

    def on_package(self, *, pkg, **kwargs):
        for name in CLIENT_MODULES:
            for client in classes_of(pkg[name]):
                add_shared_methods(client)
        for cls in classes_of(pkg):
            list_fields(cls)
        pkg["errors"].docstring = None  # It is written for the developers of the bank.
        for name in pkg["node_errors"].classes:  # They would come before the errors of calls. The page names a few.
            pkg["errors"].members.pop(name, None)


def classes_of(module):
    for member in module.members.values():
        if not member.is_alias and member.is_module:
            yield from classes_of(member)
        elif not member.is_alias and member.is_class:
            yield member


def add_shared_methods(client):
    """Turn `transfer = BankOperations.transfer` into that method, also inside `blocking(...)`."""
    for name, attribute in list(client.attributes.items()):
        if found := SHARED_METHOD.fullmatch(str(attribute.value)):
            method = copy.copy(client.parent[found[2]].final_target[found[3]])
            if name.startswith("_"):  # A public method wraps it, and takes its docstring.
                client[name[1:]].docstring = method.docstring
                continue
            method.labels = method.labels - {"async"} if found[1] else method.labels
            if found[1] == "blocking_iterator(":
                method.returns = griffe.ExprSubscript("Iterator", method.returns.slice)
            method.lineno = attribute.lineno  # The page has the order of the client's class.
            client.set_member(name, method)


def list_fields(cls):
    """Show fields and properties as one list, in place of a heading for each."""
    fields = [member for member in cls.members.values() if not member.is_alias and member.is_attribute]
    is_enum = any(str(base).endswith("Enum") for base in cls.bases)
    rows = [
        griffe.DocstringAttribute(
            field.name,
            annotation=field.annotation or (field.value if is_enum else None),
            description=field.docstring.value if field.docstring else "",
        )
        for field in fields
        if not field.name.startswith("_")
    ]
    if rows and cls.docstring and "Attributes:" not in cls.docstring.value:
        cls.docstring.parsed.append(griffe.DocstringSectionAttributes(rows))
        for field in fields:
            cls.del_member(field.name)
