"""Decides what a change to an issue means for its task, and what SWOOSH writes on the issue. These modules are pure.

A node imports issue_tasks.py for its webhooks.
"""
