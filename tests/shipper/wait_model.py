"""What clients may rely on if they wait for the backup, stated with payments alone. It uses no code of the program.

A history is the tuple of a bank's payments. Each attempt to pay is a payment of its own, even if it reuses an id.
"""

from tests.shipper.copy_model import begins_with


class WaitModel:
    def __init__(self):
        self.promised = None  # the longest history that a client was shown; None before the first answer
        self._written, self._refused = set(), set()

    def promise(self, history):
        """A client has learned that the backup has this history."""
        if self.promised is None or begins_with(history, self.promised):
            self.promised = history
        assert begins_with(self.promised, history), f"two banks have answered: {self.promised} and {history}"

    def is_outdated(self, history):
        return self.promised is not None and not begins_with(history, self.promised)

    def check_restore(self, history):
        """`history` is what a restore gives, or None if there is nothing to restore yet."""
        is_lost = self.promised is not None and (history is None or self.is_outdated(history))
        assert not is_lost, f"a client was shown {self.promised}, and a restore gives {history}"

    def write(self, payment):
        assert payment not in self._refused, f"{payment} was refused, and then written"
        self._written.add(payment)

    def refuse(self, payment):
        """A client has learned that this attempt wrote nothing."""
        assert payment not in self._written, f"{payment} was written, and then refused"
        self._refused.add(payment)
