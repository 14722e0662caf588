"""Serves SWOOSH's web page for `swoosh up`.

It offers the same page as a node, plus the features that need the repository or the user's key.
"""
