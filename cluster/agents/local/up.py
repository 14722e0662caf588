"""One run of `swoosh up`: starts the cluster, prepares the project, and runs merger and agents until it is stopped.

Everything that can be refused is refused before anything is made. When any part ends, for whatever reason, all others
are stopped in order: first the agents, which need the cluster to give their tasks back, and the nodes last.
"""

from __future__ import annotations

import asyncio
import os
import traceback
from collections.abc import Awaitable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from cluster.agents.actions.goals import add_goal_once
from cluster.agents.connecting import open_client
from cluster.agents.home import Home, find_home
from cluster.agents.interfaces import RepositoryError, SandboxMode
from cluster.agents.local import project
from cluster.agents.local.awake import keep_awake
from cluster.agents.local.background import exclusively, refuse_agents
from cluster.agents.local.delivery import Deliverer, settle_rule, without_forge
from cluster.agents.local.files import no_check_file
from cluster.agents.local.forge_use import ForgeOptions, ForgeUse
from cluster.agents.local.greeting import greeting
from cluster.agents.local.membership import START_SECONDS, Join, OwnCluster, join, own_nodes, rights_of
from cluster.agents.local.monitor import Display, Log, Monitor
from cluster.agents.local.nodes import LocalNodes
from cluster.agents.local.plan_checkout import PlanCheckout
from cluster.agents.local.plan_sync import PlanSync
from cluster.agents.local.records import last_base, load, report_on
from cluster.agents.local.remote import wait_for_remote, why_away
from cluster.agents.local.server import Server
from cluster.agents.local.sharing import share_branches
from cluster.agents.local.supervisor import ServiceFailed
from cluster.agents.local.teams import Agents
from cluster.agents.local.trial import Confirm, Trials, TriedRules, first_commit, missing_commit
from cluster.agents.local.unseen import UnseenFiles, start_folder, subfolder_warning
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.notifications.notifier import Notifier
from cluster.agents.notifications.sending import check_urls
from cluster.agents.page.address import page_url, token_of
from cluster.agents.page.context import Page
from cluster.agents.page.server import serving
from cluster.agents.policy.merging.target import TARGET
from cluster.agents.policy.notices import Notice, NoticeKind
from cluster.agents.policy.plans.goals import NewGoal, standing
from cluster.agents.policy.reports.notifications import with_end, with_failure
from cluster.agents.policy.reports.report import Report, RunRecord, RunState
from cluster.agents.policy.rules import CHECK_SECONDS, NOTIFY_VARIABLE, RuleOptions, rules_with
from cluster.agents.policy.startup.start import BoardOptions, Start, decide
from cluster.agents.policy.status.usage import cost_warning
from cluster.agents.runner.pool import OnlyGoal, Options
from cluster.agents.runner.pusher import Pusher
from cluster.agents.runner.start import run_agents
from cluster.agents.runner.status import AgentStatus
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.repository import GitRepository
from cluster.agents.workspace.sandbox import choose, default_mode
from cluster.runtime.clock import Clock
from cluster.runtime.process import stop_signal
from cluster.runtime.together import end_all, end_in_order, until_one_ends
from swoosh.budgets import day_of
from swoosh.client import Board, Client, ClientError, Policy
from swoosh.state import TaskRules

LOOK_SECONDS = 1.0
EXPECTED_ERRORS = (RepositoryError, ServiceFailed, OSError, ValueError)
"""Their text tells the user what to do."""


@dataclass(frozen=True, slots=True)
class Request:
    """What the user has asked for. ``plans`` are the files and folders with tasks, and ``tag`` one of Task Master's.

    ``on_terminal`` says that a terminal gets the output. Anything else may store it, and so gets no token.
    ``notify`` are the URLs for notifications, which hold secrets. With ``plan_only``, the id of a goal, one agent plans
    for that goal, and no other work is done or merged. ``confirm`` asks the user a question, if one is present.
    """

    repository: Path
    plans: Sequence[Path]
    rules: RuleOptions
    cluster: OwnCluster | Join
    agents: Agents | None = None
    sandbox: SandboxMode | None = None
    detached: bool = False
    page_port: int | None = None
    on_terminal: bool = False
    notify: Sequence[str] = field(default=(), repr=False)
    goal: NewGoal | None = None
    plan_only: str | None = None
    forge: ForgeOptions = field(default_factory=ForgeOptions)
    tag: str | None = None
    check_seconds: float = CHECK_SECONDS
    confirm: Confirm | None = None


