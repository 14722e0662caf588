"""Describes package managers and build tools in one table.

A project's setup command, test command and lock files are derived from that table.
"""
