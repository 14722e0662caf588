"""Decides what an application needs beyond its files: its variables, its database and its migrations."""
