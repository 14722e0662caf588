"""Contains small servers that simulate outside systems, for trying a cluster without them. No node imports them."""

import cluster.runtime.signals  # noqa: F401  (each is a program of its own)
