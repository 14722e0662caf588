"""The region ``tasks`` and the values inside it. Begin with task.py and region.py; each other file has one subject."""
