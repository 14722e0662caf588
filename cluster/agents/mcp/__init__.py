"""Offers the tasks of a project as MCP tools to a coding agent in an interactive session."""
