"""Select the part of the chart of accounts that a caller may see.

A class such as "Liabilities:Acme" could reveal one tenant's name to another. The nodes never see the chart's file, so
the web server must filter it.
"""

from datetime import date
from typing import Final

from bankd.books import Chart
from bankd.client import BankClient
from bankd.client.toolkit.reads import read_turnover

_FAR_FUTURE: Final = date(2200, 1, 1)  # Every account is opened before this day.


async def visible_chart(bank: BankClient, chart: Chart, *, timeout_s: float | None = None) -> Chart:
    """Return the whole chart, or for a tenant only the classes in which it can read an account.

    Each account of the tenant keeps its class, so the figures are those of the whole chart.
    """
    # A node's status has a digest of the whole ledger, which the node hides only from tenants.
    is_tenant = not (await bank.cluster.node_status()).digest
    if not is_tenant:
        return chart
    # The node reports only the classes in which this caller can read an account. The period is empty, so it adds up
    # no rows.
    latest = await read_turnover(
        bank, groups=chart.groups, since=_FAR_FUTURE, until=_FAR_FUTURE, by="time", timeout_s=timeout_s
    )
    visible_classes = {line.name for line in latest.groups}
    return Chart({name: patterns for name, patterns in chart.classes.items() if name in visible_classes})
