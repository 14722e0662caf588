"""Moves the target branch, and keeps it at the commit that the log has recorded.

keeper.py performs all of a merger's moves of that branch. reset.py carries out `swoosh target reset`.
"""
