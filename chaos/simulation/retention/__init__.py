"""Retention, the archive and erasure in the simulation of nodes: their checks and planted bugs."""
