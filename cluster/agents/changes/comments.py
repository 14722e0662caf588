"""Comments on lines: the code that a new one quotes, and the line at which an earlier one still applies."""

from __future__ import annotations

import unicodedata
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from cluster.agents.changes.comparison import Comparison, TaskWork
from cluster.agents.changes.edits import edits_between
from cluster.agents.changes.entries import Entry, with_counts
from cluster.agents.changes.files import ChangedFile
from cluster.agents.changes.isolated import isolated
from cluster.agents.changes.lines import lines_of, moved
from cluster.agents.changes.visible import spelled_out
from cluster.agents.git.command import Git
from cluster.agents.home import Home
from cluster.agents.policy.text import named_files
from swoosh.state import BoardTask, LineComment, PastVerdict, TaskRules


class Placed(NamedTuple):
    """Where an earlier comment belongs in a comparison.

    Attributes:
        file: the position of its file among the changed ones; None if that is not among them.
        line: 0 if it is about the whole file, or if neither version has its line any more.
        removed: whether ``line`` is one of the old version.
    """

    verdict: PastVerdict
    comment: LineComment
    file: int | None = None
    line: int = 0
    removed: bool = False


async def quoted(
    home: Home, rules: TaskRules, name: str, task: BoardTask, comments: Sequence[LineComment]
) -> tuple[LineComment, ...]:
    """The comments on the task's submission, each with the code of its line.

    A comment may also be about a file that the submission has left unchanged.

    Raises:
        ValueError: a comment names a file or a line that the submission does not have.
        RepositoryError: the submission cannot be read.
    """
    comparison = await TaskWork(home, rules, name, task).compare()
    with isolated(home, comparison.commit) as git:
        changed = {_key(entry.path): entry for entry, _ in await with_counts(git, comparison.old, comparison.head)}
        return tuple([await _with_quote(git, comparison, changed, each) for each in comments])


async def _with_quote(
    git: Git, comparison: Comparison, changed: Mapping[str, Entry], comment: LineComment
) -> LineComment:
    file = _key(comment.file.removeprefix("./"))
    if file in changed:
        old, new = changed[file].blobs
    else:
        old = new = await _blob(git, comparison.head, comment.file.removeprefix("./"))
        if new is None:
            raise ValueError(f"the submission has no file {file}; it changes {named_files(list(changed)) or 'none'}")
    if not comment.line:
        return LineComment(file, 0, comment.text)
    removed = comment.removed or new is None
    blob = old if removed else new
    lines = lines_of((await git.read_blobs([blob]))[0]) if blob else []
    if not 0 < comment.line <= len(lines):
        version = "before the change" if removed else "in the submission"
        raise ValueError(f"{file} has no line {comment.line} {version}; its number of lines is {len(lines)}")
    return LineComment(
        file, comment.line, comment.text, spelled_out(lines[comment.line - 1].removesuffix("\r")), removed
    )


async def placed(git: Git, work: TaskWork, comparison: Comparison, files: Sequence[ChangedFile]) -> list[Placed]:
    """The comments of the task's past verdicts, oldest first, each with its place in the comparison.

    A comment follows its line while that is unchanged. If only the old version still has the line, it stands there.
    """
    numbers = {_key(each.entry.old_path): number for number, each in enumerate(files)}
    numbers |= {_key(each.entry.path): number for number, each in enumerate(files)}
    found: list[Placed] = []
    for verdict in work.task.past_verdicts or ():
        places = [Placed(verdict, each, numbers.get(_key(each.file))) for each in verdict.comments]
        if any(each.file is not None and each.comment.line for each in places) and await work.has(verdict.commit):
            places = await _at_lines(git, places, files, await work.base_of(verdict.commit, comparison))
        found += places
    return found


async def _at_lines(git: Git, places: Sequence[Placed], files: Sequence[ChangedFile], base: str) -> list[Placed]:
    """Find the lines for the comments of one verdict, whose submission began at ``base``."""
    sources: dict[tuple[int, bool], str | None] = {}
    for verdict, comment, file, *_ in places:
        if file is not None and comment.line and (file, comment.removed) not in sources:
            tree, entry = base if comment.removed else verdict.commit, files[file].entry
            blob = await _blob(git, tree, entry.path) or await _blob(git, tree, entry.old_path)
            sources[file, comment.removed] = blob if files[file].has_lines else None
    pairs = list({(each, blob) for (file, _), each in sources.items() if each for blob in files[file].entry.blobs})
    edits = dict(zip(pairs, await edits_between(git, pairs), strict=True))

    def at_line(place: Placed) -> Placed:
        comment = place.comment
        if place.file is None or not comment.line or not (source := sources[place.file, comment.removed]):
            return place
        old, new = files[place.file].entry.blobs
        for blob, removed in ((new, False), (old, True)):
            if blob and (line := moved(comment.line, edits[source, blob])):
                return place._replace(line=line, removed=removed)
        return place

    return [at_line(each) for each in places]


async def _blob(git: Git, tree: str, path: str) -> str | None:
    """The content of a file in a commit, if it has that file."""
    found = None if path.startswith(("./", "../")) else await git.resolve(f"{tree}:{path}")
    return await git.resolve(f"{found}^{{blob}}") if found else None


def _key(path: str) -> str:
    """A path as the board stores it in a comment."""
    return unicodedata.normalize("NFC", spelled_out(path))
