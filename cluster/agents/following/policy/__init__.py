"""Decides which work the user has taken, and how the target follows their branch. These modules are pure."""
