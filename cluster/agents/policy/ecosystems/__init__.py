"""Describes package managers and build tools in one table, and makes the decisions that follow from it."""
