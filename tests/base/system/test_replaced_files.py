"""A file that is replaced stays the same file for those who read it: through links, and as another user."""

import errno
import io
import os
import stat
import tomllib
from pathlib import Path

import pytest

from bankd.base.system import temporary
from bankd.base.system.temporary import replace_files
from bankd.base.terminal.output import require_writable
from bankd.cli.main import main
from bankd.cli.provision import tokens
from bankd.errors import FileUnusable

FILE, LINK = Path("node/file"), Path("link")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    FILE.parent.mkdir()


@pytest.mark.parametrize("link", [Path.symlink_to, Path.hardlink_to])
def test_token_that_is_revoked_through_a_link_is_gone_from_the_file_of_the_node(link):
    for name in ("shop", "web"):
        assert main(["token", "add", name, "--role", "reader", "--file", str(FILE)]) == 0
    link(LINK, FILE)
    assert main(["token", "revoke", "shop", "--file", str(LINK)]) == 0
    assert [line for line in FILE.read_text().splitlines() if line.startswith("[")] == ["[web]"]
    assert LINK.samefile(FILE)


def test_dangling_link_gets_its_file():
    LINK.symlink_to(FILE)
    replace_files({LINK: (b"new", 0o600)})
    assert (LINK.is_symlink(), FILE.read_bytes()) == (True, b"new")


@pytest.mark.parametrize(
    ("target", "words"), [("unmounted/file", "folder does not exist"), ("link", "symbolic links"), ("pipe", "regular")]
)
def test_link_to_where_no_file_can_be_is_refused_and_kept(target, words):
    os.mkfifo("pipe")
    LINK.symlink_to(target)
    with pytest.raises(FileUnusable, match=words):
        replace_files({LINK: (b"new", None)})
    assert (LINK.is_symlink(), Path("pipe").is_fifo()) == (True, True)


def test_two_names_of_one_file_do_not_get_two_contents():
    FILE.write_bytes(b"old")
    LINK.symlink_to(FILE)
    with pytest.raises(FileUnusable, match="another of the files"):
        replace_files({FILE: (b"key", 0o600), LINK: (b"certificate", 0o644)})
    assert FILE.read_bytes() == b"old"


@pytest.mark.parametrize(
    ("old", "given", "new"), [(0o640, None, 0o640), (0o640, 0o600, 0o640), (0o660, 0o600, 0o640), (0o644, 0o600, 0o600)]
)
def test_owner_and_group_can_still_read_and_a_secret_is_not_left_open_to_all(old, given, new):
    FILE.write_bytes(b"old")
    FILE.chmod(old)
    if os.geteuid() == 0:
        os.chown(FILE, 4711, 4712)
    before = FILE.stat()
    replace_files({FILE: (b"new", given)})
    after = FILE.stat()
    assert (after.st_uid, after.st_gid, stat.S_IMODE(after.st_mode)) == (before.st_uid, before.st_gid, new)


def test_new_key_spares_a_hard_link_to_the_old_one_and_says_so(capsys):
    assert main(["cert", "ca", "main"]) == 0
    LINK.hardlink_to("certs/ca.key")
    old = LINK.read_bytes()
    assert main(["cert", "ca", "main", "--replace"]) == 0
    assert LINK.read_bytes() == old != Path("certs/ca.key").read_bytes()
    assert "hard links to certs/ca.key keep the old content" in capsys.readouterr().err


class Interrupted(io.BufferedRandom):
    """A file whose editor is killed before it can shorten it."""

    def truncate(self, size=None):
        self.flush()
        raise KeyboardInterrupt


def test_revoke_in_place_that_is_cut_short_leaves_a_valid_file(monkeypatch):
    for name in ("a", "longer-name"):
        assert main(["token", "add", name, "--role", "reader", "--file", str(FILE)]) == 0
    LINK.hardlink_to(FILE)
    with monkeypatch.context() as patch:
        patch.setattr(Path, "open", lambda path, *_, **__: Interrupted(io.FileIO(path, "r+")))
        with pytest.raises(KeyboardInterrupt):
            tokens.revoke(FILE, "a")
    assert list(tomllib.loads(FILE.read_text())) == ["longer-name"]


def test_edit_in_place_without_room_leaves_a_valid_file(monkeypatch):
    class Full(io.FileIO):
        def write(self, data):
            if not (room := 12 - self.tell()):
                raise OSError(errno.ENOSPC, "No space left on device")
            return super().write(data[:room])

    FILE.write_bytes(b"old = 1\n")
    LINK.hardlink_to(FILE)
    with monkeypatch.context() as patch:
        patch.setattr(Path, "open", lambda path, *_, **__: io.BufferedRandom(Full(path, "r+")))
        with pytest.raises(FileUnusable):
            replace_files({FILE: (b"old = 1\nadded = 2\n", None)})
    assert tomllib.loads(FILE.read_text()) == {"old": 1}


def test_secret_is_not_given_to_a_user_who_has_put_a_file_into_a_public_folder():
    FILE.parent.chmod(0o1777)
    FILE.write_bytes(b"bait")
    FILE.chmod(0o640)
    if os.geteuid() == 0:
        os.chown(FILE, 4711, 4712)
    replace_files({FILE: (b"secret", 0o600)})
    assert (FILE.stat().st_uid, stat.S_IMODE(FILE.stat().st_mode)) == (os.geteuid(), 0o600)


def test_others_can_never_read_the_new_text_of_a_private_file(monkeypatch):
    FILE.touch(0o600)
    modes = []
    monkeypatch.setattr(temporary, "sync_file", lambda file: modes.append(stat.S_IMODE(os.fstat(file).st_mode)))
    replace_files({FILE: (b"token", None)})
    assert modes == [0o600]


def test_check_of_an_output_file_keeps_a_link_whose_target_does_not_exist_yet():
    LINK.symlink_to(FILE)
    require_writable(LINK)
    assert (LINK.is_symlink(), FILE.exists()) == (True, False)
