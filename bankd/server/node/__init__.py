"""A node: the shell on trio that runs a replica, and connects it to its peers and its clients. Begin at serve.py.

- A *link* is the node's outgoing connection to one peer (peers/links.py). The *book* has the peers' addresses.
- A *Hello* is the handshake message, in which a node describes itself (wire/hello.py). It reports the node's *start*:
  the directory id, boot count and nonce of its current run.
- A *pass* is one round of reading all ready sockets (io/receiver.py).
- A *bundle* is one request into which several small calls of one caller are merged (tasks/bundles.py).

core/gossip defines the mesh and its claims, and core/raft defines refilling.
"""
