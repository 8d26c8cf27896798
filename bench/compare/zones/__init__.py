"""The bank beside PostgreSQL, with simulated delays of networks and disks."""
