"""Moves the target back for good, where a merger would restore the work that it loses.

The discarded tip first gets a branch of its own. Then the log records the reset, and only then does the target move. So
nothing is lost at any point, and a running merger or the same command again finishes what was interrupted.
"""

from __future__ import annotations

import re
from itertools import permutations

from cluster.agents.git.branches import Branches
from cluster.agents.git.command import Git
from cluster.agents.home import Home
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.policy.commits.model import Commit
from cluster.agents.policy.merging.target import TARGET, is_merge_of, position_of
from cluster.agents.policy.refusals import why_not
from cluster.agents.policy.text import SHORT, listed, one_line
from cluster.agents.steps import is_refused_by
from cluster.agents.target_branch.keeper import lags_behind_reset
from cluster.agents.target_branch.policy.reset import Reset, to_drop, unfinished_reverts
from swoosh import limits
from swoosh.client import Accepted, Board
from swoosh.client.tasks import Seen
from swoosh.state import MergeQueue, TaskState

TASKS_PER_STEP = limits.MEMBERS_MAX // 2
"""The limit counts all inputs of a step, not only its tasks."""
_TASKS_NAMED = 10


class TargetResetter:
    """Plans a reset from one reading of the board, and carries it out if the target has not moved since."""

    def __init__(self, home: Home, repository: MergeRepository, board: Seen, queue: MergeQueue) -> None:
        self._home, self._repository, self._board, self._queue = home, repository, board, queue
        self._branch, self._base = board.rules.target or TARGET, board.rules.base
        self._recorded = queue.commit if queue.branch == self._branch else ""

    async def plan(self, revision: str | None, *, drop: bool) -> Reset | None:
        """The reset to ``revision``, or else to where the branch is. None if it would discard nothing.

        Raises:
            ValueError: it cannot be done; the text says what to do.
            RepositoryError: git failed.
        """
        repository, branch = self._repository, self._branch
        tips = await repository.tips(branch, *filter(None, [self._base]))
        if not (tip := tips.get(branch)):
            raise ValueError(f"{repository.location} has no branch {branch}; run this in the project's repository")
        in_base = [tips[self._base]] if self._base in tips else []
        commit = await self._resolve(revision, dict(tips)) if revision else await self._default(tip)
        if self._board.rules.delivery and [commit] != in_base:
            raise ValueError(
                f"the forge merges this project's work into {self._base}, and {branch} only follows that branch. To "
                "take a task back, use `swoosh task revert ID`"
            )
        former = list(dict.fromkeys(filter(None, [self._recorded, tip])))
        missing = [each for each in former if not await repository.fetch_if_missing(each)]
        present = [each for each in former if each not in missing]
        await self._check_goes_back(commit, [*present, *in_base])

        discarded = await self._newest([each for each in present if not await repository.contains(commit, each)])
        # If an earlier reset was interrupted between its steps, some of its tasks still count as merged.
        earlier = [each for each in self._queue.discarded[-1:] if await repository.fetch_if_missing(each)]
        lost = {each.id: each for each in await self._history([*earlier, *discarded], without=[commit])}
        names = await self._tasks_not_in(commit) if missing else self._tasks_merged_by(lost)
        await self._check_base_lacks(names, commit, in_base)
        commits = await self._other_commits(discarded, [commit, *in_base], names)
        if not names and not commits and not missing:
            return None
        if tip != commit and (where := await repository.find_checkout(branch)):
            raise ValueError(f"{branch} is checked out in {where}; switch to another branch there, and try again")
        dropped = to_drop(names, self._board.tasks, drop=drop)
        return Reset(
            branch=branch,
            commit=(await repository.history(commit, most=1))[0],
            tip=tip,
            recorded=self._queue.commit,
            discarded=(*missing, *discarded) or tuple(earlier),
            missing=tuple(missing),
            reopened=tuple(name for name in names if name not in dropped),
            dropped=tuple(name for name in names if name in dropped),
            commits=tuple(commits),
            foreign=tuple(each for each in self._queue.foreign if each in lost),
            reverts=tuple(unfinished_reverts(names, self._board.tasks)),
        )

    async def carry_out(self, reset: Reset, board: Board) -> None:
        """Keep the discarded tips, record the reset, and move the branch.

        Raises:
            ValueError: the target has moved since the plan, or the cluster has refused; the text says what to do.
            RepositoryError: git failed.
        """
        repository, commit = self._repository, reset.commit.id
        if (await repository.tips(reset.branch)).get(reset.branch) != reset.tip:
            raise ValueError(_moved(reset))
        for backup, discarded in reset.kept.items():
            if backup not in await repository.tips(backup):
                await repository.move(backup, discarded, "")
        await repository.pin_target(commit)
        await _record(reset, board)
        for name in reset.reverts:  # a refusal means that it has ended meanwhile
            await board.drop(name, "the work that it was to revert was discarded")
        if reset.tip == commit or await repository.move(reset.branch, commit, reset.tip):
            return
        if (await repository.tips(reset.branch)).get(reset.branch) == reset.tip:  # else a merger was faster
            raise ValueError(
                f"the reset is recorded, but {reset.branch} is checked out in {repository.location} and cannot move; "
                "switch to another branch there, and run `swoosh target reset` again"
            )

    async def _default(self, tip: str) -> str:
        """Where the branch is, unless it has not followed the last reset yet."""
        is_known = bool(self._recorded) and await self._repository.fetch_if_missing(self._recorded)
        return self._recorded if is_known and await lags_behind_reset(self._repository, self._queue, tip) else tip

    async def _resolve(self, revision: str, tips: dict[str, str]) -> str:
        """The commit that the user means. With a shared remote, the names of target and base mean its branches."""
        name, steps = re.split(r"(?=[~^]|$)", revision, maxsplit=1)
        commit = await Git(self._home.top).resolve(f"{tips.get(name, name)}{steps}^{{commit}}")
        if commit is None:
            raise ValueError(
                f"there is no commit {one_line(revision)}; `git log --first-parent {self._branch}` lists them"
            )
        return commit

    async def _newest(self, tips: list[str]) -> list[str]:
        """Of two tips, the one that contains the other; both if they have diverged."""
        for one, other in permutations(tips, 2):
            if await self._repository.contains(one, other):
                return [one]
        return tips

    async def _check_goes_back(self, commit: str, tips: list[str]) -> None:
        """Refuse a commit with work that has come neither by the queue nor by the base branch."""
        for tip in tips:
            if await self._repository.contains(tip, commit):
                return
        raise ValueError(
            f"a reset only goes back, and {self._branch} does not contain {commit[:SHORT]}. To bring that commit "
            f"there, merge it into {self._base or self._branch}"
        )

    async def _check_base_lacks(self, names: list[str], commit: str, in_base: list[str]) -> None:
        """Refuse to discard tasks that the user has taken over, pushed or not: the merger would bring them back."""
        local = await Branches(self._home.git_folder).tip(self._base)
        own = {each.id for each in await self._history(list({*in_base, local} - {""}), without=[commit])}
        tasks = self._board.tasks
        if taken := [
            name for name in names if {position_of(tasks[name]), tasks[name].merged, tasks[name].commit} & own
        ]:
            raise ValueError(
                f"{self._base} already has the work on {listed(taken, _TASKS_NAMED)}, so the merger would bring it "
                f"back. Take it back with `swoosh task revert {taken[-1]}`, or name a later commit"
            )

    async def _history(self, tips: list[str], *, without: list[str], first_parent: bool = False) -> list[Commit]:
        found: dict[str, Commit] = {}
        for tip in tips:
            history = await self._repository.history(tip, without=without, first_parent=first_parent)
            found.update((each.id, each) for each in history)
        return list(found.values())

    def _tasks_merged_by(self, commits: dict[str, Commit]) -> list[str]:
        """The tasks whose merge is among these commits. One that has only just landed is still ACCEPTED."""
        tasks = self._board.tasks
        merges = {each.task: each for each in commits.values()}
        return [
            name
            for name, task in tasks.items()
            if (task.state == TaskState.MERGED and task.merged in commits)
            or (task.state == TaskState.ACCEPTED and name in merges and is_merge_of(merges[name], name, task))
        ]

    async def _tasks_not_in(self, commit: str) -> list[str]:
        """The merged tasks that a commit lacks. Without the recorded commit, nothing better is known."""
        has = {each.id for each in await self._repository.history(commit, first_parent=False)}
        tasks = self._board.tasks
        return [name for name, task in tasks.items() if task.state == TaskState.MERGED and task.merged not in has]

    async def _other_commits(self, tips: list[str], without: list[str], names: list[str]) -> list[Commit]:
        """The commits that the target loses, apart from the merges of these tasks."""
        merges = {self._board.tasks[name].merged for name in names}
        lost = await self._history(tips, without=without, first_parent=True)
        return [each for each in lost if each.id not in merges and each.task not in names]


