"""Checks the consistency of a cluster, by comparing the responses that callers received with the records that the
nodes store.
"""
