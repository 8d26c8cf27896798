"""Catch payments that the sender of a file did not intend, before anything is sent.

`checks` has the refusals and warnings, and `summary` what a person confirms. Neither changes an id.
"""
