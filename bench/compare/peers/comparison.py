"""What is compared, and the tables of it."""

import statistics
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from bench.compare.peers.system import Measured
from bench.harness.table import markdown, number, with_spread

COMMAND: Final = "python -m bench.compare.peers"
OURS: Final = "bank-cluster"


@attrs.frozen
class Row:
    """One kind of work. `unit` is "/s", where more is better, or "ms", where less is.

    `our_key` is for work that a peer can do in several ways: the figures of that row are ours in this one, too.
    `peer_key` is the same for work that only we do in several ways.
    """

    key: str
    name: str
    unit: str = "/s"
    our_key: str = ""
    peer_key: str = ""
    has_workers: bool = False  # Worker processes get a longer run.
    in_manual: bool = True

    @property
    def title(self) -> str:
        return f"{self.name} ({self.unit})"

    def key_of(self, system: str) -> str:
        return (self.our_key if system == OURS else self.peer_key) or self.key

    def speedup(self, ours: float, theirs: float) -> float:
        return ours / theirs if self.unit == "/s" else theirs / ours


ROWS: Final = (
    Row("one-caller", "one caller, p50", "ms"),
    Row("one-python-caller", "one caller in Python, p50", "ms", our_key="one-caller"),
    Row("shared-client", "64 callers share a client: transfers"),
    Row("hot-account", "64 callers share a client: transfers into one account"),
    Row("hot-account-one-row", "the same, PostgreSQL without splitting", our_key="hot-account"),
    Row("checkouts", "64 callers share a client: checkouts"),
    Row("checkouts-one-row", "the same, PostgreSQL without splitting", our_key="checkouts"),
    Row("card-payments", "64 callers share a client: card payments"),
    Row("card-payments-one-row", "the same, PostgreSQL without splitting", our_key="card-payments", in_manual=False),
    Row("connections", "64 connections from one process: transfers"),
    Row("processes", "16 worker processes: plain transfers", has_workers=True, in_manual=False),
    Row("processes-checkouts", "16 worker processes: plain checkouts", has_workers=True, in_manual=False),
    Row("real-transfers", "16 worker processes: real transfers", has_workers=True),
    Row("tenant-transfers", "the same, with a tenant's token", peer_key="real-transfers", has_workers=True),
    Row("real-checkouts", "16 worker processes: real checkouts", has_workers=True),
    Row("tenant-checkouts", "the same, with a tenant's token", peer_key="real-checkouts", has_workers=True),
    Row("batches-1000", "batches of 1,000, among 1,000 accounts", in_manual=False),
    Row("batches-1000-each", "the same, PostgreSQL row by row", our_key="batches-1000", in_manual=False),
    Row("batches", "batches of 1,000, among all accounts"),
    Row("batches-each", "the same, PostgreSQL row by row", our_key="batches", in_manual=False),
    Row("reads", "linearizable reads, 64 callers"),
    Row("failover", "kill -9 of the leader until the next success", "ms"),
)


class Comparison:
    """The figures of all rounds.

    Those of one round were measured one right after the other, so their ratio is what counts.
    """

    def __init__(self, systems: Sequence[str]) -> None:
        self.systems = systems
        self._rounds: list[dict[tuple[str, str], Measured]] = []

    def begin_round(self) -> None:
        self._rounds.append({})

    def add(self, row: Row, system: str, measured: Measured) -> None:
        self._rounds[-1][row.key_of(system), system] = measured

    @property
    def rows(self) -> list[Row]:
        """Those with figures."""
        measured = {key for found in self._rounds for key, _ in found}
        return [row for row in ROWS if row.key in measured]

    def of(self, row: Row, system: str) -> list[Measured]:
        key = row.key_of(system), system
        return [found[key] for found in self._rounds if key in found]

    def ratios(self, row: Row, peer: str) -> list[float]:
        """Our speedup over a peer, in each round."""
        both = [(row.key_of(system), system) for system in (OURS, peer)]
        return [
            row.speedup(*(found[key].value for key in both))
            for found in self._rounds
            if all(key in found for key in both)
        ]

    def speed_table(self) -> str:
        """Medians, with the least and the most, and ratios of the same round."""
        peers = [system for system in self.systems if system != OURS] if OURS in self.systems else []
        head = ["", *self.systems, *(f"speedup over {peer}" for peer in peers)]
        lines = []
        for row in self.rows:
            values = [[measured.value for measured in self.of(row, system)] for system in self.systems]
            ratios = [self.ratios(row, peer) for peer in peers]
            lines.append([row.title, *map(with_spread, values), *map(with_spread, ratios)])
        return markdown(head, lines)

    def cpu_table(self) -> str:
        """CPU time of one operation, in microseconds."""
        lines = [[row.name, *(self._cpu(row, system) for system in self.systems)] for row in self.rows]
        return markdown(["client + all servers, us", *self.systems], [line for line in lines if any(line[1:])])

    def _cpu(self, row: Row, system: str) -> str:
        sides = zip(*self._each_cpu_us(row, system), strict=True)
        return " + ".join(number(statistics.median(side)) for side in sides)

    def _each_cpu_us(self, row: Row, system: str) -> Iterator[tuple[float, float]]:
        for one in self.of(row, system):
            if one.client_us is not None and one.servers_us is not None:
                yield one.client_us, one.servers_us
