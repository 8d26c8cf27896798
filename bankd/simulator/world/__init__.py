"""Simulate a whole cluster in one process, while checkers test every invariant.

The replicas are the product's own. Their network, disks, clocks, clients and faults are simulated.

Nothing here reads a clock or the environment, and all randomness comes from `random.Stream`. So the same plan gives the
same run, event by event, in every process (docs/internals/testing.md).

- Faults and client calls happen in the first `safety_ns` of a run. The *repair* then ends the faults (`cluster.py`).
- The *founders* are the initial members of the cluster.
- Probabilities are in parts per million (PPM).
"""
