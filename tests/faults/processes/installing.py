"""Give a real node another program."""

import sys


def install(version, directory):
    """Make `bankd` and `bankctl` of a version commands."""
    directory.mkdir(parents=True)
    for program in ("bankd", "bankctl"):
        path = directory / program
        path.write_text(f'#!/bin/sh\nexec {" ".join(version.prefix)} {sys.executable} -m {program} "$@"\n')
        path.chmod(0o755)
    return directory
