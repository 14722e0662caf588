"""Holds the pure decisions that any package of the agent layer may use, in one package for each subject.

Pure code uses no I/O, no clock and no randomness. A feature package such as pull_requests/ keeps its private decisions
in its own policy/ folder, which is pure too. The modules directly in this folder, such as text.py, serve all subjects.
"""
