"""Takes a cluster and a simulated WHOOSH through a whole migration under faults, for `swoosh chaos --migration`.

The simulation runs the same story, callers and checker on virtual time. They know both systems only by their routes.
"""
