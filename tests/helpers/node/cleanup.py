"""Names the points at which a test can interrupt a node's cleanup after an erasure."""

FAILPOINTS = ("waiting", "snapshot", "log", "compacting", "compacted", "files", "replaced")
