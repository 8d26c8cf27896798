"""Encode and decode the content of snapshots, and the calls that take and read them."""
