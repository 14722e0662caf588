"""Implements the submission gate, which turns saved work into the commit that an attempt submits, or says why the work
is refused.

- If the final files break a rule or a hook, the work is refused with the reasons.
- If only the agent's commits break one, the result is a single commit with the final files, on the base commit.
- Otherwise the result is the agent's commits, and one more commit for any uncommitted changes.

So a secret that a later commit deletes, or a snapshot of unfinished work, never enters the target branch's history. If
the work goes into a pull request, commit messages that a forge would act on are kept out too. The rules are in
``policy/submissions/gate_rules.py``. A merge commit with edits of its own counts as breaking a rule, since a rebase
would lose those edits. Nothing here reads the agent's workspace.

If the agent went back to an older commit and worked there, as after `git switch main`, that commit takes the place of
the base commit. On the original base commit, the same files would undo everything that was merged in between.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace

from cluster.agents.git.branches import SharedBranches
from cluster.agents.git.change_id import compute_change_id
from cluster.agents.git.plain_merge import create_plain_merge, is_merge_with_own_edits
from cluster.agents.interfaces import AgentIdentity, GateRefusal, SavedWork, Submission
from cluster.agents.policy.commits.user_messages import build_conventional_subjects
from cluster.agents.policy.inert_text import ZERO_WIDTH_SPACE, sanitize_for_forge
from cluster.agents.policy.merging.target import list_attempt_start_branches
from cluster.agents.policy.submissions import gate_rules
from cluster.agents.policy.submissions.gate_rules import GateProjectFacts
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.gate_facts import AgentCommit, SubmissionGateInspector
from cluster.agents.workspace.gate_hooks import CommitHookExecutor, HookRefused, InstalledHooks, find_installed_hooks
from cluster.agents.workspace.snapshot import SNAPSHOT_TRAILER
from cluster.agents.workspace.transfer import format_saved_work_ref
from cluster.agents.workspace.workspace import GitWorkspace
from cluster.git.command import Git, GitError, build_author_variables, run_git_in_folder
from cluster.git.errors import RepositoryError
from swoosh.state import TaskRules

UNSQUASHED_COMMITS_MAX = 100
"""Is the largest number of an agent's commits that a submission keeps.

