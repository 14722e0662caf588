"""Decides what a reset of the target discards, and what becomes of the tasks. These modules are pure."""
