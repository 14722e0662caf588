"""Implements the commands that run coding agents on a repository."""
