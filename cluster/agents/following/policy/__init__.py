"""Decides which of the target's work the user has taken, and how the target follows them. These modules are pure."""
