"""Guard a file against paying what its sender did not mean, in one place before anything is sent.

`checks` has the refusals and warnings, and `summary` what a person confirms. Neither changes an id.
"""
