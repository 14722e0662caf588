"""Keeps a runner's lease in its project: it stands by, takes over, and tells the cluster what keeps it from working.

The cluster decides which runner is active. A runner that cannot reach it stays as it is, since its agents then lose
their claims by themselves.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from typing import Protocol

from cluster.agents.leases import try_renew_lease
from cluster.agents.steps import FORBIDDEN_TEXT_PLACEHOLDER
from cluster.common.refusals import explain_unaccepted_step
from cluster.common.text import sanitize_text_beginning, to_one_line
from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.runtime.clock import Clock, run_with_timeout
from cluster.runtime.together import run_until_first_ends
from swoosh import limits
from swoosh.client import Accepted, Board, ClientError, Outcome, Refused, Unavailable
from swoosh.facts import LeaseHolder
from swoosh.outcome import Code
from swoosh.state import Runners
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

LEASE_SECONDS = 120
RENEW_SECONDS = 45
POLL_SECONDS = 5.0
TAKEOVER_WAIT_SECONDS = 30.0
"""Sets how long a standby waits after the active runner's lease has ended, as all leases do in an outage."""
LEAVE_TIMEOUT_SECONDS = 5.0
_FINAL_REFUSALS = (Code.TERMINATED, Code.UNKNOWN_SIGNER, Code.NOT_AUTHORISED, Code.GUARD_REJECTED)


class RunnerHealth(Protocol):
    """Tells the lease how the runner is doing."""

    @property
    def is_ready(self) -> bool:
        """Return whether the runner can work."""
        ...

    @property
    def forge_user(self) -> str | None:
        """Return the account of the forge's token, if it is known."""
        ...

    def list_problems(self) -> Sequence[Problem]:
        """List the problems that need a person."""
        ...

    async def check_now(self) -> bool:
        """Repeat the quick checks, and return whether they pass."""
        ...


@dataclass(frozen=True, slots=True)
class RunnerStatus:
    """Holds the inputs of RUNNER_REPORTED, except for the lease."""

    start_command: str
    active: bool = False
    ready: bool = True
    problems: tuple[Problem, ...] = ()
    forge_user: str | None = None

    async def report(self, board: Board, seconds: int, heartbeats: bool = False) -> Outcome:
        """Propose the step with a lease of ``seconds``, and without any secret that the texts may contain."""
        outcome = await self._propose(board, seconds, heartbeats, _remove_secrets)
        is_forbidden = isinstance(outcome, Refused) and outcome.findings
        return await self._propose(board, seconds, heartbeats, lambda _: "") if is_forbidden else outcome

    async def _propose(self, board: Board, seconds: int, heartbeats: bool, clean: Callable[[str], str]) -> Outcome:
        problems = [
            {
                "code": str(each.code),
                "text": clean(each.text_with_advice) or FORBIDDEN_TEXT_PLACEHOLDER,
                "command": clean(each.command or ""),
            }
            for each in self.problems
        ]
        inputs = asdict(self) | {"lease_ms": seconds * 1000, "problems": problems}
        inputs["start_command"] = clean(self.start_command)
        if heartbeats:
            inputs["heartbeats"] = True
        return await board.client.propose("RUNNER_REPORTED", project=board.project, inputs=inputs, on_stale="resubmit")


