"""This folder is on the ``PYTHONPATH`` of workspaces. Any Python of the user reads it, so it has only one module."""
