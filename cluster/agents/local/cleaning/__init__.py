"""Finds what SWOOSH keeps on the disk, and removes what is no longer needed: `swoosh clean`."""
