"""Merges accepted submissions into the target, or delivers them as pull requests."""
