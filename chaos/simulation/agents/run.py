"""Performs one simulated run with agents.

First the steps of the plan are performed, with their faults. Then all faults end. Agents and mergers must become idle
after a bounded number of runs, and the board must give a reason for each unfinished task. The user then helps, again
and again, until all tasks are finished.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Coroutine, Sequence
from contextlib import closing
from contextvars import Context as Variables
from dataclasses import replace
from functools import partial
from typing import Any

import msgspec

from chaos.simulation.agents import restrictions
from chaos.simulation.agents.checks import AgentChecks
from chaos.simulation.agents.defects import CHECK
from chaos.simulation.agents.evidence_checks import EvidenceChecks
from chaos.simulation.agents.faults import AgentFaults
from chaos.simulation.agents.history_checks import FOLLOW_SECONDS, HistoryChecks
from chaos.simulation.agents.merge_checks import MergeChecks
from chaos.simulation.agents.mergers import MergerTerminal
from chaos.simulation.agents.nodes import LicenseOnly, Nodes
from chaos.simulation.agents.people import APPROVER, AUTHOR, Colleagues, Person
from chaos.simulation.agents.plan import LABELS
from chaos.simulation.agents.plan_file import PlanFile, SyncTerminal
from chaos.simulation.agents.planning import Planning
from chaos.simulation.agents.planning_checks import PlanningChecks
from chaos.simulation.agents.pools import PoolTerminal
from chaos.simulation.agents.processes import Machine, Process, Terminal
from chaos.simulation.agents.pushes import PushChecks, ScanningRepository
from chaos.simulation.agents.repository import Clone
from chaos.simulation.agents.restriction_checks import RestrictionChecks
from chaos.simulation.agents.restrictions import Restrictions
from chaos.simulation.agents.rewriting import OWNER, Rewriter
from chaos.simulation.agents.steering import Steering
from chaos.simulation.agents.steering_checks import SteeringChecks, is_day_spent
from chaos.simulation.agents.wait_checks import WaitChecks
from chaos.simulation.agents.world import (
    BASE,
    MACHINES,
    PROJECT,
    SYNC,
    TARGET,
    AgentAction,
    CommitKind,
    Guarantee,
    TaskProfile,
    TaskTrait,
    World,
    derive_key,
)
from chaos.simulation.checks import Violation
from chaos.simulation.cluster_state import find_leader
from chaos.simulation.node import NodeProcess
from chaos.simulation.plan import HttpFaultRates, Plan, Step
from chaos.simulation.process import create_process_task
from chaos.simulation.run import ELECTION_SECONDS, Result, Simulation
from cluster.agents.agent_keys import AGENT_ROLES
from cluster.agents.evidence.policy.conclusions import EvidenceMode
from cluster.agents.policy.reports.news import describe_board_changes
from cluster.agents.policy.scheduling import scheduler
from cluster.agents.policy.scheduling.routing import PresentWorkerPools, build_local_worker_pool
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.submissions.unpushed import is_push_due
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.agents.workers.pusher import SubmissionPusher
from cluster.identities import build_identity_registration
from cluster.shhh.policy import BUILT_IN
from cluster.shhh.process_scanner import PROCESS_SCANNER
from swoosh import budgets
from swoosh.catalog import SharedRegistry
from swoosh.client import Accepted
from swoosh.client.client import Draft
from swoosh.client.tasks import BoardSnapshot
from swoosh.council_description import build_board_council
from swoosh.machine import Applied
from swoosh.proposal import CLUSTER
from swoosh.state import (
    AttemptRole,
    Identity,
    MergeQueue,
    ProjectRegions,
    ProjectUsage,
    TaskRules,
    TaskState,
    find_project_hold,
)
from swoosh.wal import WalRecord

PERIODIC_CHECK_SECONDS = 5.0
REST_SECONDS, SUSPECT_SECONDS = 2 * 3_600.0, 5 * 3_600.0
"""Without faults, agents must be idle within REST_SECONDS, plus SUSPECT_SECONDS for each task that fails at once.

