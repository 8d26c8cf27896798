"""bankctl with TLS."""

import pytest

from bankd.errors import Exit
from tests.bankctl.harness import bankctl
from tests.client.fake_server import FakeServer
from tests.wire.tls.certificates import Certificates, client, node
from tests.wire.tls.sessions import context


@pytest.fixture
def certificates(tmp_path):
    return Certificates(tmp_path)


def test_flags_and_environment_name_the_certificate(certificates):
    web = certificates.issue(client("web"))
    with FakeServer() as server:
        server.tls = context(certificates.issue(node("n1")), dials=False)
        server.bank.open_account("a", 1250)
        environ = {"BANKCTL_ENDPOINTS": server.address, "BANKCTL_CA": web.ca}
        assert bankctl("balance", "a", environ=environ).exit is Exit.OK
        words = ("--certificate", web.certificate, "--key", web.key)
        assert bankctl("balance", "a", *words, environ=environ).exit is Exit.OK
        assert server.callers == [None, client("web")]


def test_certificate_that_cannot_be_used_is_a_usage_error():
    ran = bankctl("balance", "a", "--ca", "none.pem")
    assert ran.exit is Exit.USAGE
    assert "none.pem cannot be read: No such file or directory" in ran.err


def test_token_comes_from_a_file_that_not_all_users_can_read(certificates, tmp_path):
    file = tmp_path / "token"
    file.write_text("bank_secret\n")
    with FakeServer() as server:
        server.bank.open_account("a", 1250)
        environ = {"BANKCTL_ENDPOINTS": server.address, "BANKCTL_TOKEN_FILE": str(file)}
        file.chmod(0o644)
        ran = bankctl("balance", "a", environ=environ)
        assert (ran.exit, server.tokens) == (Exit.USAGE, [])
        assert f"{file} can be read by others (chmod 600 {file})" in ran.err
        for mode in (0o600, 0o440, 0o640):  # The last two are those of secrets in a pod with fsGroup.
            file.chmod(mode)
            assert bankctl("balance", "a", environ=environ).exit is Exit.OK
        assert server.tokens == [b"bank_secret"] * 3
