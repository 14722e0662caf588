"""Decides which merges `swoosh take` applies, and whether their result has been checked. These modules are pure."""
