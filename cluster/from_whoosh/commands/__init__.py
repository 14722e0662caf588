"""Contains the commands for an operator who replaces WHOOSH."""
