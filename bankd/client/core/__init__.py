"""The decisions of a client, without I/O: where to send a call, when to retry, and what its caller is told."""
