"""Reverts a merged task through the merge queue, for `swoosh task revert` and for the page."""
