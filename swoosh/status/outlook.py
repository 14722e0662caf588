"""Lists the transitions that may happen next in a project, and what each still lacks.

Nobody has proposed these transitions yet, so their signer and inputs are unknown. Guards that need neither are
evaluated as the reducer would evaluate them now. For the other guards, the result says what they depend on.
"""

from collections.abc import Iterator
from typing import Any, NamedTuple

import msgspec

from swoosh import state, windows
from swoosh.catalog import CONDITIONS, Context, SharedRegistry, find_inputs_type, run_guard
from swoosh.chart import Chart, Transition
from swoosh.reducer import explain_closed_gate, explain_wrong_phase
from swoosh.state import Project, ProjectOutline


class GuardPreview(NamedTuple):
    """Holds the predicted result of one guard for a transition that nobody has proposed yet.

    ``ok`` is None if the result depends on the proposal. ``reasons`` then says on which part of the proposal it
    depends.
    """

    name: str
    ok: bool | None
    reasons: tuple[str, ...]


class PossibleTransition(NamedTuple):
    """Describes a transition that can start from the current phase of its region.

    ``held`` describes what prevents the transition now: holds on the project, and other regions that are in the wrong
    phase. A hold that some proposals pass is among the ``guards`` instead, with the name ``hold`` and no result.
    """

    transition: Transition
    inputs: tuple[str, ...]
    held: tuple[str, ...]
    guards: tuple[GuardPreview, ...]

    @property
    def is_unblocked(self) -> bool:
        """Return whether nothing in the project's state prevents the transition."""
        return not self.held and all(guard.ok is not False for guard in self.guards)


class _DependsOnProposal(Exception):
    """Signals that a guard under preview has read the signer, inputs or evidence, which only a real proposal has."""


class _PlaceholderInputs:
    """Replaces the inputs of a proposal that does not exist yet. Reading any of them raises ``_DependsOnProposal``."""

    def __getattr__(self, name: str) -> Any:
        raise _DependsOnProposal(f"depends on the input {name}")


class _PreviewContext(Context):
    """Provides the context for a transition that nobody has proposed yet."""

    @property
    def signer(self) -> str:
        raise _DependsOnProposal("depends on who signs")

    principal = signer

    @property
    def evidence(self) -> tuple[str, ...]:
        raise _DependsOnProposal("depends on the evidence")


def iter_possible_transitions(
    chart: Chart, project: Project, registry: SharedRegistry, now_us: int
) -> Iterator[PossibleTransition]:
    """Yield the transitions that can start from the project's current phases, in the order of the chart.

    Each comes with the predicted results of its guards at the time ``now_us``.
    """
    for transition in chart.get_statechart(project.id).transitions.values():
        if getattr(project.regions, transition.region).phase in transition.sources:
            context = _build_preview_context(chart, project, registry, transition, now_us)
            passable = dict(_iter_passable_holds(transition, project, context.chart_version))
            guards = (_preview_guard(name, context) for name in transition.judged_by if name != "authorised")
            yield PossibleTransition(
                transition=transition,
                inputs=find_inputs_type(chart, transition).__struct_encode_fields__,
                held=tuple(each for each in holds(transition, project) if each not in passable),
                guards=(*passable.values(), *guards),
            )


def _iter_passable_holds(
    transition: Transition, project: ProjectOutline, chart_version: int
) -> Iterator[tuple[str, GuardPreview]]:
    """Yield the description of each hold that the transition passes under a condition, and a preview that names it."""
    for gate in transition.gates:
        names = gate.exempt_if.get(transition.name)
        if names and (closing := explain_closed_gate(gate.closed_while, project)):
            conditions = " Or: ".join(CONDITIONS.find(name, chart_version).__doc__ or name for name in names)
            yield closing, GuardPreview("hold", None, (f"{closing}. This step passes only if: {conditions}",))


def holds(transition: Transition, project: ProjectOutline) -> Iterator[str]:
    """Yield a description of each hold or phase that prevents the transition now, unless a condition exempts it."""
    for gate in transition.gates:
        closing = explain_closed_gate(gate.closed_while, project)
        if closing:
            yield closing
    misplaced = explain_wrong_phase(transition, project)
    if misplaced:
        yield misplaced


def would_guards_pass(
    chart: Chart,
    project: ProjectOutline,
    registry: SharedRegistry,
    transition: Transition,
    now_us: int,
    *,
    inputs: dict[str, Any],
    signer: str,
    principal: str,
) -> bool:
    """Return whether the holds, phases and guards allow a proposal without evidence."""
    if any(holds(transition, project)):
        return False
    context = Context(*_build_preview_context(chart, project, registry, transition, now_us))._replace(
        inputs=msgspec.convert(inputs, find_inputs_type(chart, transition)), signer=signer, principal=principal
    )
    return all(run_guard(name, context).ok for name in transition.judged_by)


def _preview_guard(name: str, context: Context) -> GuardPreview:
    try:
        outcome = run_guard(name, context)
    except _DependsOnProposal as undecided:
        return GuardPreview(name, None, (str(undecided),))
    return GuardPreview(name, outcome.ok, outcome.reasons)


def _build_preview_context(
    chart: Chart, project: ProjectOutline, registry: SharedRegistry, transition: Transition, now_us: int
) -> Context:
    return _PreviewContext(
        project=project.id,
        regions=state.as_project(project.regions),
        registry=registry,
        transition=transition,
        chart_hash=chart.hash,
        chart_version=int(chart.version),
        inputs=_PlaceholderInputs(),
        signer="",
        principal="",
        hlc=project.regions.hlc_last.hlc,
        window_id=_get_required_window_id(transition, project, registry, now_us // 1000),
        evidence=(),
        log_index=0,
        stamp_us=now_us,
        voters=(),
        trusting=False,
        before=project,
    )


def _get_required_window_id(
    transition: Transition, project: ProjectOutline, registry: SharedRegistry, now_ms: int
) -> str:
    """Return the id of the time window that a proposal of ``transition`` must name now.

    Return a placeholder if the cluster lets callers choose their own windows, because any new id is then accepted.
    """
    if transition.window == "reverb":
        return state.as_project(project.regions).execution.active_window_id
    current = windows.find_current_window(registry, now_ms)
    return "a new window" if current is None else current.id
