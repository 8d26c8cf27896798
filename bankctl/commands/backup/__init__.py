"""`backup run`, `list`, `check`, `extract` and `prune`: the continuous backup."""
