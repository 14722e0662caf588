"""Receipts in merge commits, and `swoosh audit`, which verifies them. docs/receipts.md specifies the format."""
