"""`bankd cert`: a CA, certificates, and what is refused. tests/wire/tls/test_session.py shows that TLS accepts them."""

import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from bankd.cli.main import main
from bankd.cli.provision.certificates import make_ca, make_certificate
from bankd.wire.tls.names import CertificateName, Holder, find_name
from tests.base.config.samples import GOOD

pytestmark = pytest.mark.slow

NOW = datetime(2026, 3, 1, tzinfo=UTC)


@pytest.fixture
def certs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert main(["cert", "ca", "main"]) == 0
    return tmp_path / "certs"


def names_in(certificate, kind):
    return certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(kind)


def read(path):
    return x509.load_pem_x509_certificate(path.read_bytes())


def test_each_certificate_takes_one_command(certs, capsys):
    assert main(["cert", "node", "n1"]) == 0
    assert main(["cert", "client", "web", "--host", "gw.example", "--host", "::1", "--days", "30"]) == 0
    node, client = read(certs / "n1.pem"), read(certs / "web.pem")
    assert find_name(names_in(node, x509.UniformResourceIdentifier)) == CertificateName("main", Holder.NODE, "n1")
    assert find_name(names_in(client, x509.UniformResourceIdentifier)) == CertificateName("main", Holder.CLIENT, "web")
    assert names_in(client, x509.DNSName) == ["gw.example"]
    assert [str(address) for address in names_in(client, x509.IPAddress)] == ["::1"]
    assert timedelta(days=30) < client.not_valid_after_utc - client.not_valid_before_utc < timedelta(days=31)
    node.verify_directly_issued_by(read(certs / "ca.pem"))
    assert capsys.readouterr().out.startswith("certs/n1.pem and .key written: bankd://main/node/n1, valid until 20")


def test_several_certificates_take_one_command_which_writes_all_or_none(certs):
    assert main(["cert", "node", "n2"]) == 0
    assert main(["cert", "node", "n1", "n2", "n3"]) == 2
    assert not (certs / "n1.pem").exists()
    assert main(["cert", "node", "n1", "n3"]) == 0
    assert sorted(path.name for path in certs.glob("*.pem")) == ["ca.pem", "n1.pem", "n2.pem", "n3.pem"]
    assert main(["cert", "ca", "a", "b", "--replace"]) == 2


def test_only_the_owner_reads_private_keys(certs):
    main(["cert", "node", "n1"])
    assert {path.name: path.stat().st_mode & 0o777 for path in certs.iterdir() if path.suffix == ".key"} == {
        "ca.key": 0o600,
        "n1.key": 0o600,
    }


def test_client_certificate_is_no_server_certificate():
    ca = make_ca("main", NOW)
    uses = [
        make_certificate(ca, CertificateName("main", holder, "x"), NOW)
        .certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage)
        .value
        for holder in Holder
    ]
    assert [ExtendedKeyUsageOID.SERVER_AUTH in use for use in uses] == [True, False]


def test_certificate_ends_with_its_ca():
    ca = make_ca("main", NOW, days=10)
    issued = make_certificate(ca, CertificateName("main", Holder.NODE, "n1"), NOW)
    assert issued.certificate.not_valid_after_utc == NOW + timedelta(days=10)


def test_file_that_exists_is_kept_unless_it_is_to_be_replaced(certs, capsys):
    main(["cert", "node", "n1"])
    before = {path: path.read_bytes() for path in certs.iterdir()}
    capsys.readouterr()
    assert main(["cert", "node", "n1"]) == 2
    assert capsys.readouterr().err == (
        "error: FILE_UNUSABLE: certs/n1.key exists and was not changed (--replace writes a new one)\n"
    )
    assert {path: path.read_bytes() for path in certs.iterdir()} == before
    assert main(["cert", "node", "n1", "--replace"]) == 0
    assert {path for path in certs.iterdir() if path.read_bytes() != before[path]} == {
        certs / "n1.pem",
        certs / "n1.key",
    }


def hosts_of(path):
    return [str(host) for kind in (x509.DNSName, x509.IPAddress) for host in names_in(read(path), kind)]


@pytest.mark.parametrize(
    ("host", "names", "addresses"),
    [
        ("[::1]", [], ["::1"]),
        ("[fe80::1%eth0]", [], ["fe80::1"]),
        ("10.0.0.1", [], ["10.0.0.1"]),
        ("Bank-0.bank.svc.", ["bank-0.bank.svc"], []),
        ("bücher.example", ["xn--bcher-kva.example"], []),
    ],
)
def test_host_is_written_as_clients_compare_it(certs, host, names, addresses):
    assert main(["cert", "node", "n1", "--host", host]) == 0
    made = read(certs / "n1.pem")
    assert (names_in(made, x509.DNSName), [*map(str, names_in(made, x509.IPAddress))]) == (names, addresses)