async def up(request: Request, server: Server, display: Display, clock: Clock) -> Report | None:
    """Run until a signal comes, the agents are done, or something fails. Returns None if it is stopped while it starts.

    Raises:
        One of ``EXPECTED_ERRORS``, or a ClientError: it could not start. A later error is in the report.
    """
    os.environ.pop(NOTIFY_VARIABLE, None)  # no program that this one starts may inherit it
    home = await find_home(request.repository)
    refuse_agents(home, "up")
    if request.notify:
        await check_urls(request.notify, clock)
    on_sandbox = list[str]()
    plans = await PlanSync.read(await PlanCheckout.of(home, request.tag), request.plans, request.rules.base, clock)
    base = await project.default_base(home, request.rules.base)
    agents = request.agents
    default = default_mode(has_adapter=agents is not None, allows_commands=bool(agents and agents.allows_commands))
    sandbox = await choose(request.sandbox, default, on_sandbox.append)
    on_agents = await agents.check(home, sandbox, clock) if agents else []
    with exclusively(home):
        log, own = _StartLog(home, display, clock), request.cluster
        for text in (*plans.how_read(), *on_agents):
            log.say(text)
        for text in on_sandbox:
            log.warn(text)
        if (folder := start_folder(home, request.repository)).parts:
            log.warn(subfolder_warning(folder))
        forge = ForgeUse(home, request.forge, clock)
        await forge.begin(request.rules.base or last_base(home) or base, log.say)
        home = forge.home
        if isinstance(own, Join):
            await join(home, own, log.warn)
            own = OwnCluster()
        nodes = own_nodes(home, own, server, clock, log.warn)
        if own.listen:
            home = forge.home = await share_branches(home, log.say)
        stopped = asyncio.ensure_future(stop_signal())
        running = [stopped]
        if nodes:
            log.say("Starting. This takes a few seconds.")
            running.append(asyncio.ensure_future(nodes.run()))
        try:
            async with (
                open_client(home, home.key(), Policy(budget=START_SECONDS)) as client,
                serving(home, request.page_port, clock, log.say, log.write) as (page, port),
            ):
                notifier = Notifier(request.notify, home, page.source, page_url(port), clock, log.say)
                run = _Run(
                    request, forge, client, server, sandbox, display, log, clock, page, port, notifier, plans, nodes
                )
                preparing = asyncio.ensure_future(run.prepare(base))
                try:
                    await end_in_order(preparing, *map(asyncio.shield, running))
                except (*EXPECTED_ERRORS, ClientError) as error:
                    await run.notify_of_end(str(error), stopped)
                    raise
                if preparing.cancelled():
                    return None
                record = await run.work(preparing.result(), stopped, running)
                await run.notify_of_end(record.error, stopped)
        finally:
            await end_all(running)
    return await report_on(forge.home, record, record.as_of_ms, cluster_answers=nodes is None)


class _StartLog(Log):
    """Also keeps the warnings of the start, which the report repeats."""

    warnings: tuple[str, ...] = ()

    def warn(self, text: str) -> None:
        self.say(text)
        self.warnings += (text,)


