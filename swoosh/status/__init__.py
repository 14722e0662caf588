"""Explains a project's state to people: what each task waits for, what needs attention, and what may happen next.

These modules only read. No rule imports them, so a change here never affects what a node decides.
"""
