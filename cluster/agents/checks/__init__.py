"""Runs the project's setup command and check on a commit, and stores their output.

The merge queue, pull requests, evidence and `swoosh take` all run checks through running.py.
"""