async def _record(reset: Reset, board: Board) -> None:
    """Take TARGET_RESET as often as is needed to name each discarded tip and all tasks."""
    *earlier, last = reset.discarded
    steps: list[tuple[str, tuple[str, ...], bool]] = [(tip, (), False) for tip in earlier]
    steps += [
        (last, names[start : start + TASKS_PER_STEP], drop)
        for names, drop in ((reset.dropped, True), (reset.reopened, False))
        for start in range(0, len(names), TASKS_PER_STEP)
    ]
    if len(steps) == len(earlier):
        steps.append((last, (), False))
    previous, commit = reset.recorded, reset.commit.id
    reason = f"its work was discarded when {reset.branch} was reset to {commit[:SHORT]}"
    for discarded, names, drop in steps:
        outcome = await board.reset_target(
            reset.branch,
            commit,
            previous=previous,
            discarded=discarded,
            tasks=names,
            reason=reason,
            drop=drop,
            foreign=reset.foreign,
        )
        if not isinstance(outcome, Accepted):
            raise ValueError(_moved(reset) if is_refused_by(outcome, "target_unchanged") else why_not(outcome))
        previous = commit


def _moved(reset: Reset) -> str:
    return f"{reset.branch} has moved meanwhile; run the command again to see what it would lose now"
