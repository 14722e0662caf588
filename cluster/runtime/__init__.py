"""Provides access to the operating system: time, randomness, signals and exit codes."""
