"""Provides the text of a policy file for the scanner of secrets."""

POLICY = """
version = "2026-11-21"

[[rules]]
name = "acme-key"
severity = "medium"
tags = ["internal"]
patterns = ['acme_[A-Za-z0-9]{8,64}']

[[verdicts]]
tag = "internal"
verdict = "redact"
"""
