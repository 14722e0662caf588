"""Implements `swoosh dev --demo`: it runs the sample once, kills the leader on the way, and ends with a verdict.

The sample's `swoosh up` writes to a log, since its advice names folders and commands that are gone after the demo.
"""

from collections.abc import Sequence
from contextlib import suppress
from enum import IntEnum

import click

from cluster.agents.page.address import build_page_url, load_or_create_token, read_stored_port
from cluster.agents.policy.reports.news import describe_board_changes
from cluster.agents.policy.status.briefs import BriefStage, BriefStatus, format_criteria, list_brief_statuses
from cluster.cli.common.questions import is_user_present
from cluster.cli.develop.dev_cluster import kill_leader
from cluster.cli.develop.dev_folder import DEV_NODE_COUNT
from cluster.cli.develop.dev_sample import DevSampleProject
from cluster.cli.operations.health_survey import ClusterHealthSurvey
from cluster.cli.operations.node_survey import SURVEY_INTERVAL_SECONDS, fetch_health_of_cluster_nodes
from cluster.cli.operations.top import capture_key_presses
from cluster.common.text import format_count_with_noun, format_name_list
from cluster.local_cluster.home import find_repository_home
from cluster.local_cluster.supervisor import ServiceFailed, ServiceSupervisor, SupervisedService
from cluster.network.node_list import NODE_LIST_FILE_NAME, NodeList
from cluster.runtime.clock import Clock
from cluster.runtime.together import run_until_first_ends
from swoosh.board_council import SeatAttendance
from swoosh.client import Board, Client, Rejected, Unavailable
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import CriterionVerdict, TaskState
from swoosh.text import replace_unprintable

STALL_SECONDS = 120.0
"""The demo gives up if nothing happens for this long, unless a real coding agent is at work."""
_LOG_LINES_SHOWN = 8


class DemoResult(IntEnum):
    """Says how the demo has ended. Its value is the exit code."""

    MET = 0
    NOT_MET = 1
    INTERRUPTED = 130


