"""Prints the progress of `swoosh up` as plain lines.

On a terminal, it also draws a live summary of agents and tasks below those lines.
"""

import sys
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from rich.console import Console, Group
from rich.live import Live
from rich.rule import Rule
from rich.text import Text

from cluster.agents.policy.plans.goals import map_goals_to_added_tasks
from cluster.agents.policy.reports.report import (
    RunRecord,
    build_needs_you_entries,
    count_tasks_by_state,
    format_task_counts_by_state,
    list_council_approved_tasks,
    list_tasks_needing_no_change,
)
from cluster.agents.policy.status.task_wording import describe_todays_usage
from cluster.agents.policy.views.council import summarize_council
from cluster.agents.policy.views.needs import BoardNeedsCollector
from cluster.agents.workers.status import AgentActivity, AgentStatus
from cluster.cli.common.messages import to_plain_text
from cluster.common.text import to_one_line
from cluster.runtime.clock import SystemClock
from swoosh.hlc import duration_text
from swoosh.text import replace_unprintable

MAX_NEEDS_SHOWN = 3
_ACTIVITY_COLORS = {
    AgentActivity.WORKING: "green",
    AgentActivity.REVIEWING: "cyan",
    AgentActivity.WAITING: "yellow",
    AgentActivity.PAUSED: "yellow",
}


class TerminalDisplay:
    """Implements ``cluster.agents.local.monitor.RunDisplay``. If the summary cannot be drawn, only lines are printed.

    Args:
        live: Draws the summary, provided that standard error is a terminal.
        leave: Detaches from the terminal, for ``--detach``.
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
                self._live.console.print(to_plain_text(text))
            elif not self.has_left:
                print(replace_unprintable(text), file=sys.stderr, flush=True)

    def show(self, record: RunRecord, agents: Sequence[AgentStatus], now: float) -> None:
        if self._live is None:
            return
        try:
            now_ms = SystemClock().wall_us() // 1000
            self._live.update(render_live_summary(record, agents, now, self._live.console.height, now_ms))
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
        """Remove the live summary from the terminal."""
        live = self._live
        self._live = None
        if live:
            with suppress(Exception):
                live.stop()


def render_live_summary(
    record: RunRecord, agents: Sequence[AgentStatus], now: float, height: int, now_ms: int
) -> Group:
    """Render the live summary of `swoosh up` in about half of the terminal's ``height``.

    It shows the agents' activities, the task counts, today's usage, and the items that need the user. ``now`` is the
    time on the monotonic clock in seconds, and ``now_ms`` is the Unix time in milliseconds.
    """
    busy_first = sorted(agents, key=lambda each: each.activity not in _ACTIVITY_COLORS)
    shown = {each.agent for each in busy_first[: max(2, height // 2 - MAX_NEEDS_SHOWN)]}
    rows = [_build_agent_cells(each, now) for each in agents if each.agent in shown]
    widths = [max(row[column].cell_len for row in rows) for column in range(4)] if rows else []
    lines = []
    for row in rows:
        for cell, width in zip(row, widths, strict=False):
            cell.align("left", width)
        lines.append(Text("  ").join(row))
    if others := Counter(each.activity for each in busy_first if each.agent not in shown):
        doing = ", ".join(f"{count} {activity}" for activity, count in others.items())
        lines.append(Text(f"and {others.total()} more agents: {doing}", "dim"))
    counts = format_task_counts_by_state(
        count_tasks_by_state(record.tasks),
        len(map_goals_to_added_tasks(record.board)),
        len(list_tasks_needing_no_change(record.board)),
        len(list_council_approved_tasks(record.board)),
    )
    if record.council:
        lines.append(Text(summarize_council(record.council), "bold"))
    lines.append(Text(f"Tasks: {counts}", "bold"))
    if today := describe_todays_usage(record.board, record.usage, now_ms):
        lines.append(Text(f"Today: {today}"))
    if not record.rules.check:
        lines.append(Text("Work is merged without a check.", "yellow"))
    source = record.build_view_source(now_ms)
    needs = BoardNeedsCollector(source)
    first = needs.list_most_urgent_needs(MAX_NEEDS_SHOWN)
    lines += [Text(f"Needs you: {next(build_needs_you_entries([need], source))}", "yellow") for need in first]
    if first:
        more = f"{len(needs) - len(first)} more, and " if len(needs) > len(first) else ""
        lines.append(Text(f"`swoosh report` shows {more}what to type.", "dim"))
    for line in lines:
        line.no_wrap = True
        line.overflow = "ellipsis"
    return Group(Rule(style="dim"), *lines)


def _build_agent_cells(status: AgentStatus, now: float) -> list[Text]:
    took = duration_text(max(1_000, int((now - status.since) * 1000)))
    return [
        Text(to_one_line(status.agent)),
        Text(status.activity.value, _ACTIVITY_COLORS.get(status.activity, "dim")),
        Text(took),
        Text(to_one_line(status.task or "")[:30], "bold"),
        Text(to_one_line(status.detail)),
    ]
