"""Encode and decode the messages that nodes send each other: those of Raft, gossip, and the origins of writes."""
