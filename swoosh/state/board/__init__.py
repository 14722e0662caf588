"""Defines the region ``tasks`` and the values inside it.

Begin with task.py and region.py. Each other file covers one subject.
"""
