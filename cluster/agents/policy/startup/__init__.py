"""Decides what `swoosh up` does at its start, what follows from its trial run, and which files agents will need."""
