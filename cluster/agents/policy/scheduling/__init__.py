"""Decides which task a worker takes next, which workers may take it, and when only a person can help."""
