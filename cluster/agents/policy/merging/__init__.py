"""Interprets what mergers record and views show: the state of the target, the results of checks, and problems."""
