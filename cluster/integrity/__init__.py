"""Checks the stored state, through checkpoints between members, scrubbing, and the replay of snapshots.

Nothing in here repairs a store: it reports damage, and the process stops.
"""
