"""What the client shares with our own programs on top of it: `web`, `books`, `temporal`, `money` and `bankctl`.

These programs import only the client's public names, its `rules` and this package, so the rest of the client can
change without them (tests/project/test_layers.py). This package is not public.
"""
