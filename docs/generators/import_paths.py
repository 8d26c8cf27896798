"""Define the public Python names, and the one module from which the manual tells users to import each.

Some names can be imported from several modules, because earlier manuals taught those paths. The first of MODULES that
has a name in its `__all__` is the documented one.
"""

from importlib import import_module

MODULES = (
    "bankd",
    "bankd.client",
    "bankd.client.legs",
    "bankd.embedded",
    "bankd.status",
    "bankd.types",
    "bankd.errors",
    "bankd.money",
    "bankd.backup",
    "bankd.books",
    "bankd.web",
    "bankd.sql",
    "bankd.sql.calls",
    "bankd.sql.sqlalchemy",
    "bankd.sql.django",
    "bankd.temporal",
    "bankd.webhooks",
    "bankd.local",
    "bankd.testing",
)
# These modules are internal, except for the listed names.
SINGLE_NAMES = {
    "bankd.testing.clients": ("FaultyBank", "MemoryBank", "SyncFaultyBank", "SyncMemoryBank"),
    "bankd.testing.cluster": ("Clock", "SyncClock"),
    "bankd.testing.faults": ("FaultPlan",),
    "bankd.testing.session": ("UnusedFault",),
    "bankd.testing.plugin": ("async_bank", "async_faulty_bank", "bank", "faulty_bank"),
}


def public_names():
    """Return the public names by their documented module. Each name is listed once for each thing that has it."""
    names, seen = {}, set()
    for module_name in (*MODULES, *SINGLE_NAMES):
        module = import_module(module_name)
        things = {name: id(getattr(module, name)) for name in SINGLE_NAMES.get(module_name) or module.__all__}
        names[module_name] = [name for name, thing in things.items() if (name, thing) not in seen]
        seen.update(things.items())
    return names


def import_table():
    rows = [f"| `{module}` | {', '.join(f'`{name}`' for name in names)} |" for module, names in public_names().items()]
    return "\n".join(["| module | names |", "|---|---|", *rows])
