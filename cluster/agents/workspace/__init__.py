"""The private repository of an attempt or a check: how it is made, confined, saved and inspected."""
