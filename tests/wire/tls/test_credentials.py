"""The files of a certificate: what is found wrong with them, and when they are read again."""

import pytest
from cryptography.hazmat.primitives import serialization

from bankd.errors import CertificateUnusable
from bankd.wire.tls.credentials import CertificateFiles, Credentials
from tests.wire.tls.certificates import Certificates, client, node


@pytest.fixture
def certificates(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Certificates(tmp_path.relative_to(tmp_path))


def test_files_that_fit_are_used(certificates):
    assert Credentials(certificates.issue(node("n1")), node("n1")).name == node("n1")
    assert Credentials(certificates.issue(client("web"))).name == client("web")
    assert Credentials(CertificateFiles("ca.pem")).name is None


def broken(fault, certificates):
    """The files of node n1 with one fault."""
    files = certificates.issue(node("n1"))
    match fault:
        case "other node":
            return CertificateFiles("ca.pem", *_pair_of(certificates.issue(node("n2"))))
        case "client":
            return CertificateFiles("ca.pem", *_pair_of(certificates.issue(client("n1"))))
        case "expired":
            return certificates.issue(node("n1"), days_ago=9, days=3)
        case "other CA":
            Certificates(certificates.folder)
        case "other key":
            certificates.issue(node("n2"))
            return CertificateFiles("ca.pem", "n1.pem", "n2.key")
        case "password":
            key = serialization.load_pem_private_key((certificates.folder / "n1.key").read_bytes(), None)
            encrypted = serialization.BestAvailableEncryption(b"secret")
            pem = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encrypted)
            (certificates.folder / "n1.key").write_bytes(pem)
        case "swapped":
            return CertificateFiles("ca.pem", "n1.key", "n1.pem")
        case "empty CA":
            certificates.ca.write_bytes(b"")
        case "missing":
            (certificates.folder / "n1.key").unlink()
    return files


def _pair_of(files):
    return files.certificate, files.key


FAULTS = {
    "other node": "n2.pem is for bankd://main/node/n2, and not for bankd://main/node/n1 (copy the files of this node)",
    "client": (
        "n1.pem is not made for this use (a node's needs the uses serverAuth and clientAuth, a client's clientAuth, "
        "a gateway's serverAuth)"
    ),
    "expired": "n1.pem has expired (make a new one: bankd cert ... --replace)",
    "other CA": "n1.pem was signed by a CA that is not known here (both sides need the CA of the cluster)",
    "other key": "n2.key is not the key of n1.pem (copy both from where bankd cert made them)",
    "password": "n1.key has a password (store the key without one, readable only for this process)",
    "swapped": "n1.key and n1.pem are no certificate and its key (two PEM files are needed)",
    "empty CA": "ca.pem holds no certificate of a CA (a PEM file is needed)",
    "missing": "n1.key cannot be read: No such file or directory (copy it here, or make it with bankd cert)",
}


@pytest.mark.parametrize("fault", FAULTS)
def test_start_names_the_file_and_the_cause(certificates, fault):
    with pytest.raises(CertificateUnusable) as caught:
        Credentials(broken(fault, certificates), node("n1"))
    assert str(caught.value) == FAULTS[fault]


def test_new_files_are_used_from_then_on(certificates):
    files = certificates.issue(node("n1"))
    credentials = Credentials(files, node("n1"))
    before = credentials.accepting
    credentials.refresh()
    assert credentials.accepting is before
    certificates.issue(node("n1"))
    credentials.refresh()
    assert credentials.accepting is not before


@pytest.mark.slow
def test_files_that_do_not_fit_yet_leave_the_old_ones_in_use(certificates):
    files = certificates.issue(node("n1"))
    credentials = Credentials(files, node("n1"))
    before, old_key = credentials.accepting, (certificates.folder / "n1.key").read_bytes()
    certificates.issue(node("n1"))
    new_key = (certificates.folder / "n1.key").read_bytes()
    (certificates.folder / "n1.key").write_bytes(old_key)
    for _ in range(2):
        with pytest.raises(CertificateUnusable, match=r"n1\.key is not the key of n1\.pem"):
            credentials.refresh()
    assert credentials.accepting is before
    (certificates.folder / "n1.key").write_bytes(new_key)
    credentials.refresh()
    assert credentials.accepting is not before
