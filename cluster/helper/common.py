"""Provides the loop that all workers share, and the conditions that all of them wait for.

A worker reads the committed state, finds the one step that is due, does the outside work for it, proposes it, and reads
the state again. It keeps no state of its own, so a restarted worker continues from the committed state.

Every proposal is based on the state that was read, and its idempotency key contains that state's hash. So the same step
from the same state is the same operation, even after a restart. If only other parts of the project have changed
meanwhile, the step remains valid. Otherwise the worker decides again. An unknown outcome needs no special care, because
the next read shows it.

A worker must never access a node's internals. It uses only the API that any caller can use.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple, Protocol

from swoosh.client import Accepted, Client, Outcome, Refused, State, Unavailable, Unknown
from swoosh.client.responders import NoNodeReached
from swoosh.client.tasks import explain_project_hold
from swoosh.client.transport import ClientClock
from swoosh.outcome import Code

POLL_INTERVAL_SECONDS = 0.5
MAX_WINDOW_POLL_SECONDS = 10.0
"""Limits how long a worker waits before it checks a closed time window again, because the schedule of windows may
change in the meantime.
"""
_LOST_RACE_CODES = frozenset({Code.STALE_STATE, Code.IDEM_KEY_REUSED})
"""Lists the refusal codes which mean that another proposal was accepted before the worker's proposal."""
_PROJECT_CHANGED_CODES = _LOST_RACE_CODES | {Code.QUARANTINED, Code.WRONG_PHASE}
"""Lists the refusal codes that can mean that another proposal was accepted first.

They mean that only if the project has changed since the worker read it.
"""


class WorkerStep(NamedTuple):
    """Describes a transition that a worker should propose now.

    ``advice`` tells the user what to do if the proposal is refused, and ``note`` is printed if it is accepted.
    """

    transition: str
    inputs: Mapping[str, Any] = MappingProxyType({})
    window_id: str = ""
    evidence: Sequence[str] = ()
    advice: str = ""
    note: str = ""


class WorkerWait(NamedTuple):
    """Tells a worker to wait, because no step is due yet. ``what`` describes the event that the worker waits for.

    The worker checks again after ``seconds``. If ``seconds`` is None, it checks again when the project changes.
    """

    what: str
    seconds: float | None = None


class WorkerDone(NamedTuple):
    """Says that the worker has reached its goal, and describes that goal."""

    what: str


class WorkerGaveUp(Exception):
    """Signals that a worker cannot reach its goal, and that trying again would not help. The message gives the
    reason.
    """


class StepDecider(Protocol):
    """Declares what the shared worker loop needs from each kind of worker.

    A worker has a method that decides its next step. ``regions`` names the parts of the project's state to read, and an
    empty tuple means all parts.
    """

    regions: tuple[str, ...]

    async def decide(self, seen: State | None, /) -> WorkerStep | WorkerWait | WorkerDone:
        """Decide the worker's next step from ``seen``, the project's committed state, which is None if the project does
        not exist.

        The method may first do work outside the cluster, such as fetching a repository. That work is repeated if the
        proposal is not accepted, so it must be idempotent.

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
    """Let ``worker`` decide steps for ``project``, and propose them, until the worker is done.

    ``say`` gets a message for every accepted step, and for each new reason to wait. ``rest`` waits for the given
    seconds, or for a change of the project if it is given None. Without ``rest``, the state is polled.

    Raises:
        WorkerGaveUp: The cluster refused permanently, or the worker gave up.
        ClientError: The client has never reached a node, and another server responds.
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
        except NoNodeReached:
            raise
        except Unavailable as error:
            wait_reason = str(error)
            pause = max(POLL_INTERVAL_SECONDS, error.retry_after)
        if wait_reason is not None:
            if wait_reason != last_reason:
                say(wait_reason)
            if rest:
                await rest(pause)
            else:
                await clock.sleep(POLL_INTERVAL_SECONDS if pause is None else pause)
        last_reason = wait_reason or ""


async def _propose_step(
    client: Client, project: str, seen: State | None, due: WorkerStep, say: Callable[[str], None]
) -> str | None:
    """Propose the step ``due``.

    Return None if the worker should read the state again at once, because the step was accepted or another proposal
    came first. Otherwise return the reason why the worker must wait.
    """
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

    outcome = await propose(head)
    moved = _LOST_RACE_CODES
    if (
        isinstance(outcome, Refused)
        and seen is not None
        and outcome.part_hash in _iter_affected_state_hashes(seen, due)
    ):
        outcome = await propose(outcome.part_hash)
        moved = _PROJECT_CHANGED_CODES
    match outcome:
        case Accepted():
            say(f"{due.transition} accepted at index {outcome.index}" + (due.note and f": {due.note}"))
            return None
        case Unknown():
            return outcome.reason
        case Refused(code=code) if code in moved:
            return None
        case Refused(retryable=True):
            return "; ".join(filter(None, (f"{due.transition} is refused: {outcome}", due.advice)))
        case Refused():
            raise WorkerGaveUp(f"{due.transition}: {outcome} {outcome.help}".strip())


def _iter_affected_state_hashes(seen: State, due: WorkerStep) -> Iterator[str]:
    """Yield the hash of each part of the state ``seen`` that the step ``due`` may affect.

    These parts are all regions, and the asset that the step's inputs name.
    """
    yield from map(seen.hash_of, seen.region_hashes)
    if "asset" in due.inputs:
        yield seen.hash_of("Environment", "Assets", due.inputs["asset"])


def build_idempotency_key(project: str, head: str, transition: str, principal: str) -> str:
    """Build the idempotency key for a worker's proposal of ``transition``.

    ``principal`` is the proposer, and ``head`` is the hash of the project state on which the proposal is based.
    """
    return f"worker:{project}:{head.removeprefix('sha256-')[:32]}:{transition}:{principal[-8:]}"


# --- what workers wait for --------------------------------------------------------------------------------------------


def get_state_or_wait_reason(project: State | None) -> State | WorkerWait:
    """Return the state ``project`` if the project accepts transitions now.

    Otherwise return a ``WorkerWait`` with the reason.

    Raises:
        WorkerGaveUp: The project has ended.
    """
    why, who = explain_project_hold(project)
    if why and not who:
        raise WorkerGaveUp(why)
    return WorkerWait(f"{who}: {why}") if project is None or why else project


async def attach_time_window_or_wait(
    client: Client, project: str, name: str, due: WorkerStep, *, chosen: str
) -> WorkerStep | WorkerWait:
    """Add the id of the open time window to the step ``due``, and return the step.

    Return a ``WorkerWait`` if the window is closed.

    ``name`` is the class of the window, such as ``plan`` or ``review``. ``chosen`` is the window id to use if the
    cluster lets callers choose their own windows.
    """
    opening = (await client.windows(project)).classes[name]
    if not opening.open:
        soon = (opening.opens_in_ms or 0) / 1000
        return WorkerWait(f"the {name} window to open", min(max(soon, POLL_INTERVAL_SECONDS), MAX_WINDOW_POLL_SECONDS))
    return due._replace(window_id=opening.window_id or chosen)
