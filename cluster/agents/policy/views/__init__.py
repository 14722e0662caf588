"""Turns a board into the JSON values that the web page shows. Nodes and `swoosh up` serve the same views.

This package holds the wording and the decisions, and the page only draws the result. Text from users and agents stays
plain text, without control characters. Times are milliseconds since 1970, so that the page can update elapsed times
between two requests. routes.py turns a request into a view.
"""
