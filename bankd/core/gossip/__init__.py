"""Pure membership mesh: who is there, at which address, and who is dead (docs/internals/gossip.md)."""
