"""The rules, one file per region: guards, effects and inputs, under the names that statechart.yaml uses.

Importing this package registers all of them. Regions never import each other: a rule about two regions reads the other
one's state, not its code. The board is one region in several files: tasks, and those that import it.
"""

from swoosh.regions import (
    acceptance,
    attempts,
    boot,
    control,
    council,
    environment,
    evidence,
    execution,
    following,
    forges,
    ingestion,
    invitations,
    issues,
    license,
    lifecycle,
    members,
    merge_warnings,
    merges,
    plans,
    policy,
    registry,
    retries,
    steering,
    tasks,
)

__all__ = [
    "acceptance",
    "attempts",
    "boot",
    "control",
    "council",
    "environment",
    "evidence",
    "execution",
    "following",
    "forges",
    "ingestion",
    "invitations",
    "issues",
    "license",
    "lifecycle",
    "members",
    "merge_warnings",
    "merges",
    "plans",
    "policy",
    "registry",
    "retries",
    "steering",
    "tasks",
]
