"""Handles keys, certificates, tokens and encrypted secrets."""
