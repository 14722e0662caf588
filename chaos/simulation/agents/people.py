"""Simulates the people of a project: its user, and colleagues who submit many tasks at once."""

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from itertools import count

from msgspec.structs import replace

from chaos.simulation.agents.defects import (
    BUG,
    CHECK,
    FLAKY,
    STRICT_CHECK,
    UNTIDY,
    find_defects,
    format_clashing_line,
    remove_lines,
)
from chaos.simulation.agents.git import CHANGELOG, Tree, append_lines
from chaos.simulation.agents.merge_repository import PERSON
from chaos.simulation.agents.nodes import Nodes
from chaos.simulation.agents.programs import ANSWER
from chaos.simulation.agents.repository import format_own_branch
from chaos.simulation.agents.world import (
    BASE,
    PROJECT,
    TARGET,
    UNSOLVABLE_TRAITS,
    CommitKind,
    ProcessInstance,
    Reset,
    World,
    derive_key,
)
from cluster.agents.policy.status.task_status import EndedWithQuestion, derive_awaiting_input_status
from swoosh.client import Accepted, Board, Outcome, Refused, mark_task
from swoosh.regions.board.verdicts import APPROVE, REJECT
from swoosh.state import BoardTask, TaskState

PERSON_KEYS = "person:"
"""The idempotency keys of the user's steps begin with this. Nobody else may sign with the user's key."""
OLD_VIEW_TEXT = "I have looked at this long ago."
"""The user sends this answer or reason from a view that is out of date, so it must never reach the board."""
OLD_ANSWER = "old answer that met a newer question"
OLD_RETRY = "old retry that met a task that was stuck again"
OLD_RETRY_OF_MERGED = "old retry that met a merged task"
AUTHOR = "author"
APPROVER = "approver"
_ENDINGS = {CommitKind.BAD: BUG, CommitKind.UNTIDY: UNTIDY, CommitKind.FLAKY: FLAKY}


class _StepTaker:
    """Proposes transitions for somebody. Their idempotency keys begin with ``keys``."""

    def __init__(self, world: World, keys: str) -> None:
        self._world = world
        self._keys = keys
        self._steps = count()

    async def take_step(self, take: Callable[..., Awaitable[Outcome]], *arguments: object, **more: object) -> bool:
        """Call ``take`` until its proposal is accepted, or refused by a guard. Return whether it was accepted."""
        key = f"{self._keys}{next(self._steps)}"
        while True:
            outcome = await take(*arguments, **more, idem_key=key)
            if isinstance(outcome, Accepted) or (isinstance(outcome, Refused) and outcome.failing_guard):
                return isinstance(outcome, Accepted)
            await self._world.context.clock.sleep(1.0)


