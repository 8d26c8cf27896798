"""`bankd sim`: run simulated clusters from the command line.

It has the processes, files and signals that the simulator lacks.
"""
