"""The files of a node: its data directory, log, snapshots and history. All calls block; there is no event loop.

Only `replica` knows what the entries and snapshots in these files mean.

Background work is written as generators, so that a node and the simulator can both run it (replica/jobs.py). Such a job
yields each blocking call as a *step*, and yields None after each *slice* of CPU work. Its driver runs the step, or lets
other tasks run, and then resumes the job.

The `__init__.py` of each package defines the words for its files.
"""