class Person(_StepTaker):
    """Simulates the user, who adds tasks, helps those that wait for a person, and changes the branches by hand."""

    def __init__(self, world: World, nodes: Nodes) -> None:
        super().__init__(world, PERSON_KEYS)
        self._objects = world.objects
        self._commits = count(1)
        self.client = nodes.create_client("person", world.context.client_keys["operator"])
        self.board = Board(self.client, PROJECT)
        self.counts: Counter[str] = Counter()

    # --- the board ----------------------------------------------------------------------------------------------------

    async def help_with_task(self, name: str) -> None:
        """Answer the task's question, approve its submission, give it more tries, or drop it if nobody can do it."""
        task = self._world.board.tasks[name]
        self._world.log_event("user", f"helps {name}")
        if isinstance(derive_awaiting_input_status(task), EndedWithQuestion):
            is_unsure = not task.answers and self._world.context.rng.draw_fraction("is unsure", name) < 0.3
            await self.take_step(
                self.board.answer, name, "Ask me again." if is_unsure else ANSWER, seen=mark_task(task)
            )
        elif task.state == TaskState.DONE and task.goal:
            likes_it = task.past_verdicts or self._world.context.rng.draw_fraction("likes the plan", name) < 0.6
            if not (likes_it and await self.take_step(self.board.judge, name, task.evidence, APPROVE)):
                await self.take_step(self.board.judge, name, task.evidence, REJECT, "plan it in another way")
        elif task.is_withheld and (draw := self._world.context.rng.draw_fraction("withheld", name, task.claims)) < 0.7:
            if draw < 0.3 and not task.failures:
                await self.take_step(self.board.judge, name, task.commit, REJECT, "leave the key out")
            else:
                await self.take_step(self.board.allow_push, name, task.commit)
        elif task.state == TaskState.DONE:
            await self.take_step(self.board.judge, name, task.commit, APPROVE)
        elif self._world.task_profiles[name].trait in UNSOLVABLE_TRAITS:
            await self.take_step(self.board.drop, name, "nobody can do it")
        elif task.state == TaskState.STUCK:
            await self.take_step(self.board.reopen, name, "try again", seen=mark_task(task))

    async def act_on_old_view(self, name: str, task: BoardTask) -> None:
        """Answer or retry a task in a window that still shows it as the stuck ``task``."""
        asks = isinstance(derive_awaiting_input_status(task), EndedWithQuestion)
        self._world.log_event("user", f"{'answers' if asks else 'retries'} {name} on an old view")
        await self.take_step(
            self.board.answer if asks else self.board.reopen, name, OLD_VIEW_TEXT, seen=mark_task(task)
        )
        present = self._world.board.tasks[name]
        if asks:
            self.counts[OLD_ANSWER] += isinstance(derive_awaiting_input_status(present), EndedWithQuestion)
        else:
            self.counts[OLD_RETRY] += present.state == TaskState.STUCK
            self.counts[OLD_RETRY_OF_MERGED] += present.state == TaskState.MERGED

    async def change_check(self) -> None:
        """Switch between the ordinary check and the strict one."""
        rules = self._world.board.rules
        await self.take_step(
            self.board.configure, replace(rules, check=STRICT_CHECK if rules.check == CHECK else CHECK)
        )

    async def pause_project(self, seconds: float) -> None:
        """Pause the project for these seconds."""
        await self.take_step(self.client.propose, "CONTROL_PAUSED", project=PROJECT, inputs={"reason": "a break"})
        await self._world.context.clock.sleep(seconds)
        await self.take_step(self.client.propose, "CONTROL_RESUMED", project=PROJECT, inputs={"reason": "it is over"})

    # --- the base branch ----------------------------------------------------------------------------------------------

    def commit_to_base(self, work: CommitKind, *, amend: bool = False) -> None:
        """Add a commit to the base branch, or replace its newest one."""
        world = self._world
        parent = self._world.branches[BASE]
        if amend and self._objects.commits[parent].parents:
            parent = self._objects.get_first_parent(parent)
        world.move_base(self._write_commit(parent, work))

    # --- the target ---------------------------------------------------------------------------------------------------

    def commit_to_target(self, work: CommitKind) -> None:
        """Put a commit of the user on the target branch."""
        if tip := self._world.branches.get(TARGET):
            self._move_target(self._write_commit(tip, work))

    def merge_by_hand(self, submission: str) -> None:
        """Put a submission on the target without any check, unless it conflicts or has discarded work."""
        objects = self._objects
        tip = self._world.branches.get(TARGET)
        if (
            not tip
            or objects.has_ancestor(tip, submission)
            or not objects.has_ancestor(tip, objects.get_first_parent(submission))
        ):
            return
        files, conflicts = objects.merge_commits(tip, submission)
        if objects.has_ancestor(submission, tip):
            self._move_target(submission)
        elif not conflicts:
            self._move_target(objects.write_commit(files, [tip, submission], PERSON, "Merge by hand", dated=True))

    def fix_target(self) -> None:
        """Commit whatever makes the target pass its check."""
        tip = self._world.branches[TARGET]
        files = self._objects.read_files(tip)
        mended = remove_lines(files, find_defects(files, self._world.board.rules))
        self._move_target(self._objects.write_commit(mended, [tip], PERSON, "Mend the target", dated=True))

    def rewind_target(self, commits: int) -> None:
        """Move the target branch back by this many commits, as `git branch --force` does."""
        if tip := self._world.branches.get(TARGET):
            self._move_target(self._find_earlier_commit(tip, commits))

    def delete_target(self) -> None:
        """Delete the target branch, which gives up all commits that it has ever had."""
        world = self._world
        world.branches.pop(TARGET, None)
        world.deleted |= self._objects.with_originals(self._objects.find_reachable(*world.tips))
        world.foreign.clear()

    async def reset_target(self, commits: int, *, drop: bool) -> None:
        """Take the target branch back by this many commits with `swoosh target reset`. With 0, confirm a rewind."""
        world = self._world
        objects = self._objects
        tip = world.branches.get(TARGET)
        recorded = world.queue.commit
        if not tip or not recorded or world.resetting:
            return
        commit = self._find_earlier_commit(tip, commits)
        given_up = tip if objects.has_ancestor(tip, recorded) else recorded
        lost = objects.find_reachable(given_up) - objects.find_reachable(commit, *world.base_tips)
        tasks = [name for name, task in world.board.tasks.items() if task.commit in objects.with_originals(lost)]
        world.resetting = Reset(commit, frozenset(lost))
        world.log_event("user", f"resets the target from {given_up[:8]} to {commit[:8]}, without [{' '.join(tasks)}]")
        how = {"previous": recorded, "discarded": given_up, "tasks": tasks, "reason": "a bad night", "drop": drop}
        is_recorded = await self.take_step(self.board.reset_target, TARGET, commit, **how)
        world.resetting = None
        is_interrupted = (
            world.context.rng.draw_fraction("reset is interrupted", commit) < 0.5
        )  # then a merger moves the branch
        if is_recorded and not is_interrupted and world.branches.get(TARGET) == tip != commit:
            self._move_target(commit)

    def _find_earlier_commit(self, tip: str, commits: int) -> str:
        return self._objects.list_first_parents(tip)[-commits - 1 :][0]

    def _write_commit(self, parent: str, work: CommitKind) -> str:
        name = f"by-hand-{next(self._commits)}"
        files = _with_work(self._world, parent, name, work)
        return self._objects.write_commit(files, [parent], PERSON, f"Write {name}", dated=True)

    def _move_target(self, commit: str) -> None:
        world = self._world
        history = self._objects.find_reachable
        world.log_event("user", f"moves the target from {world.branches[TARGET][:8]} to {commit[:8]}")
        world.foreign = (world.foreign & history(commit)) | (history(commit) - history(*world.tips))
        world.branches[TARGET] = commit
        world.on_new_tip()


