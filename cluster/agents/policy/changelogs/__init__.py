"""Merges changelogs entry by entry, so that two additions in the same place are no conflict."""
