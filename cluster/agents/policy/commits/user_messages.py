"""Builds the candidate messages for a task's commit in the user's history.

The first message that the repository's git hooks accept is used.
"""

import re
import textwrap
from collections.abc import Sequence

from cluster.agents.policy.commits.change_trailer import SubmissionReference, parse_change_trailers
from cluster.agents.policy.commits.message_body import format_commit_body
from cluster.agents.policy.inert_text import sanitize_for_forge
from cluster.agents.policy.submissions.gate_rules import build_gate_commit_message
from swoosh.state import BoardTask

STYLE_SAMPLE_COMMITS = 20
"""This many of the newest commits are read to detect the repository's style of subjects."""
_SUBJECT_CHARS_MAX = 72
_CONVENTIONAL_SUBJECT_PATTERN = re.compile(
    r"(?:build|chore|ci|docs|feat|fix|perf|refactor|revert|style|test)(?:\([^()]+\))?!?: \S"
)
_VERBS_BY_COMMIT_TYPE = {
    "feat": ("add", "allow", "create", "implement", "introduce", "let", "support"),
    "fix": ("avoid", "correct", "fix", "handle", "prevent", "repair"),
    "docs": ("describe", "document", "explain"),
    "refactor": ("extract", "move", "refactor", "rename", "simplify", "split"),
    "revert": ("revert",),
    "test": ("cover", "test"),
}
"""Maps each Conventional Commits type to the verbs that suggest this type when a task's title begins with them.

Any other title gets the type `chore`.
"""
_MERGE_SUBJECT_PREFIX = re.compile(r"^Merge task \S+: ")
_PRESERVED_TRAILER_PATTERN = re.compile(r"^(?:Done-by|Done-as|Written-by|Closes): .+$", re.MULTILINE)


def are_mostly_conventional_commits(subjects: Sequence[str]) -> bool:
    """Return whether most of these subjects follow Conventional Commits."""
    return 2 * sum(bool(_CONVENTIONAL_SUBJECT_PATTERN.match(each)) for each in subjects) > len(subjects)


def build_candidate_commit_messages(
    name: SubmissionReference,
    task: BoardTask,
    submitted: str,
    merged: str,
    *,
    conventional: bool,
    more: Sequence[str] = (),
) -> list[str]:
    """Build the candidate messages for the commit that puts a task's change on the user's branch, best first.

    ``submitted`` is the message of the task's last commit, and ``merged`` is the message of its merge commit. ``more``
    holds further trailers. If the task was removed after the retention period, its title is read from ``merged``.
    """
    if task.removed:
        task = BoardTask(_MERGE_SUBJECT_PREFIX.sub("", merged.partition("\n")[0]))
    trailers = [*_PRESERVED_TRAILER_PATTERN.findall(merged), name.change_trailer, *more]
    return build_messages_with_trailers(name.task, task, submitted, trailers, conventional=conventional)


def build_messages_with_trailers(
    name: str, task: BoardTask, submitted: str, trailers: Sequence[str], *, conventional: bool = False
) -> list[str]:
    """Build the candidate commit messages for a task, best first, each ending with exactly the given ``trailers``.

    ``submitted`` is the message of the task's last commit.
    """
    bodies = dict.fromkeys([format_commit_body(task, task.note).strip(), ""])
    end = "\n".join(trailers)
    subjects = _list_candidate_subjects(name, task.title, submitted, conventional)
    return ["\n\n".join(filter(None, (subject, body, end))) + "\n" for subject in subjects for body in bodies]


def extract_done_by_trailers(merged: str) -> list[str]:
    """Return the trailers that name the agents and the role, from the message of a task's merge."""
    return [each for each in _PRESERVED_TRAILER_PATTERN.findall(merged) if not each.startswith("Closes")]


def ensure_change_trailer(name: SubmissionReference, message: str) -> str:
    """Append the ``Swoosh-Change`` trailer for the submission ``name`` to ``message`` unless the message already has
    that trailer.

    A git hook may have removed the trailer.
    """
    return message if name in parse_change_trailers(message) else f"{message.rstrip()}\n\n{name.change_trailer}\n"


def _list_candidate_subjects(task: str, title: str, submitted: str, conventional: bool) -> list[str]:
    """List the candidate subjects for a task's commit, best first.

    The order depends on who made the task's last commit. If the submission gate made it, its subject comes first, since
    the agent proposed that subject for the whole task. If the agent made it, the task's title comes first, since the
    subject may cover only one step.
    """
    title, last = (
        build_gate_commit_message(each, task).partition("\n")[0]
        for each in (title, submitted.partition("\n")[0] or title)
    )
    given = [last, title] if f"Task: {task}" in submitted.splitlines() else [title, last]
    subjects = [*given, *build_conventional_subjects(title)]
    if conventional:
        subjects.sort(key=lambda each: not _CONVENTIONAL_SUBJECT_PATTERN.match(each))
    shortened = [textwrap.wrap(each, _SUBJECT_CHARS_MAX)[0] for each in subjects]
    return list(dict.fromkeys(map(sanitize_for_forge, [*subjects, *shortened])))


def build_conventional_subjects(title: str) -> list[str]:
    """Format a title as Conventional Commits subjects: first with the type that its first word suggests, and then
    as a `chore`.
    """
    if _CONVENTIONAL_SUBJECT_PATTERN.match(title):
        return [title]
    first, space, rest = title.rstrip(".").partition(" ")
    kind = next((kind for kind, words in _VERBS_BY_COMMIT_TYPE.items() if first.lower() in words), "chore")
    text = f"{first.lower() if first.istitle() else first}{space}{rest}"
    return list(dict.fromkeys([f"{kind}: {rest if kind == 'revert' and rest else text}", f"chore: {text}"]))
