"""A run as data: its nodes, faults and calls, their text form, and how a failing plan is shrunk."""
