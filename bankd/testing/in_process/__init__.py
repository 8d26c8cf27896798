"""Whole nodes in one event loop, on simulated time, wires and disks, and the faults that can be injected there."""
