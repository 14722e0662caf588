"""Defines the items of a forge, and the rules that issues and pull requests share. These modules are pure."""
