"""Unpack the stored archive of format 1, and the folders that earlier releases have written.

Each file in `folders/` is the working directory of one short program, which the release in its name ran once. That
program is in it, as `written_by.txt`. Never write these files again.
"""

import json
import tarfile
from pathlib import Path

from tests.storage.archive.reading.banks import Moment

PACKED = Path(__file__).with_name("archive-1.tar.xz")
FOLDERS = Path(__file__).with_name("folders")


def unpack_archive(folder):
    """Return the moments that the archive has."""
    unpack_files(PACKED, folder)
    return [Moment(*one) for one in json.loads(Path(folder, ".moments.json").read_text())]


def unpack_folder(name, folder):
    unpack_files(FOLDERS / f"{name}.tar.xz", folder)


def unpack_files(packed_path, folder):
    """Unlike `extractall`, this leaves the files to the user who runs the test."""
    with tarfile.open(packed_path) as packed:
        for file in packed:
            path = Path(folder, file.name)
            (path if file.isdir() else path.parent).mkdir(parents=True, exist_ok=True)
            if file.isfile():
                path.write_bytes(packed.extractfile(file).read())
