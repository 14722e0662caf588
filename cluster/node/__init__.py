"""Assembles one node from its parts, and holds what a node does by itself, such as proposing and forwarding."""
