"""Keeps the board in sync with the plans that `swoosh up --tasks` names. ``policy/plans/sync.py`` decides what changes.

The sync looks at the files' sizes and times every second, and reads the files once they have stayed the same for a
second. After the start, no error here ends the run: the user is told once, and the sync is tried again.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from cluster.agents.local.plan_checkout import PlanFiles, PlanSnapshot
from cluster.agents.plans.applying import add_missing_plan_items, apply_sync_steps
from cluster.agents.policy.plans import summary
from cluster.agents.policy.plans.distinct_ids import separate_plans
from cluster.agents.policy.plans.model import Plan, PlanError
from cluster.agents.policy.plans.sync import (
    PlanSourceCheckout,
    PlanSyncDecision,
    build_plan_notice,
    decide_add_only_sync,
    decide_plan_sync,
    format_plan_notice,
)
from cluster.agents.policy.plans.validation import validate_plans
from cluster.common.refusals import explain_unaccepted_step
from cluster.git.errors import RepositoryError
from cluster.runtime.clock import Clock, run_with_timeout
from cluster.runtime.together import run_until_first_ends
from swoosh.client import Accepted, Board, ClientError, Refused
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.state import BoardTask, TaskState, WaitCause
from swoosh.status.problems import Problem

POLL_INTERVAL_SECONDS = 1.0
RETRY_DELAY_SECONDS = 15.0
"""Sets the delay after which a failed plan sync is retried even if the plan is unchanged, because the cause of the
failure may have been on the board.
"""
_READ_TRIES_MAX = 10
_SYNC_TRIES_MAX = 5
"""Limits how often a plan sync starts over after the cluster refuses a step.

