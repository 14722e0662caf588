"""A node that leads alone, for tests of providers: the real machine, which applies each entry at once, and a clock that
the test moves.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any

from chaos.workload import steer
from chaos.workload.solo import TERM, Solo, the_chart
from cluster.providers.provider import LeaderTermContext
from cluster.runtime.clock import ManualClock
from cluster.security.node_key import NodeKey
from swoosh import facts
from swoosh.entry import FactItem, Item, Note
from swoosh.machine import Applied
from swoosh.outcome import Accepted, Answer
from swoosh.state import ProjectRegions
from tests.helpers.common.running import running, turns


class Leading:
    """The node. A test sets ``provider``."""

    step = 0.25
    """By how many seconds the clock moves at a time."""
    settling = 20
    """Turns of the event loop after which all tasks wait for the clock again."""
    provider: Any

    signer = "n1"
    """The identity whose key the node has."""

    def __init__(self, **settings: Any) -> None:
        self.solo = Solo(the_chart(), settings=settings)
        self.clock = ManualClock(self.solo.now_ms * 1000)
        self.submitted: list[Item] = []
        self.facts: list[facts.SubmittedFact] = []
        self.instead: Answer | None = None
        """The answer to all that is submitted, if it does not reach the log."""
        self._kept = self.solo.source.commit
        self.solo.source.commit = self.commit  # type: ignore[method-assign]
        self.lead()

    def lead(self, term: int = TERM) -> None:
        """A new term begins for this node."""
        key = NodeKey.from_private_key(self.solo.keys[self.signer])
        self.leadership = LeaderTermContext(
            term, self.solo.machine, self.clock, key, self.submit, enqueue_note=self.take_note
        )

    def commit(self, applied: Applied) -> None:
        self._kept(applied)
        for listener in list(self.leadership.on_applied):
            listener(applied)

    async def submit(self, items: Sequence[Item], deadline: float) -> list[Answer]:
        self.submitted += items
        if self.instead is not None:
            return [self.instead] * len(items)
        self.facts += [facts.decode_fact(item.sent) for item in items if isinstance(item, FactItem)]
        return list(self.solo.apply(*items).outcomes)

    def take_note(self, note: Note, done: Callable[[bool], None]) -> None:
        done(False)

    def must(self, transition: str, inputs: dict[str, Any] | None = None, **how: Any) -> Accepted:
        """Propose a step that must be accepted."""
        outcome = self.solo.propose(transition, inputs, **how)
        assert isinstance(outcome, Accepted), outcome
        return outcome

    def grant_license(self, *, lasts_ms: int = 10**9) -> None:
        """Report a license of the authority."""
        self.solo.fact(*steer.license_fact(self.solo, lasts_ms=lasts_ms), expires_at=self.solo.now_ms + lasts_ms)

    def drive(self, until: Callable[[ProjectRegions], bool], project: str = "") -> None:
        """Bring a project to where it should be. It is the project of all that follows."""
        self.solo.project = project or self.solo.project
        steer.drive(self.solo, until)
        self.clock.set_wall_time_us(self.solo.now_ms * 1000)

    def running(self) -> AbstractAsyncContextManager[None]:
        """Let the provider work during the block."""
        return running(self.provider.run(self.leadership))

    async def pass_time(self, seconds: float = 1.0, until: Callable[[], bool] = lambda: False) -> None:
        """Move the clock in small steps, at most until something holds."""
        await turns(self.settling)
        for _ in range(round(seconds / self.step)):
            if until():
                break
            self.clock.advance(self.step)
            self.solo.now_ms = self.clock.wall_us() // 1000
            await turns(self.settling)

    async def run(self, seconds: float = 1.0, until: Callable[[], bool] = lambda: False) -> None:
        """Let the provider work for a while."""
        async with self.running():
            await self.pass_time(seconds, until)
