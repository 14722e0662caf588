"""The submission gate: turns saved work into the commit that an attempt hands in, or says why it cannot.

    the final files break a rule or a hook     refused, with the reasons
    only the agent's commits do                one commit with the final files, on the base
    nothing does                               the agent's commits, and one more for what it left uncommitted

So a secret that a later commit deletes, or a snapshot of unfinished work, never enters the target's history. Nor does a
message that a forge would act on, if the work goes into a pull request. The rules are in
``policy/submissions/gate_rules.py``. A merge commit with edits of its own counts as a fault of the commits, since a
rebase would lose those edits. Nothing here reads the agent's workspace.

If the agent went back to an older commit and worked there, as after `git switch main`, that commit takes the place of
the base. On the base itself, the same files would undo all that was merged in between.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace

from cluster.agents.git.branches import Branches
from cluster.agents.git.change_id import compute_change_id
from cluster.agents.git.command import Git, GitError, author_variables, git
from cluster.agents.git.plain_merge import create_plain_merge, has_own_edits
from cluster.agents.interfaces import AgentIdentity, GateRefusal, RepositoryError, SavedWork, Submission
from cluster.agents.policy.commits.user_messages import conventional_subjects
from cluster.agents.policy.inert_text import BREAK, inert
from cluster.agents.policy.merging.target import start_branches
from cluster.agents.policy.submissions import gate_rules
from cluster.agents.policy.submissions.gate_rules import Project
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.gate_facts import Commit, Inspector
from cluster.agents.workspace.gate_hooks import HookRefused, Hooks, Installed, installed_hooks
from cluster.agents.workspace.snapshot import TRAILER
from cluster.agents.workspace.transfer import saved_ref
from cluster.agents.workspace.workspace import GitWorkspace
from swoosh.state import TaskRules

COMMITS_MAX = 100
"""A longer history becomes one commit, since each commit costs an inspection and a run of the hooks."""


async def gate(
    workspaces: Workspaces,
    agent: AgentIdentity,
    task: str,
    saved: SavedWork,
    title: str,
    rules: TaskRules,
    body: str = "",
) -> Submission | GateRefusal:
    """Inspect saved work, and make the submission. A commit that this makes has ``title`` and ``body``.

    Raises:
        SetupFailed: the setup command fails on the base commit, so the hooks cannot run.
        RepositoryError: git or the disk failed.
    """
    if saved.problems:
        return GateRefusal(gate_rules.notes(saved.problems))
    fork = saved.base
    try:
        if saved.head != saved.base:
            fork = await git(workspaces.home.git_folder, "merge-base", saved.base, saved.head)
    except GitError:
        return GateRefusal((gate_rules.NO_COMMON_HISTORY,))
    installed = await installed_hooks(workspaces.home, saved.base)
    project = Project(rules.check, rules.setup or "", rules.protected or (), hook_files=installed.files)
    inspector = Inspector(workspaces.home, workspaces.clock, fork, project)
    work = replace(saved, base=fork)
    try:
        return await _Gate(
            workspaces, inspector, installed, saved.base, agent.public_name, task, work, title, body, rules
        ).run()
    except OSError as error:
        raise RepositoryError(f"the work on {task} is saved, but cannot be inspected: {error}") from None


@dataclass(frozen=True, slots=True)
class _Gate:
    """The inspection of one attempt's work. Hooks and setup are those of the commit ``hooks_from``."""

    workspaces: Workspaces
    inspector: Inspector
    installed: Installed
    hooks_from: str
    author: str
    task: str
    saved: SavedWork
    title: str
    body: str
    rules: TaskRules

    async def run(self) -> Submission | GateRefusal:
        findings = await self.inspector.inspect(self.saved.tree)
        if findings.refusals:
            return GateRefusal(findings.refusals)
        try:
            commit = await self._commit()
        except HookRefused as refusal:
            return GateRefusal(gate_rules.notes([str(refusal)]))
        if (tree := await self._tree(commit)) != self.saved.tree:  # a hook has mended files
            findings = await self.inspector.inspect(tree)
            if findings.refusals:
                return GateRefusal(findings.refusals)
        await self._git("update-ref", saved_ref(self.task, commit), commit)
        size = await self._git("diff-tree", "-r", "-M", "--shortstat", self.saved.base, commit)
        base = await self._base_of(commit)
        change = await compute_change_id(Git(self.workspaces.home.git_folder), base, commit)
        return Submission(commit, size.strip(), findings.holds, findings.remarks, findings.changes, base, change)

    async def _commit(self) -> str:
        """The commit to hand in. Raises HookRefused."""
        saved = self.saved
        is_committed = await self._tree(saved.head) == saved.tree
        own = await self._own_commits(is_committed)
        keeps_history = await self._is_fit_history(own)
        # A hook may refuse the body, for example for a long line.
        messages = [gate_rules.title_message(self.title, self.task, body) for body in dict.fromkeys([self.body, ""])]
        if own and gate_rules.is_fit_message(own[-1].message, self.task):
            messages.append(gate_rules.with_trailer(own[-1].message, self.task))
        typed = conventional_subjects(messages[0].partition("\n")[0])
        messages += [gate_rules.title_message(each, self.task, self.body) for each in typed if each != self.title]
        if self.rules.delivery:
            messages = list(map(inert, messages))
        if not self.installed.names:
            if keeps_history and is_committed:
                return saved.head
            words = ("commit-tree", saved.tree, "-p", saved.head if keeps_history else await self._below(own))
            return await self._git(*words, send=messages[0], **author_variables(self.author))
        async with self._clean_workspace() as workspace:
            hooks = Hooks(workspace, self.workspaces.clock, self.installed, self.author, self.rules)
            commit = None
            if keeps_history and saved.head != saved.base and await self._pass_hooks(own, hooks):
                if is_committed:
                    return saved.head
                with suppress(HookRefused):
                    commit = await hooks.commit(saved.head, saved.tree, messages)
            commit = commit or await hooks.commit(await self._below(own), saved.tree, messages)
            await workspace.export(commit, saved_ref(self.task, commit))
            return commit

    async def _base_of(self, commit: str) -> str:
        """Where the submission's own change begins. The agent may have moved on to newer commits."""
        if self.saved.head == self.saved.base:
            return self.saved.base
        patterns = [f"refs/{place}/{name}" for name in start_branches(self.rules) for place in ("heads", "remotes/*")]
        tips = (await self._git("for-each-ref", "--format=%(objectname)", *patterns)).split() if patterns else []
        found = (
            await self._git("merge-base", "--all", commit, self.saved.base, *tips, *await self._users_tips())
        ).split()
        return found[0] if len(found) == 1 and found != [commit] else self.saved.base

    async def _users_tips(self) -> list[str]:
        """Where the user's branch has been. A commit that they have dropped meanwhile is still not the agent's."""
        branches = Branches(self.workspaces.home.git_folder)
        return await branches.former_tips(f"refs/heads/{self.rules.base}") if self.rules.base else []

    async def _below(self, own: Sequence[Commit]) -> str:
        """The parent of the one commit that replaces the agent's. What it has merged does not become its own change."""
        if len(own) > COMMITS_MAX or not own or await self._has_snapshot():
            return self.saved.base
        names = {each.id for each in own}
        others = [parent for each in own for parent in each.parents if parent not in names]
        return await create_plain_merge(Git(self.workspaces.home.git_folder), [self.saved.base, *others], self.author)

    async def _has_snapshot(self) -> bool:
        return bool(
            await self._git("rev-list", "--max-count=1", f"--grep=^{TRAILER}:", f"{self.saved.base}..{self.saved.head}")
        )

    async def _own_commits(self, is_committed: bool) -> list[Commit]:
        """The agent's commits since the base, oldest first, without those that it has merged from the user's branches.

        An agent that works in the user's repository makes branches there. So a branch that has the very commit which is
        handed in does not count as the user's, unless it is the one on which agents begin.
        """
        if self.saved.head == self.saved.base:
            return []
        listing = ("for-each-ref", "--format=%(objectname) %(refname)")
        without = ("--no-contains", self.saved.head) if is_committed else ()
        refs = (await self._git(*listing, *without, "refs/heads", "refs/remotes")).splitlines()
        if self.rules.base:
            refs += (await self._git(*listing, f"refs/heads/{self.rules.base}")).splitlines()
        theirs = [ref.split()[0] for ref in refs if "/swoosh/tasks/" not in ref and "/swoosh/kept/" not in ref]
        theirs += [each for each in await self._users_tips() if not (is_committed and each == self.saved.head)]
        revisions = "".join(f"^{commit}\n" for commit in (self.saved.base, *theirs)) + f"{self.saved.head}\n"
        words = ("log", "-z", "--topo-order", f"--max-count={COMMITS_MAX + 1}", "--encoding=UTF-8", "--stdin")
        listed = await self._git(*words, "--format=%H %T %P%n%B", send=revisions)
        commits = []
        for record in filter(None, listed.split("\0")):
            names, _, message = record.partition("\n")
            commit, tree, *parents = names.split()
            commits.append(Commit(commit, tree, tuple(parents), message))
        return commits[::-1]

    async def _is_fit_history(self, own: Sequence[Commit]) -> bool:
        """Whether the commits up to the agent's head may enter the target's history, as far as the rules go."""
        base, head = self.saved.base, self.saved.head
        if head == base:
            return True
        if len(own) > COMMITS_MAX or await self._has_snapshot():
            return False
        for commit in own:
            is_inspected = (commit.parents, commit.tree) == ((base,), self.saved.tree)
            if not gate_rules.is_fit_message(commit.message, self.task):
                return False
            if self.rules.delivery and BREAK in inert(commit.message):  # the forge would close an issue, for example
                return False
            if await has_own_edits(Git(self.workspaces.home.git_folder), commit.tree, commit.parents):
                return False
            if not (is_inspected or await self.inspector.is_clean(commit)):
                return False
        return True

    async def _pass_hooks(self, own: Sequence[Commit], hooks: Hooks) -> bool:
        for commit in own:
            if not await hooks.accept(commit, await self.inspector.own_entries(commit)):
                return False
        return True

    @asynccontextmanager
    async def _clean_workspace(self) -> AsyncIterator[GitWorkspace]:
        workspace = await self.workspaces.open_clean("gate", self.hooks_from, self.rules)
        try:
            yield workspace
        finally:
            await workspace.discard()

    async def _tree(self, commit: str) -> str:
        return await self._git("rev-parse", f"{commit}^{{tree}}")

    async def _git(self, *words: str, send: str = "", **variables: str) -> str:
        return await git(self.workspaces.home.git_folder, *words, send=send, **variables)
