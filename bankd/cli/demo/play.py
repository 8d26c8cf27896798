"""The interactive mode of `bankd demo`, which keeps a local cluster running until Ctrl-C.

It opens sample accounts, prints commands to try, and reports each process that exits.
"""

import shutil
import sys
import time
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Final

from bankd.base.terminal.output import fit
from bankd.base.text.shell import shell_word
from bankd.cli.demo.expected_balances import ExpectedBalances, sample_balances
from bankd.cli.demo.marketplace import CHART, Marketplace
from bankd.errors import BankError
from bankd.local import LocalCluster, Process

CALL_S_MAX: Final = 10.0
POLL_INTERVAL_S: Final = 0.2
POLLS_PER_ORDER: Final = 20  # With --web, the sample marketplace places an order about every 4 seconds.


def play(cluster: LocalCluster, *, kept: bool, web: bool = False) -> None:
    """Open the sample accounts, print commands to try, and watch the cluster until Ctrl-C.

    `kept` says that the files outlive the demo (--keep). `web` also starts the console and the sample marketplace.

    Raises:
      BankError: the sample accounts could not be opened within CALL_S_MAX each.
    """
    with cluster.client(timeout_s=CALL_S_MAX) as client:
        market = Marketplace(client) if web else None
        if market is not None:
            market.open()
            market.open_samples()
            cluster.start_web(CHART)
        accounts = sample_balances(ExpectedBalances.opened(client))
        welcome_text = welcome_message(cluster, accounts, kept=kept)
        try:  # from here on the user may press Ctrl-C
            print(fit(welcome_text), flush=True)
            watch(cluster, market)
        except KeyboardInterrupt:
            print("\nending ...", flush=True)


def welcome_message(cluster: LocalCluster, accounts: str, *, kept: bool) -> str:
    leader = cluster.nodes[cluster.wait_leader()]
    bankctl = script_command("bankctl")
    gateway = f"gRPC through the gateway: {cluster.gateway.address}\n" if cluster.gateway.running else ""
    console = f"The console, over a little marketplace: http://{cluster.web.address}/\n\n" if cluster.web else ""
    return f"""\
{console}{len(cluster.nodes)} nodes are running: {", ".join(f"{name} at {address}" for name, address in cluster.addresses.items())}
Dashboard, on each node: {" ".join(f"http://{address}/" for address in cluster.http_addresses.values())}
gRPC (bank.v1, with reflection), on each node: {" ".join(cluster.grpc_addresses.values())}
{gateway}Accounts: {accounts}
Files: {cluster.directory}{"" if kept else " (removed at the end; --keep DIR keeps them)"}

Type in another terminal:
  export BANKCTL_ENDPOINTS={shell_word(",".join(cluster.endpoints))}
  export BANKCTL_CONTEXT=default
  {bankctl} transfer alice bob 12.50
  {bankctl} balance bob
  {bankctl} cluster status
  kill -9 {leader.pid:<12} # {leader.name}, the leader
  {bankctl} transfer bob carol 1.00
  {restart_command(leader)} &
  {bankctl} cluster health --wait
  {bankctl} audit

Ctrl-C here ends everything."""  # noqa: E501


def watch(cluster: LocalCluster, market: Marketplace | None = None) -> None:
    """Report each process that exits, with the command that restarts it. Runs until KeyboardInterrupt."""
    running = [one for one in (*cluster.nodes.values(), cluster.gateway, cluster.web) if one and one.running]
    for poll_number in count(1):
        if market is not None and poll_number % POLLS_PER_ORDER == 0:
            with suppress(BankError):  # The user may have killed nodes, or closed an account.
                market.step()
        for process in [one for one in running if not one.running]:
            running.remove(process)
            advice = f"to bring it back, in another terminal: {restart_command(process)}"
            print(fit(f"{process.name} ended ({advice})"), flush=True)
        time.sleep(POLL_INTERVAL_S)


def restart_command(process: Process) -> str:
    return " ".join([script_command("bankd"), *map(shell_word, process.arguments)])


def script_command(name: str) -> str:
    """Return how to invoke a script: by its name if it is on the PATH, or else by its path next to the interpreter."""
    script = Path(sys.executable).with_name(name)
    if shutil.which(name):
        return name
    return shell_word(script.relative_to(Path.cwd()) if script.is_relative_to(Path.cwd()) else script)