@dataclass(slots=True)
class _Run:
    """A run whose cluster is starting or running."""

    request: Request
    forge: ForgeUse
    client: Client
    server: Server
    sandbox: SandboxMode
    display: Display
    log: _StartLog
    clock: Clock
    page: Page
    page_port: int
    notifier: Notifier
    plans: PlanSync
    nodes: LocalNodes | None
    notices: dict[NoticeKind, Notice] = field(default_factory=dict)
    start: Start = field(init=False)
    unseen: UnseenFiles = field(init=False)
    remote_is_usable: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def home(self) -> Home:
        return self.forge.home

    @property
    def board(self) -> Board:
        return Board(self.client, self.home.membership().project)

    async def prepare(self, base: str) -> RunRecord:
        """Make the project, store its rules and tasks, and tell the user what comes next."""
        home, board, say = self.home, self.board, self.log.say
        if self.nodes:
            await project.activate_chart(self.client, self.server, self.nodes.names)
        start = self.start = await self._decide()
        if start.rights.may_merge:
            await project.create_project(self.client, home, board.project)
        options, agents = start.options.rules, self.request.agents
        stored = await self._settle_delivery()
        home = self.page.home = self.home
        tried = TriedRules(rules_with(options, stored, base=base, target=TARGET))
        is_new_base = tried.rules.base != stored.base and not stored.delivery
        if is_new_base and not await project.can_follow(home, board, tried.rules.base):
            await project.check_new_base(home, stored, tried.rules.base)
        if start.tries_rules and self.remote_is_usable.is_set():
            workspaces = Workspaces(home, self.clock, self.sandbox)
            trials = Trials(workspaces, self.request.check_seconds, say, self.request.confirm)
            tried = await trials.try_rules(tried.rules, start)
        await project.store_rules(board, start.rights, stored, tried.rules)
        if warning := cost_warning(options.task_budget, options.day_budget, agents.run_budget if agents else None):
            self.log.warn(warning)
        if options.check == "":
            no_check_file(home).touch()
        if start.rights.may_merge:  # before the merger starts, so that they share a batch
            await project.accept_approved(self.client, board, say)
        await self.plans.start(board, say, can_wait=not (agents and agents.until_done))
        if goal := start.options.goal:
            say(standing(goal.id, await add_goal_once(board, goal)))
        seen, queue = await board.read_with_queue()
        self.unseen = UnseenFiles(home, start_folder(home, self.request.repository), say)
        await self.unseen.look(seen)
        url = page_url(self.page_port)
        with_token = page_url(self.page_port, token_of(home)) if self.request.on_terminal else url
        lines = await greeting(
            home, seen, queue, agents, self.sandbox, url, self.forge.url, detached=self.request.detached
        )
        for line in () if self.request.plan_only else lines:
            say(line, shown=line.replace(url, with_token))
        last_run = load(home) if self.request.plan_only else None
        return RunRecord(
            project=board.project,
            as_of_ms=self.clock.wall_us() // 1000,
            rules=seen.rules,
            tasks=seen.tasks,
            options=agents.options(self.request.sandbox) if agents else (),
            plans=last_run.plans if last_run else self.plans.names,
            tag=last_run.tag if last_run else self.request.tag,
            warnings=(*self.log.warnings, *tried.warnings),
        )

    async def _decide(self) -> Start:
        """Ask the policy what this run does, and take from forge and plans what the key may not do."""
        request = self.request
        start = decide(
            BoardOptions(request.rules, request.forge.wanted, bool(request.plans), request.goal),
            await rights_of(self.client, self.board.project),
            has_agents=request.agents is not None,
            only_plans=request.plan_only is not None,
            wants_no_check=no_check_file(self.home).exists(),
        )
        self.forge.options = replace(self.forge.options, wanted=start.options.forge)
        if not start.options.has_plans:
            self.plans = PlanSync(self.plans.checkout, (), self.clock)
        if not start.rights.may_merge:
            self.log.say("This machine may only run agents. Another one merges their work.")
        if start.ignores_options:
            self.log.warn("The options for tasks, rules and budgets are ignored here; the board's settings apply.")
        return start

    async def _settle_delivery(self) -> TaskRules:
        """Record --forge or --no-forge, and obey the rule. Returns the rules.

        Raises:
            RepositoryError: the remote is down, and ``--until-done`` must not wait for it.
        """
        say, must_end = self.log.say, bool(self.request.agents and self.request.agents.until_done)
        rules = await settle_rule(self.board, self.forge, say)
        if self.start.rights.may_merge and (warning := without_forge(self.forge, rules.delivery or None)):
            self.log.warn(warning)
        if rules.delivery and (why := await why_away(self.home, self.clock)):
            if must_end:
                raise RepositoryError(why)
            is_unsaid = self.forge.why_not and not self.start.rights.may_merge
            hint = f" Git may need a token, and {self.forge.why_not}." if is_unsaid else ""
            self._notice(NoticeKind.REMOTE, f"{why}. The work goes on when that is over.{hint}")
        else:
            self.remote_is_usable.set()
        return rules

    async def work(
        self, record: RunRecord, stopped: asyncio.Future[object], running: Sequence[asyncio.Future[object]]
    ) -> RunRecord:
        """Run all parts until one of them, or of those already ``running``, ends. Returns the final record."""
        home, board, agents = self.home, self.board, self.request.agents
        repository = GitMergeRepository(home, self.clock, self.sandbox)
        deliverer = Deliverer(board, repository, self.forge, self.clock, self.log.say, self.request.check_seconds)
        monitor = Monitor(home, board, record, self.log, self.clock, partial(self._notices, deliverer))
        self.page.notices = monitor.notices
        parts: list[Awaitable[object]] = [monitor.follow_board(), monitor.refresh(self.display), self._stay_up(monitor)]
        if self.start.merges:
            parts[:0] = [
                self.plans.run(board, self.log.say, self._explain),
                self.unseen.follow(board, self.clock),
                self._deliver(deliverer, record.rules),
                self.server.serve_council(self.client, board, home.folder / "content", self.log.say),
            ]
        if not self.remote_is_usable.is_set():
            parts.append(self._wait_for_remote())
        if agents:
            parts.insert(0, self._run_agents(agents, record.rules, monitor, deliverer))
            stopped.add_done_callback(self._say_stopping)
        elif home.remote:  # the agents bring their own
            workspaces = Workspaces(home, self.clock, self.sandbox)
            parts.append(Pusher(board, GitRepository(workspaces), self.clock, self.log.say).run())
        if self.request.notify:
            parts.insert(0, self._notify(monitor))
        try:
            await end_in_order(*parts, *map(asyncio.shield, running))
        except Exception as error:  # whatever it is, the report must tell it in the morning
            return await monitor.finish(RunState.FAILED, self._explain(error))
        return await monitor.finish(RunState.STOPPED if stopped.done() else RunState.DONE, None)

    def _notices(self, deliverer: Deliverer) -> list[Notice]:
        own = [*self.notices.values(), *(self.nodes.notices.values() if self.nodes else ())]
        return [*own, *deliverer.notices(), *self.plans.notices, *self.notifier.notices(), *self.unseen.notices()]

    def _notice(self, kind: NoticeKind, text: str) -> None:
        self.notices[kind] = Notice(kind, text)
        self.log.say(text)

    async def notify_of_end(self, error: str | None, stopped: asyncio.Future[object]) -> None:
        """Send the last notification, unless the user has stopped the run or does so meanwhile."""
        now_ms = self.page.now_ms
        ending = partial(with_failure, error=error, day=day_of(now_ms)) if error else partial(with_end, now_ms=now_ms)
        try:
            if not stopped.done():
                await until_one_ends(self.notifier.finish(ending), asyncio.shield(stopped))
            await self.notifier.stop()
        except Exception as failure:  # the report matters more
            self.log.say(f"The last notification was not sent: {self._explain(failure)}")

    async def _notify(self, monitor: Monitor) -> None:
        """Notify while the agents run: without its reviewers, every submission would seem to need the user."""
        if self.request.agents:
            await monitor.agents_started.wait()
        try:
            await self.notifier.run()
        except Exception as error:  # the agents matter more
            self._notice(NoticeKind.NOTIFICATIONS, f"Notifications have stopped: {self._explain(error)}")
            await asyncio.Event().wait()

    async def _wait_for_remote(self) -> None:
        """Let the other parts begin once the remote can be used. Ends only if it is cancelled."""
        await wait_for_remote(self.forge, self.clock)
        self.log.say(f"The remote {self.home.remote} can be used again.")
        del self.notices[NoticeKind.REMOTE]
        self.remote_is_usable.set()
        await asyncio.Event().wait()

    async def _deliver(self, deliverer: Deliverer, rules: TaskRules) -> None:
        await self.remote_is_usable.wait()
        agents = self.request.agents
        await deliverer.run(rules.delivery or None, compare_first=bool(agents and agents.until_done))

    async def _run_agents(self, agents: Agents, rules: TaskRules, monitor: Monitor, deliverer: Deliverer) -> None:
        """Run the agents, once the target has the user's newest commits or the merger has said why it does not.

        Agents that end when nothing is left to do first wait for the news from the forge.
        """
        await self.remote_is_usable.wait()
        teams = agents.teams(self.home, rules.approvals, self.clock)
        options = replace(agents.pool_options, check_seconds=self.request.check_seconds)
        if goal := self.request.plan_only:  # no merger runs, so the user's newest commits are merged for the planner
            commit = await first_commit(Workspaces(self.home, self.clock, self.sandbox), rules)
            teams, options = [replace(teams[0], count=1)], Options(only_goal=OnlyGoal(goal, commit))
        elif self.start.merges and await missing_commit(self.home, rules):
            self.log.say(f"The agents start when the newest commits of {rules.base} are in {rules.target}.")
            while not deliverer.is_held_up and await missing_commit(self.home, rules):
                await self.clock.sleep(LOOK_SECONDS)
        if self.start.merges:
            await deliverer.has_compared.wait()

        def observe(status: AgentStatus) -> None:
            monitor.observe(status)
            self.page.observe(status)

        await run_agents(self.home, teams, options, self.sandbox, self.log.say, observe)
        if not agents.until_done:
            raise OSError("all agents have stopped")
        await deliverer.finish()

    def _say_stopping(self, stopped: asyncio.Future[object]) -> None:
        if not stopped.cancelled():
            self.log.say("Stopping. The agents save their work first.")

    async def _stay_up(self, monitor: Monitor) -> None:
        """Keep the machine awake for the agents, and tell the display when they run. Ends only if it is cancelled."""
        awake = [asyncio.ensure_future(keep_awake(self.log.say))] if self.request.agents else []
        try:
            if awake and self.remote_is_usable.is_set():
                await monitor.agents_started.wait()
            self.display.started(self.log.path)
            await asyncio.Event().wait()
        finally:
            await end_all(awake)

    def _explain(self, error: Exception) -> str:
        """Log an error, and return it in words for the user."""
        if isinstance(error, (*EXPECTED_ERRORS, ClientError)):
            self.log.write(str(error))
            return str(error)
        self.log.write("".join(traceback.format_exception(error)))
        return f"unexpected {error!r}; please report it, with the traceback in {self.log.path}"
