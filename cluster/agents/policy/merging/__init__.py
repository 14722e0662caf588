"""Interprets the records that mergers write to the board: the state of the target branch, the results of checks,
and problems.
"""
