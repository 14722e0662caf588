"""A folder for the ``PYTHONPATH`` of workspaces. Any Python of the user reads it, so it has no other module."""
