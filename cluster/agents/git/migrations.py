"""Reads from git which database migrations the two sides of a merge have added."""

from cluster.agents.policy.applications.migrations import (
    MigrationConflict,
    find_migration_conflict,
    find_migration_folder,
)
from cluster.git.command import Git
from swoosh.text import replace_unprintable


async def list_added_migrations(git: Git, before: str, after: str) -> list[str]:
    """List the migrations that the commit or tree ``after`` has, and ``before`` lacks."""
    options = ("-r", "-z", "--name-only", "--no-renames", "--diff-filter=A")
    added = await git.read_nul_terminated_entries("diff-tree", *options, before, after)
    return [replace_unprintable(path) for path in added if find_migration_folder(path)]


async def read_migration_conflict(git: Git, onto: str, work: str, merged: str) -> MigrationConflict | None:
    """Return the migrations written side by side. ``merged`` has the change of ``work`` on top of ``onto``."""
    own = await list_added_migrations(git, onto, merged)
    return find_migration_conflict(own, await list_added_migrations(git, work, merged)) if own else None
