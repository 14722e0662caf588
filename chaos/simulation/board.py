"""Generates the clients' steps on a task board, and checks each board at the end of a run.

No agent or merger runs here; chaos/simulation/agents has those. These steps put tasks, checks and the target's commit
into the state that nodes replicate, snapshot and restore under faults.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from swoosh.hashing import compute_hex_digest
from swoosh.state import MergeQueue, Tasks
from swoosh.wal import WalRecord

BoardStep = tuple[str, dict[str, Any]]
BRANCH = "swoosh/merged"


def generate_task_steps(task: str, queue: MergeQueue, *, passes: bool, resets: bool) -> Iterator[BoardStep]:
    """Yield an operator's steps that take a new task from its creation to its check.

    If the check fails, the task is reopened. If the check passes, the task is merged, and the target branch moves on
    from the commit in ``queue``. With ``resets``, the target branch is then reset to that commit.
    """
    commit, tree, merged, base = (
        _compute_object_id(f"{kind} of {task}") for kind in ("commit", "tree", "merge", "base")
    )
    submission = {"task": task, "commit": commit}
    yield "TASKS_ADDED", {"tasks": [{"id": task, "title": "a story"}]}
    yield "TASK_CLAIMED", {"task": task, "agent": "ada", "lease_ms": 5_000}
    yield "TASK_DONE", submission
    yield "TASK_JUDGED", {**submission, "verdict": "approve"}
    yield "CHECK_STARTED", {"purpose": "batch", "tasks": [task], "timeout_ms": 5_000}
    outcome = "passed" if passes else "failed"
    yield "CHECK_FINISHED", {"purpose": "batch", "tree": tree, "outcome": outcome, "submissions": [submission]}
    if not passes:
        yield "TASK_REOPENED", {**submission, "reason": "a story", "failed": True}
        return
    yield "TARGET_MOVED", {"branch": BRANCH, "commit": merged, "previous": queue.commit, "resets": queue.resets}
    yield "TASK_MERGED", {**submission, "merged": merged}
    if resets:
        back = {"branch": BRANCH, "commit": queue.commit or base, "previous": merged, "discarded": merged}
        yield "TARGET_RESET", {**back, "tasks": [task], "reason": "a story"}


def find_board_errors(board: Tasks, records: Sequence[WalRecord]) -> Iterator[str]:
    """Describe each way in which a project's board contradicts its records, which are in the order of the log."""
    queue = board.queue or MergeQueue()
    checks = 0
    target = ""
    merged = set[str]()
    for record in records:
        inputs: Any = record.logged_inputs
        match record.transition_name:
            case "CHECK_FINISHED":
                checks += 1
            case "TARGET_MOVED" | "TARGET_RESET":
                target = inputs["commit"]
                merged.difference_update(inputs.get("tasks", ()))
            case "TASK_MERGED":
                merged.add(inputs["task"])
            case "TASK_REOPENED":
                merged.discard(inputs["task"])
            case _:
                pass
    numbers = [each.number for each in queue.checks]
    if bool(numbers) != bool(checks) or numbers != list(range(checks - len(numbers) + 1, checks + 1)):
        yield f"{checks} checks were recorded, but the latest have the numbers {numbers}"
    if queue.commit != target:
        yield f"the target was last moved to {target}, but its recorded commit is {queue.commit}"
    if (found := {name for name, task in board.entries.entries() if task.state == "MERGED"}) != merged:
        yield f"{sorted(merged)} were merged and not taken back, but {sorted(found)} are MERGED"


def _compute_object_id(name: str) -> str:
    return compute_hex_digest("simulation", name.encode())[:40]
