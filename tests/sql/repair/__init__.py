"""Tests of `repair`, which makes the stores agree after a restore."""
