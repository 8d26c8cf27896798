"""docs/backup-and-recovery.md shows what the commands print."""

import re
from pathlib import Path

from bankd.cli import main
from bankd.storage.log.records import SECTOR_BYTES
from tests.offline.directories import compacted, make, small_history
from tests.offline.test_snapshots import NEWER
from tests.offline.test_verify import NAMES, flip, zeroed

PAGE = Path(__file__).resolve().parents[2] / "docs" / "backup-and-recovery.md"


def test_every_output_on_the_page_is_what_is_printed(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)

    def said(*words):
        main(words)
        return capsys.readouterr().out

    bank = make(Path("data") / "n1", small_history())
    (bank / "LOCK").write_text("12345\n")
    sound = said("verify", "data/n1")
    snapshots = compacted(Path("later") / "n1")
    (snapshots / "LOCK").write_text("12345\n")
    newer = str(snapshots / "snap" / NEWER)
    in_snapshots = said("verify", "later/n1")
    shown = [said("inspect", *words) for words in (["wal", "data/n1"], ["snapshot", newer], ["meta", "data/n1"])]
    rows = said("inspect", "wal", "data/n1", "--from", "4", "--to", "4", "-o", "json")
    flip(bank / "wal" / NAMES[1], 560 * 8 + 2)
    zeroed(bank / "wal" / NAMES[2], 2 * SECTOR_BYTES + 511, 3 * SECTOR_BYTES)
    outputs = re.findall(
        r"^```text\n(.*?)^```", PAGE.read_text().partition("\n## Is it sound?")[2], re.DOTALL | re.MULTILINE
    )
    assert outputs == [sound, in_snapshots, said("verify", "data/n1"), *shown, rows]
