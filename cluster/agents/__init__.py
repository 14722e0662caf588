"""Runs coding agents on a git repository: they take tasks from the board, and their accepted work is merged.

Everything here is a client of the cluster like any other. It uses the SDK and the ``git`` program, and never a node's
internals. No ``__init__.py`` imports anything, so that a node can import a pure module without loading a driver.
docs/architecture.md says where to change each behaviour.
"""
