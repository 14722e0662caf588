"""Implements `swoosh up --dry-run`, which shows what the plans and --forge would change.

It starts nothing, and changes nothing.
"""

from collections.abc import Sequence
from pathlib import Path

from cluster.agents.forges.discovery import TASK_ISSUE_LABEL
from cluster.agents.local import project, records
from cluster.agents.local.forge_use import ForgeConnector, ForgeOptions, describe_forge_connection
from cluster.agents.local.plan_checkout import GitPlanFiles
from cluster.agents.local.plan_sync import PlanSync
from cluster.common.text import to_short_line
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists


async def preview_plan_changes(
    repository: Path,
    paths: Sequence[Path],
    base: str | None,
    clock: Clock,
    tag: str | None = None,
    brief: Path | None = None,
) -> list[str]:
    """Return lines that describe how the plans would change the board.

    Raises:
        ValueError: a plan is not valid.
        RepositoryError: there is no repository.
    """
    home = await find_repository_home(repository)
    plans = await PlanSync.read(await GitPlanFiles.from_home(home, tag, brief), paths, base, clock)
    lines = plans.describe_parsing(all_notes=True)
    if not exists(home.cluster_file):
        return [*lines, *plans.preview_board_changes({})]
    if answer := await records.try_read_board(home):
        return [*lines, *plans.preview_board_changes(answer.board.tasks)]
    stored = records.load_run_record(home)
    which = "the board as the last run has left it" if stored else "an empty board"
    return [
        *lines,
        *plans.preview_board_changes(stored.tasks if stored else {}),
        f"The cluster is not running, so this is for {which}.",
    ]


async def preview_forge_changes(repository: Path, base: str | None, options: ForgeOptions, clock: Clock) -> list[str]:
    """Run the same forge checks as a real start, and return lines that describe what --forge would do.

    Raises:
        RepositoryError, OSError, ValueError: the forge cannot be used; the text says why.
    """
    home = await find_repository_home(repository)
    base = base or records.read_last_base_branch(home) or await project.choose_default_base(home, None)
    connection, found = await ForgeConnector(home, options, clock).check_forge_access(base)
    issues = await connection.forge.list_labelled_issues(TASK_ISSUE_LABEL) if found.has_issues else []
    lines = [
        f"Forge: {describe_forge_connection(connection, found)}.",
        f"Pull requests would go to {base or found.default_branch}.",
    ]
    if not issues:
        return [*lines, f"No open issue has the label {TASK_ISSUE_LABEL}."]
    lines.append(f"These issues have the label {TASK_ISSUE_LABEL}. Each is a task if a collaborator added it:")
    return [*lines, *(f"  #{each.number} {to_short_line(each.title)}" for each in issues)]
