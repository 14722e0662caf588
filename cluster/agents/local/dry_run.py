"""`swoosh up --dry-run`: what the plans and --forge would change. It starts nothing, and changes nothing."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from cluster.agents.forges.discovery import LABEL
from cluster.agents.home import find_home
from cluster.agents.local import project, records
from cluster.agents.local.forge_use import ForgeOptions, ForgeUse, describe
from cluster.agents.local.plan_checkout import PlanCheckout
from cluster.agents.local.plan_sync import PlanSync
from cluster.agents.policy.text import short_line
from cluster.runtime.clock import Clock


async def dry_run(
    repository: Path, paths: Sequence[Path], base: str | None, clock: Clock, tag: str | None = None
) -> list[str]:
    """The lines to show.

    Raises:
        ValueError: a plan is not valid.
        RepositoryError: there is no repository.
    """
    home = await find_home(repository)
    plans = await PlanSync.read(await PlanCheckout.of(home, tag), paths, base, clock)
    lines = plans.how_read(all_notes=True)
    if not home.cluster_file.exists():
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


async def forge_dry_run(repository: Path, base: str | None, options: ForgeOptions, clock: Clock) -> list[str]:
    """The lines to show for --forge, after the same checks as at a start.

    Raises:
        RepositoryError, OSError, ValueError: the forge cannot be used; the text says why.
    """
    home = await find_home(repository)
    base = base or records.last_base(home) or await project.default_base(home, None)
    connection, found = await ForgeUse(home, options, clock).check(base)
    issues = await connection.forge.list_labelled_issues(LABEL) if found.has_issues else []
    lines = [f"Forge: {describe(connection, found)}.", f"Pull requests would go to {base or found.default_branch}."]
    if not issues:
        return [*lines, f"No open issue has the label {LABEL}."]
    lines.append(f"These issues have the label {LABEL}. Each becomes a task if a person with rights has put it on:")
    return [*lines, *(f"  #{each.number} {short_line(each.title)}" for each in issues)]
