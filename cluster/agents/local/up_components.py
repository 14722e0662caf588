"""Runs the components of `swoosh up` side by side: the agents, the merger, the plans' sync and the monitor."""

import asyncio
from collections.abc import Awaitable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from cluster.agents.checks.interference import list_interference_notices
from cluster.agents.local.awake import keep_machine_awake
from cluster.agents.local.check_adoption import CheckAdopter
from cluster.agents.local.cleaning.periodic import clean_periodically
from cluster.agents.local.delivery import AcceptedWorkDeliverer
from cluster.agents.local.monitor import RunMonitor
from cluster.agents.local.remote import wait_for_remote
from cluster.agents.local.runner_loop import serve_as_runner
from cluster.agents.local.teams import AgentOptions
from cluster.agents.local.trial import (
    compute_start_commit,
    find_unmerged_base_tip,
)
from cluster.agents.local.up_context import UpContext
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy.reports.report import RunRecord, RunState
from cluster.agents.policy.startup.start import (
    StartupDecision,
)
from cluster.agents.workers.pool import PoolOptions, SingleGoalRestriction
from cluster.agents.workers.pusher import SubmissionPusher
from cluster.agents.workers.start import run_agents
from cluster.agents.workers.status import AgentStatus
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.repository import GitRepository
from cluster.agents.workspace.teardown import Teardowns
from cluster.git.errors import RepositoryError
from cluster.local_cluster.files import get_untested_work_marker_path
from cluster.runtime.paths import exists
from cluster.runtime.together import cancel_and_wait, run_until_first_ends_then_cancel_in_order
from swoosh.state import TaskRules
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

TARGET_POLL_SECONDS = 1.0
DATABASE_POLL_SECONDS = 5.0