A refusal can occur because an agent has claimed a task since the board was read.
"""
_OUTDATED_ATTEMPT_REASON = "the plan has changed this task, and the attempt had begun with its old version"


class _LastPlanSync(msgspec.Struct, frozen=True):
    """Stores the state of a plan at its last sync. ``versions`` has the versions of the plan's items at that time.

    ``stopped`` lists the tasks that a sync has stopped in order to change them, and that must be reopened even after a
    crash.
    """

    copy: PlanSnapshot
    versions: dict[str, tuple[str, ...]]
    stopped: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class _LoadedPlans:
    """Holds all plans as they were read at one moment.

    The plans may depend on each other, so none is synced if ``wait`` gives a reason to wait. ``only_adds`` is set if
    the reason is that another branch is checked out. The first sync of a run then still adds that branch's new items.
    """

    plans: Sequence[Plan]
    copies: Mapping[str, PlanSnapshot]
    wait: Problem | None = None
    only_adds: bool = False


@dataclass(slots=True)
class PlanSync:
    """Keeps the board in sync with the plans of one run of `swoosh up`.

    ``notices`` says where the board currently differs from the plans.
    """

    checkout: PlanFiles
    paths: Sequence[Path]
    clock: Clock
    notices: Sequence[Problem] = ()
    _followed: dict[str, _LastPlanSync] = field(default_factory=dict)
    _latest_stamp: object = None
    _read_at: float | None = None
    """Says when to read the plan files again, by the monotonic clock.

    It is None while the files are unchanged since they were last read.
    """
    _reading: _LoadedPlans = _LoadedPlans((), {})
    _said: set[str] = field(default_factory=set)
    _waiting: dict[str, BoardTask] = field(default_factory=dict)
    """Holds the tasks that still await a change from the plan. Each is stored as it was at the last sync."""
    _outdated: Sequence[str] = ()

    @classmethod
    async def read(cls, checkout: PlanFiles, paths: Sequence[Path], base: str | None, clock: Clock) -> PlanSync:
        """Read the plans, and run the validations that need no board. Write nothing.

        If ``base`` names the checked-out branch, the plans are followed on that branch from now on.

        Raises:
            PlanError: a plan is not valid, or keeps changing.
        """
        sync = cls(checkout, list(dict.fromkeys(path.absolute() for path in paths)), clock)
        with suppress(OSError, *DECODE_OR_DEPTH_ERRORS):  # without it, only a little caution is lost
            sync._followed = msgspec.json.decode(checkout.load_sync_state(), type=dict[str, _LastPlanSync])
        sync._reading = await sync._load_stable_plans(base)
        plans = sync._reading.plans
        may_be_on_board = {name for plan in plans for item in plan.items for name in (item.id, *item.after)}
        validate_plans(plans, may_be_on_board if checkout.has_board else ())
        for plan in () if checkout.has_board else plans:
            if not any(item.is_open for item in plan.items):
                raise PlanError(
                    "", None, f"{plan.name} has no open item: write a line like `- [ ] Do this` for each task"
                )
        return sync

    @property
    def plan_names(self) -> tuple[str, ...]:
        """Return the paths of the plans, relative to the top of the repository."""
        return tuple(self._reading.copies)

    def describe_parsing(self, *, all_notes: bool = False) -> list[str]:
        """Return lines that tell the user how the plans were parsed."""
        return [
            line for plan in self._reading.plans for line in summary.describe_parsed_plan(plan, all_notes=all_notes)
        ]

    def preview_board_changes(self, board: Mapping[str, BoardTask]) -> list[str]:
        """Return lines that list the plans' tasks, and say what ``run_first_sync`` would do to this board.

        Raises:
            PlanError: the plans are not valid for the board.
        """
        reading = self._reading
        sync = decide_add_only_sync(reading.plans, board) if reading.wait else self._compute_sync_decision(board)
        outcome = summary.format_sync_preview(sync, board) if reading.only_adds or not reading.wait else ()
        return [*summary.format_plan_outline(sync.items), *outcome, *([reading.wait.text] if reading.wait else ())]

    async def start(self, board: Board, say: Callable[[str], None], *, can_wait: bool = True) -> None:
        """Sync the plans to the board for the first time in this run.

        Set ``can_wait`` to False for a run that ends by itself. Such a run cannot wait for new items, since it would
        report that everything is finished.

        Raises:
            ValueError: the plans are not valid for the board, their new items must wait but cannot, or the cluster has
                refused a step.
        """
        reading = self._reading
        if reading.plans and can_wait and (hold := (await board.read()).hold):
            self._report_and_retry_later(say, f"{hold.reason}.")
        elif reading.wait:
            remarks = (await add_missing_plan_items(board, reading.plans)).remarks if reading.only_adds else []
            if not can_wait and decide_add_only_sync(reading.plans, (await board.read()).tasks).steps:
                raise ValueError(f"{reading.wait.text} Start again when that is settled, or leave out --until-done.")
            self._report_new_notices(say, [reading.wait], remarks)
        elif reading.plans:
            await self._sync_board(board, say, tells_changes=bool((await board.read()).tasks))

    async def run(self, board: Board, say: Callable[[str], None], explain: Callable[[Exception], str]) -> None:
        """Keep syncing the plans until cancelled. ``explain`` formats an unexpected error for the user."""
        changed = asyncio.Event()

        async def listen() -> None:
            while True:
                with suppress(ClientError):
                    async for _ in board.changes("TASK_RENEWED", "CHECK_STARTED", "CHECK_FINISHED"):
                        if self._waiting:
                            changed.set()
                await self.clock.sleep(POLL_INTERVAL_SECONDS)

        async def keep_looking() -> None:
            while True:
                with suppress(TimeoutError):
                    await run_with_timeout(self.clock, POLL_INTERVAL_SECONDS, changed.wait())
                changed.clear()
                try:
                    await self.sync_if_changed(board, say)
                except Exception as error:  # the agents matter more
                    self._report_and_retry_later(say, explain(error))

        if self.paths:
            await run_until_first_ends(listen(), keep_looking())
        await asyncio.Event().wait()

    async def sync_if_changed(self, board: Board, say: Callable[[str], None]) -> None:
        """Sync the plans to the board if something has changed.

        Sync once changed plan files are stable again. Also sync if a task that awaits a change from the plan has
        changed its state.
        """
        now = self.clock.monotonic()
        stamp = self.checkout.fingerprint_plan_files(self.paths)
        if stamp != self._latest_stamp:
            self._latest_stamp = stamp
            self._read_at = now + POLL_INTERVAL_SECONDS
        try:
            if self._read_at is None:
                if await self._has_waiting_task_changed(board):
                    await self._sync_board(board, say, tells_changes=True)
            elif now >= self._read_at:
                self._read_at = None
                await self._read_and_sync(board, say)
        except ClientError:  # those who need the cluster more say that it is away
            self._read_at = now + POLL_INTERVAL_SECONDS
        except (ValueError, OSError, RepositoryError) as error:
            self._report_and_retry_later(say, str(error))

    def _report_and_retry_later(self, say: Callable[[str], None], why: str) -> None:
        self._read_at = self.clock.monotonic() + RETRY_DELAY_SECONDS
        self._report_new_notices(say, [build_plan_notice(f"The board does not follow the plan for now: {why}")])

    async def _load_plans(self, base: str | None = None) -> _LoadedPlans:
        plans = separate_plans([self.checkout.read(path) for path in self.paths])
        copies = {
            plan.name: await self.checkout.take_plan_snapshot(path, plan.name)
            for path, plan in zip(self.paths, plans, strict=True)
        }
        for name, now in copies.items():
            before = self._followed[name].copy if name in self._followed else None
            if why := await self.checkout.explain_why_not_syncable(name, now, before):
                return _LoadedPlans(
                    plans, copies, build_plan_notice(f"The board does not follow {name} for now: {why}.")
                )
            if before and not (base and base == now.branch) and await self.checkout.has_switched_branch(now, before):
                if now.files == before.files:
                    copies[name] = before
                    continue
                text = (
                    f"The board follows {name} on the branch {before.branch}, which is not checked out. Switch back, "
                    f"or start again with `swoosh up --base {now.branch or 'BRANCH'}` to follow it there."
                )
                return _LoadedPlans(plans, copies, build_plan_notice(text, f"branch:{now.branch}"), only_adds=True)
        return _LoadedPlans(plans, copies)

    async def _load_stable_plans(self, base: str | None) -> _LoadedPlans:
        """Read the plans repeatedly until no file changes during the read.

        A file that is being saved may be half written.
        """
        for _ in range(_READ_TRIES_MAX):
            self._latest_stamp = self.checkout.fingerprint_plan_files(self.paths)
            reading = await self._load_plans(base)
            if self.checkout.fingerprint_plan_files(self.paths) == self._latest_stamp:
                return reading
            await self.clock.sleep(POLL_INTERVAL_SECONDS)
        raise PlanError("", None, "the plan keeps changing while it is read; start again when it is saved")

    async def _read_and_sync(self, board: Board, say: Callable[[str], None]) -> None:
        reading = await self._load_plans()
        if self.checkout.fingerprint_plan_files(self.paths) != self._latest_stamp:
            # The plan was written meanwhile, which the next poll notices.
            return
        if reading.wait:
            self._waiting = {}
            self._report_new_notices(say, [reading.wait])
        else:
            known = {(note.file, note.text) for plan in self._reading.plans for note in plan.notes}
            notes = [note for plan in reading.plans for note in plan.notes if (note.file, note.text) not in known]
            for note in notes[: summary.SHOWN_NOTES_MAX]:
                say(str(note))
            self._reading = reading
            await self._sync_board(board, say, tells_changes=True)

    async def _has_waiting_task_changed(self, board: Board) -> bool:
        tasks = (await board.read()).tasks if self._waiting else {}
        return any(
            (tasks[name].state, tasks[name].claims) != (old.state, old.claims) for name, old in self._waiting.items()
        )

    def _compute_sync_decision(self, board: Mapping[str, BoardTask]) -> PlanSyncDecision:
        copies = self._reading.copies
        known = [self._followed[name].versions for name in copies if name in self._followed]
        before = {item: version for versions in known for item, version in versions.items()} if known else None
        unconfirmed = [name for name, copy in copies.items() if "." in copy.files and not copy.is_committed]
        return decide_plan_sync(
            self._reading.plans, board, PlanSourceCheckout(self.checkout.place, before, unconfirmed)
        )

    async def _sync_board(self, board: Board, say: Callable[[str], None], *, tells_changes: bool) -> None:
        """Apply the plans to the board.

        Raise ``ValueError`` if the plans are not valid for the board, or if the cluster keeps refusing a step.
        """
        stopped = list[str]()
        failures = 0
        try:
            while True:
                tasks = (await board.read()).tasks
                sync = self._compute_sync_decision(tasks)
                if late := [
                    name
                    for name in sync.outdated
                    if name not in stopped and self._was_claimed_before_update(name, tasks[name])
                ]:
                    for name in late:
                        stopped.append(name)
                        await self._stop_outdated_task(board, name)
                elif (failure := await apply_sync_steps(board, sync.steps)) is None:
                    break
                elif (failures := failures + 1) == _SYNC_TRIES_MAX:
                    raise ValueError(explain_unaccepted_step(failure))
        finally:
            await self._reopen_stopped_tasks(board)
        self._waiting = {name: tasks[name] for name in sync.waiting}
        self._outdated = sync.outdated
        if tells_changes and (changes := summary.format_sync_changes(sync)):
            say(f"The board follows {', '.join(self.plan_names)}: {changes}.")
        self._report_new_notices(say, sync.notices, sync.remarks)
        self._store_item_versions(sync)

    @property
    def _stopped_tasks(self) -> frozenset[str]:
        return frozenset(name for each in self._followed.values() for name in each.stopped)

    async def _stop_outdated_task(self, board: Board, name: str) -> None:
        before = self._stopped_tasks
        self._store_stopped_tasks(before | {name})
        if isinstance(await board.stop(name, _OUTDATED_ATTEMPT_REASON), Refused):  # a person may have stopped it first
            self._store_stopped_tasks(before)

    async def _reopen_stopped_tasks(self, board: Board) -> None:
        for name in sorted(self._stopped_tasks):
            task = (await board.read()).tasks.get(name)
            if task and task.state == TaskState.STUCK and task.wait and task.wait.outcome == WaitCause.STOPPED:
                outcome = await board.reopen(name, _OUTDATED_ATTEMPT_REASON)
                if not isinstance(outcome, Accepted):
                    raise ValueError(explain_unaccepted_step(outcome))
            self._store_stopped_tasks(self._stopped_tasks - {name})

    def _was_claimed_before_update(self, name: str, task: BoardTask) -> bool:
        """Return whether an agent has claimed the reopened task ``name`` before the plan's pending change could be
        applied to that task.
        """
        old = self._waiting.get(name) if name in self._outdated else None
        return old is not None and task.state == TaskState.CLAIMED and task.claims > old.claims

    def _report_new_notices(
        self, say: Callable[[str], None], notices: Sequence[Problem], remarks: Iterable[str] = ()
    ) -> None:
        """Print those ``notices`` and ``remarks`` that the previous call did not print."""
        lines = [*map(format_plan_notice, notices), *remarks]
        for line in (line for line in lines if line not in self._said):
            say(line)
        self.notices = notices
        self._said = set(lines)

    def _store_item_versions(self, sync: PlanSyncDecision) -> None:
        followed = dict(self._followed)
        for plan in self._reading.plans:
            versions = {item.id: sync.versions[item.id] for item in plan.items if item.id in sync.versions}
            followed[plan.name] = _LastPlanSync(self._reading.copies[plan.name], versions)
        self._store_sync_state(followed)

    def _store_stopped_tasks(self, tasks: frozenset[str]) -> None:
        self._store_sync_state(
            {name: msgspec.structs.replace(each, stopped=tasks) for name, each in self._followed.items()}
        )

    def _store_sync_state(self, followed: dict[str, _LastPlanSync]) -> None:
        if followed != self._followed:
            self._followed = followed
            with suppress(OSError):
                self.checkout.store_sync_state(msgspec.json.encode(followed))
