"""Declares a peer call that a command makes too, so that the command need not load the node's routes."""

from msgspec.msgpack import Decoder

from cluster.network.peer_calls import PeerCall

LAST_LOG_INDEX_CALL = PeerCall[str, int]("/peer/log", None, Decoder(int))
"""This peer call returns the index of the last entry in a member's log.

`swoosh init` makes the call before it creates a member's first store.
"""
