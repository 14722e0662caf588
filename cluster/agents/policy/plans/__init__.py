"""Decides how plan files and goals become tasks, and what must change on the board when a plan changes."""
