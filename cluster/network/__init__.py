"""Handles incoming and outgoing connections: the peer port, outbound HTTP, and the rules for traffic that leaves
the cluster.
"""
