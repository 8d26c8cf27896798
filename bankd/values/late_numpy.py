"""numpy, imported when one of its names is first used. A small bank uses none, and starts faster without it.

Modules of a node write `from bankd.values import late_numpy as np`, and use no name of it while they are imported.

The import takes about a tenth of a second. So a node that serves other processes calls `import_now` before it listens.
"""

import threading
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final

# A fork waits for this lock (embedded/forks.py). A child of the middle of the import would have half of numpy, and its
# own import would wait for a thread that it does not have.
importing: Final = threading.RLock()


def import_now() -> ModuleType:
    """Import numpy now, and return it."""
    with importing:
        import numpy as np
    return np


if TYPE_CHECKING:
    from numpy import *  # noqa: F403
else:

    def __getattr__(name: str) -> Any:
        if name.startswith("_"):  # Tools such as `inspect` and freezegun look for such names in every module.
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        value = globals()[name] = getattr(import_now(), name)
        return value
