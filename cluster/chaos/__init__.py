"""Implements `swoosh chaos`, which injects faults while callers work, and checks the responses that they received.

A node never imports this package. The project's own fault tests in chaos/ build on it, and add faults that need root.
"""
