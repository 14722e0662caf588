"""Serves the page for `swoosh up`. It adds to a node's page whatever needs the repository or the user's key."""
