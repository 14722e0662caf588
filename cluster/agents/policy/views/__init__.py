"""Turns a board into the JSON values that the page shows. Nodes and `swoosh up` serve the same views.

The wording and the decisions are here, and the page only draws them. Text from users and agents stays text, without
control characters. Times are milliseconds since 1970, so that the page can count on between two reads. routes.py turns
a request into a view.
"""
