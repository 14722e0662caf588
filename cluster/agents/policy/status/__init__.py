"""Derives the status of tasks, of the merge queue and of the agents' usage, in wording that the web page and the
commands share.
"""
