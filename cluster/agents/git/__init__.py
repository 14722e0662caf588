"""Runs the git program. All of the agent layer's calls to git go through this package."""
