"""What `bankd` says and the code it ends with."""

import inspect
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from bankd import __version__
from bankd.base.config import load_config
from bankd.cli import main as cli
from bankd.cli.main import main, parse
from bankd.cli.program import PROGRAM
from bankd.errors import DiskFull
from bankd.storage.files.disk import OsDisk
from bankd.storage.replica.start import open_disk
from tests.base.config.samples import GOOD
from tests.wire.tls.certificates import Certificates, client


def ran(capsys, *words):
    """Exit code, stdout and stderr of one command."""
    code = main(words)
    out, err = capsys.readouterr()
    return code, out, err


SET = "override a key of the file; may be repeated"
SHARED = "--shared is a flag: perhaps a shell variable is not set; if that is its value, write --set=--shared"
WRONG_WORDS = [
    (["srve"], "unknown command 'srve'; did you mean serve? (see bankd --help)"),
    (["help", "srve"], "unknown command 'srve'; did you mean serve? (see bankd --help)"),
    (["verify", ""], "DATA_DIR is empty: perhaps a shell variable is not set (see bankd verify --help)"),
    (
        ["demo", "--keep", ""],
        "--keep is empty: perhaps a shell variable is not set (see bankd demo --help)",
    ),
    (["demo", "--keep="], "--keep is empty: perhaps a shell variable is not set (see bankd demo --help)"),
    (["zzz"], "unknown command 'zzz' (see bankd --help)"),
    (["serve"], "serve needs CONFIG (see bankd serve --help)"),
    (["serve", "a", "b"], "unexpected argument 'b' (see bankd serve --help)"),
    (["check", "--prnt", "a"], "unknown flag --prnt; did you mean --print? (see bankd check --help)"),
    (["check", "--pri", "a"], "unknown flag --pri; did you mean --print? (see bankd check --help)"),
    (["serve", "a", "--set"], f"--set needs a value: {SET} (see bankd serve --help)"),
    (["serve", "a", "--set", "--shared"], f"--set needs a value, and {SHARED} (see bankd serve --help)"),
    (["--set", "--shared", "serve", "a"], f"--set needs a value, and {SHARED} (see bankd serve --help)"),
    (["demo", "--nodes", "x"], "--nodes: 'x' is not a whole number from 1 to 9 (see bankd demo --help)"),
    (["web", "a", "--root-path="], "--root-path is empty: perhaps a shell variable is not set (see bankd web --help)"),
    (["cert", "node", "n1", ""], "NAME is empty: perhaps a shell variable is not set (see bankd cert node --help)"),
    (["cert", "node"], "cert node needs NAME (see bankd cert node --help)"),
    (["token"], "token needs one of: add, list, revoke, rotate (see bankd token --help)"),
    (["token", "list", "web"], "unexpected argument 'web' (see bankd token list --help)"),
    (
        ["token", "add", "ann", "--role", "admin", "--role", "reader"],
        "--role is given 2 times with different values, and takes only one (see bankd token add --help)",
    ),
    (["demo", "--gateway", "--no-gateway"], "--gateway and --no-gateway contradict each other (leave one out)"),
]


