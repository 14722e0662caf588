"""What may happen next in a project, and what each step still lacks.

Nobody has proposed these steps yet, so their signer and inputs are unknown. Guards that need neither are judged as the
reducer would judge them now; for the others, the outlook says what they wait for.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from swoosh import state, windows
from swoosh.catalog import INPUTS, Context, Registry, judge
from swoosh.chart import Chart, Transition
from swoosh.reducer import closing_phase, wrong_phase
from swoosh.state import Project


class Guard(NamedTuple):
    """One guard. ``ok`` is None if it depends on the proposal; the reasons then say on what."""

    name: str
    ok: bool | None
    reasons: tuple[str, ...]


class NextStep(NamedTuple):
    """A transition that leaves the current phase of its region. ``held`` says which hold or phase prevents it."""

    transition: Transition
    inputs: tuple[str, ...]
    held: tuple[str, ...]
    guards: tuple[Guard, ...]

    @property
    def is_open(self) -> bool:
        """Whether nothing in the project's state is in its way."""
        return not self.held and all(guard.ok is not False for guard in self.guards)


class _Undecided(Exception):
    """A guard asked for something that only a proposal has."""


class _Inputs:
    """The inputs of a proposal that nobody has made."""

    def __getattr__(self, name: str) -> Any:
        raise _Undecided(f"depends on the input {name}")


class _Unproposed(Context):
    """The context of a step that nobody has proposed."""

    @property
    def signer(self) -> str:
        raise _Undecided("depends on who signs")

    principal = signer

    @property
    def evidence(self) -> tuple[str, ...]:
        raise _Undecided("depends on the evidence")


def next_steps(chart: Chart, project: Project, registry: Registry, now_us: int) -> Iterator[NextStep]:
    """The transitions that leave the current phases, in the order of the chart, judged at ``now_us``."""
    for transition in chart.of(project.id).transitions.values():
        if getattr(project.regions, transition.region).phase in transition.sources:
            context = _context(chart, project, registry, transition, now_us)
            yield NextStep(
                transition=transition,
                inputs=INPUTS[transition.inputs].__struct_encode_fields__,
                held=tuple(holds(transition, project)),
                guards=tuple(_judged(name, context) for name in transition.judged_by if name != "authorised"),
            )


def holds(transition: Transition, project: Project) -> Iterator[str]:
    """The holds and phases that prevent a transition now, in words."""
    for gate in transition.gates:
        closing = closing_phase(gate.closed_while, project)
        if closing:
            yield closing
    misplaced = wrong_phase(transition, project)
    if misplaced:
        yield misplaced


def _judged(name: str, context: Context) -> Guard:
    try:
        outcome = judge(name, context)
    except _Undecided as undecided:
        return Guard(name, None, (str(undecided),))
    return Guard(name, outcome.ok, outcome.reasons)


def _context(chart: Chart, project: Project, registry: Registry, transition: Transition, now_us: int) -> Context:
    return _Unproposed(
        project=project.id,
        regions=state.as_project(project.regions),
        registry=registry,
        transition=transition,
        chart_hash=chart.hash,
        chart_version=int(chart.version),
        inputs=_Inputs(),
        signer="",
        principal="",
        hlc=project.regions.hlc_last.hlc,
        window_id=_window(transition, project, registry, now_us // 1000),
        evidence=(),
        log_index=0,
        stamp_us=now_us,
        voters=(),
        trusting=False,
        before=project,
    )


def _window(transition: Transition, project: Project, registry: Registry, now_ms: int) -> str:
    """The window that a proposal must name now. Where callers choose, any new name will do."""
    if transition.window == "reverb":
        return state.as_project(project.regions).execution.active_window_id
    current = windows.current(registry, now_ms)
    return "a new window" if current is None else current.id
