"""Reads the files in which people list their tasks. Each format has a reader, and reading.py chooses one."""
