"""Holds the pure decisions that any package of the agent layer may use, in one package for each subject.

Pure means that they use no I/O, no clock and no randomness. A feature such as pull_requests/ keeps the decisions that
only concern itself in its own folder policy/, under the same rule. The modules directly in this folder, such as
text.py, serve all subjects.
"""
