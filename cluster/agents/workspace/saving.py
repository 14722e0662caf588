"""Saves everything that an attempt wrote on refs of the user's repository, and reports the problems that prevent the
work from being submitted.

The parents of a snapshot commit are the agent's HEAD, the commit that the attempt resumed, and any earlier submission
from the same workspace. So git ancestry tells which work on a task is newer.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.agents.interfaces import SavedWork
from cluster.agents.workspace import private
from cluster.agents.workspace.ignored import list_ignored_source_files
from cluster.agents.workspace.records import AttemptStartState, WorkspaceRecord
from cluster.agents.workspace.snapshot import commit_snapshot, write_working_files_as_tree
from cluster.agents.workspace.source import SourceRepository
from cluster.agents.workspace.strays import find_stray_commits
from cluster.agents.workspace.submodules import save_work_in_submodules
from cluster.agents.workspace.transfer import format_saved_work_ref, transfer_commits
from cluster.common.text import SHORT_COMMIT_DIGITS, format_name_list, to_one_line
from cluster.git.command import Git
from cluster.runtime.paths import exists, is_dir, is_symlink

_GIT_OPERATIONS_BY_MARKER = {
    "rebase-merge": "rebase",
    "rebase-apply": "rebase",
    "sequencer": "cherry-pick",
    "BISECT_LOG": "bisect",
}
"""Maps each marker file that git keeps during a multi-step operation, such as a rebase, to the name of that operation.

