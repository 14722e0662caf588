"""What the page shows of a board, as values that are sent as JSON. Nodes and `swoosh up` serve the same views.

The wording and the decisions are here, and the page only draws them. Text from users and agents stays text, without
control characters. Times are milliseconds since 1970, so that the page can count on between two reads.

``routes`` turns a request into a view. This file imports nothing, since some modules here load slowly.
"""
