"""Makes, confines, saves and inspects workspaces. A workspace is the private repository of an attempt or a check."""
