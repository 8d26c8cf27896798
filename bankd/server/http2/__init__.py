"""A single-threaded gRPC server for trio. It implements HTTP/2 and gRPC, and knows nothing about the bank.

It exists because of latency. grpcio passes each call between several threads. Under the GIL, that costs 0.5 to 0.9 ms
of CPU time for an empty call, against 0.1 ms here. The ledger responds in 2 ms, so callers notice the difference.

    server.py         listens, waits for all connections in one task, and ends them gracefully
    holdings.py       counts the memory of connections, by host
    rights.py         tracks which callers are authenticated
    transport.py      one connection: its socket, TLS, and write buffer
    connection.py     HTTP/2 (RFC 9113), without I/O
    stream.py         one stream of a connection
    calls.py          gRPC: messages, metadata, statuses
    reader.py         splits incoming bytes into frames
    header_fields.py  decodes header fields (HPACK)
    request_head.py   validates request headers, and extracts the method, metadata and timeout
    frames.py         encodes frames and header fields

Handlers are callbacks, not tasks. A handler receives a call and its request message, and responds immediately or later.
"""
