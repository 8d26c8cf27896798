"""The commands that show, check and change the nodes of a cluster."""
