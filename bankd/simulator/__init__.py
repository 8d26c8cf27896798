"""Simulated clusters under faults, and the checkers that test the guarantees on them. No node runs this code.

- `world` runs a cluster by a *plan*, which lists the nodes, settings, faults and client calls of one run. To *draw* a
  plan, or a piece of it, is to generate it from a seeded random stream.
- `history` checks a *history*: the calls that clients made, with their times and answers.
- `reference` is the *reference bank*, a simple second implementation of the rules that the ledger is compared with.
- `campaign` is the command `bankd sim`.

"The product" is the real bankd code that the simulated nodes run.
"""