@pytest.mark.parametrize(("words", "sentence"), WRONG_WORDS)
def test_what_cannot_be_understood_is_one_line_and_exit_code_2(capsys, words, sentence, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert ran(capsys, *words) == (2, "", f"error: USAGE: {sentence}\n")


@pytest.mark.parametrize(
    ("line", "values"),
    [
        ("token -o json --file t list", {"output": "json", "file": Path("t")}),
        ("-ojson token list", {"output": "json"}),
        ("cert --days 7 node n1 --replace n2", {"names": ("n1", "n2"), "days": 7, "replace": True}),
        ("token add ann --role teller --role teller --account=-x --account -5", {"accounts": ("-x", "-5")}),
        ("serve --set a=1 --set b=2 -- --shared", {"config_path": "--shared", "overrides": ("a=1", "b=2")}),
        ("unit", {"config_path": "bankd.toml", "user": "bank"}),
        ("demo --no-gateway --no-gateway", {"gateway": False, "no_gateway": True, "nodes": 3}),
    ],
)
def test_flags_may_stand_anywhere_and_be_repeated_with_the_same_value(line, values):
    assert values.items() <= parse(line.split())[1].items()


def test_a_flag_takes_a_value_in_all_commands_or_in_none():
    """Otherwise the word after a flag that stands before its command could be a value or the command."""
    kinds = {(flag.word, flag.is_flag) for command in PROGRAM.leaves() for flag in command.flags}
    assert len(kinds) == len(dict(kinds))


def test_a_function_and_its_module_are_named_like_the_command():
    for command in PROGRAM.leaves():
        first, last = (word.replace("-", "_") for word in (command.path[0], command.path[-1]))
        assert command.callback.__module__ == f"bankd.cli.commands.{first}"
        assert command.callback.__name__.startswith(last)


PATHS = sorted({*((name,) for name in PROGRAM.names()), *(command.path for command in PROGRAM.leaves())})
HELPS = [[], ["help"], ["help", "token", "add"], ["--help"], ["-h"], *([*path, "--help"] for path in PATHS)]


@pytest.mark.parametrize("words", HELPS, ids=" ".join)
def test_every_help_ends_in_two_examples(capsys, words):
    code, out, err = ran(capsys, *words)
    assert (code, err) == (0, "")
    assert re.search(r"\n\nexamples:\n  bankd .+\n  bankd .+\n$", out)


def test_help_leaves_out_the_flags_that_a_command_ignores(capsys):
    assert "--role" in ran(capsys, "token", "add", "--help")[1]
    assert "--role" not in ran(capsys, "token", "list", "--help")[1]


def test_examples_in_every_help_can_be_typed_and_fit_their_function():
    for subject in (PROGRAM, *map(PROGRAM.member, PROGRAM.names()), *PROGRAM.leaves()):
        for example in subject.examples:
            command, values = parse(shlex.split(re.split(" [|>] ", example)[0]))
            assert command.typed.startswith(subject.typed)
            inspect.signature(command.callback).bind(**values)


def test_check_prints_all_faults_and_exits_with_8(tmp_path, capsys):
    file = tmp_path / "f.toml"
    file.write_text(GOOD.replace('"n1"', '"n9"') + "[log]\nlevel = 'loud'\n")
    assert ran(capsys, "check", str(file)) == (
        8,
        f"{file}:2 node.id: n9 is not in cluster.bootstrap (one of n1, n2, n3; another one needs cluster.join)\n"
        f'{file}:10 log.level: "loud" is not known (one of debug, info, warning, error)\n',
        "",
    )


NOT_THERE = f"data directory {Path.cwd()}/data/n1: not there yet, the first start makes it"


def test_check_names_the_data_directory_in_full_and_says_whose_it_is(tmp_path, capsys, monkeypatch):
    file, path = tmp_path / "f.toml", tmp_path / "data" / "n1"
    file.write_text(GOOD)
    monkeypatch.chdir(tmp_path)

    def told(*words):
        return ran(capsys, "check", "f.toml", *words)[1].splitlines()[-1]

    assert told() == f"data directory {path}: not there yet, the first start makes it"
    path.mkdir(parents=True)
    assert told() == f"data directory {path}: no node has used it yet"
    open_disk(load_config("f.toml", environ={}).config, OsDisk(), lambda: 1).close()
    assert told() == f"data directory {path}: of node n1 of cluster main"
    assert told("--print") == f"# data directory {path}: of node n1 of cluster main", "so that it is still TOML"
    (path / "META").write_bytes(b"rot")
    assert told().startswith(f"data directory {path}: {path}/META is damaged")


def test_check_of_a_right_file_says_so_and_print_shows_its_values(tmp_path, capsys, monkeypatch):
    file = tmp_path / "f.toml"
    file.write_text(GOOD)
    monkeypatch.setenv("BANKD_LOG__FORMAT", "json")
    assert ran(capsys, "check", str(file))[:2] == (0, f"{file}: no faults\n{NOT_THERE}\n")
    _, out, _ = ran(capsys, "check", str(file), "--print", "--set", "limits.max_in_flight=9")
    assert re.search(r"^limits.max_in_flight = 9 +# --set$", out, re.MULTILINE)
    assert re.search(r'^log.format = "json" +# env BANKD_LOG__FORMAT$', out, re.MULTILINE)


def test_check_of_a_gateway_looks_at_its_certificate(tmp_path, capsys):
    files = Certificates(tmp_path).issue(client("gateway"), hosts=["localhost"])
    file = tmp_path / "f.toml"
    file.write_text(
        '[cluster]\nname = "main"\n[gateway]\nendpoints = ["127.0.0.1:7401"]\nlisten_tls = "127.0.0.1:50052"\n'
        f'[tls]\ncertificate = "{files.certificate}"\nkey = "{files.key}"\nca = "{files.ca}"\n'
    )
    assert ran(capsys, "check", str(file))[:2] == (0, f"{file}: no faults\n")
    code, out, _ = ran(capsys, "check", str(file), "--set", f"tls.key={files.ca}")
    assert (code, out) == (
        8,
        f"{files.certificate} and {files.ca} are no certificate and its key (two PEM files are needed)\n",
    )


def test_serve_names_every_fault_on_a_line_of_its_own(tmp_path, capsys):
    file = tmp_path / "f.toml"
    file.write_text(GOOD)
    assert ran(capsys, "serve", str(file), "--set", "log.level=loud", "--set", "node.id=n9") == (
        8,
        "",
        'error: CONFIG_INVALID: --set log.level: "loud" is not known (one of debug, info, warning, error)\n'
        "error: CONFIG_INVALID: --set node.id: n9 is not in cluster.bootstrap (one of n1, n2, n3; "
        "another one needs cluster.join)\n",
    )


def test_init_writes_a_file_that_check_accepts_and_overwrites_none(tmp_path, capsys):
    file = tmp_path / "n1.toml"
    assert ran(capsys, "init", str(file))[0] == 0
    written = file.read_text()
    assert ran(capsys, "check", str(file))[0] == 0
    assert ran(capsys, "init", str(file)) == (
        2,
        "",
        f"error: FILE_UNUSABLE: {file} exists and was not changed (choose another name)\n",
    )
    assert file.read_text() == written
    missing = tmp_path / "none" / "n1.toml"
    assert ran(capsys, "init", str(missing)) == (
        2,
        "",
        f"error: FILE_UNUSABLE: {missing} cannot be written: No such file or directory (its folder does not exist: "
        "make it first)\n",
    )


@pytest.mark.parametrize("word", ["version", "--version", "-V"])
def test_version(capsys, word):
    assert ran(capsys, word) == (0, f"bankd {__version__}\n", "")


ENDINGS = [
    (DiskFull("the disk of data/n1 is full (make room, then start again)"), 8, "error: DISK_FULL: the disk of data/n1"),
    (MemoryError(), 8, "error: OUT_OF_MEMORY: the system gave this process no more memory (give it more"),
    (ExceptionGroup("tasks", [KeyError(1), ExceptionGroup("", [MemoryError()])]), 8, "error: OUT_OF_MEMORY: "),
    (ExceptionGroup("tasks", [RuntimeError("can't start new thread")]), 8, "error: SYSTEM_REFUSED: the system gave"),
    (RuntimeError("cannot reuse a coroutine"), 10, "error: INTERNAL: RuntimeError"),
    (KeyboardInterrupt(), 130, ""),
    (AssertionError("term fell"), 10, "error: INTERNAL: AssertionError: term fell (this is a bug"),
]


@pytest.mark.parametrize(("raised", "code", "said"), ENDINGS)
def test_endings_have_their_line_and_exit_code(capsys, monkeypatch, raised, code, said):
    def fail(words):
        raise raised

    monkeypatch.setattr(cli, "run", fail)
    ended, _, err = ran(capsys, "version")
    assert ended == code
    assert err.startswith("Traceback") == (code == 10)  # a stack for our bugs, never for what the world did
    assert said in err
    assert (code == 8) == (err.count("\n") == 1)


def python(*words, stdout=subprocess.PIPE):
    environ = {name: value for name, value in os.environ.items() if name != "PYTHONOPTIMIZE"}
    return subprocess.Popen([sys.executable, *words], stdout=stdout, stderr=subprocess.PIPE, text=True, env=environ)


@pytest.mark.tools
def test_python_without_assertions_is_refused():
    with python("-O", "-m", "bankd", "version") as process:
        out, err = process.communicate()
    assert (process.returncode, out) == (2, "")
    assert re.fullmatch(r"error: USAGE: bankd guards its state with assertions .*\n", err)


@pytest.mark.tools
def test_a_name_that_the_locale_cannot_show_is_escaped(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONIOENCODING", "ascii")
    file = tmp_path / "bank.toml"
    file.write_text("[node]\nid = 'Zoë'\n", encoding="utf-8")
    with python("-m", "bankd", "check", str(file)) as process:
        out, err = process.communicate()
    assert (process.returncode, err) == (8, "")
    assert "Zo\\xeb" in out


@pytest.mark.slow
def test_reader_that_leaves_early_causes_no_traceback():
    reading, writing = os.pipe()
    os.close(reading)
    with python("-m", "bankd", "version", stdout=writing) as process:
        os.close(writing)
        _, err = process.communicate()
    assert err == ""


@pytest.mark.slow
def test_cheap_commands_import_no_scheduler_and_no_parser_of_messages():
    probe = (
        "import sys; from bankd.cli.main import main; main(['version']); "
        "print(sorted({'trio', 'grpc', 'google.protobuf'} & set(sys.modules)))"
    )
    with python("-c", probe) as process:
        out, _ = process.communicate()
    assert out.splitlines()[-1] == "[]"


@pytest.mark.parametrize("is_mount_point", [False, True])
def test_a_node_that_must_not_create_its_data_refuses_to_start_without(capsys, tmp_path, monkeypatch, is_mount_point):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("bankd.server.process.heap.tune_heap", lambda: None)
    monkeypatch.setattr("bankd.server.node.serve.run", lambda *_, **__: pytest.fail("the node has started"))
    assert ran(capsys, "init", "n1.toml")[0] == 0
    if is_mount_point:
        (tmp_path / "volume").mkdir()
    code, _, err = ran(capsys, "serve", "n1.toml", "--set", "node.data_dir=volume", "--set", "node.create=false")
    assert (code, "volume, and node.create is false" in err) == (8, True), err
    assert "use bankd recover while the other nodes run" in " ".join(err.split())
    assert list(tmp_path.glob("volume/*")) == []
