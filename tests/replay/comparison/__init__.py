"""Checks that the working tree decides as a released commit does: `make compare-rules`.

The commit's own code generates random logs and records its results (generator.py). The working tree then applies the
same entries, and must get the same results (logs.py). A small sample of such logs is kept for the fast tests.
"""
