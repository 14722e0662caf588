"""Readers for the files in which people list their tasks."""
