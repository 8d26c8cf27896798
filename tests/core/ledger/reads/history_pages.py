"""Read the history of a ledger, page by page."""

from bankd.core.ledger.queries import ListTransfers, TransfersPage


def pages(ledger, **conditions):
    """Every page, until no other follows."""
    position = None
    while True:
        page = ledger.read(ListTransfers(position=position, **conditions))
        assert isinstance(page, TransfersPage)
        yield page
        if (position := page.next) is None:
            return


def listed(ledger, **conditions):
    return [record for page in pages(ledger, **conditions) for record in page.records]
