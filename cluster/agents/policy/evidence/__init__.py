"""Decides what a diff and test runs say about a submission. ``cluster.agents.evidence`` makes the runs."""