A longer history is squashed into one commit, since each commit costs an inspection and a run of the hooks.
"""


async def run_submission_gate(
    workspaces: WorkspaceFactory,
    agent: AgentIdentity,
    task: str,
    saved: SavedWork,
    title: str,
    rules: TaskRules,
    body: str = "",
) -> Submission | GateRefusal:
    """Inspect an agent's saved work, and return the submission or the reasons for refusing the work.

    ``title`` and ``body`` form the message of any commit that the gate creates.

    Raises:
        SetupFailed: The setup command fails on the base commit, so the hooks cannot run.
        RepositoryError: Git or the disk failed.
    """
    if saved.problems:
        return GateRefusal(gate_rules.fit_notes_to_board_limits(saved.problems))
    fork = saved.base
    try:
        if saved.head != saved.base:
            fork = await run_git_in_folder(workspaces.home.git_folder, "merge-base", saved.base, saved.head)
    except GitError:
        return GateRefusal((gate_rules.NO_COMMON_HISTORY_REFUSAL,))
    installed = await find_installed_hooks(workspaces.home, saved.base)
    project = GateProjectFacts(protected=rules.protected or (), hook_files=installed.files)
    inspector = SubmissionGateInspector(workspaces.home, workspaces.clock, fork, project)
    work = replace(saved, base=fork)
    try:
        return await _SubmissionGate(
            workspaces, inspector, installed, saved.base, agent.public_name, task, work, title, body, rules
        ).run()
    except OSError as error:
        raise RepositoryError(f"the work on {task} is saved, but cannot be inspected: {error}") from None


@dataclass(frozen=True, slots=True)
class _SubmissionGate:
    """Inspects one attempt's work, and builds its submission. Hooks and setup come from the commit ``hooks_from``."""

    workspaces: WorkspaceFactory
    inspector: SubmissionGateInspector
    installed: InstalledHooks
    hooks_from: str
    author: str
    task: str
    saved: SavedWork
    title: str
    body: str
    rules: TaskRules

    async def run(self) -> Submission | GateRefusal:
        findings = await self.inspector.inspect_tree(self.saved.tree)
        if findings.refusals:
            return GateRefusal(findings.refusals)
        try:
            commit = await self._build_submission_commit()
        except HookRefused as refusal:
            return GateRefusal(gate_rules.fit_notes_to_board_limits([str(refusal)]))
        if (tree := await self._resolve_tree(commit)) != self.saved.tree:  # a hook has mended files
            findings = await self.inspector.inspect_tree(tree)
            if findings.refusals:
                return GateRefusal(findings.refusals)
        await self._run_git("update-ref", format_saved_work_ref(self.task, commit), commit)
        size = await self._run_git("diff-tree", "-r", "-M", "--shortstat", self.saved.base, commit)
        base = await self._find_submission_base(commit)
        change = await compute_change_id(Git(self.workspaces.home.git_folder), base, commit)
        return Submission(
            commit, size.strip(), findings.approval_requirements, findings.remarks, findings.changes, base, change
        )

    async def _build_submission_commit(self) -> str:
        """Return the commit to submit, and create it if necessary. Raise ``HookRefused`` if a hook refuses it."""
        saved = self.saved
        is_committed = await self._resolve_tree(saved.head) == saved.tree
        own = await self._list_agent_commits(is_committed)
        keeps_history = await self._can_keep_commits_unsquashed(own)
        # A hook may refuse the body, for example for a long line.
        messages = [
            gate_rules.build_gate_commit_message(self.title, self.task, body) for body in dict.fromkeys([self.body, ""])
        ]
        if own and gate_rules.is_acceptable_commit_message(own[-1].message, self.task):
            messages.append(gate_rules.append_task_trailer(own[-1].message, self.task))
        typed = build_conventional_subjects(messages[0].partition("\n")[0])
        messages += [
            gate_rules.build_gate_commit_message(each, self.task, self.body) for each in typed if each != self.title
        ]
        if self.rules.delivery:
            messages = list(map(sanitize_for_forge, messages))
        if not self.installed.names:
            if keeps_history and is_committed:
                return saved.head
            words = (
                "commit-tree",
                saved.tree,
                "-p",
                saved.head if keeps_history else await self._choose_squash_parent(own),
            )
            return await self._run_git(*words, send=messages[0], **build_author_variables(self.author))
        async with self._open_clean_workspace() as workspace:
            hooks = CommitHookExecutor(workspace, self.workspaces.clock, self.installed, self.author, self.rules)
            commit = None
            if keeps_history and saved.head != saved.base and await self._do_hooks_accept_commits(own, hooks):
                if is_committed:
                    return saved.head
                with suppress(HookRefused):
                    commit = await hooks.commit_with_hooks(saved.head, saved.tree, messages)
            commit = commit or await hooks.commit_with_hooks(
                await self._choose_squash_parent(own), saved.tree, messages
            )
            await workspace.export_commit_to_user_repository(commit, format_saved_work_ref(self.task, commit))
            return commit

    async def _find_submission_base(self, commit: str) -> str:
        """Return the commit on which the changes of the submission ``commit`` are based.

        That may be newer than the attempt's base commit, if the agent has moved on to newer commits of a branch.
        """
        if self.saved.head == self.saved.base:
            return self.saved.base
        patterns = [
            f"refs/{place}/{name}"
            for name in list_attempt_start_branches(self.rules)
            for place in ("heads", "remotes/*")
        ]
        tips = (await self._run_git("for-each-ref", "--format=%(objectname)", *patterns)).split() if patterns else []
        found = (
            await self._run_git(
                "merge-base", "--all", commit, self.saved.base, *tips, *await self._list_former_user_branch_tips()
            )
        ).split()
        return found[0] if len(found) == 1 and found != [commit] else self.saved.base

    async def _list_former_user_branch_tips(self) -> list[str]:
        """Return the commits that were tips of the user's branch in the past.

        They are needed so that a commit which the user has since dropped is not mistaken for the agent's work.
        """
        branches = SharedBranches(self.workspaces.home.git_folder)
        return await branches.list_former_tips(f"refs/heads/{self.rules.base}") if self.rules.base else []

    async def _choose_squash_parent(self, own: Sequence[AgentCommit]) -> str:
        """Return the parent for the single commit into which the agent's commits ``own`` are squashed.

        The parent includes the commits that the agent has merged in, so that their changes do not count as the agent's.
        """
        if len(own) > UNSQUASHED_COMMITS_MAX or not own or await self._has_snapshot_commit():
            return self.saved.base
        names = {each.id for each in own}
        others = [parent for each in own for parent in each.parents if parent not in names]
        return await create_plain_merge(Git(self.workspaces.home.git_folder), [self.saved.base, *others], self.author)

    async def _has_snapshot_commit(self) -> bool:
        return bool(
            await self._run_git(
                "rev-list", "--max-count=1", f"--grep=^{SNAPSHOT_TRAILER}:", f"{self.saved.base}..{self.saved.head}"
            )
        )

    async def _list_agent_commits(self, is_committed: bool) -> list[AgentCommit]:
        """Return the agent's commits since the base commit, oldest first, without commits that the agent has merged
        from the user's branches.

        An agent that works in the user's repository creates branches there. So a branch that contains the submitted
        commit does not count as the user's, unless it is the base branch.
        """
        if self.saved.head == self.saved.base:
            return []
        listing = ("for-each-ref", "--format=%(objectname) %(refname)")
        without = ("--no-contains", self.saved.head) if is_committed else ()
        refs = (await self._run_git(*listing, *without, "refs/heads", "refs/remotes")).splitlines()
        if self.rules.base:
            refs += (await self._run_git(*listing, f"refs/heads/{self.rules.base}")).splitlines()
        theirs = [ref.split()[0] for ref in refs if "/swoosh/tasks/" not in ref and "/swoosh/kept/" not in ref]
        theirs += [
            each
            for each in await self._list_former_user_branch_tips()
            if not (is_committed and each == self.saved.head)
        ]
        revisions = "".join(f"^{commit}\n" for commit in (self.saved.base, *theirs)) + f"{self.saved.head}\n"
        words = (
            "log",
            "-z",
            "--topo-order",
            f"--max-count={UNSQUASHED_COMMITS_MAX + 1}",
            "--encoding=UTF-8",
            "--stdin",
        )
        listed = await self._run_git(*words, "--format=%H %T %P%n%B", send=revisions)
        commits = []
        for record in filter(None, listed.split("\0")):
            names, _, message = record.partition("\n")
            commit, tree, *parents = names.split()
            commits.append(AgentCommit(commit, tree, tuple(parents), message))
        return commits[::-1]

    async def _can_keep_commits_unsquashed(self, own: Sequence[AgentCommit]) -> bool:
        """Return whether the submission gate's rules allow the agent's commits ``own`` to enter the target branch's
        history without being squashed.
        """
        base = self.saved.base
        head = self.saved.head
        if head == base:
            return True
        if len(own) > UNSQUASHED_COMMITS_MAX or await self._has_snapshot_commit():
            return False
        for commit in own:
            is_inspected = (commit.parents, commit.tree) == ((base,), self.saved.tree)
            if not gate_rules.is_acceptable_commit_message(commit.message, self.task):
                return False
            if self.rules.delivery and ZERO_WIDTH_SPACE in sanitize_for_forge(commit.message):
                # The forge would close an issue, for example.
                return False
            if await is_merge_with_own_edits(Git(self.workspaces.home.git_folder), commit.tree, commit.parents):
                return False
            if not (is_inspected or await self.inspector.is_commit_content_acceptable(commit)):
                return False
        return True

    async def _do_hooks_accept_commits(self, own: Sequence[AgentCommit], hooks: CommitHookExecutor) -> bool:
        for commit in own:
            if not await hooks.do_hooks_accept_commit(
                commit, await self.inspector.list_files_changed_by_commit(commit)
            ):
                return False
        return True

    @asynccontextmanager
    async def _open_clean_workspace(self) -> AsyncIterator[GitWorkspace]:
        workspace = await self.workspaces.create_agentless_workspace("gate", self.hooks_from, self.rules)
        try:
            yield workspace
        finally:
            await workspace.remove_ignoring_errors()

    async def _resolve_tree(self, commit: str) -> str:
        return await self._run_git("rev-parse", f"{commit}^{{tree}}")

    async def _run_git(self, *words: str, send: str = "", **variables: str) -> str:
        return await run_git_in_folder(self.workspaces.home.git_folder, *words, send=send, **variables)