If no other task can show that their command works, they try such a task ten times, with pauses of up to half an hour.
"""
RUNS_A_TASK = 30
"""Until they are idle, agents may run this many programs for each task, including reviews."""
CHECKS_A_TASK = 12
"""Each merger may run the check this often for each unfinished task, and for the target branch."""
QUIET_SECONDS = 130.0
"""When agents are idle for the first time, the run waits this long, in case an agent starts again."""
RECOVERY_SECONDS = 3.0
"""Nodes stay awake this long after one of their faults."""


def run_plan(plan: Plan) -> Result:
    """Run a plan, and return its result."""
    began = time.perf_counter()
    with closing(AgentSimulation(plan)) as simulation:
        return simulation.build_result(simulation.run_all_phases(), time.perf_counter() - began)


class AgentSimulation(Simulation):
    """Performs one run on the cluster of a ``Simulation``, with agents in place of its clients."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan, LicenseOnly)
        self._world = world = World(self._context)
        self._nodes = Nodes(world, self._hosts)
        self._person = Person(world, self._nodes)
        self._colleagues = Colleagues(world, self._nodes)
        self._machines = [Machine(number) for number in range(MACHINES)]
        self._terminals: list[Terminal] = []
        world.worker_labels = self._list_worker_labels
        self._agents: dict[str, str] = {}
        self._agent_faults = AgentFaults(world, self._terminals)
        self._agent_checks = AgentChecks(world, self._agents, self._checks.report_violation)
        self._evidence_checks = EvidenceChecks(world, self._checks.report_violation)
        self._merge_checks = MergeChecks(world, self._checks.report_violation)
        self._push_checks = PushChecks(world, self._checks.report_violation)
        self._restrictions = Restrictions(world, self._nodes, self._hosts.values(), self._person, self._register_keys)
        self._restriction_checks = RestrictionChecks(world, self._checks.report_violation)
        self._uses_git = any(step.do == "use_git" for step in plan.steps)
        self._has_owner = False
        self._history_checks = HistoryChecks(world, self._checks.report_violation, is_on=self._uses_git)
        self._merge_checks.on_moved.append(self._history_checks.on_move)
        self._rewriter = Rewriter(world, self._nodes, self._history_checks)
        self._steering = Steering(world, self._person, self._start_in_background)
        self._steering_checks = SteeringChecks(world, self._checks.report_violation)
        self._sync = SyncTerminal(world, self._nodes, SYNC, self._machines[0], PlanFile(world))
        self._planning = Planning(world, self._person, self._sync, self._agent_faults, self._start_in_background)
        self._planning_checks = PlanningChecks(world, self._sync.file, self._checks.report_violation)
        until_midnight = (budgets.compute_next_day_start_ms(world.now_ms) - world.now_ms) / 1000
        self._skipped_seconds = next((until_midnight - step.seconds for step in plan.steps if step.do == "midnight"), 0)
        """If a new day begins during the run, the run starts this much later, shortly before midnight."""
        self._actions: Counter[str] = Counter()
        self._background_tasks: list[asyncio.Task[object]] = []
        self._checks.on_entry.append(self._on_entry)
        self._checks.on_entry.append(WaitChecks(world, self._checks.report_violation).on_entry)
        self._tasks: set[asyncio.Task[Any]] = set()
        self._loop.set_task_factory(self._create_tracked_task)

    def _create_tracked_task(self, loop: asyncio.AbstractEventLoop, coroutine: Any, **how: Any) -> asyncio.Task[Any]:
        """Keep each task until it ends. The garbage collector would run the clean-up code of killed pools."""
        task = create_process_task(loop, coroutine, **how)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def run_all_phases(self) -> Violation | None:
        try:
            if self._skipped_seconds:
                self._loop.run_until_complete(asyncio.sleep(self._skipped_seconds))
            self._loop.run_until_complete(self._systems.start_servers())
            for host in self._hosts.values():
                host.start()
            self._run_until(lambda: find_leader(self._hosts.values()) is not None, ELECTION_SECONDS, "no first leader")
            self._loop.run_until_complete(self._run_agents())
        except Violation as violation:
            return violation
        return self._checks.violation

    async def _run_agents(self) -> None:
        world = self._world
        plan = self._context.plan
        await self._open_the_project()
        self._log.reset_start_time()
        for step in plan.steps:
            self._loop.call_later(step.at, self._begin_step, step)
        await self._run_checks_for(plan.seconds)
        self._agent_faults.end_all_faults()
        await self._wait_until(
            lambda: world.now > world.faults_end_at and all(each.done() for each in self._background_tasks)
        )
        self._context.http_fault_rates = HttpFaultRates()
        await self._replace_missing_agents()
        await self._finish_the_tasks()
        self._agent_checks.check_final_state()
        self._merge_checks.check_final_state()
        self._merge_checks.check_audit()

    async def _register_owner(self) -> None:
        """Register the key that answers questions about the user's branch. Most runs do not need it."""
        if not self._has_owner:
            await self._register_keys([OWNER], ("operator",))
            self._has_owner = True

    async def _open_the_project(self) -> None:
        losses = self._context.http_fault_rates
        self._context.http_fault_rates = HttpFaultRates()
        self._nodes.keep_awake(RECOVERY_SECONDS)
        await self._register_keys([AUTHOR, APPROVER], AGENT_ROLES)
        if self._uses_git:
            await self._register_owner()
        for step in self._context.plan.steps:
            how = step.with_
            match step.do:
                case "pool":
                    await self._add_pool(step.to, **how)
                case "merger":
                    await self._add_merger(step.to, how["machine"])
                case "add_items" if self._sync not in self._terminals:
                    await self._register_keys([SYNC], ("operator",))
                    self._terminals.append(self._sync)
                case "no_remote":
                    self._world.clones[0].is_local = True
                case "broken_base":
                    self._person.commit_to_base(CommitKind.BAD)
                case _:
                    pass
        if not any(isinstance(each, MergerTerminal) for each in self._terminals):  # the plan was shrunk
            await self._add_merger("merger", 0)
            self._terminals[-1].start()
        await self._person.take_step(
            self._person.client.propose, "PROJECT_CREATED", project=PROJECT, inputs={"brief": "A"}
        )
        await self._person.client.ready(PROJECT)
        await self._configure_project()
        self._context.http_fault_rates = losses

    async def _configure_project(self) -> None:
        rules = next((step.with_ for step in self._context.plan.steps if step.do == "rules"), {})
        await self._person.take_step(self._person.board.configure, TaskRules(BASE, TARGET, CHECK, **rules))
        for clone in self._world.clones if self._world.scans_pushes else ():
            await self._start_pusher(clone)

    async def _start_pusher(self, clone: Clone) -> None:
        """Start the pusher of a `swoosh up` that runs on the clone's machine all the time."""
        name = f"pusher-{clone.number}"
        clock = self._context.clock
        await self._register_keys([name], AGENT_ROLES)
        repository = ScanningRepository(self._world, clone, partial(clock.sleep, 0.1))
        board = PolicyAdoptingBoard(self._nodes.create_client(name, derive_key(name)), PROJECT)
        _ = self._loop.create_task(
            SubmissionPusher(board, repository, clock, partial(self._world.log_event, name)).run()
        )

    async def _register_keys(self, names: list[str], roles: tuple[str, ...]) -> None:
        identities = {derive_key(name).principal: name for name in names}
        self._agents |= identities
        admin = self._nodes.create_client(f"admin/{names[0]}", self._context.client_keys["admin"])
        entries = [build_identity_registration(admin, key, Identity(name, roles)) for key, name in identities.items()]
        outcomes = await admin.batch([Draft("IDENTITY_ADDED", project=CLUSTER, **each) for each in entries])
        assert all(isinstance(each, Accepted) for each in outcomes), outcomes

    async def _add_merger(self, name: str, machine: int) -> None:
        await self._register_keys([name], ("proposer:execution",))
        self._terminals.append(
            MergerTerminal(self._world, self._nodes, name, self._machines[machine], self._merge_checks)
        )

    async def _add_pool(
        self, name: str, machine: int, role: str, count: int, lease: float, adapter: bool,
        kind: str | None = None, labels: Sequence[str] = (), evidence: str = EvidenceMode.OFF,
    ) -> None:  # fmt: skip
        where = (self._world, self._nodes, name, self._machines[machine])
        mode = EvidenceMode(evidence)
        terminal = PoolTerminal(*where, AttemptRole(role), count, lease, adapter, kind, tuple(labels), mode)
        await self._register_keys(terminal.agents, AGENT_ROLES)
        self._terminals.append(terminal)

    # --- under faults -------------------------------------------------------------------------------------------------

    def _begin_step(self, step: Step) -> None:
        if "at_call" in step.with_:
            self._agent_faults.schedule_at_merger_call(step, self._perform_between_merger_calls)
        else:
            self._perform_step(step)

    def _perform_between_merger_calls(self, step: Step, merger: Process) -> None:
        """Inject a fault into a merger, or let the user act, between two of that merger's calls."""
        if self._agent_faults.perform_step(step, merger):
            return
        if step.do in ("use_git", *restrictions.STEPS):
            self._perform_step(step)
            return
        world = self._world
        person = self._person
        how = step.with_
        accepted = sorted(world.tasks_awaiting_merge, key=lambda name: world.board.tasks[name].since_ms)
        chosen = [self._context.rng.pick_one(accepted[:3], "task", step.at)] if accepted else []
        self._actions[step.do] += 1
        world.log_event("user", f"{step.do} {how}")
        match step.do:
            case "pause_project":
                world.faults_end_at = max(world.faults_end_at, world.now + step.seconds)
                self._start_in_background(person.pause_project(step.seconds))
            case "change_check":
                self._start_in_background(person.change_check())
            case "drop_accepted":
                for name in chosen:
                    self._start_in_background(person.take_step(person.board.drop, name, "the user no longer wants it"))
            case "reopen_accepted":
                for name in chosen:
                    commit = world.board.tasks[name].commit
                    self._start_in_background(person.take_step(person.board.reopen, name, "do it again", commit=commit))
            case "merge_by_hand":
                for name in chosen:
                    person.merge_by_hand(world.board.tasks[name].commit)
            case "commit_to_base":
                person.commit_to_base(CommitKind(how["work"]), amend=how["amend"])
            case "commit_to_target":
                person.commit_to_target(CommitKind(how["work"]))
            case "delete_target":
                person.delete_target()
            case "reset_target":
                self._start_in_background(person.reset_target(how["commits"], drop=how["drop"]))
            case "rewind":
                person.rewind_target(how["commits"])
                if how["then"] == "commit":
                    person.commit_to_target(CommitKind(how["work"]))
                elif how["then"] == "reset":
                    self._start_in_background(person.reset_target(0, drop=False))
            case _:
                raise ValueError(f"a plan has no step {step.do} at a merger's call")

    async def _submit_task_burst(self, step: Step) -> None:
        work = {f"{step.to}-{number}": CommitKind(each) for number, each in enumerate(step.with_["work"])}
        self._world.task_profiles |= dict.fromkeys(work, TaskProfile(TaskTrait.PLAIN))
        await self._person.take_step(self._person.board.add, [{"id": name, "title": f"Do {name}"} for name in work])
        await self._colleagues.submit_and_approve(work)

    def _perform_step(self, step: Step) -> None:
        world = self._world
        person = self._person
        board = self._person.board
        match step.do:
            case "rules" | "restrictions" | "scan_pushes" | "no_remote" | "broken_base" | "midnight":
                pass  # set before the run began
            case "refuse_pushes":
                world.refuses_pushes_until = max(world.refuses_pushes_until, world.now + step.seconds)
                world.faults_end_at = max(world.faults_end_at, world.refuses_pushes_until)
                self._actions[step.do] += 1
            case "burst":
                self._start_in_background(self._submit_task_burst(step))
            case "use_git":
                self._rewriter.use_git(step.with_["how"])
            case "answer":
                self._start_in_background(self._rewriter.answer_rebuild_question())
            case "pool" | "merger":
                next(each for each in self._terminals if each.name == step.to).start()
            case "habit":
                world.action_probabilities[AgentAction(step.to)] = step.with_["share"]
            case "asking":
                world.permission_request_probability = step.with_["share"]
            case "task":
                planned = {each.to for each in self._context.plan.steps if each.do == "task"}
                needs = tuple(name for name in step.with_["needs"] if name in planned)
                shared = ("shared",) if step.with_["shares_a_file"] else ()
                files = (*shared, *step.with_.get("files", ()))
                needs_secret = step.with_.get("own_secret", False)
                world.task_profiles[step.to] = TaskProfile(
                    TaskTrait(step.with_["trait"]), needs, files, needs_own_secret=needs_secret
                )
                task = {"id": step.to, "title": f"Do {step.to}", **step.with_.get("hints", {})}
                self._start_in_background(person.take_step(board.add, [task]))
            case "help":
                for name in self._list_tasks_needing_person():
                    self._start_in_background(person.help_with_task(name))
            case "take_back":
                for name in world.board.in_state(TaskState.CLAIMED)[:1]:
                    self._start_in_background(person.take_step(board.give_back, name, "the user takes it back"))
            case "drop_task":
                for name in world.board.in_state(TaskState.CLAIMED, TaskState.DONE, TaskState.OPEN)[:1]:
                    self._start_in_background(person.take_step(board.drop, name, "the user no longer wants it"))
            case _ if step.do in restrictions.STEPS:
                self._actions[step.do] += 1
                self._start_in_background(self._restrictions.perform_step(step))
            case _ if self._steering.perform_step(step) or self._planning.perform_step(step):
                self._actions[step.do] += 1
            case _ if not self._agent_faults.perform_step(step):
                self._nodes.keep_awake(step.seconds + RECOVERY_SECONDS)
                world.faults_end_at = max(world.faults_end_at, world.now + step.seconds + RECOVERY_SECONDS)
                if not self._faults.perform_step(step):
                    raise ValueError(f"a plan has no step {step.do}")
            case _:
                pass

    def _start_in_background(self, coroutine: Coroutine[Any, Any, object]) -> None:
        self._background_tasks.append(self._loop.create_task(coroutine))

    def _on_entry(self, process: NodeProcess, applied: Applied) -> None:
        if any(record.transition_name == "IDENTITY_REVOKED" for record, _ in applied.records):
            identities = process.node.machine.registry.cluster.identities.entries.entries()
            revoked = frozenset(key for key, identity in identities if identity.revoked)
            self._world.put_in_force(replace(self._world.in_force, revoked=revoked))
        records = [record for record, _ in applied.records if record.project == PROJECT]
        project = process.node.machine.project(PROJECT)
        if records and project is not None and isinstance(project.regions, ProjectRegions):
            before = self._world.board
            self._check_entry(before, self._record_board(project.regions, process.node.machine.registry), records)

    def _record_board(self, regions: ProjectRegions, registry: SharedRegistry) -> ProjectUsage:
        """Record the board after a log entry in the ``World``. Return the usage before that entry."""
        world = self._world
        region = regions.tasks
        world.queue = region.queue or MergeQueue()
        world.pools = region.pools or {}
        usage_before = world.usage
        world.usage = region.usage or ProjectUsage()
        council = build_board_council(regions, registry, world.now_ms)
        hold = find_project_hold(regions)
        world.put_in_force(replace(world.in_force, protected=region.rules.protected or (), hold=hold))
        world.boards.append(BoardSnapshot(region.rules, dict(sorted(region.entries.entries())), council, hold))
        return usage_before

    def _check_entry(self, before: BoardSnapshot, usage_before: ProjectUsage, records: Sequence[WalRecord]) -> None:
        world = self._world
        if any(record.transition_name == "TARGET_RESET" for record in records):
            world.on_reset()
        if any(record.transition_name == "TARGET_REBUILT" for record in records):
            world.rebuilds.append(world.queue.commit)
            world.log_event("log", f"the target is rebuilt as {world.queue.commit[:8]}")
        for sentence in describe_board_changes(before, world.board):
            world.log_event("log", sentence)
        self._agent_checks.on_entry(before, records)
        self._steering_checks.on_entry(before, usage_before, records)
        self._evidence_checks.on_entry(before)
        self._push_checks.on_entry(before)
        self._restriction_checks.on_entry(before)
        self._merge_checks.on_entry(before)
        self._history_checks.on_entry()
        self._planning_checks.on_entry(before, records)
        for listener in world.on_board:
            self._loop.call_soon(listener, context=Variables())  # it must not die with this node

    # --- after the faults ---------------------------------------------------------------------------------------------

    async def _replace_missing_agents(self) -> None:
        """Start a worker if none is left, and as many reviewers as the rules need who have never worked."""
        workers = {run.agent for run in self._world.runs if run.role is AttemptRole.WORK}
        left: Counter[AttemptRole] = Counter()
        for terminal in self._terminals:
            if isinstance(terminal, PoolTerminal) and not terminal.is_closed:
                left[terminal.role] += len(
                    set(terminal.agents) - (workers if terminal.role is AttemptRole.REVIEW else set())
                )
        for role, wanted in ((AttemptRole.WORK, 1), (AttemptRole.REVIEW, self._world.board.rules.approvals)):
            if left[role] < wanted:
                await self._add_pool(role.value, 0, role, wanted - left[role], 60.0, True)
                self._terminals[-1].start()

    async def _finish_the_tasks(self) -> None:
        world = self._world
        if world.board.rules.task_budget or world.board.rules.day_budget:
            await self._wait_until_idle()
            if not is_day_spent(world.board, world.usage, world.now_ms):
                self._agent_checks.check_idle_state()
            await self._steering.lift_budgets()
        for helped in range(2 * len(world.board.tasks) + 2 + len(LABELS)):
            await self._wait_until_idle()
            if not helped and self._list_tasks_needing_person():
                await self._run_checks_for(QUIET_SECONDS)
                await self._wait_until_idle()
            if self._history_checks.find_blocking_problem():
                await self._register_owner()
                await self._rewriter.answer_rebuild_question()
                await self._run_checks_for(FOLLOW_SECONDS)
                continue
            self._agent_checks.check_idle_state()
            if self._merge_checks.cannot_be_restored():
                await self._person.reset_target(0, drop=False)
            elif world.finished_task_count == len(world.board.tasks):
                return
            elif self._merge_checks.cannot_be_fixed():
                self._person.fix_target()
            for name in self._list_tasks_needing_person():
                await self._help_with_task(name)
        raise Violation(
            Guarantee.PROGRESS, f"a person has helped again and again, in vain: {self._describe_unfinished_tasks()}"
        )

    async def _help_with_task(self, name: str) -> None:
        """Start a worker for a task that none can take, or else help as under faults."""
        task = self._world.board.tasks[name]
        if self._agent_checks.lacks_a_worker(task):
            await self._add_pool(f"for-{name}", 0, "work", 1, 60.0, True, "claude", task.labels or ())
            self._terminals[-1].start()
        else:
            await self._person.help_with_task(name)

    def _list_worker_labels(self) -> list[tuple[str, ...]]:
        pools = (each for each in self._terminals if isinstance(each, PoolTerminal) and not each.is_closed)
        return [each.labels for each in pools if each.role is AttemptRole.WORK]

    async def _wait_until_idle(self) -> None:
        world = self._world
        runs_max = len(world.runs) + RUNS_A_TASK * len(world.board.tasks)
        mergers = sum(isinstance(each, MergerTerminal) for each in self._terminals)
        unfinished = len(world.board.tasks) - world.finished_task_count
        checks_max = len(world.check_runs) + CHECKS_A_TASK * mergers * (unfinished + 1)

        def is_idle_within_limits() -> bool:
            if len(world.runs) > runs_max:
                raise Violation(
                    Guarantee.PROGRESS,
                    f"over {RUNS_A_TASK} runs a task, and no end: {self._describe_unfinished_tasks()}",
                )
            if len(world.check_runs) > checks_max:
                raise Violation(
                    Guarantee.PROGRESS, f"over {CHECKS_A_TASK} checks a task: {self._describe_unfinished_tasks()}"
                )
            return self._is_idle()

        await self._wait_until(is_idle_within_limits)

    def _is_idle(self) -> bool:
        """Return whether the board says that only the user can help, or a broken command waits for the user."""
        board = self._world.board
        suspect = self._agent_checks.looks_like_a_broken_command
        if any(run.is_running for run in self._world.runs) or any(map(is_push_due, board.tasks.values())):
            return False
        if self._history_checks.find_blocking_problem():
            return True
        if not (self._merge_checks.is_settled() and self._history_checks.is_settled()):
            return False
        if any(self._planning_checks.list_differences()):
            return False
        if is_day_spent(board, self._world.usage, self._world.now_ms):
            return not board.in_state(TaskState.CLAIMED)
        tasks = {  # to the policy, such a task looks like one that is held for a person
            name: msgspec.structs.replace(task, state=TaskState.DONE, holds=("?",)) if suspect(name, task) else task
            for name, task in board.tasks.items()
        }
        workers = PresentWorkerPools.from_announced_pools(
            self._world.pools, self._world.now_ms, *map(build_local_worker_pool, self._list_worker_labels())
        )
        return scheduler.is_automatic_work_exhausted(BoardSnapshot(board.rules, tasks, board.council), workers)

    def _list_tasks_needing_person(self) -> list[str]:
        return [name for name, task in self._world.board.tasks.items() if self._agent_checks.needs_a_person(name, task)]

    def _describe_unfinished_tasks(self) -> str:
        board = self._world.board
        left = (name for name, task in board.tasks.items() if not task.is_finished)
        return "; ".join(
            f"{name} is {board.tasks[name].state} ({task_wording.explain_task_wait(name, board)})" for name in left
        )

    # --- time ---------------------------------------------------------------------------------------------------------

    async def _run_checks_for(self, seconds: float) -> None:
        """Let at least these seconds pass. Raise the first Violation that a check reports."""
        until = self._world.now + seconds
        await self._wait_until(lambda: self._world.now > until)

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        suspects = sum(profile.trait is TaskTrait.FAILS_AT_ONCE for profile in self._world.task_profiles.values())
        seconds = REST_SECONDS + suspects * SUSPECT_SECONDS
        deadline = self._world.now + seconds
        while True:
            await asyncio.sleep(PERIODIC_CHECK_SECONDS)
            self._run_periodic_checks()
            if self._checks.violation is not None:
                raise self._checks.violation
            if condition():
                return
            if self._world.now > deadline:
                raise Violation(
                    Guarantee.PROGRESS, f"no rest within {seconds:g} s: {self._describe_unfinished_tasks()}"
                )

    def _run_periodic_checks(self) -> None:
        """Run the checks that depend on time."""
        self._agent_checks.check_periodically()
        self._steering_checks.check_periodically()
        self._planning_checks.check_periodically()
        self._history_checks.check_periodically()

    # --- the end ------------------------------------------------------------------------------------------------------

    def build_result(self, violation: Violation | None, took: float) -> Result:
        """Return the result. Its ``counts`` say how claims and tasks ended, and what programs and mergers did."""
        result = super().build_result(violation, took)
        world = self._world
        counts = Counter({f"attempt {outcome}": count for outcome, count in self._agent_checks.outcomes.items()})
        counts.update(f"program {run.action}" for run in world.runs)
        counts.update(f"task {task.state}" for task in world.board.tasks.values())
        counts += (
            self._agent_checks.counts
            + self._evidence_checks.counts
            + Counter(self._push_checks.seen)
            + self._restriction_checks.counts
            + self._merge_checks.counts
            + self._steering_checks.counts
            + self._planning_checks.counts
            + self._history_checks.counts
            + self._person.counts
            + Counter({"check": len(world.check_runs)})
        )
        faults = Counter(result.faults) + self._agent_faults.counts + self._actions + self._rewriter.counts
        result = msgspec.structs.replace(result, simulated_s=round(result.simulated_s - self._skipped_seconds, 3))
        return msgspec.structs.replace(result, counts=dict(sorted(counts.items())), faults=dict(sorted(faults.items())))

    def close(self) -> None:
        """Also cancel the agents' tasks, which would otherwise go on waiting for their clocks."""
        self._loop.set_exception_handler(lambda loop, context: None)
        self._world.on_board.clear()
        for terminal in self._terminals:
            terminal.is_closed = True
            if terminal.process is not None:
                terminal.process.kill()
        for host in self._hosts.values():
            host.kill()
        while self._tasks:
            for task in list(self._tasks):
                task.cancel()
            self._loop.run_until_complete(asyncio.sleep(0.0))
        self._loop.run_until_complete(self._loop.shutdown_asyncgens())
        PROCESS_SCANNER.scanner.use(BUILT_IN)  # the simulated processes share it, also with the next run
        super().close()
