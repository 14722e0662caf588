"""Decides what the agents of a pool do next, when a running agent must stop, and how an attempt or a review has
ended.
"""
