"""Decides what a reset of the target branch discards, and what becomes of the affected tasks. These modules are
pure.
"""
