"""Defines what a person can do to the board. The page, the commands and comments at a forge all use these classes."""
