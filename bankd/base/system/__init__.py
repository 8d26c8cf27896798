"""Calls on files, sockets, processes and signals that all programs share, and their errors."""
