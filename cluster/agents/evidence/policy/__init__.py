"""Decides what a diff and the results of test runs say about a submission. These modules are pure."""
