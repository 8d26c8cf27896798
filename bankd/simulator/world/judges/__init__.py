"""Judges: they keep their own records of a run, and check every invariant of docs/reference/guarantees.md by its id."""

from bankd.simulator.world.judges.judges import Judges, drift_ppm_max
from bankd.simulator.world.judges.records import Violation

__all__ = ["Judges", "Violation", "drift_ppm_max"]
