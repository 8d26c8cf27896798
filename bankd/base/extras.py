"""Build the `pip install` command that an error suggests when an optional dependency (an "extra") is missing.

The command lists the extra's requirements instead of `bank-cluster[extra]`. This project is in no package index, so its
name could install a stranger's code.
"""

import re
import sys
from importlib.util import find_spec

from bankd.base.text.shell import shell_command, shell_word


def install_command(extra: str) -> str:
    """Return the command that adds the missing packages of an extra to the environment of this program."""
    from importlib import metadata  # slow to import, and only errors need it

    def is_installed(requirement: str) -> bool:
        return any(metadata.distributions(name=re.split(r"[^\w.-]", requirement)[0]))

    python = shell_word(sys.executable)
    # An environment that uv has made has no pip, and the shell's pip belongs to another Python.
    installer = f"{python} -m pip install" if find_spec("pip") else f"uv pip install --python {python}"
    try:
        declared = [line.partition(";") for line in metadata.requires("bank-cluster") or ()]
    except metadata.PackageNotFoundError:
        declared = []
    wanted = [name.strip() for name, _, marker in declared if re.search(rf"extra == ['\"]{extra}['\"]", marker)]
    if not wanted:
        return f"in the checkout, run {shell_command(installer, f'.[{extra}]')}"
    # If no requirement is missing, one must be too old or broken, so list them all.
    return shell_command(installer, *([one for one in wanted if not is_installed(one)] or wanted))
