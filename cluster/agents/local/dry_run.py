"""`swoosh up --dry-run`: how the plans are read, and what they would change. It starts nothing and writes nothing."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from cluster.agents.home import home_of
from cluster.agents.local import records
from cluster.agents.local.plan_sync import PlanSync
from cluster.runtime.clock import Clock


async def dry_run(repository: Path, paths: Sequence[Path], base: str | None, clock: Clock) -> list[str]:
    """The lines to show.

    Raises:
        ValueError: a plan is not valid.
        RepositoryError: there is no repository.
    """
    home = await home_of(repository)
    plans = await PlanSync.read(home, paths, base, clock)
    lines = plans.how_read(all_notes=True)
    if not home.file.exists():
        return [*lines, *plans.preview({})]
    if answer := await records.read_board(home):
        return [*lines, *plans.preview(answer.board.tasks)]
    stored = records.load(home)
    which = "the board as the last run has left it" if stored else "an empty board"
    return [
        *lines,
        *plans.preview(stored.tasks if stored else {}),
        f"The cluster is not running, so this is for {which}.",
    ]
