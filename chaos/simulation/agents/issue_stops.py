"""Stops a brief from its issue for a while, and checks that its agents stop and that no run begins.

The real policy decides the steps. Each is sent by a new client that remembers nothing, as after a takeover. A closing
drops no task here, so the stop alone must keep the agents away.
"""

from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from chaos.simulation.agents.forge import BOT, MAINTAINER
from chaos.simulation.agents.world import World
from cluster.agents.forges.policy.items import (
    BOARD_BRIEF_LABEL,
    ForgeComment,
    ForgeConversation,
    ForgeEvent,
    ForgeEventKind,
    ForgeIssue,
)
from cluster.agents.issues.policy.facts import IssueFacts, ProjectFacts
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.stopping import decide_stop_steps
from cluster.agents.issues.proposer import propose_issue_step
from swoosh.client import Board, ClientError
from swoosh.state import ForgeKind

STOP_RULE = "a stopped issue costs nothing"
STOPPED_SECONDS = 100
_REACTION_SECONDS = 10.0
"""With the 20 seconds between two polls of the forge, agents stop within 30."""
_TROUBLED_REACTION_SECONDS = 70.0


class IssueStops:
    """Plays the collaborator who stops the brief, and the drivers that follow its issue."""

    def __init__(
        self, world: World, open_board: Callable[[], Board], report_violation: Callable[[str, str], None]
    ) -> None:
        self._world = world
        self._open_board = open_board
        self._report_violation = report_violation
        self.is_under_way = False
        self.counts: Counter[str] = Counter()

    async def stop_and_continue(self, brief: str, *, closes: bool, is_lossy: bool) -> None:
        """Close and reopen the issue of ``brief``, or comment `/swoosh stop` and `/swoosh retry`."""
        self.is_under_way = True
        issue = ForgeIssue(7, "", "Wishes", "", MAINTAINER, frozenset(), is_open=True, updated_ms=0)
        if closes:
            closing = ForgeEvent("event-1", ForgeEventKind.CLOSED, MAINTAINER, 1)
            stopping = ForgeConversation(events=(closing,))
            continuing = ForgeConversation((closing, ForgeEvent("event-2", ForgeEventKind.REOPENED, MAINTAINER, 2)))
        else:
            stop = ForgeComment("comment-1", MAINTAINER, 1, "/swoosh stop")
            stopping = ForgeConversation(comments=(stop,))
            continuing = ForgeConversation(comments=(stop, ForgeComment("comment-2", MAINTAINER, 2, "/swoosh retry")))
        facts = await self._take_steps_for_issue(brief, replace(issue, is_open=not closes), stopping)
        if not all(each.is_finished for each in facts.work.values()):
            await self._watch_runs(brief, is_lossy=is_lossy)
        await self._take_steps_for_issue(brief, issue, continuing)
        self.is_under_way = False

    async def _take_steps_for_issue(self, brief: str, issue: ForgeIssue, conversation: ForgeConversation) -> IssueFacts:
        view = IssueView(issue, conversation, BOARD_BRIEF_LABEL, BOT, frozenset({MAINTAINER}))
        while True:
            board = self._open_board()
            with suppress(ClientError):
                facts = IssueFacts(view, brief, await board.read(), ProjectFacts(board.project, may_judge=True))
                if (step := next(decide_stop_steps(facts), None)) is None:
                    return facts
                await propose_issue_step(board, ForgeKind.GITEA, facts, step)
            await self._world.context.clock.sleep(1.0)

    async def _watch_runs(self, brief: str, *, is_lossy: bool) -> None:
        world = self._world
        since = world.now
        if world.board.council:
            self.counts[f"issue stopped in {world.board.council.phase}"] += 1
        for _ in range(STOPPED_SECONDS):
            await world.context.clock.sleep(1.0)
            is_calm = not (is_lossy or world.faults_end_at)
            is_overdue = world.measure_fault_free_seconds(since) > (
                _REACTION_SECONDS if is_calm else _TROUBLED_REACTION_SECONDS
            )
            for run in world.runs:
                if brief not in (run.task, world.board.tasks[run.task].part_of):
                    continue
                if is_calm and run.began > since:
                    self._report_violation(STOP_RULE, f"{run.agent} has begun a run for {run.task} after the stop")
                if is_overdue and run.is_running and not run.was_stopped:
                    self._report_violation(
                        STOP_RULE, f"{run.agent} runs for {run.task} {world.now - since:.0f} s after the stop"
                    )
