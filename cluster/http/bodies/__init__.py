"""Builds the bodies of read routes from the state alone.

A node serves them, and commands build them from the store of a stopped node (cluster/cli/common/stored_reads.py).
So these modules must import neither aiohttp nor a node.
"""
