"""Read all changes of a ledger, page by page."""

from bankd.core.ledger.queries import ChangePosition, ChangesPage, ListChanges

START = ChangePosition(0, 0)


def pages(ledger, after, **conditions):
    """Every page until there are no more changes."""
    while True:
        page = ledger.read(ListChanges(after, **conditions))
        assert isinstance(page, ChangesPage)
        yield page
        after = page.position
        if not page.more:
            return


def changes(ledger, after=START, **conditions):
    return [change for page in pages(ledger, after, **conditions) for change in page.changes]
