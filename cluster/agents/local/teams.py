"""The workers and reviewers that `swoosh up --agent` starts."""

from __future__ import annotations

from dataclasses import dataclass

from cluster.agents.adapters.registry import adapter_for
from cluster.agents.home import Home
from cluster.agents.interfaces import SandboxMode
from cluster.agents.policy.routing import label_options
from cluster.agents.policy.rules import ATTEMPT_SECONDS, WORKERS, reviewers_for
from cluster.agents.runner.launcher import SILENCE_SECONDS, ProcessLauncher
from cluster.agents.runner.start import Team
from cluster.runtime.clock import Clock
from swoosh.state import AttemptRole


@dataclass(frozen=True, slots=True)
class Agents:
    """What the options say about agents. ``worker`` and ``reviewer`` are values such as ``claude --model opus``.

    Raises:
        ValueError: one of them is unknown or not installed.
    """

    worker: str
    reviewer: str
    count: int = WORKERS
    seconds: float = ATTEMPT_SECONDS
    until_done: bool = False
    labels: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        adapter_for(self.worker)
        adapter_for(self.reviewer)

    def teams(self, home: Home, approvals: int, clock: Clock) -> list[Team]:
        """The workers, and the reviewers if tasks need approvals.

        If both have the same command, they share its launcher, and so pause together at a limit.
        """
        logs = home.folder / "logs"
        launchers = {
            spec: ProcessLauncher(adapter_for(spec), logs, clock, seconds=self.seconds, silence=SILENCE_SECONDS)
            for spec in (self.worker, self.reviewer)
        }
        workers = Team(launchers[self.worker], AttemptRole.WORK, self.count)
        reviewers = Team(launchers[self.reviewer], AttemptRole.REVIEW, reviewers_for(self.count, approvals))
        return [workers, reviewers] if reviewers.count else [workers]

    def options(self, sandbox: SandboxMode | None) -> tuple[str, ...]:
        """The options of `swoosh up` that start the same agents again. Defaults are left out."""
        words = ["--agent", self.worker]
        words += ["--reviewer", self.reviewer] if self.reviewer != self.worker else []
        words += ["--count", str(self.count)] if self.count != WORKERS else []
        words += label_options(self.labels)
        words += ["--timeout", f"{self.seconds:g}"] if self.seconds != ATTEMPT_SECONDS else []
        return (*words, "--sandbox", sandbox.value) if sandbox else tuple(words)