class Colleagues(_StepTaker):
    """Simulates two colleagues: one writes submissions without a pool, and the other approves them.

    That makes dozens of accepted tasks cheap to simulate. The pools' agents redo whatever is sent back.
    """

    def __init__(self, world: World, nodes: Nodes) -> None:
        super().__init__(world, "colleague:")
        self._author, self._approver = (
            Board(nodes.create_client(each, derive_key(each)), PROJECT) for each in (AUTHOR, APPROVER)
        )
        world.instances[AUTHOR] = ProcessInstance(0, has_adapter=False)

    async def submit_and_approve(self, tasks: Mapping[str, CommitKind]) -> None:
        """Submit and approve each task that no agent has claimed. The clashing tasks fail the check in pairs."""
        world = self._world
        base = world.clones[0].get_start_commit(world.board.rules)
        clashing = [name for name, work in tasks.items() if work is CommitKind.CLASHING]
        partners = dict(zip(clashing, reversed(clashing), strict=True))
        for name, work in tasks.items():
            if not await self.take_step(self._author.claim, name, agent=AUTHOR, seconds=3_600.0):
                continue
            files = _with_work(world, base, name, work, partners.get(name, ""))
            commit = world.branches[format_own_branch(name)] = world.objects.write_commit(
                files, [base], AUTHOR, f"Do {name}"
            )
            await self.take_step(self._author.done, name, commit=commit, branch=format_own_branch(name))
            if world.board.rules.approvals:
                await self.take_step(self._approver.judge, name, commit, APPROVE)


def _with_work(world: World, base: str, name: str, work: CommitKind, partner: str = "") -> Tree:
    """Return the files of ``base`` with a new file ``name``, and with whatever else this kind of commit changes."""
    files = world.objects.read_files(base)
    if work is CommitKind.MENDING:
        files = remove_lines(files, find_defects(files, world.board.rules))
    line = (
        format_clashing_line(name, partner)
        if work is CommitKind.CLASHING
        else f"{name} {_ENDINGS.get(work, 'is done')}"
    )
    also = {CommitKind.CONFLICTING: ["shared"], CommitKind.LOGGED: [CHANGELOG]}.get(work, [])
    return {**files, **{path: append_lines(files.get(path), line) for path in (name, *also)}}
