"""Delivers accepted submissions as pull requests, in a project whose forge merges.

driver.py is what the merger runs. deliveries.py checks a submission, pushes it, and opens or updates its pull request.
watcher.py polls the open pull requests, and records reviews, failed checks and merges on the board. rule.py finds out
whether this merger delivers at all. The decisions are in policy/.
"""
