"""Simulates a run in which a council works on the board.

After the faults, the user starts an agent for each seat that nobody will fill again, and helps as in any other run.
"""

import time
from collections import Counter
from collections.abc import Mapping
from contextlib import closing, suppress
from functools import partial
from typing import Any

import msgspec

from chaos.simulation.agents.briefs import BRIEF, SOURCES_BY_BRIEF, BriefChecks
from chaos.simulation.agents.council_checks import CouncilChecks
from chaos.simulation.agents.council_plan import OPTIONAL_ROLE, UNKNOWN_ROLE
from chaos.simulation.agents.council_processes import CouncilHelperTerminal, MemberTerminal
from chaos.simulation.agents.issue_stops import IssueStops
from chaos.simulation.agents.people import AUTHOR, PERSON_KEYS
from chaos.simulation.agents.processes import Process
from chaos.simulation.agents.run import RECOVERY_SECONDS, AgentSimulation
from chaos.simulation.agents.world import PROJECT, TaskProfile, TaskTrait, derive_key
from chaos.simulation.checks import Violation
from chaos.simulation.node import NodeProcess
from chaos.simulation.plan import HttpFaultRates, Plan, Step
from chaos.simulation.run import Result
from cluster.agents.agent_keys import AGENT_ROLES
from cluster.node.automatic_votes import build_council_inputs
from swoosh.board_council import BoardCouncil, SeatAttendance
from swoosh.briefs import VERIFIER_LABEL
from swoosh.catalog import SharedRegistry
from swoosh.client import Board, Client, ClientError, FactAccepted
from swoosh.council_description import build_board_council
from swoosh.machine import Applied
from swoosh.proposal import CLUSTER
from swoosh.settings import tidal_schedule
from swoosh.state import AttemptRole, Formation, ProjectRegions, TaskState
from swoosh.status.council_waits import list_open_roles

SCANNER = "scanner"
POLICY_SIGNER = "policy-signer"
AUTHORITY = "authority"
ISSUE_DRIVER = "issue-driver"
LICENSE_MS = 86_400_000


def run_plan(plan: Plan) -> Result:
    """Run a plan from ``council_plan.generate_plan``, and return its result."""
    began = time.perf_counter()
    with closing(CouncilSimulation(plan)) as simulation:
        return simulation.build_result(simulation.run_all_phases(), time.perf_counter() - began)


