"""The messages that a task's commit could have in the user's history. The first that the hooks accept is used."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Sequence

from cluster.agents.policy.commits.change_trailer import ChangeName, changes_named
from cluster.agents.policy.commits.message_body import commit_body
from cluster.agents.policy.inert_text import inert
from cluster.agents.policy.submissions.gate_rules import title_message
from swoosh.state import BoardTask

SUBJECTS_READ = 20
"""How many of the newest commits show the style of a repository."""
_SUBJECT_CHARS = 72
_CONVENTIONAL = re.compile(r"(?:build|chore|ci|docs|feat|fix|perf|refactor|revert|style|test)(?:\([^()]+\))?!?: \S")
_TYPES = {
    "feat": ("add", "allow", "create", "implement", "introduce", "let", "support"),
    "fix": ("avoid", "correct", "fix", "handle", "prevent", "repair"),
    "docs": ("describe", "document", "explain"),
    "refactor": ("extract", "move", "refactor", "rename", "simplify", "split"),
    "revert": ("revert",),
    "test": ("cover", "test"),
}
"""The types of Conventional Commits, by the first word of a title. Any other title is a `chore`."""
_MERGE_SUBJECT = re.compile(r"^Merge task \S+: ")
_KEPT_TRAILER = re.compile(r"^(?:Done-by|Closes): .+$", re.MULTILINE)


def are_conventional(subjects: Sequence[str]) -> bool:
    """Whether most of these subjects follow Conventional Commits."""
    return 2 * sum(bool(_CONVENTIONAL.match(each)) for each in subjects) > len(subjects)


def messages_for(
    name: ChangeName, task: BoardTask, submitted: str, merged: str, *, conventional: bool, more: Sequence[str] = ()
) -> list[str]:
    """The best message first. ``submitted`` and ``merged`` are those of the task's last commit and of its merge.

    ``more`` are further trailers. Of a removed task, only the merge still has the title.
    """
    if task.removed:
        task = BoardTask(_MERGE_SUBJECT.sub("", merged.partition("\n")[0]))
    trailers = [*_KEPT_TRAILER.findall(merged), name.trailer, *more]
    return messages_with(name.task, task, submitted, trailers, conventional=conventional)


def messages_with(
    name: str, task: BoardTask, submitted: str, trailers: Sequence[str], *, conventional: bool = False
) -> list[str]:
    """As ``messages_for``, with exactly these trailers."""
    bodies, end = dict.fromkeys([commit_body(task.text, task.note).strip(), ""]), "\n".join(trailers)
    subjects = _subjects(name, task.title, submitted, conventional)
    return ["\n\n".join(filter(None, (subject, body, end))) + "\n" for subject in subjects for body in bodies]


def done_by(merged: str) -> list[str]:
    """The trailer that names the agent, from the message of a task's merge."""
    return [each for each in _KEPT_TRAILER.findall(merged) if each.startswith("Done-by")]


def naming(name: ChangeName, message: str) -> str:
    """A message with the trailer for this change, which a hook may have removed."""
    return message if name in changes_named(message) else f"{message.rstrip()}\n\n{name.trailer}\n"


def _subjects(task: str, title: str, submitted: str, conventional: bool) -> list[str]:
    """The gate's commit has the subject that the agent gave for the whole task. Its own may be about one step."""
    title, last = (
        title_message(each, task).partition("\n")[0] for each in (title, submitted.partition("\n")[0] or title)
    )
    given = [last, title] if f"Task: {task}" in submitted.splitlines() else [title, last]
    subjects = [*given, *conventional_subjects(title)]
    if conventional:
        subjects.sort(key=lambda each: not _CONVENTIONAL.match(each))
    shortened = [textwrap.wrap(each, _SUBJECT_CHARS)[0] for each in subjects]
    return list(dict.fromkeys(map(inert, [*subjects, *shortened])))


def conventional_subjects(title: str) -> list[str]:
    """A title as Conventional Commits want it: with the type that its first word suggests, and then as a `chore`."""
    if _CONVENTIONAL.match(title):
        return [title]
    first, space, rest = title.rstrip(".").partition(" ")
    kind = next((kind for kind, words in _TYPES.items() if first.lower() in words), "chore")
    text = f"{first.lower() if first.istitle() else first}{space}{rest}"
    return list(dict.fromkeys([f"{kind}: {rest if kind == 'revert' and rest else text}", f"chore: {text}"]))
