"""Implements the commands for trying SWOOSH, for developing its clients, and for debugging."""
