"""Defines the base class of all errors of repositories and workspaces."""


class RepositoryError(Exception):
    """An operation on the repository or on a workspace has failed. The message says why, and what to do."""
