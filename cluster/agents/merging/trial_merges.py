"""Makes trial merges: commits on no branch that show what the target would look like with a submission.

Most merges need no checkout, and take two git processes. A workspace is used only if the repository names a merge
driver for a file that both sides have changed, if a submodule conflicts, or if git is older than 2.38. Neither the
setup command nor the check ever runs in that workspace. lock_conflicts.py resolves conflicts that are only in lock
files.
"""

import os
import re
from collections.abc import Iterable
from itertools import islice, takewhile
from pathlib import Path
from typing import Self

from cluster.agents.git.merge import (
    PLAIN_MERGE_OPTIONS,
    ChangelogResolution,
    FileVersion,
    find_paths_with_attributes,
    merge_into_checkout,
    parse_unmerged_files,
    resolve_changelog_conflicts,
    stage_files,
)
from cluster.agents.merging.interfaces import MergeConflict, TrialMerge
from cluster.agents.merging.lock_conflicts import (
    LOCK_FILE_MODE,
    are_all_lock_files,
    prepare_lock_conflicts,
    regenerate_lock_files,
)
from cluster.agents.policy.changelogs.merge import is_changelog_path
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.snapshot import GITLINK_MODE
from cluster.agents.workspace.workspace import GitWorkspace
from cluster.git.command import MERGER_NAME, Git, GitError, build_author_variables, create_temporary_git_folder
from swoosh.state import TaskRules

_TRIAL_COMMIT_MESSAGE = "Trial merge"
_UNRELATED_HISTORIES_ERROR = "refusing to merge unrelated histories"
_TRIAL_MERGE_GIT_SETTINGS = {
    "core.attributesFile": os.devnull,  # the user's attributes for all repositories
    "core.hooksPath": os.devnull,
    "core.sparseCheckout": "false",
    "core.splitIndex": "false",
    "index.sparse": "false",
}
_PROGRAM_SETTING_PATTERN = re.compile(r"merge\..*\.driver|filter\.(?!lfs\.).*")
"""Matches the git settings that name a merge driver or a filter program.

Such a program may be a script that an agent has written.
"""


