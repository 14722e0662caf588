"""Drivers that run attempts: they read the board, ask a policy, act, and start over."""
