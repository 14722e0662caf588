"""Moves the target branch, and keeps it at the commit that the log has recorded.

keeper.py makes every move for a merger. reset.py carries out `swoosh target reset`.
"""
