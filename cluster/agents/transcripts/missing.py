"""Says why an attempt or a review has no transcript in this repository."""

from collections.abc import Mapping
from contextlib import suppress

from cluster.common.text import to_one_line
from cluster.local_cluster.home import RepositoryHome
from swoosh.client import Key
from swoosh.delegation import REGISTRAR
from swoosh.state import AttemptRole, BoardTask, Identity, TaskState


def is_attempt_running(task: BoardTask, number: int, reviewer: str | None) -> bool:
    """Return whether attempt ``number`` at the task is running.

    If ``reviewer`` is given, return whether that agent's review of the attempt may be running. This is uncertain, since
    the board learns of a review only when the review ends.
    """
    if reviewer is None:
        return (task.state, task.claims) == (TaskState.CLAIMED, number)
    reviews = {(each.number, each.agent) for each in task.attempts or () if each.role == AttemptRole.REVIEW}
    return (task.state, task.claims) == (TaskState.DONE, number) and (number, reviewer) not in reviews


def map_agents_to_machines(identities: Mapping[str, Identity]) -> dict[str, str]:
    """Map the principal of each agent of a runner or a colleague to the name under which that machine was invited."""
    invited = {key: each.name for key, each in identities.items() if REGISTRAR in each.roles}
    return {key: invited[by] for key, each in identities.items() if (by := each.registered_by) and by in invited}


def explain_missing_transcript(
    home: RepositoryHome | None,
    task: BoardTask,
    number: int,
    reviewer: str | None,
    machines: Mapping[str, str] | None = None,
) -> str:
    """Explain to the user why the transcript is missing, and on which of ``machines`` it is."""

    def locate(principal: str) -> str:
        return f"on {to_one_line(machines[principal])}" if machines and principal in machines else "elsewhere"

    role = AttemptRole.REVIEW if reviewer else AttemptRole.WORK
    if number > task.claims:
        return f"Attempt {number} has not begun."
    if is_attempt_running(task, number, reviewer):
        if reviewer is None and not _is_local_agent(home, task.owner):
            place = locate(task.owner)
            return f"{to_one_line(task.agent)} works {place}, and its transcript stays in the repository there."
        return "Nothing has been written yet. An agent that works through MCP leaves no transcript."
    for each in reversed(task.attempts or ()):
        if (each.number, each.role) == (number, role) and reviewer in (None, each.agent):
            if not each.transcript:
                return "There is no transcript. The agent worked through MCP or the SDK, or its program never started."
            if _is_local_agent(home, each.owner):
                return "The transcript has been deleted, by `swoosh clean` or to make room for newer ones."
            return (
                f"{to_one_line(each.agent)} worked {locate(each.owner)}, and its transcript is in the repository there."
            )
    return "There is no transcript here. The agent ran elsewhere, or its transcript has been deleted."


def _is_local_agent(home: RepositoryHome | None, principal: str) -> bool:
    for path in home.get_agent_key_path("*").parent.glob("*.pem") if home else ():
        with suppress(OSError, ValueError):
            if Key.load(path).principal == principal:
                return True
    return False
