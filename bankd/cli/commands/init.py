"""`init`: write the configuration files of a new node or cluster."""

from collections.abc import Sequence

from bankd.base.terminal.command_line import command
from bankd.base.terminal.parameters import argument, option
from bankd.types import DEFAULT_CLUSTER


@command("init", examples=("init", "init --address 10.0.0.1,10.0.0.2,10.0.0.3"))
@argument("file", required=False, help="default: bankd.toml")
@option(
    "--address",
    "addresses",
    metavar="HOST:PORT,...",
    collect=tuple,
    help="addresses of the nodes: writes n1.toml, n2.toml ..., with TLS and tokens unless all are on loopback; "
    "may be repeated",
)
@option("--tls", is_flag=True, help="require TLS and tokens on loopback, too")
@option("--cluster", metavar="NAME", default=DEFAULT_CLUSTER, help="name of the cluster")
@option("--manual-begin", is_flag=True, help="wait for bankd begin even at a first start on loopback")
def init(*, file: str | None, addresses: Sequence[str], tls: bool, cluster: str, manual_begin: bool) -> int:
    """Write new configuration files, with every key explained."""
    from bankd.cli.provision.init import run

    return run(file, addresses=addresses, cluster=cluster, tls=tls, manual_begin=manual_begin)
