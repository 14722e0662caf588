"""Checks that real nodes keep the time windows that a real broker announces.

It runs three nodes, a ``nats-server``, and a source of beats whose frames come late, twice, out of order or not at all,
and whose tempo changes. One project repeats its execution loop; its callers propose without waiting for a window. After
a third of the beats the broker restarts, and after two thirds the leader is killed. Then beat_checks.py compares the
project's WAL records, including the guards' outcomes, with the beats as they were sent.
"""

from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import msgspec

from chaos.live import scripted
from chaos.live.beat_checks import CLASSES, check_records
from chaos.live.run import prepare_cluster
from chaos.live.scripted import ARTIFACT, PLAN, PROJECT, ROLES, TASKS, ScriptedProject
from chaos.live.tools import require
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.plan import FaultKind, FaultStep, FaultTarget, Plan
from cluster.chaos.result import RunVerdict
from cluster.config import packaged_chart
from cluster.providers.beats import BEAT_PHASES
from cluster.runtime.clock import SystemClock
from cluster.standins.backbeat import BackbeatSimulationSettings, BeatPhase
from swoosh.client import Refused
from swoosh.wal import WalRecord

SCORE = BackbeatSimulationSettings(tempo_bpm=150.0, bar=4, jitter=0.3, loss=0.1, twice=0.1, disorder=0.1, tempo_every=8)


class Result(msgspec.Struct, frozen=True):
    """``accepted`` and ``closed`` count proposals by time class: those on record, and those a window guard refused."""

    beats: int
    tempo_bpm: tuple[float, float]
    score: dict[str, Any]
    windows: int
    leaders: int
    accepted: dict[str, int]
    closed: dict[str, int]
    violations: tuple[str, ...]

    @property
    def ending(self) -> RunVerdict:
        """Return the verdict.

        It is INVALID unless every class accepted something and a window guard refused something.
        """
        if self.violations:
            return RunVerdict.VIOLATED
        tested = all(self.accepted.get(name) for name in CLASSES) and any(self.closed.values())
        return RunVerdict.HELD if tested else RunVerdict.INVALID


class TimedProject(ScriptedProject):
    """Runs the scripted project, and knows the beats that were sent so far."""

    def __init__(self, cluster: LiveCluster, played: Sequence[BeatPhase]) -> None:
        super().__init__(cluster)
        self.played = played
        self.closed: Counter[str] = Counter()

    @property
    def begun(self) -> list[BeatPhase]:
        """Return the phases that have begun until now."""
        now_ms = SystemClock().wall_us() // 1000
        return [span for span in self.played if span.from_ms <= now_ms]

    @property
    def beat(self) -> int:
        """Return how many beats have begun."""
        return sum(span.phase == BEAT_PHASES[0] for span in self.begun)

    def is_closed(self, window: str, outcome: object) -> bool:
        """Return whether the window was closed, and count such refusals."""
        closed = super().is_closed(window, outcome)
        if closed and isinstance(outcome, Refused):
            self.closed[window if outcome.failing_guard == "window_open" else "next"] += 1
        return closed

    async def read_records(self) -> list[dict[str, Any]]:
        """Return the records of the project's WAL."""
        return [record async for record in self._clients["proposer"].wal(PROJECT)]

    async def window_id(self, window: str) -> str:
        """Return the window of the current beat, or the project's active window for the class reverb."""
        if window == "reverb":
            return await super().window_id(window)
        return self.begun[-1].window if window and self.begun else ""


async def check_windows(beats: int, score: BackbeatSimulationSettings, directory: Path) -> Result:
    """Run the scenario once in an empty directory.

    Raises:
        UnsupportedOnMachine: nats-server is not installed.
    """
    require("nats-server")
    played: list[BeatPhase] = []
    faults = (
        FaultStep(do=FaultKind.STOP_BROKER, hold=0.0),
        FaultStep(do=FaultKind.KILL, to=FaultTarget.LEADER, hold=0.0),
    )
    plan = Plan(why="Nodes keep the windows of a broker.", steps=faults)
    async with prepare_cluster(plan, directory, windows="backbeat", score=score, span=played.append) as nemesis:
        nemesis.cluster.start()
        project = TimedProject(nemesis.cluster, played)
        try:
            await project.connect_to_followers()
            for step in (scripted.boot, scripted.ingest, scripted.seat, scripted.pin_tools, scripted.provision):
                await step(project)
            first = project.beat
            for third, fault in enumerate((*faults, None), start=1):
                await _loop_until(project, first + beats * third // 3)
                if fault is not None:
                    await nemesis.run_step_once(fault)
                    await project.connect_to_followers()
            await nemesis.cluster.wait_for_equal_states()
            return await _build_result(project, score)
        finally:
            await project.close()


async def _loop_until(project: TimedProject, until_beat: int) -> None:
    """Complete at least one loop, and go on until ``until_beat`` beats have been sent."""
    while True:
        await _loop_once(project)
        if project.beat >= until_beat:
            return


async def _loop_once(project: TimedProject) -> None:
    for agent in ROLES.values():
        await project.report_fact("agent", project.list_principals([agent])[0], {"name": agent})
    stands_on = await scripted.read_current_hashes(project)
    phase = (await project.read_region("Execution"))["Phase"]
    if phase == "IDLE":
        await project.propose_until_accepted("proposer", "EXECUTION_BEGUN", stands_on, "plan")
    tasks = {task: f"{task} it" for task in TASKS}
    await project.propose_until_accepted(
        "proposer", "EXECUTION_PLAN_LOCKED", {**stands_on, "plan_hash": PLAN, "tasks": tasks}, "plan"
    )
    for task, agent in TASKS.items():
        await project.propose_until_accepted(agent, "EXECUTION_TASK_CLAIMED", {"task": task}, "work")
        evidence = f"ucxl://{agent}:{task}@demo/result"
        await project.propose_until_accepted(
            agent, "EXECUTION_TASK_COMPLETED", {"task": task, "evidence": evidence}, "work"
        )
    await project.propose_until_accepted("proposer", "EXECUTION_REVIEW_OPENED", {}, "review")
    for agent in ROLES.values():
        others = [task for task, owner in TASKS.items() if owner != agent]
        await project.propose_until_accepted(
            agent, "EXECUTION_APPROVAL_RECORDED", {"verdict": "approve", "tasks": others}, "review"
        )
    await project.propose_until_accepted("proposer", "EXECUTION_APPROVED", {}, "reverb")
    await project.propose_until_accepted(
        "proposer", "EXECUTION_SUBMITTED", {"plan_hash": PLAN, "artifacts": [ARTIFACT]}, "reverb"
    )
    await project.propose_until_accepted("proposer", "EXECUTION_NEXT_WINDOW", {}, "plan")


async def _build_result(project: TimedProject, score: BackbeatSimulationSettings) -> Result:
    records = msgspec.convert(await project.read_records(), list[WalRecord])
    kept = check_records(records, project.played, packaged_chart())
    tempi = [span.tempo_bpm for span in project.played]
    return Result(
        beats=project.beat,
        tempo_bpm=(min(tempi), max(tempi)),
        score=score._asdict(),
        windows=len({span.window for span in project.played}),
        leaders=len({record.term for record in records}),
        accepted=dict(kept.accepted),
        closed=dict(project.closed),
        violations=kept.violations,
    )
