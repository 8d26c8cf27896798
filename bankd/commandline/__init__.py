"""What every command of `bankd` needs on a command line: read what was typed, print results, show progress,
ask for confirmation.
"""
