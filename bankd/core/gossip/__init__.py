"""Pure membership mesh: who is there, at which address, and who is dead (docs/internals/gossip.md).

Each node pings one member in each period. Without an answer, it asks others to try, and then suspects that member. A
suspect that does not refute this in time is dead. Such news travels with the pings, and now and then two nodes exchange
their whole tables. The mesh changes no voter: only Raft does that.

Start with `core.py`, which lists the modules. Then read `messages.py` for the rule that merges claims, and
`probing.py`.
"""
