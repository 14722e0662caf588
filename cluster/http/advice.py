"""Tells a caller what to do about an outcome: which window, shape or subject is expected, or what the project awaits.

The responding node adds this from its own state and clock. No rule reads it.
"""

from collections.abc import Mapping, Sequence

from aiohttp import web
from msgspec import UNSET
from msgspec.structs import replace

from cluster.common.versions import explain_outdated_statechart
from cluster.http.project_status import STATUS_READER
from cluster.http.request import NODE_APP_KEY
from cluster.node.node import Node
from cluster.storage.project_summaries import TaskSelector
from swoosh import retry_hints, windows
from swoosh.catalog import find_inputs_type
from swoosh.chart import Transition
from swoosh.hashing import HASH_PREFIX
from swoosh.machine import Machine
from swoosh.outcome import ADVICE, Answer, Code, FactAccepted, Refused
from swoosh.principal import CANONICAL_PREFIX, WHOOSH_CALLER_PREFIX
from swoosh.proposal import PREVIOUS_STATE_REF
from swoosh.regions.environment import DEFAULT_CAPACITY_POOL
from swoosh.schema import format_type_shape
from swoosh.state import ProjectRegions
from swoosh.status.project_status import compute_project_status

_PHASE_CODES = (Code.QUARANTINED, Code.PAUSED, Code.RECOVERING, Code.NOT_LICENSED, Code.WRONG_PHASE)
_OUTDATED_CODES = (Code.UNKNOWN_TRANSITION, Code.INPUTS_INVALID)
_PREPARATION_GUARDS = ("regions_ready", "hashes_match", "pins_hold")
_WINDOW_GUARDS = ("window_open", "new_window")


async def add_advice(app: web.Application, answers: Sequence[Answer]) -> list[Answer]:
    """Complete the outcomes of proposals or facts whose signers have been admitted.

    A project's status can take long to read, so it is read once for all of its refusals, and with pauses.
    """
    node = app[NODE_APP_KEY]
    awaited: dict[str, str] = {}
    completed: list[Answer] = []
    for answer in answers:
        if isinstance(answer, Refused):
            if completed:
                await node.clock.sleep(0)
            if _is_waiting(answer) and answer.project not in awaited:
                awaited[answer.project] = await _describe_wait(node, app[STATUS_READER], answer.project)
        completed.append(_complete_answer(node, answer, awaited))
    return completed


def _is_waiting(refusal: Refused) -> bool:
    return refusal.code in _PHASE_CODES or refusal.failing_guard in _PREPARATION_GUARDS


async def _describe_wait(node: Node, reader: TaskSelector, project_id: str) -> str:
    """Say what a project waits for, or return an empty string."""
    project = await reader.read(project_id)
    if project is None or not isinstance(project.regions, ProjectRegions):
        return ""
    now_ms = node.clock.wall_us() // 1000
    waits = compute_project_status(node.chart, project.id, project.regions, node.machine.registry, now_ms).waiting_for
    if not waits:
        return ""
    step = f" The next step is {waits[0].step}." if waits[0].step else ""
    return f"The project waits for {waits[0].what}.{step} `swoosh explain --project {project.id}` says more."


def _complete_answer(node: Node, answer: Answer, awaited: Mapping[str, str]) -> Answer:
    if isinstance(answer, FactAccepted) and (expected := _describe_expected_subject(node.machine, answer)):
        return replace(answer, warning=f"This fact is stored, but has no effect: its subject must be {expected}.")
    if not isinstance(answer, Refused) or answer.failing_guard == "authorised":
        return answer
    if answer.code is Code.STALE_STATE and "".join(answer.reasons).startswith(PREVIOUS_STATE_REF):
        return replace(answer, advice="Fix the first refusal in this batch and project. Then send the rest again.")
    if answer.code in _OUTDATED_CODES and (outdated := explain_outdated_statechart(node.chart.version)):
        return replace(answer, advice=f"{ADVICE[answer.code].do} If that is not the cause: {outdated}.")
    if (transition := node.chart.get_statechart(answer.project).find_transition(answer.transition)) is None:
        return answer
    if answer.code == Code.INPUTS_INVALID:
        shape = format_type_shape(find_inputs_type(node.chart, transition))
        return replace(
            answer, advice=f"Send inputs of the shape {shape}. `swoosh transitions {transition.name}` explains them."
        )
    if _is_waiting(answer) and awaited[answer.project]:
        answer = replace(answer, advice=f"{ADVICE[answer.code].do} {awaited[answer.project]}")
    # A wrong phase counts too, since a project often enters a phase only when its window opens.
    needs_window = answer.code in (Code.GUARD_REJECTED, Code.WRONG_PHASE) and (
        transition.window or answer.failing_guard == "new_window"
    )
    project = node.machine.read_outline(answer.project) if needs_window else None
    if project is None or not isinstance(project.regions, ProjectRegions):
        return answer
    return _add_window(answer, transition, project.regions, node.machine.registry, node.clock.wall_us() // 1000)


def _add_window(
    answer: Refused, transition: Transition, regions: ProjectRegions, board: windows.Board, now_ms: int
) -> Refused:
    """Add the time until the transition's window opens and, if the window has caused the refusal, its id."""
    active = regions.execution.active_window_id
    current = windows.find_current_window(board, now_ms)
    wait_ms = None
    wanted = current.id if current else None
    if board.setting("window_source") == "always_open":
        new = next(name for number in (1, 2) if (name := f"cycle-{regions.cycle + number}") != active)
        wanted = (active or f"cycle-{regions.cycle}") if transition.window else new
    elif transition.window:
        wait_ms = retry_hints.compute_ms_until_window_opens(transition.window, active, board, now_ms)
        if wait_ms is None:
            return answer  # waiting does not help, as the guard's reason says
        wanted = active if transition.window == "reverb" else wanted
    else:
        wait_ms = retry_hints.compute_ms_until_next_window(board, now_ms)
    if answer.failing_guard not in _WINDOW_GUARDS:
        return replace(answer, opens_in_ms=wait_ms or UNSET)
    advice = (
        "Wait until the window opens, as Retry-After says, and then try again."
        if wait_ms
        else f"The window is open. Send the proposal again, with the window_id {wanted}."
    )
    return replace(answer, opens_in_ms=UNSET if wait_ms is None else wait_ms, window_id=wanted or UNSET, advice=advice)


def _describe_expected_subject(machine: Machine, fact: FactAccepted) -> str | None:
    """Say under which subject the rules look for this kind of fact, if the fact has another."""
    match fact.kind:
        case "agent" if not fact.subject.startswith((CANONICAL_PREFIX, WHOOSH_CALLER_PREFIX)):
            return f"the agent's principal, which begins with {CANONICAL_PREFIX}"
        case "finding" if not fact.subject.startswith(HASH_PREFIX):
            return "the hash of the content, as in Ingestion.Candidate"
        case "health" if machine.read_outline(fact.subject) is None:
            return "the id of an existing project"
        case kind:
            expected = {
                "license": machine.cluster_id,
                "beat": windows.BEAT_FACT_SUBJECT,
                "bar_report": windows.BEAT_FACT_SUBJECT,
                "capacity": DEFAULT_CAPACITY_POOL,
                "policy": "policy",
            }.get(kind, fact.subject)
            return None if fact.subject == expected else expected
