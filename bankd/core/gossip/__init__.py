"""SWIM membership (the *mesh*) as a pure state machine: which nodes are alive, and where (docs/internals/gossip.md).

Each node pings one member in each period. Without an answer, it asks others to try, and then suspects that member. A
suspect that does not refute this in time is dead. Claims about members are piggybacked on the pings, and periodically
two nodes exchange their whole tables. The mesh changes no voter: only Raft does that.

- A *claim* is a statement about one member: its SWIM incarnation, state and address. Its `directory_id` identifies the
  member's data directory, and so tells apart two nodes with the same name. Incarnation 0 means that the node has not
  joined.
- A member is *live* while it is alive or suspect.
- A *helper* is a member that is asked to ping a target that has not answered.
- In a *push/pull*, two members exchange their whole tables.

Start with `core.py`, which lists the modules. Then read `messages.py` for the rule that merges claims, and
`probing.py`.
"""
