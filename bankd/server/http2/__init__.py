"""A gRPC server for trio, in one event loop: it knows gRPC and HTTP/2, and no service.

grpcio serves each call through several threads, which wake each other for each of its steps. Under Python's lock that
takes 0.5 to 0.9 ms of processor time for a call that does nothing, and 0.1 ms here (measured for release 0.2.0). A
ledger answers in 2 ms, so this decides what a caller sees.

    server.py         listens, waits for all connections in one task, and ends them gracefully
    holdings.py       counts the memory of connections, by host
    rights.py         tells callers with rights from untrusted callers
    transport.py      one connection: its socket, TLS, and what the kernel has no room for yet
    connection.py     HTTP/2 (RFC 9113), without I/O
    stream.py         one stream of a connection
    calls.py          gRPC: messages, metadata, statuses
    reader.py         cuts what arrives into frames
    header_fields.py  decodes header fields
    request_head.py   whether they are a valid request, and what they say: method, metadata, timeout
    frames.py         how frames and header fields are written

Calls are answered by callbacks, not tasks: a handler gets a call and its message, and answers then or later.
"""
