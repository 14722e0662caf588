"""Merges accepted submissions into the target, in batches that are checked together.

policy/decision.py chooses the next check, the batch to merge, or the task to blame. batches.py makes the trial merges
and runs the checks, and driver.py writes the merge commits and records them.
"""