class RunnerLease:
    """Reports one runner to its project. ``start_command`` is what people are shown once it is gone."""

    def __init__(
        self, board: Board, health: RunnerHealth, start_command: str, clock: Clock, say: Callable[[str], None]
    ) -> None:
        self._board = board
        self._health = health
        self._start_command = start_command
        self._clock = clock
        self._say = say
        self.active = asyncio.Event()
        self.standing_by = asyncio.Event()
        self._reported: RunnerStatus | None = None
        self._has_lease = False
        """Whether the last report was accepted. Only then may a heartbeat replace the next one."""
        self._renew_at = 0.0
        self._had_active_heartbeats = False
        self._clock_offset_ms = 0
        """How far the cluster's clock is ahead of this machine's."""
        self._expired_since: float | None = None

    async def run(self) -> None:
        """Keep the lease until this is cancelled, and then give it up, so that a standby takes over at once.

        Raises:
            PermissionError, Rejected: the project is closed, or the key is revoked.
        """
        try:
            while True:
                try:
                    await self._update()
                except Unavailable:
                    self._expired_since = None
                await self._clock.sleep(POLL_SECONDS)
        finally:
            with suppress(ClientError, TimeoutError):
                leaving = RunnerStatus(self._start_command).report(self._board, 0)
                await run_with_timeout(self._clock, LEAVE_TIMEOUT_SECONDS, leaving)

    async def run_while_active(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run ``work`` whenever this runner is active, until it ends by itself."""
        while True:
            await self.active.wait()
            replaced = asyncio.ensure_future(self.standing_by.wait())
            await run_until_first_ends(work(), replaced)
            if replaced.cancelled():
                return

    async def _update(self) -> None:
        runners = await self._read_runners()
        principal = self._board.client.principal
        wants_to_serve = runners.active == principal or await self._should_take_over(runners)
        health = self._health
        problems = tuple(self._health.list_problems())
        status = RunnerStatus(self._start_command, wants_to_serve, health.is_ready, problems, health.forge_user)
        is_claim = wants_to_serve and runners.active != principal
        if is_claim or self._have_heartbeats_stopped(runners) or status != self._reported or not await self._renew():
            runners = await self._report(status)
        self._follow_decision(runners)

    def _have_heartbeats_stopped(self, runners: Runners) -> bool:
        """Return whether the active runner's long lease has ended since the last call.

        Its end is then compared with this machine's clock. A report measures the offset again, which may be months old.
        """
        active = runners.machines.get(runners.active)
        had_heartbeats = self._had_active_heartbeats
        self._had_active_heartbeats = bool(active and active.first_heartbeat_due_ms)
        return had_heartbeats and not self._had_active_heartbeats

    async def _renew(self) -> bool:
        """Send a heartbeat if one is due. Return False if the lease needs a report instead."""
        if self._clock.monotonic() < self._renew_at:
            return True
        is_renewed = self._has_lease and await try_renew_lease(self._board, LeaseHolder.RUNNER, LEASE_SECONDS)
        if is_renewed:
            self._renew_at = self._clock.monotonic() + RENEW_SECONDS
        return is_renewed

    async def _report(self, status: RunnerStatus) -> Runners:
        """Acquire the lease with a transition, and return the cluster's decision."""
        self._renew_at = 0.0
        self._has_lease = False
        outcome = await status.report(self._board, LEASE_SECONDS, heartbeats=True)
        if isinstance(outcome, Refused) and outcome.code in _FINAL_REFUSALS:
            raise PermissionError(f"this runner may not serve the project: {explain_unaccepted_step(outcome)}")
        if not isinstance(outcome, Accepted):
            raise Unavailable(str(outcome))
        self._reported = status
        self._has_lease = True
        self._renew_at = self._clock.monotonic() + RENEW_SECONDS
        reported_ms = self._clock.wall_us() // 1000
        runners = await self._read_runners()
        if own := runners.machines.get(self._board.client.principal):
            due_ms = own.first_heartbeat_due_ms or own.until_ms
            self._clock_offset_ms = due_ms - LEASE_SECONDS * 1000 - reported_ms
        return runners

    async def _should_take_over(self, runners: Runners) -> bool:
        now = self._clock.monotonic()
        now_ms = self._clock.wall_us() // 1000 + self._clock_offset_ms
        if not runners.active:
            return True
        if current := runners.find_active(now_ms):
            self._expired_since = None
            # If the forge is down for both, a takeover would only interrupt the agents.
            return not current.ready and self._health.is_ready and await self._health.check_now()
        self._expired_since = now if self._expired_since is None else self._expired_since
        return now >= self._expired_since + TAKEOVER_WAIT_SECONDS

    def _follow_decision(self, runners: Runners) -> None:
        if runners.active == self._board.client.principal:
            if self.standing_by.is_set():
                self._say("This runner takes over.")
            self.standing_by.clear()
            self.active.set()
        elif not self.standing_by.is_set() and (other := runners.machines.get(runners.active)):
            self._say(f"This runner stands by, and takes over if {other.name} is gone.")
            self.active.clear()
            self.standing_by.set()

    async def _read_runners(self) -> Runners:
        queue = (await self._board.excerpt()).queue
        for each in queue.warnings or () if self._reported is None else ():
            if each.code == ProblemCode.HELPER_FAILED:  # the helper has left the project, and will not clear it
                await self._board.clear_warning(each)
        return queue.runners or Runners()


def _remove_secrets(text: str) -> str:
    return to_one_line(sanitize_text_beginning(FORGE_CREDENTIALS.remove_tokens(text), limits.TEXT_CHARS_MAX))
