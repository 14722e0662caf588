"""Describes package managers and build tools in one table, from which it derives a project's setup command, test
command and lock files.
"""
