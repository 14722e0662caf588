"""Writes the text that commands and notifications show about a board, such as the report and the list of tasks."""
