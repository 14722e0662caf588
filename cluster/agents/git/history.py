"""Reads the history of a branch with git's plumbing commands, on which the user's settings have no effect."""

from collections.abc import Sequence
from dataclasses import replace

from cluster.agents.policy.commits.model import CommitChange, CommitterKind, FileEdit, HistoryCommit
from cluster.git.command import AGENT_EMAIL_SUFFIX, MERGER_NAME, Git, GitError

_COMMIT_FORMAT_OPTIONS = ("--no-commit-header", "--encoding=UTF-8", "--format=%H %T %P%n%ce%n%B%x00")
_PATHS_PER_COMMAND_MAX = 200
"""Limits how many paths are passed to one git command, so that they fit on any command line."""


async def read_history(
    git: Git, tip: str, without: Sequence[str], *, first_parent: bool, paths: Sequence[str], most: int
) -> list[HistoryCommit]:
    """Return ``tip`` and its ancestors, oldest first. ``MergeRepository.history`` describes the arguments."""
    # --topo-order reads all commits before it prints
    options = ["--first-parent" if first_parent else "--topo-order"]
    if most and not paths:
        options.append(f"--max-count={most}")
    revisions = f"{tip}\n" + "".join(f"^{each}\n" for each in without)
    records = await git.read_nul_terminated_entries(
        "rev-list", *_COMMIT_FORMAT_OPTIONS, *options, "--stdin", send=revisions
    )
    commits = _reclassify_false_merger_commits([_parse_commit(each.removeprefix("\n")) for each in records])
    if paths:
        changing = await _find_commits_changing(git, commits, paths)
        commits = [each for each in commits if each.id in changing]
    return commits[: most or None][::-1]


async def read_commits(git: Git, names: Sequence[str]) -> list[HistoryCommit]:
    """Read these commits, and skip any that the repository lacks."""
    if not names:
        return []
    arguments = ("rev-list", *_COMMIT_FORMAT_OPTIONS, "--no-walk=unsorted", "--ignore-missing", "--stdin")
    records = await git.read_nul_terminated_entries(*arguments, send="".join(f"{each}\n" for each in names))
    return [_parse_commit(each.removeprefix("\n")) for each in records]


async def read_edits(git: Git, changes: Sequence[CommitChange]) -> dict[CommitChange, frozenset[FileEdit]]:
    """Return the edits that each change makes to files. A renamed file counts as deleted and added."""
    if not changes:
        return {}
    arguments = ("diff-tree", "--stdin", "-r", "-z", "--root", "--always", "--no-renames", "--ignore-submodules=none")
    request = "".join(f"{each.after} {each.before}\n" if each.before else f"{each.after}\n" for each in changes)
    fields = iter(await git.read_nul_terminated_entries(*arguments, send=request))
    edits = list[list[FileEdit]]()
    for field in fields:
        if field.startswith(":"):
            old_mode, new_mode, old, new, _ = field[1:].split()
            edits[-1].append(
                FileEdit(next(fields), _format_file_version(old_mode, old), _format_file_version(new_mode, new))
            )
        else:
            edits.append([])
    if len(edits) != len(changes):
        raise GitError("git diff-tree: a commit is missing or damaged; `git fsck` says which")
    return dict(zip(changes, map(frozenset, edits), strict=True))


def _format_file_version(mode: str, content: str) -> str | None:
    return f"{mode} {content}" if int(mode) else None


def _parse_commit(record: str) -> HistoryCommit:
    names, email, message = record.split("\n", 2)
    commit, tree, *parents = names.split()
    committer = CommitterKind.AGENT if email.endswith(AGENT_EMAIL_SUFFIX) else CommitterKind.PERSON
    return HistoryCommit(
        commit,
        tree,
        tuple(parents),
        message,
        CommitterKind.MERGER if email == MERGER_NAME + AGENT_EMAIL_SUFFIX else committer,
    )


def _reclassify_false_merger_commits(newest_first: Sequence[HistoryCommit]) -> list[HistoryCommit]:
    """Return the commits with the committer changed from the merger to an agent, for each commit that has the merger's
    name but reached the branch only through a submission.

    An agent can commit under any name, so the name alone does not prove that a merger made the commit.
    """
    outside_submissions = {each.id for each in newest_first[:1]}
    commits = []
    for each in newest_first:
        if each.id in outside_submissions:
            outside_submissions.update(each.parents[:1] if each.task else each.parents)
        is_false = each.committer is CommitterKind.MERGER and each.id not in outside_submissions
        commits.append(replace(each, committer=CommitterKind.AGENT) if is_false else each)
    return commits


async def _find_commits_changing(git: Git, commits: Sequence[HistoryCommit], paths: Sequence[str]) -> set[str]:
    """Return the ids of the commits that change one of these paths compared with their first parent."""
    pairs = "".join(f"{' '.join((each.id, *each.parents[:1]))}\n" for each in commits)
    arguments = (
        "--literal-pathspecs",
        "diff-tree",
        "--stdin",
        "-r",
        "--root",
        "--no-patch",
        "--ignore-submodules=none",
    )
    commit_ids = set[str]()
    for start in range(0, len(paths), _PATHS_PER_COMMAND_MAX):
        commit_ids.update(
            (await git(*arguments, "--", *paths[start : start + _PATHS_PER_COMMAND_MAX], send=pairs)).split()
        )
    return commit_ids
