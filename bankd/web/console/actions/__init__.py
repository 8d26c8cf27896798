"""The console's writes. flow.py has the steps that all share, and each other module defines one action."""
