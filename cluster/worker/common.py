"""Provides the loop that all workers share, and the conditions that all of them wait for.

A worker reads the committed state, finds the one step that is due, does the outside work for it, proposes it, and reads
the state again. It keeps no state of its own, so a restarted worker continues from the committed state.

Every proposal is based on the state that was read, and its idempotency key contains that state's hash. So the same step
from the same state is the same operation, even after a restart. If only other parts of the project have changed
meanwhile, the step remains valid. Otherwise the worker decides again. An unknown outcome needs no special care, because
the next read shows it.

A worker must never access a node's internals. It uses only the API that any caller can use.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple, Protocol

from swoosh.client import Accepted, Client, Outcome, Refused, State, Unavailable, Unknown
from swoosh.client.tasks import explain_project_hold
from swoosh.client.transport import ClientClock
from swoosh.outcome import Code

POLL_INTERVAL_SECONDS = 0.5
MAX_WINDOW_POLL_SECONDS = 10.0
"""A closed window is checked again after at most this time, since the schedule may change in the meantime."""
_LOST_RACE_CODES = frozenset({Code.STALE_STATE, Code.IDEM_KEY_REUSED})
"""These refusals mean that another proposal came first."""
_PROJECT_CHANGED_CODES = _LOST_RACE_CODES | {Code.QUARANTINED, Code.WRONG_PHASE}
"""These refusals mean that another proposal came first, if the project has changed since it was read."""


class WorkerStep(NamedTuple):
    """Describes a transition that is due now. ``advice`` says what to do if it is refused."""

    transition: str
    inputs: Mapping[str, Any] = MappingProxyType({})
    window_id: str = ""
    evidence: Sequence[str] = ()
    advice: str = ""


class WorkerWait(NamedTuple):
    """Says that no step is due until an event happens.

    ``what`` describes the event. The worker checks again after ``seconds``, or when the project changes if that is
    None.
    """

    what: str
    seconds: float | None = None


class WorkerDone(NamedTuple):
    """Says that the worker has reached its goal, and describes that goal."""

    what: str


class WorkerGaveUp(Exception):
    """Signals that the worker cannot reach its goal, for the reason given. Trying again would not help."""


class StepDecider(Protocol):
    """Defines the part in which workers differ: the regions that they read (all, if empty), and how they choose the
    next step.
    """

    regions: tuple[str, ...]

    async def decide(self, seen: State | None, /) -> WorkerStep | WorkerWait | WorkerDone:
        """Decide which step is due in a project's committed state, which is None if the project does not exist.

        The method may do outside work first. That work is repeated if the proposal is not accepted, so it must be
        idempotent.

        Raises:
            WorkerGaveUp: The goal cannot be reached.
        """
        ...


async def run_worker_loop(
    client: Client,
    project: str,
    worker: StepDecider,
    *,
    clock: ClientClock,
    say: Callable[[str], None],
    rest: Callable[[float | None], Awaitable[None]] | None = None,
) -> WorkerDone:
    """Decide and propose steps until the worker is done.

    ``say`` receives every step, and each reason to wait once. ``rest`` waits for some seconds, or for a change of the
    project. Without it, the state is polled.

    Raises:
        WorkerGaveUp: The cluster refused permanently, or the worker gave up.
        ClientError: A response did not come from a SWOOSH node.
    """
    last_reason = ""
    while True:
        wait_reason: str | None = None
        pause: float | None = None
        try:
            seen = await client.state(project, projection=worker.regions)
            due = await worker.decide(seen)
            match due:
                case WorkerDone():
                    return due
                case WorkerWait(what, pause):
                    wait_reason = f"waiting for {what}"
                case WorkerStep():
                    wait_reason = await _propose_step(client, project, seen, due, say)
        except Unavailable as error:
            wait_reason, pause = str(error), max(POLL_INTERVAL_SECONDS, error.retry_after)
        if wait_reason is not None:
            if wait_reason != last_reason:
                say(wait_reason)
            await (rest(pause) if rest else clock.sleep(POLL_INTERVAL_SECONDS if pause is None else pause))
        last_reason = wait_reason or ""


async def _propose_step(
    client: Client, project: str, seen: State | None, due: WorkerStep, say: Callable[[str], None]
) -> str | None:
    """Propose a step. Return None if the state has or may have changed, or else the reason to wait."""
    head = "genesis" if seen is None else seen.state_hash

    async def propose(decided_on: str) -> Outcome:
        return await client.propose(
            due.transition,
            inputs=due.inputs,
            project=project,
            window_id=due.window_id,
            evidence=due.evidence,
            idem_key=build_idempotency_key(project, head, due.transition, client.principal),
            decided_on=decided_on,
        )

    outcome, moved = await propose(head), _LOST_RACE_CODES
    if isinstance(outcome, Refused) and seen is not None and outcome.part_hash in _iter_part_hashes(seen, due):
        outcome, moved = await propose(outcome.part_hash), _PROJECT_CHANGED_CODES
    match outcome:
        case Accepted():
            say(f"{due.transition} accepted at index {outcome.index}")
            return None
        case Unknown():
            return outcome.reason
        case Refused(code=code) if code in moved:
            return None
        case Refused(retryable=True):
            return "; ".join(filter(None, (f"{due.transition} is refused: {outcome}", due.advice)))
        case Refused():
            raise WorkerGaveUp(f"{due.transition}: {outcome} {outcome.help}".strip())


def _iter_part_hashes(seen: State, due: WorkerStep) -> Iterator[str]:
    """Yield the hashes, as they were read, of the parts that a step may concern: each region, and the asset that it
    names.
    """
    yield from map(seen.hash_of, seen.region_hashes)
    if "asset" in due.inputs:
        yield seen.hash_of("Environment", "Assets", due.inputs["asset"])


def build_idempotency_key(project: str, head: str, transition: str, principal: str) -> str:
    """Build the idempotency key of a step that this principal proposes on the state ``head``."""
    return f"worker:{project}:{head.removeprefix('sha256-')[:32]}:{transition}:{principal[-8:]}"


# --- what workers wait for --------------------------------------------------------------------------------------------


def get_project_or_wait(project: State | None) -> State | WorkerWait:
    """Return the project if it can proceed, or else the reason why the worker must wait before it does anything.

    Raises:
        WorkerGaveUp: The project has ended.
    """
    why, who = explain_project_hold(project)
    if why and not who:
        raise WorkerGaveUp(why)
    return WorkerWait(f"{who}: {why}") if project is None or why else project


async def attach_window_or_wait(
    client: Client, project: str, name: str, due: WorkerStep, *, chosen: str
) -> WorkerStep | WorkerWait:
    """Return the step with the window that its time class needs now, or a wait until that class opens.

    ``chosen`` is the window to name if callers choose the window themselves.
    """
    opening = (await client.windows(project)).classes[name]
    if not opening.open:
        soon = (opening.opens_in_ms or 0) / 1000
        return WorkerWait(f"the {name} window to open", min(max(soon, POLL_INTERVAL_SECONDS), MAX_WINDOW_POLL_SECONDS))
    return due._replace(window_id=opening.window_id or chosen)
