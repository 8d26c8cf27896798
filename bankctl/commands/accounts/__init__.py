"""The commands that open, show and list accounts."""
