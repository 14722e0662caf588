"""Simulates a migration from WHOOSH, with the story and the checker of `swoosh chaos --migration`."""
