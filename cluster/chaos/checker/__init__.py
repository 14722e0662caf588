"""Compares what callers saw with the records the nodes hold."""
