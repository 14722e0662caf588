"""Migrates from a running WHOOSH to this cluster, part by part and reversibly (docs/whoosh.md).

WHOOSH's requests are copied to any node. The leader applies them to *shadow projects*, which exist only in the leader's
memory, and compares the result with WHOOSH's data. Once the two systems have agreed on a part of WHOOSH's API for long
enough, that part may be switched. SWOOSH then responds to the callers of that part, and forwards each change to WHOOSH.
The flags `route.*` and `bypass`, the rollout plan and the last stop sign are in the replicated state (`@cluster`), so
all nodes agree on them.

This package is a plugin (cluster/cli/plugins.py). No other package imports it, so it can be deleted once nobody
migrates any more. WHOOSH's own routes remain, in cluster/http/whoosh/. Nothing here may change a real project, reach an
agent, or delay a caller of WHOOSH.
"""

TITLE = "Replace WHOOSH"
COMMANDS = ("whoosh", "shadow", "golden", "rollout")
