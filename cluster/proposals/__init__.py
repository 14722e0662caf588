"""Checks proposals on the node that receives them, and queues them for the log on the leader."""
