"""The one wrapper around the git program."""