class TrialMerger:
    """Makes trial merges in one repository. Any workspace that it needs is deleted at the end of ``async with``."""

    def __init__(self, workspaces: WorkspaceFactory) -> None:
        self._workspaces = workspaces
        self._git_folder = workspaces.home.git_folder
        self._variables = {
            **build_author_variables(MERGER_NAME, **_TRIAL_MERGE_GIT_SETTINGS),
            "GIT_ATTR_NOSYSTEM": "1",
            "GIT_NO_REPLACE_OBJECTS": "1",
        }
        self._workspace: GitWorkspace | None = None
        self._regenerated: dict[str, str] = {}
        """The tree with regenerated lock files, by the trees that were merged.

        It is cached because a check result applies only to exactly the same tree.
        """

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._discard_workspace()

    async def merge(
        self, onto: str, commit: str, rules: TaskRules, *, runs_tools: bool = True
    ) -> TrialMerge | MergeConflict:
        """Merge ``commit`` into ``onto``. The resulting commit is in the user's repository, but on no ref.

        With ``runs_tools``, package managers resolve conflicts in lock files.

        Raises:
            RepositoryError, OSError: git failed for another reason than a conflict.
        """
        merged = await self._merge_with_or_without_checkout(onto, commit, rules, ChangelogResolution.MERGE)
        if not runs_tools:
            return merged
        return await self._resolve_lock_conflicts(merged, onto, commit, rules, ChangelogResolution.MERGE)

    async def cherry_pick_change(
        self,
        onto: str,
        base: str,
        commit: str,
        rules: TaskRules,
        changelogs: ChangelogResolution = ChangelogResolution.APPLY,
        *,
        runs_tools: bool = False,
    ) -> TrialMerge | MergeConflict:
        """Apply the change from ``base`` to ``commit``, like a cherry-pick. The result's only parent is ``onto``.

        The three commits need no common history. To revert a change, swap ``base`` and ``commit``. With ``runs_tools``,
        package managers resolve conflicts in lock files, which may take long and need the network.

        Raises:
            RepositoryError, OSError: git failed for another reason than a conflict.
        """
        git = Git(self._git_folder).with_variables(**self._variables)
        ours, before, after = (await git("rev-parse", *(f"{each}^{{tree}}" for each in (onto, base, commit)))).split()
        if ours in (before, after):
            return await _write_trial_commit(git, after, onto)
        # Before git 2.40, the only way to choose the merge base is to make it the parent of both sides.
        one, other = [(await _write_trial_commit(git, tree, base)).commit for tree in (ours, after)]
        merged = await self._merge_with_or_without_checkout(one, other, rules, changelogs)
        if runs_tools:
            merged = await self._resolve_lock_conflicts(merged, one, other, rules, changelogs)
        if isinstance(merged, MergeConflict):
            return merged
        return merged._replace(commit=(await _write_trial_commit(git, merged.tree, onto)).commit)

    async def _merge_with_or_without_checkout(
        self, onto: str, commit: str, rules: TaskRules, how: ChangelogResolution
    ) -> TrialMerge | MergeConflict:
        try:
            with create_temporary_git_folder(self._git_folder) as empty:
                merged = await self._merge_without_checkout(empty, onto, commit, how)
            return await self._merge_in_workspace(onto, commit, rules, how) if merged is None else merged
        except GitError as error:
            if _UNRELATED_HISTORIES_ERROR in str(error).rpartition("\n")[2]:
                return MergeConflict(())
            raise

    async def _merge_without_checkout(
        self, empty: Path, onto: str, commit: str, how: ChangelogResolution
    ) -> TrialMerge | MergeConflict | None:
        """Merge two commits without a working tree. Return None if the merge needs a workspace.

        Git runs in the ``empty`` folder, so that it reads no attributes from the user's files.
        """
        locations = {
            "GIT_DIR": str(self._git_folder),
            "GIT_WORK_TREE": str(empty),
            "GIT_INDEX_FILE": str(empty / "index"),
        }
        git = Git(empty).with_variables(**self._variables, **locations)
        try:
            arguments = ("merge-tree", "--write-tree", "--messages", "-z", onto, commit)
            is_clean, output = await git.run_yes_no_command(*PLAIN_MERGE_OPTIONS, *arguments)
        except GitError as error:
            if _UNRELATED_HISTORIES_ERROR in str(error):
                raise
            return None
        fields = iter(output.split("\0"))
        tree = next(fields)
        unmerged = parse_unmerged_files(takewhile(bool, fields))
        if not tree or any(each.mode == GITLINK_MODE for stages in unmerged.values() for each in stages.values()):
            return None
        messages = _parse_merge_messages(fields)
        merged_by_line = {path for kind, paths in messages if kind == "Auto-merging" for path in paths}
        if how is not ChangelogResolution.MERGE:
            # The merge driver `union` would bring in the neighbouring entries of other changes.
            merged_by_line = {path for path in merged_by_line if not is_changelog_path(path)}
        if merged_by_line:
            await git("read-tree", onto)
            if await find_paths_with_attributes(
                git.with_variables(GIT_ATTR_SOURCE=onto), merged_by_line, "merge", "filter"
            ):
                return None
        if not is_clean:
            resolved = await resolve_changelog_conflicts(git, unmerged, how)
            folders = [
                paths[0] for kind, paths in messages if "directory rename" in kind and kind.startswith("CONFLICT")
            ]
            if conflicts := unmerged.keys() - resolved.keys() or folders:
                return _build_merge_conflict(conflicts, onto, commit)
            if not resolved:
                return None
            await git("read-tree", tree)
            await stage_files(git, resolved)
            return (await _write_trial_commit(git, await git("write-tree"), onto, commit))._replace(
                resolved=tuple(resolved)
            )
        return await _write_trial_commit(git, tree, onto, commit)

    async def _merge_in_workspace(
        self, onto: str, commit: str, rules: TaskRules, how: ChangelogResolution
    ) -> TrialMerge | MergeConflict:
        is_reusable = False
        try:
            if self._workspace is None:
                self._workspace = await self._workspaces.create_agentless_workspace("merge", onto, rules, setup=False)
            else:
                await self._workspace.check_out_commit(onto)
            merged = await self._merge_into_workspace_checkout(self._workspace, onto, commit, how)
            is_reusable = not any(_PROGRAM_SETTING_PATTERN.fullmatch(each.key) for each in self._workspace.git_settings)
            return merged
        finally:
            if not is_reusable:
                await self._discard_workspace()

    async def _merge_into_workspace_checkout(
        self, workspace: GitWorkspace, onto: str, commit: str, how: ChangelogResolution
    ) -> TrialMerge | MergeConflict:
        git = workspace.create_git_for_downloads().with_variables(**self._variables)
        if unmerged := await merge_into_checkout(git, commit, "--no-ff", changelogs=how):
            return _build_merge_conflict(unmerged, "HEAD", commit)
        return await self._commit_and_export_index(workspace, git, onto, commit)

    async def _commit_and_export_index(self, workspace: GitWorkspace, git: Git, onto: str, commit: str) -> TrialMerge:
        merged = await _write_trial_commit(git, await git("write-tree"), onto, commit)
        ref = f"refs/swoosh/merging/{workspace.folder.name}"
        await workspace.export_commit_to_user_repository(merged.commit, ref)
        await Git(self._git_folder)("update-ref", "-d", ref)
        return merged

    async def _resolve_lock_conflicts(
        self, merged: TrialMerge | MergeConflict, onto: str, commit: str, rules: TaskRules, how: ChangelogResolution
    ) -> TrialMerge | MergeConflict:
        """If only lock files conflict, regenerate them and return the new merge. Otherwise return ``merged``."""
        if isinstance(merged, TrialMerge) or not are_all_lock_files(merged.files):
            return merged
        git = Git(self._git_folder).with_variables(**self._variables)
        sides = (onto, commit, await git("merge-base", onto, commit))
        trees = await git("rev-parse", *(f"{each}^{{tree}}" for each in sides))
        tree = self._regenerated.get(trees)
        if tree is None or not await git.does_command_succeed("cat-file", "-e", tree):
            tree = await self._regenerate_lock_files(onto, commit, rules, how)
        if tree is None:
            return merged
        self._regenerated[trees] = tree
        return (await _write_trial_commit(git, tree, onto, commit))._replace(resolved=merged.files)

    async def _regenerate_lock_files(
        self, onto: str, commit: str, rules: TaskRules, how: ChangelogResolution
    ) -> str | None:
        workspace = await self._workspaces.create_agentless_workspace("lock", onto, rules, setup=False)
        try:
            git = workspace.create_git_for_downloads().with_variables(**self._variables)
            unmerged = await merge_into_checkout(git, commit, "--no-ff", changelogs=how)
            if (
                locks := await prepare_lock_conflicts(
                    git, unmerged, commit, only_ours=how is not ChangelogResolution.MERGE
                )
            ) is None:
                return None
            merged = await self._commit_and_export_index(workspace, git, onto, commit)
            if (files := await regenerate_lock_files(workspace, git, locks)) is None:
                return None
        finally:
            await workspace.remove_ignoring_errors()
        with create_temporary_git_folder(self._git_folder) as folder:
            git = Git(self._git_folder).with_variables(**self._variables, GIT_INDEX_FILE=str(folder / "index"))
            await git("read-tree", merged.tree)
            for path, text in files.items():
                await stage_files(
                    git, {path: FileVersion(LOCK_FILE_MODE, await git("hash-object", "-w", "--stdin", send=text))}
                )
            return await git("write-tree")

    async def _discard_workspace(self) -> None:
        workspace = self._workspace
        self._workspace = None
        if workspace is not None:
            await workspace.remove_ignoring_errors()


async def _write_trial_commit(git: Git, tree: str, *parents: str) -> TrialMerge:
    arguments = [word for parent in dict.fromkeys(parents) for word in ("-p", parent)]
    return TrialMerge(await git("commit-tree", "--no-gpg-sign", "-m", _TRIAL_COMMIT_MESSAGE, *arguments, tree), tree)


def _parse_merge_messages(fields: Iterable[str]) -> list[tuple[str, list[str]]]:
    """Return the kind and the paths of each message of ``git merge-tree -z``."""
    messages = []
    rest = iter(fields)
    while (count := next(rest, "")).isdigit():
        *paths, kind, _ = islice(rest, int(count) + 2)
        messages.append((kind, paths))
    return messages


def _build_merge_conflict(paths: Iterable[str], *sides: str) -> MergeConflict:
    """Build a ``MergeConflict`` for ``paths``, without the suffixes that git may have added to them.

    Git names a conflicted file ``FILE~SIDE`` if the other side has a folder or a link at that path.
    """
    suffix = re.compile(rf"~(?:{'|'.join(map(re.escape, sides))})$")
    return MergeConflict(tuple(sorted({suffix.sub("", path) for path in paths})))
