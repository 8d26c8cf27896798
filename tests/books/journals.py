"""Read a journal with beancount."""

from collections import Counter

from beancount import loader
from beancount.core import data


def totals_of_beancount(text):
    """By currency and by our name of the class. Loading checks the assertions."""
    entries, errors, _ = loader.load_string(text)
    assert errors == []
    classes = {entry.account: entry.meta["class"] for entry in entries if isinstance(entry, data.Open)}
    totals = {}
    for posting in (one for entry in entries if isinstance(entry, data.Transaction) for one in entry.postings):
        totals.setdefault(posting.units.currency, Counter())[classes[posting.account]] += posting.units.number
    return {code: {name: one for name, one in amounts.items() if one} for code, amounts in totals.items()}
