"""Writes the receipts in merge commits, and verifies them for `swoosh audit`. docs/receipts.md describes them."""
