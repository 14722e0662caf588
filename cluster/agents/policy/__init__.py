"""The decisions of the agent layer, as pure functions: no I/O, no clock, no randomness."""
