"""Prints a run of `swoosh up`: plain lines, and on a terminal a live summary of agents and tasks below them."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from rich.console import Console, Group
from rich.live import Live
from rich.rule import Rule
from rich.text import Text

from cluster.agents.policy.plans.goals import planned_goals
from cluster.agents.policy.reports.report import RunRecord, counts_of, counts_text, need_entries, unchanged_tasks
from cluster.agents.policy.status.task_wording import today_text
from cluster.agents.policy.text import one_line
from cluster.agents.policy.views.needs import Needs
from cluster.agents.runner.status import Activity, AgentStatus
from cluster.cli.messages import plain
from cluster.runtime.clock import SystemClock
from swoosh.hlc import duration_text
from swoosh.text import legible

NEEDS_SHOWN = 3
_COLORS = {Activity.WORKING: "green", Activity.REVIEWING: "cyan", Activity.WAITING: "yellow", Activity.PAUSED: "yellow"}


class Terminal:
    """Implements ``cluster.agents.local.monitor.Display``. If the summary cannot be drawn, only lines are printed.

    Args:
        live: draw the summary, provided that standard error is a terminal.
        leave: gives the terminal back, for ``--detach``.
    """

    def __init__(self, *, live: bool, leave: Callable[[Path], None] | None = None) -> None:
        console = Console(stderr=True, highlight=False)
        can_draw = live and sys.stderr.isatty() and console.is_interactive
        self._live = Live(console=console, auto_refresh=False, transient=True) if can_draw else None
        self._leave = leave
        self.has_left = False

    def say(self, text: str) -> None:
        with suppress(OSError):  # the terminal was closed, or the reader of a pipe has ended
            if self._live and self._live.is_started:
                self._live.console.print(plain(text))
            elif not self.has_left:
                print(legible(text), file=sys.stderr, flush=True)

    def show(self, record: RunRecord, agents: Sequence[AgentStatus], now: float) -> None:
        if self._live is None:
            return
        try:
            now_ms = SystemClock().wall_us() // 1000
            self._live.update(summary(record, agents, now, self._live.console.height, now_ms))
            self._live.start()
            self._live.refresh()
        except Exception as error:  # the agents matter more than the picture of them
            self.close()
            self.say(f"The live summary is switched off, because it failed: {error!r}")

    def started(self, log: Path) -> None:
        if self._leave:
            self._leave(log)
            self.has_left = True

    def close(self) -> None:
        """Remove the summary."""
        live, self._live = self._live, None
        if live:
            with suppress(Exception):
                live.stop()


def summary(record: RunRecord, agents: Sequence[AgentStatus], now: float, height: int, now_ms: int) -> Group:
    """Who does what, the numbers of tasks, today's usage, and what needs the user. It takes about half of the height.

    ``now`` is a reading of the monotonic clock, and ``now_ms`` of the wall clock.
    """
    busy_first = sorted(agents, key=lambda each: each.activity not in _COLORS)
    shown = {each.agent for each in busy_first[: max(2, height // 2 - NEEDS_SHOWN)]}
    rows = [_cells(each, now) for each in agents if each.agent in shown]
    widths = [max(row[column].cell_len for row in rows) for column in range(4)] if rows else []
    lines = []
    for row in rows:
        for cell, width in zip(row, widths, strict=False):
            cell.align("left", width)
        lines.append(Text("  ").join(row))
    if others := Counter(each.activity for each in busy_first if each.agent not in shown):
        doing = ", ".join(f"{count} {activity}" for activity, count in others.items())
        lines.append(Text(f"and {others.total()} more agents: {doing}", "dim"))
    counts = counts_text(counts_of(record.tasks), len(planned_goals(record.board)), len(unchanged_tasks(record.board)))
    lines.append(Text(f"Tasks: {counts}", "bold"))
    if today := today_text(record.board, record.usage, now_ms):
        lines.append(Text(f"Today: {today}"))
    if not record.rules.check:
        lines.append(Text("Work is merged without a check.", "yellow"))
    source = record.source(now_ms)
    needs = Needs(source)
    first = needs.first(NEEDS_SHOWN)
    lines += [Text(f"Needs you: {next(need_entries([need], source))}", "yellow") for need in first]
    if first:
        more = f"{len(needs) - len(first)} more, and " if len(needs) > len(first) else ""
        lines.append(Text(f"`swoosh report` shows {more}what to type.", "dim"))
    for line in lines:
        line.no_wrap, line.overflow = True, "ellipsis"
    return Group(Rule(style="dim"), *lines)


def _cells(status: AgentStatus, now: float) -> list[Text]:
    took = duration_text(max(1_000, int((now - status.since) * 1000)))
    return [
        Text(one_line(status.agent)),
        Text(status.activity.value, _COLORS.get(status.activity, "dim")),
        Text(took),
        Text(one_line(status.task or "")[:30], "bold"),
        Text(one_line(status.detail)),
    ]
