"""The move from a running WHOOSH to this cluster, part by part, with a way back (docs/whoosh.md).

WHOOSH's requests are copied to any node. The leader applies them to *shadow projects*, which exist only in its memory,
and compares the result with what WHOOSH holds. A part that agrees for long enough may be switched: its callers then get
their answers from SWOOSH, and WHOOSH is told of each change. The flags `route.*` and `bypass`, the plan and the last
stop sign are part of the replicated state (`@cluster`), so all nodes agree on them.

This package is a plugin (cluster/cli/plugins.py): no other imports it, so it can be deleted once nobody moves any more.
WHOOSH's own routes outlive it, in cluster/http/whoosh/. Nothing here may change a real project, reach an agent, or
delay a caller of WHOOSH.
"""

TITLE = "Take over from WHOOSH"
COMMANDS = ("whoosh", "shadow", "golden", "rollout")
