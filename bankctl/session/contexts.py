"""Load and store the saved contexts.

They are in bankctl/contexts.json, in $XDG_CONFIG_HOME or else ~/.config. The file holds tokens, so it has mode 0600,
and is refused if all users can read it. For certificates and keys, the file stores only the paths.
"""

import os
from collections.abc import Mapping, Set
from pathlib import Path
from typing import Final

import attrs
from attrs.validators import deep_iterable, instance_of

from bankctl.errors import usage
from bankd.base.system.file_errors import open_secret
from bankd.errors import FileUnusable

FILE: Final = Path("bankctl", "contexts.json")
DEFAULT: Final = "default"  # the built-in context, which uses only flags, environment variables and their defaults
IDENTITY: Final = frozenset({"certificate", "key", "token"})  # fields of a Target that say who you are


def _text(*, secret: bool = False) -> str:
    """Declare a string field that defaults to "". A `secret` field is left out of the repr."""
    field: str = attrs.field(default="", validator=instance_of(str), repr=not secret)
    return field


@attrs.frozen
class Target:
    """A cluster and the credentials for it. An empty string means not set. An empty `cluster` accepts any cluster."""

    endpoints: tuple[str, ...] = attrs.field(validator=deep_iterable(instance_of(str), instance_of(tuple)))
    cluster: str = _text()
    ca: str = _text()
    certificate: str = _text()
    key: str = _text()
    token: str = _text(secret=True)
    id_prefix: str = _text()
    confirm: bool = attrs.field(default=False, validator=instance_of(bool))  # whether --confirm is the default

    def completed(self, given: Set[str], saved: "Target") -> "Target":
        """Return this target, filled in from a saved context. The fields in `given` keep their values.

        The parts of an identity belong together, and the saved identity is sent only to nodes that the saved CA has
        signed. So if a CA or a part of an identity is given, the saved identity is left out.
        """
        from_saved = {"endpoints", "cluster", "ca", "id_prefix", "confirm"} - given
        if not given & (IDENTITY | {"ca"}):
            from_saved |= IDENTITY
        return attrs.evolve(self, **{name: getattr(saved, name) for name in from_saved})


@attrs.frozen
class Contexts:
    """The content of the file: all saved contexts, and the name of the one that commands use by default."""

    in_use: str = attrs.field(default=DEFAULT, validator=instance_of(str))
    targets: Mapping[str, Target] = attrs.field(factory=dict)  # by name

    def find(self, name: str) -> Target | None:
        """Return the target of a context, or None for DEFAULT.

        Raises CommandFailed (usage): there is none of this name.
        """
        if name == DEFAULT:
            return None
        if name not in self.targets:
            known = ", ".join([*self.targets, DEFAULT])
            raise usage(f"there is no context {name}", f"there are {known}; bankctl context add saves one")
        return self.targets[name]


def load(environ: Mapping[str, str]) -> Contexts:
    """Return the saved contexts. Raises CommandFailed (usage): the file cannot be used."""
    path = _path(environ)
    if path is None:
        return Contexts()
    try:
        with open_secret(path) as file:
            import json

            document = json.load(file)
        targets = {
            name: Target(**{**body, "endpoints": tuple(body["endpoints"])})
            for name, body in document["contexts"].items()
        }
        return Contexts(document["in_use"], targets)
    except FileNotFoundError:
        return Contexts()
    except OSError as error:
        raise usage(f"{path} cannot be read: {error.strerror}", "it holds the saved contexts") from None
    except KeyError, TypeError, AttributeError, RecursionError, UnicodeDecodeError:
        raise _damaged(path) from None
    except ValueError as error:
        if type(error) is not ValueError:  # JSONDecodeError, whose text may quote the file
            raise _damaged(path) from None
        raise usage(str(error), "it may hold tokens") from None


def save(contexts: Contexts, environ: Mapping[str, str]) -> Path:
    """Replace the file as a whole, and return its path. Raises CommandFailed (usage): it cannot be written."""
    import json  # Other commands start faster without these.

    from bankd.base.system.temporary import replace_files

    path = _path(environ)
    if path is None:
        raise usage("contexts cannot be saved: neither XDG_CONFIG_HOME nor HOME is set", "set HOME")
    targets = {name: {k: v for k, v in attrs.asdict(target).items() if v} for name, target in contexts.targets.items()}
    content = json.dumps({"in_use": contexts.in_use, "contexts": targets}, indent=2)
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_files({path: (f"{content}\n".encode(), 0o600)})
    except OSError as error:
        raise usage(f"{path} cannot be written: {error.strerror}", "it holds the saved contexts") from None
    except FileUnusable as error:
        raise usage(str(error), "it holds the saved contexts") from None
    return path


def _path(environ: Mapping[str, str]) -> Path | None:
    """Return the path of the contexts file, or None without a home directory. XDG says to ignore a relative path."""
    if os.path.isabs(config := environ.get("XDG_CONFIG_HOME", "")):
        return Path(config) / FILE
    home = environ.get("HOME") or environ.get("USERPROFILE")  # Windows sets only the second.
    return Path(home) / ".config" / FILE if home else None


def _damaged(path: Path) -> Exception:
    return usage(f"{path} is not a file of contexts", "correct it, or delete it and add the contexts again")
