"""Recognises a task whose merge is on the target branch although the log has no record of it.

A salvage or a restore can lose the last records, while git keeps what they led to. Such work is not done again. A
worker submits the merged commit once more, so that it gets a review and a check, and the merger then finds its merge.
"""

from collections.abc import Collection
from typing import TYPE_CHECKING, NamedTuple

from cluster.agents.policy.commits.model import HistoryCommit
from cluster.agents.policy.inert_text import sanitize_for_forge
from cluster.common.text import to_one_line
from swoosh.state import AttemptOutcome, AttemptRole, BoardTask, MergeQueue, TaskState

if TYPE_CHECKING:
    from swoosh.client.tasks import BoardSnapshot

_OUTCOMES_WITHOUT_RESULT = (AttemptOutcome.INTERRUPTED, AttemptOutcome.UNAVAILABLE)


class TaskMerge(NamedTuple):
    """Describes the newest merge of a task on the target branch.

    The merged work begins at the commit ``base``. ``tips_since`` are the commits at which the branch has been since.
    """

    commit: HistoryCommit
    base: str
    tips_since: Collection[str]


def format_merge_subject(name: str, title: str = "") -> str:
    return f"Merge task {name}: {title}"


def is_merge_forgotten(merge: TaskMerge, name: str, task: BoardTask) -> bool:
    """Return whether ``merge`` has this task's work, and nothing on the board has taken that into account."""
    title = to_one_line(task.title)
    subjects = (format_merge_subject(name, each) for each in (title, sanitize_for_forge(title)))
    if task.merged or merge.commit.task != name or merge.commit.subject not in subjects:
        return False
    if task.commit in (merge.commit.submitted_commit, *merge.commit.parents):
        return False
    return not any(
        each.role == AttemptRole.WORK and each.outcome not in _OUTCOMES_WITHOUT_RESULT and each.base in merge.tips_since
        for each in task.attempts or ()
    )


def list_foreign_commits(queue: MergeQueue, board: BoardSnapshot) -> tuple[str, ...]:
    """List the commits that bypassed the merge queue. A forgotten merge is one only until it is recorded again."""
    if not queue.foreign:
        return ()
    merges = {board.tasks[name].merged for name in board.in_state(TaskState.MERGED)}
    return tuple(commit for commit in queue.foreign if commit not in merges)