@dataclass(frozen=True, slots=True)
class UpComponents:
    """Runs the components that ``start`` asks for, on a project that is prepared."""

    run: UpContext
    start: StartupDecision

    async def run_until_one_ends(
        self, record: RunRecord, stopped: asyncio.Future[object], running: Sequence[asyncio.Future[object]]
    ) -> RunRecord:
        """Run all components of `swoosh up` until one of them ends, or until one of the futures in ``running`` ends.

        Return the run's final record.
        """
        home = self.run.home
        board = self.run.board
        agents = self.run.request.agents
        repository = GitMergeRepository(home, self.run.clock, self.run.sandbox)
        deliverer = AcceptedWorkDeliverer(
            board, repository, self.run.forge, self.run.clock, self.run.log.say, self.run.request.check_seconds
        )
        monitor = RunMonitor(
            home, board, record, self.run.log, self.run.clock, partial(self._collect_notices, deliverer)
        )
        self.run.page.notices = monitor.list_current_notices
        work = partial(self._do_work, monitor, deliverer)
        if not self.start.tries_tools_later:
            self.run.tools_work.set()
        parts: list[Awaitable[object]] = [
            serve_as_runner(self.run, self.start, monitor, work) if self.start.serves_as_runner else work(record.rules),
            monitor.report_board_changes(),
            monitor.refresh_periodically(self.run.display),
            self._keep_awake_and_signal_start(monitor),
        ]
        if self.start.cleans_periodically:
            parts.append(self._clean_periodically())
        if not self.run.remote_is_usable.is_set():
            parts.append(self._wait_for_remote())
        if not self.run.databases_are_chosen.is_set():
            parts.append(self._wait_for_database_choice())
        if agents:
            stopped.add_done_callback(self._announce_shutdown)
        try:
            await run_until_first_ends_then_cancel_in_order(*parts, *map(asyncio.shield, running))
        except Exception as error:  # whatever it is, the report must tell it in the morning
            return await monitor.record_end_of_run(RunState.FAILED, self.run.log_and_describe_error(error))
        return await monitor.record_end_of_run(RunState.STOPPED if stopped.done() else RunState.DONE, None)

    async def _do_work(self, monitor: RunMonitor, deliverer: AcceptedWorkDeliverer, rules: TaskRules) -> None:
        """Run the agents and the project's drivers, until one of them ends."""
        await self.run.databases_are_chosen.wait()
        board = self.run.board
        say = self.run.log.say
        workspaces = WorkspaceFactory(self.run.home, self.run.clock, self.run.sandbox)
        parts: list[Awaitable[object]] = [self._run_notifier(monitor)] if self.run.request.notify else []
        if self.run.request.agents:
            parts.append(self._run_agents(self.run.request.agents, rules, monitor, deliverer))
        elif self.run.home.remote:  # the agents bring their own
            parts.append(SubmissionPusher(board, GitRepository(workspaces), self.run.clock, say).run())
        if self.run.brief:
            parts.append(self.run.brief.run(board, say))
        if self.start.merges:
            parts += [
                self.run.plans.run(board, say, self.run.log_and_describe_error),
                self.run.unseen.watch_board(board, self.run.clock),
                self._run_work_delivery(deliverer, rules, monitor),
                self._serve_council(workspaces, rules, deliverer),
            ]
        await run_until_first_ends_then_cancel_in_order(*parts, asyncio.Event().wait())

    def _collect_notices(self, deliverer: AcceptedWorkDeliverer) -> list[Problem]:
        own = list(self.run.notices.values())
        if self.run.nodes:
            own += [
                Problem(ProblemCode.MACHINE, text, about=node) for node, text in self.run.nodes.disk_shortages.items()
            ]
        if warning := Teardowns(self.run.home, self.run.clock).describe_failures():
            own.append(Problem(ProblemCode.TEARDOWN, warning))
        return [
            *own,
            *list_interference_notices(self.run.home),
            *deliverer.list_user_notices(),
            *self.run.plans.notices,
            *(self.run.brief.notices if self.run.brief else ()),
            *self.run.notifier.list_failure_notices(),
            *self.run.unseen.list_uncommitted_file_notices(),
        ]

    async def _run_notifier(self, monitor: RunMonitor) -> None:
        """Send notifications once the agents are running.

        The notifier waits because, before the reviewers start, every submission would seem to need the user's review.
        """
        if self.run.request.agents:
            await monitor.agents_started.wait()
        try:
            await self.run.notifier.run()
        except Exception as error:  # the agents matter more
            self.run.add_notice(
                ProblemCode.NOTIFICATIONS, f"Notifications have stopped: {self.run.log_and_describe_error(error)}"
            )
            await asyncio.Event().wait()

    async def _wait_for_remote(self) -> None:
        """Wait until the git remote is reachable, and then let the other components begin.

        Afterwards, wait until cancelled.
        """
        await wait_for_remote(self.run.forge, self.run.clock)
        self.run.log.say(f"The remote {self.run.home.remote} can be used again.")
        del self.run.notices[ProblemCode.REMOTE]
        self.run.remote_is_usable.set()
        await asyncio.Event().wait()

    async def _wait_for_database_choice(self) -> None:
        """Let the work begin once no shared database lacks the user's consent. Afterwards, wait until cancelled."""
        while not self.run.databases_are_chosen.is_set():
            await self.run.clock.sleep(DATABASE_POLL_SECONDS)
            await self.run.look_for_database_choice()
        self.run.log.say("The service no longer waits for a choice of database.")
        await asyncio.Event().wait()

    async def _clean_periodically(self) -> None:
        await self.run.databases_are_chosen.wait()  # cleaning runs the teardown command
        await clean_periodically(self.run.home, self.run.board, self.run.clock, self.run.log.say)

    async def _run_work_delivery(self, deliverer: AcceptedWorkDeliverer, rules: TaskRules, monitor: RunMonitor) -> None:
        await self.run.remote_is_usable.wait()
        adopter = CheckAdopter(
            self.run.board,
            replace(self.run.build_trials(self.start), occasion="before more work is merged"),
            self.start,
            self.run.searched_merges,
            lambda warnings: monitor.replace_startup_warnings((*self.run.log.warnings, *warnings)),
            allows_untested_work=exists(get_untested_work_marker_path(self.run.home)),
        )
        await deliverer.run(
            rules.delivery or None,
            compare_first=self.run.request.until_done,
            check_finder=adopter if self.start.finds_check else None,
        )

    async def _serve_council(
        self, workspaces: WorkspaceFactory, rules: TaskRules, deliverer: AcceptedWorkDeliverer
    ) -> None:
        """Drive the project's council, if it has one. Its first scan and plan include the user's newest commits."""
        await self.run.tools_work.wait()  # or it would record a failed trial run, which only a new commit repeats
        if self.run.council:
            with suppress(RepositoryError):  # the council's driver reports that itself
                await self._wait_until_target_follows(rules, deliverer)
        await self.run.server.serve_council(
            self.run.board, workspaces, self.run.request.check_seconds, self.run.log.say
        )

    async def _wait_until_target_follows(self, rules: TaskRules, deliverer: AcceptedWorkDeliverer) -> None:
        while not deliverer.is_following_blocked and await find_unmerged_base_tip(self.run.home, rules):
            await self.run.clock.sleep(TARGET_POLL_SECONDS)

    async def _run_agents(
        self, agents: AgentOptions, rules: TaskRules, monitor: RunMonitor, deliverer: AcceptedWorkDeliverer
    ) -> None:
        """Run the agents.

        First wait until the target branch has the user's newest commits, or the merger has reported why it cannot get
        them. With ``--until-done``, also wait until the board has the latest changes from the forge.
        """
        await self.run.remote_is_usable.wait()
        await self.run.tools_work.wait()
        teams = agents.build_teams(self.run.home, rules.approvals, self.run.clock, self.run.council)
        teams = [replace(team, waits_for_absent_member=not self.start.serves_as_runner) for team in teams]
        options = replace(agents.pool_options, check_seconds=self.run.request.check_seconds)
        if (
            goal := self.run.request.plan_only
        ):  # no merger runs, so the user's newest commits are merged for the planner
            commit = await compute_start_commit(
                WorkspaceFactory(self.run.home, self.run.clock, self.run.sandbox), rules
            )
            teams = [replace(teams[0], count=1)]
            options = PoolOptions(only_goal=SingleGoalRestriction(goal, commit))
        elif self.start.merges and await find_unmerged_base_tip(self.run.home, rules):
            self.run.log.say(f"The agents start when the newest commits of {rules.base} are in {rules.target}.")
            await self._wait_until_target_follows(rules, deliverer)
        if self.start.merges:
            await deliverer.has_compared.wait()

        def observe(status: AgentStatus) -> None:
            monitor.record_agent_status(status)
            self.run.page.record_agent_status(status)

        await run_agents(
            self.run.home,
            teams,
            options,
            self.run.sandbox,
            self.run.log.say_routine,
            observe,
            find_forge=self.run.forge.get_client_for_rule,
        )
        if not agents.until_done:
            raise OSError("all agents have stopped")
        await deliverer.publish_final_state_to_forge()

    def _announce_shutdown(self, stopped: asyncio.Future[object]) -> None:
        if not stopped.cancelled():
            self.run.log.say("Stopping. The agents save their work first.")

    async def _keep_awake_and_signal_start(self, monitor: RunMonitor) -> None:
        """Keep the machine awake for the agents, and tell the display when they are running. End only when
        cancelled.
        """
        awake = [asyncio.ensure_future(keep_machine_awake(self.run.log.say_routine))] if self.run.request.agents else []
        try:
            can_begin = self.run.remote_is_usable.is_set() and self.run.databases_are_chosen.is_set()
            if awake and can_begin and not self.start.serves_as_runner:
                await monitor.agents_started.wait()
            self.run.display.started(self.run.log.path)
            await asyncio.Event().wait()
        finally:
            await cancel_and_wait(awake)