def test_renewal_keeps_the_hosts_of_each_certificate(certs, capsys):
    main(["cert", "client", "a", "--host", "a.example", "--host", "::1"])
    main(["cert", "client", "b", "--host", "10.0.0.2"])
    capsys.readouterr()
    assert main(["cert", "client", "a", "b", "c", "--replace"]) == 0
    assert [hosts_of(certs / f"{name}.pem") for name in "abc"] == [["a.example", "::1"], ["10.0.0.2"], []]
    said = capsys.readouterr()
    assert (", for a.example and ::1 (next:" in said.out, said.err) == (True, "")


def test_renewal_with_other_hosts_names_those_that_it_leaves_out(certs, capsys):
    main(["cert", "node", "n1", "--host", "old.example", "--host", "10.0.0.1"])
    assert main(["cert", "node", "n1", "--replace", "--host", "10.0.0.1", "--host", "new.example"]) == 0
    assert hosts_of(certs / "n1.pem") == ["new.example", "10.0.0.1"]
    assert capsys.readouterr().err == "warning: certs/n1.pem is no longer for old.example (--host replaces all hosts)\n"


def test_renewal_of_a_damaged_certificate_says_that_its_hosts_are_lost(certs, capsys):
    (certs / "n1.pem").write_text("cut off")
    assert main(["cert", "node", "n1", "--replace"]) == 0
    assert capsys.readouterr().err.startswith("warning: no host of certs/n1.pem is kept: it holds no certificate")


@pytest.mark.parametrize(("days_ago", "code", "said"), [(5, 0, "the CA expires on"), (20, 2, "ca.pem expired on")])
def test_ca_that_ends_before_a_new_certificate_is_named(certs, capsys, days_ago, code, said):
    ca = make_ca("main", datetime.now(UTC) - timedelta(days=days_ago), days=10)
    (certs / "ca.pem").write_bytes(ca.certificate_pem)
    (certs / "ca.key").write_bytes(ca.key_pem)
    assert main(["cert", "node", "n1"]) == code
    assert said in capsys.readouterr().err


REFUSED = [
    (["node", "n 1"], 'USAGE: "n 1" is not a name (1 to 64 letters, digits, ".", "_", "-", as in "n1")'),
    (["client", "ca"], "FILE_UNUSABLE: certs/ca.pem is the certificate of the CA (choose another name)"),
    (
        ["client", "web", "--host", "gw.example:50051"],
        "USAGE: 'gw.example:50051' is no host name and no IP address (write it without a port)",
    ),
    (
        ["node", "n1", "--dir", "other"],
        "FILE_UNUSABLE: other/ca.pem cannot be read: No such file or directory (make the CA first: "
        "bankd cert ca CLUSTER)",
    ),
]


@pytest.mark.parametrize(("words", "sentence"), REFUSED)
def test_refusal_names_the_cause(certs, capsys, words, sentence):
    capsys.readouterr()
    assert main(["cert", *words]) == 2
    assert capsys.readouterr().err == f"error: {sentence}\n"
    assert sorted(path.name for path in certs.iterdir()) == ["ca.key", "ca.pem"]


@pytest.mark.parametrize("content", [b"", b"-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----\n"])
def test_file_that_is_no_ca_signs_nothing(certs, capsys, content):
    (certs / "ca.pem").write_bytes(content)
    assert main(["cert", "node", "n1"]) == 2
    assert "certs/ca.pem holds no whole certificate" in capsys.readouterr().err


def test_key_of_another_ca_signs_nothing(certs, capsys):
    (certs / "ca.key").write_bytes(make_ca("main", NOW).key_pem)
    assert main(["cert", "node", "n1"]) == 2
    assert "certs/ca.key is not the key of certs/ca.pem" in capsys.readouterr().err


def test_missing_package_is_named(capsys, monkeypatch):
    monkeypatch.delitem(sys.modules, "bankd.cli.provision.certificates", raising=False)
    monkeypatch.setitem(sys.modules, "cryptography", None)
    assert main(["cert", "ca", "main"]) == 2
    assert "cryptography>=" in capsys.readouterr().err


def test_check_finds_a_certificate_of_another_node(certs, capsys):
    main(["cert", "node", "n2"])
    tls = "[tls]\ncertificate = 'certs/n2.pem'\nkey = 'certs/n2.key'\nca = 'certs/ca.pem'\n"
    Path("n1.toml").write_text(GOOD + tls)
    capsys.readouterr()
    assert main(["check", "n1.toml"]) == 8
    complaint = (
        "certs/n2.pem is for bankd://main/node/n2, and not for bankd://main/node/n1 (copy the files of this node)\n"
    )
    assert capsys.readouterr().out == complaint
    assert main(["check", "n1.toml", "--set", "node.id=n2", "--set", "listen.address=127.0.0.1:7411"]) == 0
