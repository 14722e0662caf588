"""Keeps the board in sync with the plans that `swoosh up --tasks` names. ``policy/plans/sync.py`` decides what changes.

It looks at the files' sizes and times every second, and reads them once they have stayed the same for that long. After
the start, nothing that goes wrong here ends the run: the user is told once, and it is tried again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from cluster.agents.interfaces import RepositoryError
from cluster.agents.local.plan_checkout import Copy, PlanFiles
from cluster.agents.plans.applying import add_items, take
from cluster.agents.policy.notices import Notice
from cluster.agents.policy.plans import summary
from cluster.agents.policy.plans.model import Plan, PlanError
from cluster.agents.policy.plans.sync import Checkout, Sync, follow, notice_line, only_add, plan_notice
from cluster.agents.policy.plans.validation import validate
from cluster.agents.policy.refusals import is_chart_too_old, why_not
from cluster.runtime.clock import Clock, within
from cluster.runtime.together import until_one_ends
from swoosh.client import Accepted, Board, ClientError, Refused
from swoosh.errors import UNREADABLE
from swoosh.state import BoardTask, TaskState, WaitCause

LOOK_SECONDS = 1.0
RETRY_SECONDS = 15.0
"""How soon a plan that was refused is tried again although it is the same. The cause may have been on the board."""
_READS = 10
_TRIES = 5
"""How often a sync begins anew after a refusal. An agent may have claimed a task since the board was read."""
_OUTDATED = "the plan has changed this task, and the attempt had begun with its old version"


class _Followed(msgspec.Struct, frozen=True):
    """What is stored about a plan's last sync. ``versions`` is its part of ``Checkout.before``.

    ``stopped`` are the tasks that a sync has stopped in order to change them, and must open again even after a crash.
    """

    copy: Copy
    versions: dict[str, tuple[str, ...]]
    stopped: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class _Reading:
    """All plans at one moment. They may depend on each other, so none is followed if there is a reason to ``wait``.

    ``only_adds`` says that the reason is another branch. The start then still adds that branch's new items.
    """

    plans: Sequence[Plan]
    copies: Mapping[str, Copy]
    wait: Notice | None = None
    only_adds: bool = False


@dataclass(slots=True)
class PlanSync:
    """The plans of one run. ``notices`` says where the board does not follow them now."""

    checkout: PlanFiles
    paths: Sequence[Path]
    clock: Clock
    notices: Sequence[Notice] = ()
    _followed: dict[str, _Followed] = field(default_factory=dict)
    _latest_stamp: object = None
    _read_at: float | None = None
    """When to read the files again, by the monotonic clock. None while the last reading holds."""
    _reading: _Reading = _Reading((), {})
    _said: set[str] = field(default_factory=set)
    _waiting: dict[str, BoardTask] = field(default_factory=dict)
    """The tasks whose change waits, as they were at the last sync."""
    _outdated: Sequence[str] = ()
    _is_chart_too_old: bool = False

    @classmethod
    async def read(cls, checkout: PlanFiles, paths: Sequence[Path], base: str | None, clock: Clock) -> PlanSync:
        """Read the plans, and check them as far as that needs no board. It writes nothing.

        If the user has named the branch that is checked out as ``base``, the plans are followed there from now on.

        Raises:
            PlanError: a plan is not valid, or keeps changing.
        """
        sync = cls(checkout, list(dict.fromkeys(path.absolute() for path in paths)), clock)
        with suppress(OSError, *UNREADABLE):  # without it, only a little caution is lost
            sync._followed = msgspec.json.decode(checkout.load(), type=dict[str, _Followed])
        sync._reading = await sync._read_at_rest(base)
        plans = sync._reading.plans
        may_be_on_board = {name for plan in plans for item in plan.items for name in (item.id, *item.after)}
        validate(plans, may_be_on_board if checkout.has_board else ())
        for plan in () if checkout.has_board else plans:
            if not any(item.is_open for item in plan.items):
                raise PlanError(
                    "", None, f"{plan.name} has no open item: write a line like `- [ ] Do this` for each task"
                )
        return sync

    @property
    def names(self) -> tuple[str, ...]:
        """The paths of the plans from the top of the repository."""
        return tuple(self._reading.copies)

    def how_read(self, *, all_notes: bool = False) -> list[str]:
        """What the user is told about the reading."""
        return [line for plan in self._reading.plans for line in summary.how_read(plan, all_notes=all_notes)]

    def preview(self, board: Mapping[str, BoardTask]) -> list[str]:
        """The tasks of the plans, and what ``start`` would do to this board.

        Raises:
            PlanError: the plans are not valid for it.
        """
        reading = self._reading
        sync = only_add(reading.plans, board) if reading.wait else self._decide(board)
        outcome = summary.preview(sync, board) if reading.only_adds or not reading.wait else ()
        return [*summary.outline(sync.items), *outcome, *([reading.wait.text] if reading.wait else ())]

    async def start(self, board: Board, say: Callable[[str], None], *, can_wait: bool = True) -> None:
        """The first sync. A run that ends by itself cannot wait for new items: it would report that all is finished.

        Raises:
            ValueError: the plans are not valid for the board, their new items must wait but cannot, or the cluster has
                refused a step.
        """
        reading = self._reading
        if reading.wait:
            remarks = (await add_items(board, reading.plans)).remarks if reading.only_adds else []
            if not can_wait and only_add(reading.plans, (await board.read()).tasks).steps:
                raise ValueError(f"{reading.wait.text} Start again when that is settled, or leave out --until-done.")
            self._tell(say, [reading.wait], remarks)
        elif reading.plans:
            await self._sync(board, say, tells_changes=bool((await board.read()).tasks))

    async def run(self, board: Board, say: Callable[[str], None], explain: Callable[[Exception], str]) -> None:
        """Follow the plans until this is cancelled. ``explain`` puts an unexpected error into words."""
        changed = asyncio.Event()

        async def listen() -> None:
            while True:
                with suppress(ClientError):
                    async for _ in board.changes("TASK_RENEWED", "CHECK_STARTED", "CHECK_FINISHED"):
                        if self._waiting:
                            changed.set()
                await self.clock.sleep(LOOK_SECONDS)

        async def keep_looking() -> None:
            while True:
                with suppress(TimeoutError):
                    await within(self.clock, LOOK_SECONDS, changed.wait())
                changed.clear()
                try:
                    await self.look(board, say)
                except Exception as error:  # the agents matter more
                    self._give_up_for_now(say, explain(error))

        if self.paths and not self._is_chart_too_old:
            await until_one_ends(listen(), keep_looking())
        await asyncio.Event().wait()

    async def look(self, board: Board, say: Callable[[str], None]) -> None:
        """Sync if the files have changed and come to rest, or if a task whose change waits has another state."""
        now, stamp = self.clock.monotonic(), self.checkout.stamp(self.paths)
        if stamp != self._latest_stamp:
            self._latest_stamp, self._read_at = stamp, now + LOOK_SECONDS
        try:
            if self._read_at is None:
                if await self._has_waiting_task_changed(board):
                    await self._sync(board, say, tells_changes=True)
            elif now >= self._read_at:
                self._read_at = None
                await self._read_and_sync(board, say)
        except ClientError:  # those who need the cluster more say that it is away
            self._read_at = now + LOOK_SECONDS
        except (ValueError, OSError, RepositoryError) as error:
            self._give_up_for_now(say, str(error))

    def _give_up_for_now(self, say: Callable[[str], None], why: str) -> None:
        self._read_at = self.clock.monotonic() + RETRY_SECONDS
        self._tell(say, [plan_notice(f"The board does not follow the plan for now: {why}")])

    async def _read(self, base: str | None = None) -> _Reading:
        plans = [self.checkout.read(path) for path in self.paths]
        copies = {
            plan.name: await self.checkout.copy_of(path, plan.name)
            for path, plan in zip(self.paths, plans, strict=True)
        }
        for name, now in copies.items():
            before = self._followed[name].copy if name in self._followed else None
            if why := await self.checkout.why_unsettled(name, now, before):
                return _Reading(plans, copies, plan_notice(f"The board does not follow {name} for now: {why}."))
            if before and not (base and base == now.branch) and await self.checkout.is_on_other_branch(now, before):
                if now.files == before.files:
                    copies[name] = before
                    continue
                text = (
                    f"The board follows {name} on the branch {before.branch}, which is not checked out. Switch back, "
                    f"or start again with `swoosh up --base {now.branch or 'BRANCH'}` to follow it there."
                )
                return _Reading(plans, copies, plan_notice(text, f"branch:{now.branch}"), only_adds=True)
        return _Reading(plans, copies)

    async def _read_at_rest(self, base: str | None) -> _Reading:
        """Read until no file has changed meanwhile. One that is being saved may be half written."""
        for _ in range(_READS):
            self._latest_stamp = self.checkout.stamp(self.paths)
            reading = await self._read(base)
            if self.checkout.stamp(self.paths) == self._latest_stamp:
                return reading
            await self.clock.sleep(LOOK_SECONDS)
        raise PlanError("", None, "the plan keeps changing while it is read; start again when it is saved")

    async def _read_and_sync(self, board: Board, say: Callable[[str], None]) -> None:
        reading = await self._read()
        if self.checkout.stamp(self.paths) != self._latest_stamp:  # it was written meanwhile, as the next look finds
            return
        if reading.wait:
            self._waiting = {}
            self._tell(say, [reading.wait])
        else:
            known = {(note.file, note.text) for plan in self._reading.plans for note in plan.notes}
            notes = [note for plan in reading.plans for note in plan.notes if (note.file, note.text) not in known]
            for note in notes[: summary.NOTES_SHOWN]:
                say(str(note))
            self._reading = reading
            await self._sync(board, say, tells_changes=True)

    async def _has_waiting_task_changed(self, board: Board) -> bool:
        tasks = (await board.read()).tasks if self._waiting else {}
        return any(
            (tasks[name].state, tasks[name].claims) != (old.state, old.claims) for name, old in self._waiting.items()
        )

    def _decide(self, board: Mapping[str, BoardTask]) -> Sync:
        copies = self._reading.copies
        known = [self._followed[name].versions for name in copies if name in self._followed]
        before = {item: version for versions in known for item, version in versions.items()} if known else None
        unconfirmed = [name for name, copy in copies.items() if "." in copy.files and not copy.is_committed]
        return follow(self._reading.plans, board, Checkout(self.checkout.place, before, unconfirmed))

    async def _sync(self, board: Board, say: Callable[[str], None], *, tells_changes: bool) -> None:
        """Raises a ValueError if the plans are not valid for the board, or the cluster keeps refusing a step."""
        stopped, failures = list[str](), 0
        try:
            while True:
                tasks = (await board.read()).tasks
                sync = self._decide(tasks)
                if late := [name for name in sync.outdated if name not in stopped and self._is_late(name, tasks[name])]:
                    for name in late:
                        stopped.append(name)
                        await self._stop(board, name)
                elif (failure := await take(board, sync.steps)) is None:
                    break
                elif is_chart_too_old(failure):
                    await self._add_once(board, say)
                    return
                elif (failures := failures + 1) == _TRIES:
                    raise ValueError(why_not(failure))
        finally:
            await self._reopen_stopped(board)
        self._waiting, self._outdated = {name: tasks[name] for name in sync.waiting}, sync.outdated
        if tells_changes and (changes := summary.changes_text(sync)):
            say(f"The board follows {', '.join(self.names)}: {changes}.")
        self._tell(say, sync.notices, sync.remarks)
        self._store_versions(sync)

    @property
    def _stopped(self) -> frozenset[str]:
        return frozenset(name for each in self._followed.values() for name in each.stopped)

    async def _stop(self, board: Board, name: str) -> None:
        before = self._stopped
        self._store_stopped(before | {name})
        if isinstance(await board.stop(name, _OUTDATED), Refused):  # a person may have stopped it first
            self._store_stopped(before)

    async def _reopen_stopped(self, board: Board) -> None:
        for name in sorted(self._stopped):
            task = (await board.read()).tasks.get(name)
            if task and task.state == TaskState.STUCK and task.wait and task.wait.outcome == WaitCause.STOPPED:
                outcome = await board.reopen(name, _OUTDATED)
                if not isinstance(outcome, Accepted):
                    raise ValueError(why_not(outcome))
            self._store_stopped(self._stopped - {name})

    def _is_late(self, name: str, task: BoardTask) -> bool:
        """Whether a task was open again, and an agent has claimed it before its change could be applied."""
        old = self._waiting.get(name) if name in self._outdated else None
        return old is not None and task.state == TaskState.CLAIMED and task.claims > old.claims

    async def _add_once(self, board: Board, say: Callable[[str], None]) -> None:
        self._is_chart_too_old = True
        sync = await add_items(board, self._reading.plans)
        too_old = (
            "The plan's new items are added, but the board does not follow its changes: this cluster's statechart is "
            "too old for that. An admin changes that by upgrading all nodes and then running `swoosh upgrade activate`."
        )
        self._tell(say, [], [*sync.remarks, too_old])

    def _tell(self, say: Callable[[str], None], notices: Sequence[Notice], remarks: Iterable[str] = ()) -> None:
        """Say what was not said the last time."""
        lines = [*map(notice_line, notices), *remarks]
        for line in (line for line in lines if line not in self._said):
            say(line)
        self.notices, self._said = notices, set(lines)

    def _store_versions(self, sync: Sync) -> None:
        followed = dict(self._followed)
        for plan in self._reading.plans:
            versions = {item.id: sync.versions[item.id] for item in plan.items if item.id in sync.versions}
            followed[plan.name] = _Followed(self._reading.copies[plan.name], versions)
        self._store(followed)

    def _store_stopped(self, tasks: frozenset[str]) -> None:
        self._store({name: msgspec.structs.replace(each, stopped=tasks) for name, each in self._followed.items()})

    def _store(self, followed: dict[str, _Followed]) -> None:
        if followed != self._followed:
            self._followed = followed
            with suppress(OSError):
                self.checkout.store(msgspec.json.encode(followed))
