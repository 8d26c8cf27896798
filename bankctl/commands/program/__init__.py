"""The commands about bankctl itself: `context`, `completion` and `version`."""
