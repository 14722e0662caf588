"""Implements the commands that read and verify the history of projects, and propose steps."""
