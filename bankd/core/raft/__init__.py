"""Raft consensus as a pure state machine: messages and ticks in, a `Ready` out. No clock, no I/O.

The nodes agree on one log. A follower that hears no leader asks for pre-votes, and then for votes. The winner appends
each proposal to its log, and copies it to the others. An entry of its term is committed once a quorum has it on disk.
A follower that is too far behind gets a snapshot, and the voters change by joint consensus.

A node that has lost acknowledged entries from its disk is *refilling*. It does not vote, and counts in no quorum, until
its log reaches the *barrier*: an index that the leader sets. refill.py explains why that is safe.

Start with `core.py`, which lists the modules with their sections of the paper. Then read `ready.py`, for what must be
on disk before a message is sent, and `election.py` and `replication.py`.
"""
