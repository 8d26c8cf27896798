"""docs/operate/lost-disks.md shows what `bankd verify` prints."""

from pathlib import Path

from bankd.cli.main import main
from bankd.storage.log.records import SECTOR_BYTES
from tests import ROOT
from tests.faults.processes.harness.pages import fits, typed
from tests.recovery.damage import NAMES, flip, zeroed
from tests.recovery.directories import make, small_history

PAGE = ROOT / "docs/operate/lost-disks.md"


def test_report_on_the_page_is_what_is_printed(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    damaged = make(Path("damaged") / "n1", small_history())
    flip(damaged / "wal" / NAMES[1], 560 * 8 + 2)
    zeroed(damaged / "wal" / NAMES[2], 2 * SECTOR_BYTES + 511, 3 * SECTOR_BYTES)
    [(_, command, shown)] = typed(PAGE.read_text().partition("\n## Check a data directory\n")[2])
    main(command.split()[1:])
    printed = capsys.readouterr().out
    assert fits("\n".join([*shown, ""]), printed), printed
