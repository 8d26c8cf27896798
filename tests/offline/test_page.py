"""docs/backup-and-recovery.md shows what `bankd verify` and `bankd inspect` print."""

import re
from pathlib import Path

from bankd.cli import main
from bankd.storage.log.records import SECTOR_BYTES
from tests.offline.directories import compacted, make, small_history
from tests.offline.test_verify import NAMES, flip, zeroed

PAGE = Path(__file__).resolve().parents[2] / "docs" / "backup-and-recovery.md"


def examples(said):
    """Return the report of a sound directory, the end of that of a damaged one, and some entries of a log."""
    sound = compacted(Path("data") / "n1", file_rows=2)
    (sound / "LOCK").write_text("12345\n")
    damaged = make(Path("damaged") / "n1", small_history())
    flip(damaged / "wal" / NAMES[1], 560 * 8 + 2)
    zeroed(damaged / "wal" / NAMES[2], 2 * SECTOR_BYTES + 511, 3 * SECTOR_BYTES)
    report = said("verify", "damaged/n1")
    entries = said("inspect", "wal", "data/n1", "--from", "7", "--to", "8")
    return [said("verify", "data/n1"), report[report.index("\nstart ") + 1 :], entries]


def test_every_output_on_the_page_is_what_is_printed(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)

    def said(*words):
        main(words)
        return capsys.readouterr().out

    section = PAGE.read_text().partition("\n## Check a data directory\n")[2]
    assert re.findall(r"^```text\n(.*?)^```", section, re.DOTALL | re.MULTILINE) == examples(said)
