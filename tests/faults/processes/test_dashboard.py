"""The dashboard in a browser, as an operator sees it."""

import pytest
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

from bankd.client import legs
from bankd.local import LocalCluster
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from tests.faults.processes.browser import PHONE
from tests.faults.processes.browser import page as page
from tests.faults.processes.harness.clusters import SETTINGS
from tests.server.gateway.harness.secured import tls_section
from tests.waiting import GIVE_UP_S, wait_until
from tests.wire.tls.certificates import Certificates, node

pytestmark = [pytest.mark.tools, pytest.mark.processes]


def knows_all(client, address):
    return all(member.state == "alive" for member in client.cluster.members(address).members)


@pytest.mark.nightly
def test_dashboard_shows_the_end_of_a_leader_and_its_return(page, tmp_path):
    with LocalCluster(tmp_path, name="main", settings=SETTINGS, dashboard=True) as cluster:
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as client:
            client.create_account("alice", initial_balance=100)
            leader = cluster.wait_leader()
            follower = next(name for name in cluster.nodes if name != leader)
            # Only a node that gossip has met can be reported as dead.
            wait_until("gossip has met all nodes", lambda: knows_all(client, cluster.addresses[follower]))
        page.open(cluster.http_addresses[follower])
        page.wait("#verdict", "healthy")
        page.wait("#figures", "accounts 1", "sum of all balances 0.00")
        page.wait("#nodes", f"{leader} {cluster.addresses[leader]} leader", f"from {leader}")
        assert not page.browser.find_element(By.ID, "currencies").is_displayed()
        with cluster.client(timeout_s=GIVE_UP_S) as client:
            client.submit([legs.currency("KWD", exponent=3), legs.open("dinar", currency="KWD")])
        page.wait("#currencies", "default 1 0.00 KWD 1 0.000")
        page.wait("#figures", "transfers 0", "sum of each currency 0")
        assert "holds" not in page.text("#figures")
        with cluster.client(timeout_s=GIVE_UP_S) as client:
            client.create_account("shop")
            client.hold("alice", "shop", 30)
            client.capture(client.hold("alice", "shop", 20))
        page.wait(
            "#figures", "transfers 1", "open holds 1 limit for open holds 1,000,000 overdue holds 0 holds placed 2"
        )

        cluster.nodes[leader].kill()
        page.wait("#verdict", "not healthy")
        page.wait("#problems", f"{leader} does not answer")
        page.wait("#nodes", "does not answer", "leader", "follower")
        page.wait("#events", f"{cluster.wait_leader()} leads term", f"{leader} is dead")
        page.wait("#mesh", "no connection")
        page.wait("#announcement", f"Problems: {leader}. ", " leads.")

        cluster.nodes[leader].start()
        page.wait("#announcement", "Healthy.")
        page.wait("#events", f"{leader} is alive again")

        page.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", PHONE)
        assert page.browser.execute_script("return document.documentElement.scrollWidth") == PHONE["width"]
        assert page.errors() == []

        cluster.nodes[follower].kill()
        page.wait("#problems", f"{follower} has not answered since")


@pytest.mark.nightly
def test_dashboard_needs_a_token_where_calls_need_one_and_works_by_keyboard(page, tmp_path):
    token = make_token(bytes(TOKEN_BYTES))
    tokens = tmp_path / "tokens.toml"
    tokens.write_text(f'[ann]\nrole = "reader"\ntoken = "{hash_token(token)}"\n')
    files = Certificates(tmp_path).issue(node("n1", "local"), hosts=["127.0.0.1"])
    settings = {**SETTINGS, "auth": f'tokens = "{tokens}"', "tls": tls_section(files)}
    with LocalCluster(tmp_path / "cluster", nodes=1, settings=settings, dashboard=True) as cluster:
        cluster.nodes["n1"].start()
        cluster.wait_answers(cluster.nodes["n1"])
        page.open(cluster.http_addresses["n1"], scheme="https")
        page.wait("#verdict", "a token is needed")
        assert page.press("bank_guessed", Keys.ENTER) == "token"
        page.wait("#token-error", "a valid token or client certificate is needed")
        page.press(token, Keys.ENTER)
        page.wait("#verdict", "healthy")
        page.browser.refresh()
        page.wait("#verdict", "healthy")
        assert [page.press(Keys.TAB) for _ in range(4)] == ["moment", "", "events", "forget"]
        assert page.browser.find_element(By.ID, "moment").accessible_name == "Time"
        page.press(Keys.ENTER)
        page.wait("#verdict", "a token is needed")
