"""The workers and reviewers that `swoosh up --agent` starts."""

from __future__ import annotations

from dataclasses import dataclass

from cluster.agents.adapters.registry import adapter_for
from cluster.agents.evidence.policy.conclusions import EvidenceMode
from cluster.agents.home import Home
from cluster.agents.interfaces import SandboxMode
from cluster.agents.local.readiness import check_agents
from cluster.agents.policy.attempts.memory import MB
from cluster.agents.policy.attempts.permissions import ALLOW_COMMANDS
from cluster.agents.policy.rules import ATTEMPT_SECONDS, WORKERS, reviewers_for
from cluster.agents.policy.scheduling.routing import label_options
from cluster.agents.policy.status.usage import budget_setting
from cluster.agents.runner.launcher import SILENCE_SECONDS, ProcessLauncher
from cluster.agents.runner.pool import Options
from cluster.agents.runner.start import Team
from cluster.runtime.clock import Clock
from swoosh.state import AttemptRole, Budget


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
    allows_commands: bool = False
    memory: int | None = None
    run_budget: Budget | None = None
    evidence: EvidenceMode = EvidenceMode.ON

    def __post_init__(self) -> None:
        adapter_for(self.worker)
        adapter_for(self.reviewer)

    async def check(self, home: Home, sandbox: SandboxMode, clock: Clock) -> list[str]:
        """What to tell the user before they start. Raises RepositoryError if one of them could run no command."""
        adapters = map(adapter_for, dict.fromkeys((self.worker, self.reviewer)))
        return await check_agents(adapters, home.top, sandbox, clock)

    @property
    def pool_options(self) -> Options:
        """How they work."""
        return Options(
            until_done=self.until_done,
            labels=self.labels,
            evidence=self.evidence,
            memory=self.memory,
            run_budget=self.run_budget,
        )

    def teams(self, home: Home, approvals: int, clock: Clock) -> list[Team]:
        """The workers, and the reviewers if tasks need approvals.

        If both have the same command, they share its launcher, and so pause together at a limit.
        """
        logs = home.folder / "logs"
        launchers = {
            spec: ProcessLauncher(
                adapter_for(spec),
                logs,
                clock,
                seconds=self.seconds,
                silence=SILENCE_SECONDS,
                allows_commands=self.allows_commands,
            )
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
        words += ["--evidence", self.evidence.value] if self.evidence is not EvidenceMode.ON else []
        words += ["--timeout", f"{self.seconds:g}"] if self.seconds != ATTEMPT_SECONDS else []
        words += ["--until-done"] if self.until_done else []
        words += [ALLOW_COMMANDS] if self.allows_commands else []
        words += ["--memory", f"{self.memory // MB}MB"] if self.memory else []
        words += ["--run-budget", budget_setting(self.run_budget)] if self.run_budget else []
        return (*words, "--sandbox", sandbox.value) if sandbox else tuple(words)
