"""The node and the gateway, and the parts that both processes use.

- A connection or a call is *untrusted* until it has shown a valid token or certificate, unless none is required. It
  gets tighter limits, and a memory budget of its own (http2/rights.py).
- Memory limits are counted in *shares*, each a fixed fraction of the process's memory (process/memory.py).
- A *turn* is one iteration of the replica's main loop (turns/turns.py).
"""
