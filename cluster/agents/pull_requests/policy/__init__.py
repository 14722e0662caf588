"""Decides what a pull request must contain, what SWOOSH writes there, and what its events mean for its task.

These modules are pure.

delivery.py decides how pull requests are opened and updated, and decision.py decides what the watcher does.
"""
