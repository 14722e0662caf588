"""Decides what a pull request must contain, what SWOOSH writes there, and what follows from it. These modules are pure.

delivery.py decides for the deliveries, and decision.py for the watcher.
"""
