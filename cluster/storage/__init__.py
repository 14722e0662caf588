"""Stores a node's data: the RocksDB store and its in-memory version, snapshots, backups, history and archive."""
