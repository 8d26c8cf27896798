"""Send the writes of both clients: check a write before it is sent, and add details to the error if it is refused."""
