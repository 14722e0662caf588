"""Configures the workers and reviewers that `swoosh up --agent` starts."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from cluster.agents.adapters.registry import create_adapter
from cluster.agents.evidence.policy.conclusions import EvidenceMode
from cluster.agents.interfaces import SandboxMode
from cluster.agents.local.readiness import check_agent_readiness
from cluster.agents.policy.attempts.memory import MB
from cluster.agents.policy.attempts.permissions import ALLOW_COMMANDS_FLAG
from cluster.agents.policy.rules import ATTEMPT_SECONDS, WORKERS, compute_reviewer_count
from cluster.agents.policy.scheduling.routing import build_label_options
from cluster.agents.policy.status.budget_coverage import explain_ineffective_budget
from cluster.agents.policy.status.usage import format_budget_setting
from cluster.agents.workers.launcher import SILENCE_TIMEOUT_SECONDS, AgentProcessLauncher
from cluster.agents.workers.pool import PoolOptions
from cluster.agents.workers.start import AgentTeam
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from swoosh.board_council import BoardCouncil
from swoosh.state import AttemptRole, Budget, TaskRules


@dataclass(frozen=True, slots=True)
class AgentOptions:
    """Holds the command-line options for agents.

    ``worker`` and ``reviewer`` are values such as ``claude --model opus``.

    In a council, ``by_role`` has the roles with another agent than ``worker``. None leaves a role to another process.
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
    by_role: Mapping[str, str | None] = field(default_factory=dict)

    def require_installed(self) -> None:
        """Raise a ValueError if one of the agents is unknown or not installed."""
        for spec in self._distinct_agent_specs:
            create_adapter(spec)

    def require_effective_budgets(self, rules: TaskRules) -> None:
        """Raise a ValueError if no part of a budget of the run or of the project can limit one of the agents."""
        budgets = {
            "--run-budget": self.run_budget,
            "--task-budget": rules.task_budget,
            "--day-budget": rules.day_budget,
        }
        for adapter in map(create_adapter, self._distinct_agent_specs):
            for option, budget in budgets.items():
                if reason := explain_ineffective_budget(adapter.name, budget, option):
                    raise ValueError(reason)

    @property
    def _distinct_agent_specs(self) -> list[str]:
        return list(dict.fromkeys((self.worker, self.reviewer, *filter(None, self.by_role.values()))))

    def assign_agents_to_roles(self, council: BoardCouncil) -> dict[str, str]:
        """Map each council role that this run takes to its ``--agent`` value.

        The role that owns the design brief comes first.
        """
        roles = sorted((seat.role for seat in council.seats), key=lambda role: role != council.brief_owner)
        return {role: spec for role in roles if (spec := self.by_role.get(role, self.worker))}

    def require_usable_for_council(self, council: BoardCouncil, *, only_plans: bool) -> None:
        """Raise a ValueError if these agents cannot take seats in the council."""
        if self.reviewer != self.worker:
            raise ValueError("a council's members review each other: leave out --reviewer, and use --role ROLE=AGENT")
        if not self.assign_agents_to_roles(council):
            raise ValueError("--role leaves every role to others: leave out --agent and --role")
        if only_plans and (council.phase == "IDLE" or council.brief_owner not in self.assign_agents_to_roles(council)):
            raise ValueError(f"only the council's {council.brief_owner} plans, once it has its seat: run `swoosh up`")

    async def check_readiness(self, home: RepositoryHome, sandbox: SandboxMode, clock: Clock) -> list[str]:
        """Check the agents, and return the messages to show before they start.

        Raise RepositoryError if one of them cannot run any command.
        """
        adapters = map(create_adapter, self._distinct_agent_specs)
        return await check_agent_readiness(adapters, home.top, sandbox, clock)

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

    def build_teams(
        self, home: RepositoryHome, approvals: int, clock: Clock, council: BoardCouncil | None = None
    ) -> list[AgentTeam]:
        """Build the team of workers, and a team of reviewers if tasks need approvals.

        With a council, build one team for each role instead. Teams that have the same agent command share one launcher,
        so they pause together when that agent reaches a usage limit.
        """
        logs = home.folder / "logs"
        launchers = {
            spec: AgentProcessLauncher(
                create_adapter(spec),
                logs,
                clock,
                seconds=self.seconds,
                silence=SILENCE_TIMEOUT_SECONDS,
                allows_commands=self.allows_commands,
            )
            for spec in self._distinct_agent_specs
        }
        if council:
            seats = self.assign_agents_to_roles(council).items()
            return [AgentTeam(launchers[spec], AttemptRole.WORK, self.count, seat=role) for role, spec in seats]
        workers = AgentTeam(launchers[self.worker], AttemptRole.WORK, self.count)
        reviewers = AgentTeam(
            launchers[self.reviewer], AttemptRole.REVIEW, compute_reviewer_count(self.count, approvals)
        )
        return [workers, reviewers] if reviewers.count else [workers]

    def to_command_line(self, sandbox: SandboxMode | None) -> tuple[str, ...]:
        """Return the options of `swoosh up` that start the same agents again.

        Leave out options that have their default values.
        """
        words = ["--agent", self.worker]
        words += ["--reviewer", self.reviewer] if self.reviewer != self.worker else []
        words += [word for role, spec in self.by_role.items() for word in ("--role", f"{role}={spec or ''}")]
        words += ["--count", str(self.count)] if self.count != WORKERS else []
        words += build_label_options(self.labels)
        words += ["--evidence", self.evidence.value] if self.evidence is not EvidenceMode.ON else []
        words += ["--timeout", f"{self.seconds:g}"] if self.seconds != ATTEMPT_SECONDS else []
        words += ["--until-done"] if self.until_done else []
        words += [ALLOW_COMMANDS_FLAG] if self.allows_commands else []
        words += ["--memory", f"{self.memory // MB}MB"] if self.memory else []
        words += ["--run-budget", format_budget_setting(self.run_budget)] if self.run_budget else []
        return (*words, "--sandbox", sandbox.value) if sandbox else tuple(words)
