"""Writes the receipts in merge commits, and verifies them for `swoosh audit`. docs/review.md describes them."""
