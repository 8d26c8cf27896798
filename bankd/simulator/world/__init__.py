"""Simulated clusters of replicas: network, disks, clocks, clients and faults in one process, with judges that check every invariant.

Nothing here reads a clock or the environment, and all randomness comes from `random.Stream`. So the same plan gives the same run, event by
event, in every process (docs/testing.md).
"""
