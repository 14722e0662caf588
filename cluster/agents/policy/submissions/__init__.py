"""Decides whether work may be submitted and pushed, and what a reviewer is told about it."""
