"""Which copy is the bank, stated with payments alone. This shares no code with the shipper.

A history is the tuple of a bank's payments. The model knows nothing of timelines, indexes, starts, repeats or expiries.
"""


def begins_with(history, beginning):
    return history[: len(beginning)] == beginning


class CopyModel:
    def __init__(self):
        self.stored = set()  # each history that has reached the archive
        self.given_up = set()  # payments

    def store(self, history):
        self.stored.add(history)

    def keep(self, history):
        """A person chooses this history, and so gives up all other payments of the archive."""
        self.given_up = {payment for stored in self.stored for payment in stored} - set(history)
        self.store(history)

    @property
    def heads(self):
        counting = {history for history in self.stored if self.given_up.isdisjoint(history)}
        return {one for one in counting if not any(other != one and begins_with(other, one) for other in counting)}

    @property
    def is_forked(self):
        return len(self.heads) > 1

    def is_current(self, history):
        return self.given_up.isdisjoint(history) and any(begins_with(history, head) for head in self.heads)

    def answers_to_wait(self, history):
        """Return how `wait` may end for a bank that has shipped all its payments."""
        if self.is_current(history):
            return {"ArchiveForked" if self.is_forked else "ok"}
        return {"BankReplaced", "ArchiveForked"} if self.is_forked else {"BankReplaced"}
