"""Simulates the user's plan file, and runs the real plan sync in a process that follows that file."""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple, NoReturn

from chaos.simulation.agents.processes import Process, Terminal
from chaos.simulation.agents.world import PROJECT, TaskProfile, TaskTrait, World
from cluster.agents.local.plan_checkout import PlanSnapshot
from cluster.agents.local.plan_sync import PlanSync
from cluster.agents.plans.reading import parse_plan
from cluster.agents.policy.plans.model import Plan
from swoosh.client import Board, ClientError

NAME = "PLAN.md"
GIT_SECONDS = 0.05
_CUT_CHARS = 6
"""A half-saved file lacks this many characters at the end of its last item."""


class Item(NamedTuple):
    """Represents an item of the plan. Each rewording gives it a higher ``version``."""

    version: int = 1
    is_open: bool = True
    after: tuple[str, ...] = ()

    @property
    def text(self) -> str:
        """Return the text of the item."""
        return f"Version {self.version} is wanted."


class PlanFile:
    """Holds the plan file and its saved versions. It outlives the processes that read it."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.items: dict[str, Item] = {}
        self.saves: list[dict[str, Item]] = []
        """Holds each version of the plan that the user has saved."""
        self.writes = 0
        self.rebase_until = 0.0
        """Until this time a rebase is running, and the file is that of an old commit."""
        self.is_saved_while_read = False
        """If this is true, the next read happens while an editor is saving the file."""
        self.stored: bytes | None = None

    @property
    def is_rebasing(self) -> bool:
        """Return whether a rebase is running."""
        return self._world.now < self.rebase_until

    @property
    def text(self) -> str:
        """Return the content of the file."""
        items = dict.fromkeys(self.items, Item(version=0)) if self.is_rebasing else self.items
        return "- [x] Begin {#begin}\n" + "".join(_format_item(name, item) for name, item in items.items())

    def add_items(self, count: int) -> None:
        """Add items at the end. Some of them depend on the previous item."""
        for _ in range(count):
            name = f"item-{len(self._world.task_profiles)}"
            self._world.task_profiles[name] = TaskProfile(TaskTrait.PLAIN)
            self.items[name] = Item(
                after=self._take_last(self.items) if self._world.context.rng.draw_fraction(name) < 0.4 else ()
            )
        self._record_save()

    def edit_item(self, how: str, name: str) -> None:
        """Change an item."""
        item = self.items[name]
        names = list(self.items)
        match how:
            case "reword":
                self.items[name] = item._replace(version=item.version + 1)
            case "tick":
                self.items[name] = item._replace(is_open=not item.is_open)
            case "depend":
                self.items[name] = item._replace(
                    after=() if item.after else self._take_last(names[: names.index(name)])
                )
            case "remove":
                del self.items[name]
                self.items |= {
                    other: each._replace(after=()) for other, each in self.items.items() if name in each.after
                }
            case _:
                raise ValueError(f"a plan has no edit {how}")
        self._record_save()

    @staticmethod
    def _take_last(names: Iterable[str]) -> tuple[str, ...]:
        return tuple(names)[-1:]

    def _record_save(self) -> None:
        self.writes += 1
        self.saves.append(dict(self.items))


def _format_item(name: str, item: Item) -> str:
    after = "".join(f" after={each}" for each in item.after)
    return f"- [{' ' if item.is_open else 'x'}] Do {name} {{#{name}{after}}}\n  {item.text}\n"


@dataclass
class FakePlanFiles:
    """Implements ``PlanFiles`` for a plan that is committed on one branch. ``pause`` simulates a call to git."""

    file: PlanFile
    pause: Callable[[], Awaitable[None]]
    has_board: bool = True
    place: str = ""

    def load_sync_state(self) -> bytes:
        if self.file.stored is None:
            raise FileNotFoundError
        return self.file.stored

    def store_sync_state(self, data: bytes) -> None:
        self.file.stored = data

    def read(self, path: Path) -> Plan:
        file = self.file
        if file.is_saved_while_read and file.items:
            file.is_saved_while_read = False
            file.writes += 1
            return parse_plan(file.text[:-_CUT_CHARS], NAME)
        return parse_plan(file.text, NAME)

    def fingerprint_plan_files(self, plans: Iterable[Path]) -> object:
        return self.file.writes, self.file.rebase_until, self.file.is_rebasing

    async def take_plan_snapshot(self, path: Path, name: str) -> PlanSnapshot:
        content = self.file.text.encode()
        await self.pause()
        return PlanSnapshot({".": content}, "main", is_committed=True)

    async def has_switched_branch(self, now: PlanSnapshot, before: PlanSnapshot) -> bool:
        return False

    async def explain_why_not_syncable(self, name: str, now: PlanSnapshot, before: PlanSnapshot | None) -> str | None:
        return "a rebase is in progress" if self.file.is_rebasing else None


@dataclass(eq=False)
class SyncTerminal(Terminal):
    """Simulates the terminal in which a user runs `swoosh up --tasks`."""

    file: PlanFile

    def _create_process(self) -> SyncProcess:
        return SyncProcess(self)


class SyncProcess(Process):
    """Runs the plan sync."""

    terminal: SyncTerminal

    async def _run_main(self) -> None:
        board = Board(self._create_client(self.terminal.name), PROJECT)
        say = partial(self._world.log_event, self.terminal.name)
        files = FakePlanFiles(self.terminal.file, partial(self._simulate_call, GIT_SECONDS))
        with suppress(ClientError, ValueError):  # the start has failed, and the user starts again
            sync = await PlanSync.read(files, [Path(NAME)], None, self.clock)
            await sync.start(board, say)
            await sync.run(board, say, _fail_on_unexpected_error)

    def _release_resources(self) -> None:
        """Do nothing, since this process holds no lock."""


def _fail_on_unexpected_error(error: Exception) -> NoReturn:
    raise AssertionError("plan sync has raised an error that it does not know") from error
