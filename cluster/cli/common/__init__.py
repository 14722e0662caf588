"""Provides what the commands share: options, output, errors, and the connection to a cluster."""