Until such an operation ends, HEAD lacks some of the agent's commits.
"""
WORKSPACE_DELETED_MESSAGE = (
    "the workspace was deleted, with all work in it; do the task again, and leave the folder in place"
)
GIT_FOLDER_DAMAGED_MESSAGE = (
    "the workspace's .git was deleted or damaged, so its files are kept but not its commits; "
    "check the files, and leave .git alone"
)


@dataclass(frozen=True, slots=True)
class WorkspaceSaver:
    """Saves the work in an attempt's workspace.

    The field ``git`` runs git commands in the workspace's folder and sandbox.
    """

    git: Git
    source: SourceRepository
    record: WorkspaceRecord
    start: AttemptStartState

    async def save_work(self) -> SavedWork:
        """Store everything that the attempt wrote on refs of the user's repository, as ``Workspace.save`` describes.

        Raises:
            GitError, OSError: the work could not be saved.
        """
        folder = self.record.folder
        if is_symlink(folder) or not is_dir(folder) or not any(folder.iterdir()):
            return replace(self._build_unchanged_result(), problems=(WORKSPACE_DELETED_MESSAGE,))
        self.record.scratch.mkdir(mode=0o700, exist_ok=True)
        # The variables override whatever the repository's settings say.
        git = self.git.with_variables(GIT_DIR=str(folder / ".git"), GIT_WORK_TREE=str(folder))
        if self.record.git_folder != str(self.source.git_folder):  # the user's repository has moved
            git = _with_alternate_objects(git, self.source.git_folder / "objects")
        if await git.resolve_revision(f"{self.record.base}^{{commit}}"):
            return await self._save_with_git(git)
        with TemporaryDirectory(prefix="git-", dir=self.record.scratch) as spare:
            # Without refs: any that is newer than the attempt, such as another task's, would pass for the agent's.
            private.create(Path(spare), replace(self.source, refs={}, symbolic_refs={}), self.record.base)
            saved = await self._save_with_git(git.with_variables(GIT_DIR=spare))
        return replace(saved, problems=(GIT_FOLDER_DAMAGED_MESSAGE, *saved.problems))

    def _build_unchanged_result(self) -> SavedWork:
        base = self.record.base
        resumed = self.start.resumed
        return SavedWork(base, base, resumed.commit if resumed else base, self.start.tree, changed=False)

    async def _save_with_git(self, git: Git) -> SavedWork:
        record = self.record
        start = self.start
        ignored = sorted(set(await list_ignored_source_files(git)) - set(start.ignored))
        saved = await self._create_snapshot(git, sorted({*ignored, *(start.resumed.ignored if start.resumed else ())}))
        strays = await find_stray_commits(git, (record.base, saved.snapshot, *start.known))
        refs = {
            format_saved_work_ref(start.task, commit): commit
            for commit in (saved.snapshot, *strays)
            if commit != record.base
        }
        if start.resumed and not saved.changed and await git.does_command_succeed("cat-file", "-e", saved.tree):
            # The gate needs these files, and no commit has them on this base yet.
            holder = await commit_snapshot(git, start.task, saved.tree, [record.base, saved.snapshot], start.seconds)
            refs[format_saved_work_ref(start.task, holder)] = holder
        if refs:
            await transfer_commits(git, self.source, refs)
        problems = [*await _describe_unfinished_operations(git), *await self._save_submodule_work(git, saved)]
        if strays and not saved.changed and not problems:
            commits = format_name_list([commit[:SHORT_COMMIT_DIGITS] for commit in strays])
            problems.append(
                f"the work was left on another branch or in the stash, as commit {commits}; "
                "leave it checked out when you finish"
            )
        return replace(saved, strays=tuple(strays), problems=tuple(problems), ignored=tuple(ignored))

    async def _create_snapshot(self, git: Git, ignored: Sequence[str]) -> SavedWork:
        base = self.record.base
        start = self.start
        head = await git.resolve_revision("HEAD^{commit}") or base
        tree = await write_working_files_as_tree(git, self.record.scratch, base, start.set_up)
        is_committed = tree == await git.resolve_revision(f"{head}^{{tree}}")
        if head == base:
            is_changed = tree != start.tree
        else:  # an older commit that was only looked at is no change
            is_changed = not (
                is_committed and await git.does_command_succeed("merge-base", "--is-ancestor", head, base)
            )
        if not is_changed:
            return self._build_unchanged_result()
        submitted = self.record.submitted
        if submitted and (submitted.head, submitted.tree) == (head, tree):
            return SavedWork(base, head, submitted.snapshot, tree, changed=True)
        earlier = [each.commit for each in (start.resumed, submitted) if each]
        is_merging = exists(await git.find_git_folder() / "MERGE_HEAD")
        parents = [head, *filter(None, [await git.resolve_revision("MERGE_HEAD") if is_merging else None]), *earlier]
        if is_committed and len(parents) == 1 and not ignored:
            return SavedWork(base, head, head, tree, changed=True)
        snapshot = await commit_snapshot(git, start.task, tree, parents, start.seconds, ignored)
        return SavedWork(base, head, snapshot, tree, changed=True)

    async def _save_submodule_work(self, git: Git, saved: SavedWork) -> list[str]:
        """Save the agent's work in submodules, and return a problem message for each submodule with work, since that
        work cannot be submitted here.

        Report uncommitted edits in a submodule only if the agent changed nothing else, because builds often make such
        edits.
        """
        record = self.record
        start = self.start
        found = await save_work_in_submodules(git, self.source, record.base, start.task, record.scratch, start.seconds)
        return [
            to_one_line(
                f"{work.path} is another repository; what changes it must be done there "
                f"(this work is kept as {format_name_list(work.refs, 3)} in {work.saved_in})"
            )
            for work in found
            if work.is_committed or not saved.changed
        ]


def _with_alternate_objects(git: Git, objects: Path) -> Git:
    """Return a copy of ``git`` that also reads git objects from the folder ``objects``.

    The environment variable for that is set in the wrapper command, since a fetch clears the variables of its sending
    side.
    """
    escaped = str(objects).replace("\\", "\\\\").replace('"', '\\"')
    return replace(git, wrapper=(*git.wrapper, "env", f'GIT_ALTERNATE_OBJECT_DIRECTORIES="{escaped}"'))


async def _describe_unfinished_operations(git: Git) -> list[str]:
    state = await git.find_git_folder()
    begun = dict.fromkeys(what for name, what in _GIT_OPERATIONS_BY_MARKER.items() if exists(state / name))
    return [f"a {what} is unfinished; end it before you finish, as `git status` says" for what in begun]
