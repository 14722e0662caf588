"""Adds the quoted code to new line comments, and finds the line to which an earlier comment now applies."""

import unicodedata
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from cluster.agents.changes.comparison import TaskCommitReader, WorkComparison
from cluster.agents.changes.edits import diff_blob_pairs
from cluster.agents.changes.entries import DiffEntry, read_changes_with_counts
from cluster.agents.changes.files import ChangedFile
from cluster.agents.changes.isolated import open_isolated_repository
from cluster.agents.changes.lines import map_line_number_through_edits, split_git_lines
from cluster.agents.changes.visible import escape_invisible_characters
from cluster.common.text import format_path_list
from cluster.git.command import Git
from cluster.local_cluster.home import RepositoryHome
from swoosh.state import BoardTask, LineComment, PastVerdict, TaskRules


class PlacedComment(NamedTuple):
    """Holds an earlier comment and its position in the current diff.

    Attributes:
        file: It is the index among the changed files, or None if the file is not among them.
        line: It is 0 if the comment is about the whole file, or if neither version still has its line.
        removed: It is true if ``line`` refers to the old version.
    """

    verdict: PastVerdict
    comment: LineComment
    file: int | None = None
    line: int = 0
    removed: bool = False


async def add_code_quotes(
    home: RepositoryHome, rules: TaskRules, name: str, task: BoardTask, comments: Sequence[LineComment]
) -> tuple[LineComment, ...]:
    """Return the comments on the task's submission, each with its line of code as the quote.

    A comment may also refer to a file that the submission has not changed.

    Raises:
        ValueError: A comment names a file or a line that the submission does not have.
        RepositoryError: The submission cannot be read.
    """
    comparison = await TaskCommitReader(home, rules, name, task).build_comparison()
    with open_isolated_repository(home, comparison.commit) as git:
        changed = {
            _normalize_comment_path(entry.path): entry
            for entry, _ in await read_changes_with_counts(git, comparison.old, comparison.head)
        }
        return tuple([await _add_code_quote(git, comparison, changed, each) for each in comments])


async def _add_code_quote(
    git: Git, comparison: WorkComparison, changed: Mapping[str, DiffEntry], comment: LineComment
) -> LineComment:
    file = _normalize_comment_path(comment.file.removeprefix("./"))
    if file in changed:
        old, new = changed[file].blob_ids
    else:
        old = new = await _find_blob_id(git, comparison.head, comment.file.removeprefix("./"))
        if new is None:
            raise ValueError(
                f"the submission has no file {file}; it changes {format_path_list(list(changed)) or 'none'}"
            )
    if not comment.line:
        return LineComment(file, 0, comment.text)
    removed = comment.removed or new is None
    blob = old if removed else new
    lines = split_git_lines((await git.read_blobs([blob]))[0]) if blob else []
    if not 0 < comment.line <= len(lines):
        version = "before the change" if removed else "in the submission"
        raise ValueError(f"{file} has no line {comment.line} {version}; its number of lines is {len(lines)}")
    return LineComment(
        file,
        comment.line,
        comment.text,
        escape_invisible_characters(lines[comment.line - 1].removesuffix("\r")),
        removed,
    )


async def locate_past_comments_in_diff(
    git: Git, work: TaskCommitReader, comparison: WorkComparison, files: Sequence[ChangedFile]
) -> list[PlacedComment]:
    """Return the line comments of the task's past verdicts, oldest first, each with its position in the current diff.

    A comment stays attached to its line of code as long as that line is unchanged. If only the old version of the file
    still has the line, the comment is placed on the old side of the diff.
    """
    numbers = {_normalize_comment_path(each.entry.old_path): number for number, each in enumerate(files)}
    numbers |= {_normalize_comment_path(each.entry.path): number for number, each in enumerate(files)}
    found: list[PlacedComment] = []
    for verdict in work.task.past_verdicts or ():
        places = [
            PlacedComment(verdict, each, numbers.get(_normalize_comment_path(each.file))) for each in verdict.comments
        ]
        if any(each.file is not None and each.comment.line for each in places) and await work.fetch_task_commit(
            verdict.commit
        ):
            places = await _locate_comment_lines(
                git, places, files, await work.find_submission_base(verdict.commit, comparison)
            )
        found += places
    return found


async def _locate_comment_lines(
    git: Git, places: Sequence[PlacedComment], files: Sequence[ChangedFile], base: str
) -> list[PlacedComment]:
    """Find the current line numbers of the comments of one past verdict.

    ``base`` is the base commit of the submission that the verdict was about.
    """
    sources: dict[tuple[int, bool], str | None] = {}
    for verdict, comment, file, *_ in places:
        if file is not None and comment.line and (file, comment.removed) not in sources:
            tree = base if comment.removed else verdict.commit
            entry = files[file].entry
            blob = await _find_blob_id(git, tree, entry.path) or await _find_blob_id(git, tree, entry.old_path)
            sources[file, comment.removed] = blob if files[file].has_loadable_lines else None
    pairs = list({(each, blob) for (file, _), each in sources.items() if each for blob in files[file].entry.blob_ids})
    edits = dict(zip(pairs, await diff_blob_pairs(git, pairs), strict=True))

    def at_line(place: PlacedComment) -> PlacedComment:
        comment = place.comment
        if place.file is None or not comment.line or not (source := sources[place.file, comment.removed]):
            return place
        old, new = files[place.file].entry.blob_ids
        for blob, removed in ((new, False), (old, True)):
            if blob and (line := map_line_number_through_edits(comment.line, edits[source, blob])):
                return place._replace(line=line, removed=removed)
        return place

    return [at_line(each) for each in places]


async def _find_blob_id(git: Git, tree: str, path: str) -> str | None:
    """Return the blob id of a file in a commit, or None if the commit has no such file."""
    found = None if path.startswith(("./", "../")) else await git.resolve_revision(f"{tree}:{path}")
    return await git.resolve_revision(f"{found}^{{blob}}") if found else None


def _normalize_comment_path(path: str) -> str:
    """Return a file's path as the board stores it in a line comment.

    Invisible characters are escaped, and the text is in Unicode form NFC.
    """
    return unicodedata.normalize("NFC", escape_invisible_characters(path))
