"""The migrations of the tables. A released migration never changes."""
