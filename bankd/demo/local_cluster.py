"""Keep copies of the released examples working. New programs import from `bankd.local`."""

from bankd.local import ClusterFailed, LocalCluster, Process, free_ports

__all__ = ["ClusterFailed", "LocalCluster", "Process", "free_ports"]
