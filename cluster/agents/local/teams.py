"""Configures the workers and reviewers that `swoosh up --agent` starts."""

from __future__ import annotations

from dataclasses import dataclass

from cluster.agents.adapters.registry import create_adapter
from cluster.agents.evidence.policy.conclusions import EvidenceMode
from cluster.agents.home import Home
from cluster.agents.interfaces import SandboxMode
from cluster.agents.local.readiness import check_agents
from cluster.agents.policy.attempts.memory import MB
from cluster.agents.policy.attempts.permissions import ALLOW_COMMANDS_FLAG
from cluster.agents.policy.rules import ATTEMPT_SECONDS, WORKERS, compute_reviewer_count
from cluster.agents.policy.scheduling.routing import build_label_options
from cluster.agents.policy.status.usage import format_budget_setting
from cluster.agents.runner.launcher import SILENCE_TIMEOUT_SECONDS, ProcessLauncher
from cluster.agents.runner.pool import PoolOptions
from cluster.agents.runner.start import AgentTeam
from cluster.runtime.clock import Clock
from swoosh.state import AttemptRole, Budget


@dataclass(frozen=True, slots=True)
class AgentOptions:
    """Holds the command-line options for agents.

    ``worker`` and ``reviewer`` are values such as ``claude --model opus``.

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
        create_adapter(self.worker)
        create_adapter(self.reviewer)

    async def check_readiness(self, home: Home, sandbox: SandboxMode, clock: Clock) -> list[str]:
        """Check the agents, and return the messages to show before they start.

        Raise RepositoryError if one of them cannot run any command.
        """
        adapters = map(create_adapter, dict.fromkeys((self.worker, self.reviewer)))
        return await check_agents(adapters, home.top, sandbox, clock)

    @property
    def pool_options(self) -> PoolOptions:
        """Return the options for the pool that runs these agents."""
        return PoolOptions(
            until_done=self.until_done,
            labels=self.labels,
            evidence=self.evidence,
            memory=self.memory,
            run_budget=self.run_budget,
        )

    def build_teams(self, home: Home, approvals: int, clock: Clock) -> list[AgentTeam]:
        """Build the team of workers, and a team of reviewers if tasks need approvals.

        If both have the same command, they share its launcher, and so pause together at a limit.
        """
        logs = home.folder / "logs"
        launchers = {
            spec: ProcessLauncher(
                create_adapter(spec),
                logs,
                clock,
                seconds=self.seconds,
                silence=SILENCE_TIMEOUT_SECONDS,
                allows_commands=self.allows_commands,
            )
            for spec in (self.worker, self.reviewer)
        }
        workers = AgentTeam(launchers[self.worker], AttemptRole.WORK, self.count)
        reviewers = AgentTeam(
            launchers[self.reviewer], AttemptRole.REVIEW, compute_reviewer_count(self.count, approvals)
        )
        return [workers, reviewers] if reviewers.count else [workers]

    def to_command_line(self, sandbox: SandboxMode | None) -> tuple[str, ...]:
        """Return the options of `swoosh up` that start the same agents again, without defaults."""
        words = ["--agent", self.worker]
        words += ["--reviewer", self.reviewer] if self.reviewer != self.worker else []
        words += ["--count", str(self.count)] if self.count != WORKERS else []
        words += build_label_options(self.labels)
        words += ["--evidence", self.evidence.value] if self.evidence is not EvidenceMode.ON else []
        words += ["--timeout", f"{self.seconds:g}"] if self.seconds != ATTEMPT_SECONDS else []
        words += ["--until-done"] if self.until_done else []
        words += [ALLOW_COMMANDS_FLAG] if self.allows_commands else []
        words += ["--memory", f"{self.memory // MB}MB"] if self.memory else []
        words += ["--run-budget", format_budget_setting(self.run_budget)] if self.run_budget else []
        return (*words, "--sandbox", sandbox.value) if sandbox else tuple(words)