class CouncilSimulation(AgentSimulation):
    """Performs one run with a council."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        # A plan that was shrunk may have lost its options.
        usual: Mapping[str, Any] = {"roles": ["lead"], "tide_ms": 0, "work_seconds": 90, "review_seconds": 60}
        self._options: Mapping[str, Any] = next((step.with_ for step in plan.steps if step.do == "council"), usual)
        self._council_checks = CouncilChecks(self._world, self._options["tide_ms"], self._checks.report_violation)
        self._brief_checks = [
            BriefChecks(self._world, each, self._checks.report_violation) for each in SOURCES_BY_BRIEF
        ]
        self._state: tuple[ProjectRegions, SharedRegistry] | None = None
        """Holds the project and the registry after the newest log entry."""
        self._is_releasing = False
        self._issue_stops = IssueStops(self._world, self._open_runner_board, self._checks.report_violation)

    def _open_runner_board(self) -> Board:
        return Board(self._create_client(ISSUE_DRIVER), PROJECT)

    @property
    def _council(self) -> BoardCouncil:
        """Return the council as it is now. A member can become absent without a log entry, as time passes."""
        council = self._state and build_board_council(*self._state, self._world.now_ms)
        assert council, "the council is chosen before the run begins"
        return council

    @property
    def _members(self) -> list[MemberTerminal]:
        return [each for each in self._terminals if isinstance(each, MemberTerminal) and not each.is_closed]

    def _create_client(self, name: str) -> Client:
        return self._nodes.create_client(f"{name}/{self._world.now}", derive_key(name))

    # --- the start ----------------------------------------------------------------------------------------------------

    async def _configure_project(self) -> None:
        await super()._configure_project()
        options = self._options
        person = self._person
        for name, role in ((SCANNER, "provider:policy"), (POLICY_SIGNER, "policy"), (AUTHORITY, "provider:*")):
            await self._register_keys([name], (role,))
        await self._register_keys([ISSUE_DRIVER], ("proposer:execution",))
        for step in self._context.plan.steps:
            if step.do == "member":
                await self._add_member(step.to, **step.with_)
        tide_ms = options["tide_ms"]
        admin = self._nodes.create_client("admin/tide", self._context.client_keys["admin"])
        setting = ("tidal_schedule", tidal_schedule(tide_ms)) if tide_ms else ("window_source", "always_open")
        await admin.propose("SETTING_SET", project=CLUSTER, inputs=dict(zip(("name", "value"), setting, strict=True)))
        deadlines = {"work_ms": options["work_seconds"] * 1000, "review_ms": options["review_seconds"] * 1000}
        await person.take_step(person.client.propose, "COUNCIL_BOARD_SET", project=PROJECT, inputs=deadlines)
        assert self._state is not None
        election = build_council_inputs(self._state[1], tuple(options["roles"]), Formation((OPTIONAL_ROLE,), 0))
        await person.take_step(person.client.propose, "COUNCIL_PROFILES_LOADED", project=PROJECT, inputs=election)

    async def _add_merger(self, name: str, machine: int) -> None:
        await self._register_keys([name], ("proposer:*",))
        where = self._world, self._nodes, name, self._machines[machine]
        self._terminals.append(CouncilHelperTerminal(*where, self._merge_checks))

    async def _add_member(self, name: str, role: str | None, machine: int, count: int) -> MemberTerminal:
        where = self._world, self._nodes, name, self._machines[machine]
        terminal = MemberTerminal(*where, AttemptRole.WORK, count, 60.0, True, "claude", wanted_role=role)
        self._terminals.append(terminal)
        await self._register_keys([name], AGENT_ROLES)
        return terminal

    # --- under faults -------------------------------------------------------------------------------------------------

    def _perform_step(self, step: Step) -> None:
        world = self._world
        person = self._person
        rng = self._context.rng
        seated = self._council.members
        match step.do:
            case "council":
                return  # it was set before the run began
            case "member":
                next(each for each in self._terminals if each.name == step.to).start()
                return
            case "brief" | "revise":
                self._start_in_background(self._write_brief(step))
                return
            case "stop_issue":
                is_lossy = self._context.plan.http != HttpFaultRates()
                self._start_in_background(self._issue_stops.stop_and_continue(step.to, is_lossy=is_lossy, **step.with_))
                return
            case "intrude":
                self._start_in_background(self._act_without_seat())
                return
            case "leave":
                running = [each for each in self._members if each.process]
                for terminal in [rng.pick_one(running, "leaves", step.at)] if running else ():
                    terminal.is_closed = True
                    self._agent_faults.perform_step(msgspec.structs.replace(step, do="stop"), terminal.process)
            case "kill_helper":
                self._kill_helpers(step)
            case "eject" if seated:
                inputs = {"role": rng.pick_one(seated, "ejected", step.at).role, "reason": "it is too slow"}
                self._start_in_background(self._propose_once(person.client, "COUNCIL_MEMBER_EJECTED", inputs))
            case "drop_plan":
                self._start_in_background(
                    self._propose_once(person.client, "EXECUTION_PLAN_CHANGED", {"reason": "think again"})
                )
            case "quarantine":
                finding = {"rule": "secret", "severity": "quarantine", "location": f"note-{step.at}"}
                breach = {"rationale": "a key in a note", "findings": [finding]}
                self._start_in_background(self._propose_once(self._create_client(SCANNER), "POLICY_BREACHED", breach))
            case "deny_license":
                self._start_in_background(self._deny_license(step.seconds))
            case "eject":
                return
            case _:
                super()._perform_step(step)
                return
        self._actions[step.do] += 1
        world.log_event("--", step.do)
        world.faults_end_at = max(world.faults_end_at, world.now + step.seconds)

    async def _write_brief(self, step: Step) -> None:
        board = self._person.board
        name = step.to or BRIEF
        text = "\n".join(step.with_["wishes"])
        if step.do == "brief":
            self._world.task_profiles[name] = TaskProfile(TaskTrait.PLAIN)
            self._world.task_profiles[f"verify-{name}"] = TaskProfile(
                TaskTrait.PLAIN, faulty_proposals=step.with_["skips"]
            )
        write = partial(board.add_brief, source=SOURCES_BY_BRIEF[name]) if step.do == "brief" else board.revise_brief
        await self._person.take_step(write, name, "Wishes", text, auto_accept=step.with_["auto_accept"])

    def _kill_helpers(self, step: Step) -> None:
        """Kill each helper within its next few calls."""

        def kill(process: Process) -> None:
            self._agent_faults.perform_step(msgspec.structs.replace(step, do="kill"), process)

        for terminal in self._terminals:
            if isinstance(terminal, CouncilHelperTerminal) and terminal.process:
                calls = int(self._context.rng.draw_between(1, 40, "calls", step.at, terminal.name))
                terminal.process.inject_fault_within(calls, partial(kill, terminal.process))

    async def _propose_once(self, client: Client, transition: str, inputs: Mapping[str, object]) -> None:
        """Propose a step once. It may come in the wrong phase, or during a hold."""
        key = f"{PERSON_KEYS}{transition}:{self._world.now}"
        with suppress(ClientError):
            await client.propose(transition, project=PROJECT, inputs=inputs, idem_key=key, on_stale="resubmit")

    async def _act_without_seat(self) -> None:
        """Let an agent without a seat try to approve a submission, or else to claim a task."""
        board = self._world.board
        outsider = Board(self._create_client(AUTHOR), PROJECT)
        with suppress(ClientError):
            for name in board.in_state(TaskState.DONE)[:1]:
                await outsider.judge(name, board.tasks[name].commit or board.tasks[name].evidence, "approve")
            for name in board.ready[:1]:
                await outsider.claim(name, agent=AUTHOR, seconds=60.0)

    async def _deny_license(self, seconds: float) -> None:
        client = self._create_client(AUTHORITY)
        for status in ("denied", "active"):
            body = {"license_id": "lic-1", "status": status, "valid_until": self._world.now_ms + LICENSE_MS}
            while not isinstance(
                await client.fact("license", self._context.cluster_id, body, valid_ms=LICENSE_MS), FactAccepted
            ):
                await self._context.clock.sleep(1.0)
            self._nodes.keep_awake(RECOVERY_SECONDS)
            denied_seconds = seconds if status == "denied" else 0.0
            self._world.faults_end_at = max(self._world.faults_end_at, self._world.now + denied_seconds)
            await self._context.clock.sleep(denied_seconds)

    async def _release_quarantine(self) -> None:
        """Release each quarantine after a while. Merged work with a secret causes one too."""
        world = self._world
        client = self._create_client(POLICY_SIGNER)
        seconds = self._context.rng.draw_between(5.0, 100.0, "quarantine", world.now)
        world.faults_end_at = max(world.faults_end_at, world.now + seconds)
        await self._context.clock.sleep(seconds)
        while self._state and (policy := self._state[0].policy).quarantined:
            findings = [{"rule": each.rule, "location": each.location} for each in policy.findings]
            await self._propose_once(
                client, "POLICY_QUARANTINE_RELEASED", {"reason": "a test key", "findings": findings}
            )
            world.faults_end_at = max(world.faults_end_at, world.now)
            await self._context.clock.sleep(1.0)
        self._is_releasing = False

    def _on_entry(self, process: NodeProcess, applied: Applied) -> None:
        machine = process.node.machine
        before = self._world.board
        project = machine.project(PROJECT)
        if project is None or not isinstance(project.regions, ProjectRegions):
            return
        self._state = project.regions, machine.registry
        if records := [record for record, _ in applied.records if record.project == PROJECT]:
            usage_before = self._record_board(project.regions, machine.registry)
            self._council_checks.on_entry(before, records, project.regions)
            is_by_person = any(each.idem_key.startswith(PERSON_KEYS) for each in records)
            for checks in self._brief_checks:
                checks.on_entry(before, is_by_person=is_by_person)
            self._check_entry(before, usage_before, records)

    def _run_periodic_checks(self) -> None:
        """Check the council, let its nodes vote, and do what its user would."""
        super()._run_periodic_checks()
        council = self._council
        has_seat = self._council_checks.has_seat
        self._world.board.council = council
        spares = [each.wanted_role for each in self._members if each.process and not has_seat(each.name)]
        self._council_checks.check_periodically(council, spares)
        if council.is_held or not (council.is_elected or list_open_roles(council)):
            self._nodes.keep_awake(RECOVERY_SECONDS)
        if council.is_quarantined and not self._is_releasing:
            self._is_releasing = True
            self._start_in_background(self._release_quarantine())

    # --- after the faults ---------------------------------------------------------------------------------------------

    async def _replace_missing_agents(self) -> None:
        """Start an agent for each required role whose holder is gone for good, or that is open."""
        running = {derive_key(each.name).principal for each in self._members}
        for seat in self._council.seats:
            if seat.principal not in running and (seat.is_required or seat.principal):
                await self._start_member(seat.role)

    async def _start_member(self, role: str) -> None:
        (await self._add_member(f"{role}{len(self._terminals)}", role, 0, 1)).start()

    async def _finish_the_tasks(self) -> None:
        await super()._finish_the_tasks()
        self._council_checks.check_final_state()
        for checks in self._brief_checks:
            checks.check_final_state()

    async def _help_with_task(self, name: str) -> None:
        """Start a member for the optional role, drop a task whose role is mistyped, or help as in any other run."""
        task = self._world.board.tasks[name]
        if any(checks.is_asking(name) for checks in self._brief_checks):
            await self._person.take_step(self._person.board.drop, name, "it is good enough")
        elif not self._agent_checks.lacks_a_worker(task):
            await self._person.help_with_task(name)
        elif f"role:{UNKNOWN_ROLE}" in (task.labels or ()):
            await self._person.take_step(self._person.board.drop, name, "no member has its role")
        else:
            await self._start_member(OPTIONAL_ROLE)
            await self._wait_until(lambda: any(seat.role == OPTIONAL_ROLE for seat in self._council.members))

    def _list_worker_labels(self) -> list[tuple[str, ...]]:
        return [(f"role:{seat.role}", VERIFIER_LABEL) for seat in self._council.members]

    def _is_idle(self) -> bool:
        council = self._council
        is_present = all(seat.attendance is SeatAttendance.AVAILABLE for seat in council.members)
        is_ready = council.is_elected and not council.is_held and council.has_passed_trial_run(self._world.board.rules)
        return is_present and is_ready and not self._issue_stops.is_under_way and super()._is_idle()

    def build_result(self, violation: Violation | None, took: float) -> Result:
        result = super().build_result(violation, took)
        counts = sum((each.counts for each in self._brief_checks), Counter(result.counts) + self._council_checks.counts)
        counts += self._issue_stops.counts
        return msgspec.structs.replace(result, counts=dict(sorted(counts.items())))
