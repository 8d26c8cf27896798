"""The stored archive of format 1."""

import json
import tarfile
from pathlib import Path

from tests.storage.archive.reading.banks import Moment

PACKED = Path(__file__).with_name("archive-1.tar.xz")


def unpack_archive(folder):
    """Return the moments that the archive has."""
    with tarfile.open(PACKED) as packed:
        for file in packed:
            path = Path(folder, file.name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(packed.extractfile(file).read())
    return [Moment(*one) for one in json.loads(Path(folder, ".moments.json").read_text())]
