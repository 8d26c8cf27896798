"""A token is in no output, log, page or file, whatever is done with it, except where its owner put it."""

import shlex
import ssl
from itertools import product
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from bankd.cli.main import main
from bankd.errors import Exit
from bankd.local import LocalCluster, free_ports
from bankd.server.auth.callers import hash_token
from tests.bankctl.harness import COMMANDS, bankctl

pytestmark = pytest.mark.processes

TOKEN, WRONG = "bank_marked-and-right", "bank_marked-and-wrong"
EVERY_COMMAND = """\
context add bank --replace
context use bank
context list
account create a --initial 9.00
account create b
account import - --format csv
account update b --label tier=gold
account close gone
currency add JPY --exponent 0
currency list
period close 2001-01
period list
submit --leg "check a --balance-min 0"
account show a
account list
balance a
transfer a b 1.00 --tx-id t1
status t1
hold create a b 1.00 --tx-id h1
hold extend h1 0.10
hold capture h1 0.50 --keep-open --tx-id c1
hold list
hold release h1
hold release-all admin --yes
hold show h1
spend --from a b 0.10
waterfall a 0.10 --to b
hold reserve --from a b 0.10 --tx-id r1
hold settle r1 0.05
reverse t1
history a
watch --after 0 --limit 1
export {folder}/history.csv
statement a --since 2026-01-01
batch - --format csv --batch-id pay --expect-total 1.00 --allow-lookalikes
cluster status
cluster members
cluster health
cluster top --count 1
cluster transfer-leader
cluster upgrade
cluster add-node n2 --timeout 300ms
cluster promote n2
cluster replace-node n1 n2 --yes --timeout 300ms
cluster remove-node n1 --yes
snapshot trigger
snapshot save {folder}/bank.snap --force
snapshot show {folder}/bank.snap
backup run {folder}/archive --once
backup list {folder}/archive
backup check {folder}/archive
backup extract {folder}/archive {folder}/moment.snap --force
backup prune {folder}/archive --keep 30d
backup keep {folder}/archive 1
report turnover --month 2026-01
report balance-sheet --month 2026-01 --chart chart.toml
report income --month 2026-01 --chart chart.toml
report journal --month 2026-01 --chart chart.toml
reconcile - --format csv --account a --month 2026-01
seal create {folder}/bank.seal
seal check {folder}/bank.seal
webhook add {folder}/shop.webhook --url http://127.0.0.1:1/ --from now
webhook run {folder}/shop.webhook --timeout 300ms
webhook status {folder}/shop.webhook
webhook rotate {folder}/shop.webhook
webhook skip {folder}/shop.webhook
audit
bench run --yes --duration 100ms --accounts 2
completion bash
context remove bank
version
"""


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """One node with TLS, pages and a caller. It takes plain text, too: the cluster's own client has no certificate."""
    monkeypatch.chdir(tmp_path)
    main(["cert", "ca", "local"])
    main(["cert", "node", "n1", "--host", "127.0.0.1"])
    (tmp_path / "tokens.toml").write_text(f'[admin]\nrole = "admin"\ntoken = "{hash_token(TOKEN)}"\n')
    (tmp_path / "chart.toml").write_text('[accounts]\n"Assets" = ["*"]\n')
    certs = tmp_path / "certs"
    settings = {
        "listen": f'http = "127.0.0.1:{free_ports(1)[0]}"',
        "tls": f'mode = "dial"\ncertificate = "{certs}/n1.pem"\nkey = "{certs}/n1.key"\nca = "{certs}/ca.pem"',
        "auth": f'tokens = "{tmp_path}/tokens.toml"\nrequired = false',
        "storage": 'min_free = "0B"',
        "log": 'level = "debug"',
    }
    with LocalCluster(tmp_path / "cluster", nodes=1, settings=settings) as cluster:
        cluster.start()
        yield cluster


@pytest.mark.tools
def test_token_is_nowhere_but_where_its_owner_put_it(cluster, tmp_path, capsys):
    said = []
    lines = EVERY_COMMAND.format(folder=tmp_path).splitlines()
    assert {command.typed for command in COMMANDS} == {command_of(line) for line in lines}
    environ = {
        "HOME": str(tmp_path / "home"),
        "BANKCTL_ENDPOINTS": cluster.endpoints[0],
        "BANKCTL_CA": str(tmp_path / "certs" / "ca.pem"),
    }
    for line, token, form in product(lines, (TOKEN, WRONG), ("text", "json")):
        words = (*shlex.split(line), "-v", "-o", form)
        ran = bankctl(*words, stdin=b"from,to,amount\na,b,1.00\n", environ={**environ, "BANKCTL_TOKEN": token})
        assert ran.exit is not Exit.INTERNAL, ran.err
        said += [ran.out, ran.err]
    assert any("UNAUTHENTICATED" in text for text in said)

    config = str(cluster.nodes["n1"].config_path)
    address = next(line for line in cluster.nodes["n1"].config_path.read_text().splitlines() if "http" in line).split(
        '"'
    )[1]
    trusted = ssl.create_default_context(cafile=environ["BANKCTL_CA"])
    for page, token in product(("metrics", "status", "none"), (TOKEN, WRONG)):
        request = Request(f"https://{address}/{page}", headers={"Authorization": f"Bearer {token}"})
        try:
            with urlopen(request, context=trusted, timeout=20) as answer:
                said.append(answer.read().decode())
        except HTTPError as error:
            with error:
                said.append(error.read().decode())
    assert any("bank_raft_has_leader" in text for text in said)
    cluster.stop()
    main(["check", config, "--print"])
    main(["token", "list"])
    main(["verify", str(cluster.directory / "n1")])
    said += capsys.readouterr()

    assert [text for text in said if "marked" in text] == []
    assert [path for path in tmp_path.rglob("*") if path.is_file() and b"marked" in path.read_bytes()] == []


def command_of(line):
    return next(command.typed for command in COMMANDS if f"{line} ".startswith(f"{command.typed} "))
