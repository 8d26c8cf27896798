"""The drivers, which do the I/O of a client: on an event loop, or in the thread of a blocking caller."""
