"""Describes how to start each kind of coding agent and how to read its output. Each kind has one file."""
