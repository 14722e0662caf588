"""Finds what is related to a task: its issue, its unmerged dependencies, its revert, and the tasks that wait for it."""