class DevDemo:
    """Runs the ``sample`` until its brief has ended, and then sets ``result``."""

    def __init__(self, sample: DevSampleProject, clock: Clock) -> None:
        self._sample = sample
        self._clock = clock
        self._log = sample.folder / "sample.log"
        self.project = sample.project
        self.result = DemoResult.INTERRUPTED
        self._killed_leader: str | None = None
        self._page_url: str | None = None

    async def run(self, client: Client, endpoints: Sequence[str], supervisor: ServiceSupervisor) -> None:
        """Run the demo. Raise ``ServiceFailed`` if the sample cannot finish, or if the nodes do not agree."""
        service = await self._sample.prepare_service(client, endpoints, self._log)
        await run_until_first_ends(self._run_agents(supervisor, service), self._present(Board(client, self.project)))

    async def _run_agents(self, supervisor: ServiceSupervisor, service: SupervisedService) -> None:
        raise self._build_failure(f"its agents have ended with code {await supervisor.run_service_once(service)}")

    async def _present(self, board: Board) -> None:
        brief, seen = await self._follow_until_brief_ends(board)
        survey = await self._wait_until_nodes_agree()
        self.result = judge_brief(brief)
        if self._killed_leader:
            _show(f"\nThe leader {self._killed_leader} was killed on the way, and has caught up again.")
        _show("The three nodes agree:")
        for node, report in sorted(survey.reports.items()):
            role = report["consensus"]["role"]
            index = report["consensus"]["last_applied"]
            _show(f"  {node}  {role:<8}  index {index}  {report['cluster_hash'][:39]}")
        merged = format_count_with_noun(seen.count_in(TaskState.MERGED), "task")
        _show("", brief.title, *format_criteria(brief.criteria), brief.summary, "")
        _show(f"The brief is {'met' if self.result is DemoResult.MET else 'not met'}, with {merged} merged.")
        await self._find_page()
        if self._page_url and is_user_present():
            async with capture_key_presses() as keys:
                click.echo(f"The page stays up until you press a key: {self._page_url}", err=True)
                await keys.get()

    async def _follow_until_brief_ends(self, board: Board) -> tuple[BriefStatus, BoardSnapshot]:
        """Print what happens on the board, and kill the leader after the first merge."""
        before: BoardSnapshot | None = None
        deadline = self._clock.monotonic() + STALL_SECONDS
        while self._clock.monotonic() < deadline:
            await self._clock.sleep(SURVEY_INTERVAL_SECONDS)
            with suppress(Unavailable, Rejected):  # there is no project yet, or no leader
                seen = await board.read()
                news = _describe_news(before or seen, seen)
                before = seen
                _show(*news)
                if news or (self._sample.agent and seen.count_in(TaskState.CLAIMED) + seen.count_in(TaskState.DONE)):
                    deadline = self._clock.monotonic() + STALL_SECONDS
                if obstacle := find_obstacle(seen):
                    raise self._build_failure(obstacle)
                if (briefs := list_brief_statuses(seen)) and briefs[0].stage is BriefStage.ENDED:
                    return briefs[0], seen
                if not self._page_url and await self._find_page():
                    self._sample.say(f"Watch it: {self._page_url}")
                if not self._killed_leader and seen.count_in(TaskState.MERGED):
                    _show("Now the demo kills the leader. The other two nodes elect a new one, and the work goes on.")
                    self._killed_leader = await kill_leader(self._clock)
        raise self._build_failure(f"nothing has happened for {STALL_SECONDS:g} s")

    async def _find_page(self) -> bool:
        """Look for the page's address, and return whether it is known. It has a token, so only a terminal gets it."""
        if is_user_present() and (port := read_stored_port(home := await find_repository_home(self._sample.top))):
            self._page_url = build_page_url(port, load_or_create_token(home))
        return self._page_url is not None

    async def _wait_until_nodes_agree(self) -> ClusterHealthSurvey:
        listed = NodeList.read(self._sample.folder / NODE_LIST_FILE_NAME)
        deadline = self._clock.monotonic() + STALL_SECONDS
        while True:
            survey = await fetch_health_of_cluster_nodes(listed.cluster_id, listed.endpoints)
            if (group := survey.find_largest_agreeing_group()) and group.agreeing == DEV_NODE_COUNT:
                return survey
            if self._clock.monotonic() > deadline:
                raise self._build_failure(f"not all nodes report the same state, but {group or 'none'}")
            await self._clock.sleep(SURVEY_INTERVAL_SECONDS)

    def _build_failure(self, cause: str) -> ServiceFailed:
        lines = self._log.read_text(errors="replace").splitlines()[-_LOG_LINES_SHOWN:]
        quoted = "".join(f"  {line}\n" for line in lines)
        return ServiceFailed(
            f"the demo cannot finish, because {cause}. The sample's last messages were:\n{quoted}"
            "To look into it, run the sample in a cluster that stays up: swoosh dev --sample"
        )


def judge_brief(brief: BriefStatus) -> DemoResult:
    """Count a brief as met only if it has criteria, and the verifier has found each of them met."""
    return DemoResult.MET if {each.verdict for each in brief.criteria} == {CriterionVerdict.MET} else DemoResult.NOT_MET


def find_obstacle(board: BoardSnapshot) -> str | None:
    """Say why the council cannot go on by itself, if that is so."""
    tasks = ((name, board.tasks[name]) for name in board.unfinished)
    if waiting := [
        name
        for name, task in tasks
        if task.state == TaskState.STUCK or task.open_request or (task.state == TaskState.DONE and task.holds)
    ]:
        return f"a person must decide about {format_name_list(waiting)}"
    if board.council and (board.council.is_held or board.council.has_failed_trial_run(board.rules)):
        return "its project is on hold, or its setup fails"
    for seat in board.council.seats if board.council else ():
        if seat.attendance is SeatAttendance.UNAVAILABLE:
            return f"its {seat.role} cannot work now"
    return None


def _describe_news(before: BoardSnapshot, after: BoardSnapshot) -> list[str]:
    council = after.council
    earlier = before.council
    agents = {task.agent for task in (*before.tasks.values(), *after.tasks.values())}  # their claims are no news
    news = list(describe_board_changes(before, after, agents, only_milestones=True))
    if council and council.is_elected and not (earlier and earlier.is_elected):
        news.insert(0, f"The council is elected: {', '.join(seat.role for seat in council.members)}.")
    if council and council.plan and not (earlier and earlier.plan and earlier.cycle == council.cycle):
        news.append(f"Cycle {council.cycle} begins, with {format_name_list(council.plan.tasks)}.")
    return news


def _show(*lines: str) -> None:
    for line in lines:
        click.echo(replace_unprintable(line))
