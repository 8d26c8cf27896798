"""The pure part of a node: deterministic state machines that use no clock, randomness, I/O or trio.

The *driver* of a state machine is the code around it that does the I/O: `server/node` in a real node, and
`simulator/world` in the simulator. It passes events in, and carries out what comes back.

The glossary in docs/concepts.md defines the project's words. Each package's `__init__.py` adds those that only its
modules share.
"""
