"""`swoosh chaos`: causes faults while callers work, and judges what the callers were told.

A node never imports this package. The project's own fault tests in chaos/ build on it, and add faults that need root.
"""
