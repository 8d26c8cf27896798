"""What the tests of `repair` share."""

from contextlib import contextmanager

from bankd.client import SyncBankClient
from bankd.local import LocalCluster
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from bankd.types import LegKind
from tests.sql.apps import WAIT_S


def lines(result):
    return [f"{step.action} {step.tx_id}" for step in result.steps]


def history(bank):
    return list(bank.iter_transfers(kinds=[kind for kind in LegKind if kind is not LegKind.EXPIRE]))


def repaired(app, bank, *others, **options):
    """Repair, after a dry run that changes nothing and has the same steps."""
    before = app.dump(), history(bank)
    plan = app.outbox.repair(*others, dry_run=True, **options)
    assert (app.dump(), history(bank)) == before
    result = app.outbox.repair(*others, **options)
    assert lines(result) == lines(plan)
    return lines(result)


def follow(app, call):
    """Make a call that the one open question advises."""
    [question] = app.outbox.repair().questions
    assert f"call {call}" in question.detail
    return eval(f"outbox.{call}", {"outbox": app.outbox})


@contextmanager
def lost_by_database(app):
    dump = app.dump()
    yield
    app.restore(dump)


@contextmanager
def tenant_of_cluster(folder, prefixes, nodes=1):
    """Yield a real cluster, an admin's client, and that of a tenant whose ids begin with "t-"."""
    token = make_token(bytes(range(TOKEN_BYTES)))
    rights = f'role = "teller"\nprefixes = {prefixes}\nread_prefixes = {prefixes}\nid_prefixes = ["t-"]'
    (tokens := folder / "tokens.toml").write_text(f'[t]\n{rights}\ntoken = "{hash_token(token)}"\n')
    tokens.chmod(0o600)
    settings = {"auth": f'tokens = "{tokens}"\nrequired = false'}
    with LocalCluster(folder / "cluster", nodes=nodes, settings=settings) as cluster:
        cluster.start()
        with (
            cluster.client(timeout_s=WAIT_S) as admin,
            SyncBankClient(cluster.endpoints, token=token, timeout_s=WAIT_S) as tenant,
        ):
            yield cluster, admin, tenant
