"""Watches a node, and records its problems and the changes of its cluster in the history of events."""

import math
from collections.abc import Callable, Iterable, Iterator

from cluster.events.event import Event, EventKind, Operation
from cluster.events.history import EventHistory
from cluster.events.problems import LASTING_SECONDS, NodeProblem, NodeProblemCode, ProblemTracker
from cluster.node.process_watch import ProcessWatch
from cluster.raft.driver import Raft, Role
from cluster.runtime.clock import read_uptime_seconds
from cluster.runtime.system_errors import name_system_error
from swoosh.machine import Applied, Machine

COMMIT_STALLED_SECONDS = 3.0
STARTING_SECONDS = 5.0
CLOCK_STEP_MS_MIN = 10
"""The time of the history is corrected only once it differs by this much from that of the majority."""
CALM_SEARCH_SECONDS = 0.9
"""While there is no problem, the search for problems skips every second check."""


class EventRecorder:
    """Call `check` regularly, and `on_applied` for each log entry."""

    def __init__(
        self,
        history: EventHistory,
        raft: Raft,
        machine: Machine,
        process: ProcessWatch,
        list_problems: Callable[[], Iterable[NodeProblem]],
    ) -> None:
        self._process = process
        self.file_shortage: str | None = None
        """Describes why the process could open no more files at the last check, if it could not."""
        self._waiting_commit: tuple[int, float] | None = None
        """The commit index behind which entries wait on this leader, and since when."""
        self._history = history
        self._raft = raft
        self._machine = machine
        self._list_problems = list_problems
        self._problems = ProblemTracker(history)
        self._cluster = machine.registry.cluster
        self._started_at = read_uptime_seconds(history.clock)
        self._has_compared_clocks = False
        self._due_at: float | None = None
        self._searched_at = -math.inf
        self.has_problems = False
        """Says whether the last search has found any problem."""

    def check(self, next_in_seconds: float) -> None:
        """Record what has changed. A call that comes much later than announced shows that the process was frozen."""
        now = read_uptime_seconds(self._history.clock)
        is_search_due = self.has_problems or now - self._searched_at >= CALM_SEARCH_SECONDS
        if is_search_due or not self._has_compared_clocks:
            self._follow_clock_of_majority(now)
        if self._due_at is not None and now - self._due_at >= LASTING_SECONDS:
            self._record_freeze(now - self._due_at)
            self._record_stall_before_freeze(now)
        self._due_at = now + next_in_seconds
        if is_search_due:
            self._search_for_problems(now)
        self._history.flush()

    def _record_freeze(self, seconds: float) -> None:
        text = str(self._process.explain_freeze(seconds))
        frozen = NodeProblem(NodeProblemCode.FROZEN, self._history.node, text, age_seconds=seconds)
        self._problems.record_past_problem(frozen)
        self._problems.note_freeze()

    def _record_stall_before_freeze(self, now: float) -> None:
        """A disk that hangs first holds up the entries, and only then the process. The outage begins with the first."""
        if self._waiting_commit is not None and self._waiting_commit[1] < self._searched_at:
            self._problems.record_past_problem(self._describe_stalled_commit(now - self._waiting_commit[1]))
        self._waiting_commit = None

    def _search_for_problems(self, now: float) -> None:
        self._searched_at = now
        self._check_open_files()
        problems = [*self._list_problems(), *self._find_stalled_commit(now)]
        self.has_problems = bool(problems)
        # A node that keeps restarting needs no event of its own, since each of its stops is one.
        recorded = (each for each in problems if each.code is not NodeProblemCode.RESTARTING)
        self._problems.observe(recorded, is_leader=self._raft.role is Role.LEADER)

    def _check_open_files(self) -> None:
        error = self._process.find_file_shortage()
        self.file_shortage = None
        if error is not None and error.errno is not None:
            advice = "raise its limit (ulimit -n, LimitNOFILE)"
            self.file_shortage = (
                f"its process can open no more files or connections: {name_system_error(error.errno)}; {advice}"
            )

    def _find_stalled_commit(self, now: float) -> Iterator[NodeProblem]:
        """Yield a problem if this leader's entries are not committed, whatever the cause."""
        raft = self._raft
        if raft.role is not Role.LEADER or not raft.has_uncommitted_entries:
            self._waiting_commit = None
            return
        if self._waiting_commit is None or self._waiting_commit[0] != raft.commit_index:
            self._waiting_commit = (raft.commit_index, now)
        seconds = now - self._waiting_commit[1]
        if seconds >= COMMIT_STALLED_SECONDS:
            yield self._describe_stalled_commit(seconds)

    def _describe_stalled_commit(self, seconds: float) -> NodeProblem:
        text = "could not get its entries stored by a majority"
        return NodeProblem(NodeProblemCode.COMMIT_STALLED, self._history.node, text, age_seconds=seconds)

    def _follow_clock_of_majority(self, now: float) -> None:
        """While the log shows that all clocks have jumped, the history goes on with the time from before the jump."""
        error_us = self._raft.own_clock_error_us
        is_first_comparison = not self._has_compared_clocks
        if error_us is None and not is_first_comparison:
            return
        self._has_compared_clocks = error_us is not None
        step_ms = (self._history.clock.wall_us() - (error_us or 0)) // 1000 - self._history.now_ms
        if abs(step_ms) < CLOCK_STEP_MS_MIN or (not is_first_comparison and self._raft.do_clocks_block_writes):
            return
        # With the clock of only one peer, the first comparison cannot tell that this clock is the wrong one.
        if is_first_comparison or (error_us and now - self._started_at < STARTING_SECONDS):
            self._history.correct_time_of_run(step_ms)
        else:
            self._history.follow_clocks(step_ms)

    def on_applied(self, applied: Applied) -> None:
        """Record an activation or a change of members. Any other step costs one comparison."""
        current = self._machine.registry.cluster
        if current is self._cluster:
            return
        previous = self._cluster
        self._cluster = current
        if current.chart.chart_hash != previous.chart.chart_hash:
            self._record_once(applied, Operation.ACTIVATION, f"activated statechart {current.chart.version}")
        before = previous.members
        after = current.members
        if after.config_epoch != before.config_epoch:
            self._record_once(applied, Operation.MEMBERS, f"changed its members to {', '.join(sorted(after.nodes))}")
        elif after.change and not before.change:
            self._record_once(applied, Operation.MEMBERS, "began a change of members")
        elif before.change and not after.change and not before.change.sealed_at:
            self._record_once(applied, Operation.MEMBERS, "cancelled a change of members")
        else:
            for name, member in sorted(after.nodes.items()):
                if member.incarnation != before.nodes[name].incarnation:
                    self._record_once(applied, Operation.MEMBERS, f"accepted a new store of {name}")

    def _record_once(self, applied: Applied, operation: Operation, text: str) -> None:
        """Use the entry's own time, which is the same on all nodes, and also if a restart applies the entry again."""
        event = Event(
            kind=EventKind.OPERATION,
            code=operation,
            node=None,
            text=text,
            at_ms=applied.position.stamp_us // 1000,
            seen_by=(self._history.node,),
        )
        if event not in self._history.list_events(EventKind.OPERATION):
            self._history.add(event)
