"""Decides the next step of the merge queue from the recorded checks. These modules are pure."""
