"""Defines the user's options for `swoosh up`."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from cluster.agents.interfaces import SandboxMode
from cluster.agents.local.council import CouncilOptions
from cluster.agents.local.forge_use import ForgeOptions
from cluster.agents.local.membership import (
    ClusterJoinOptions,
    LocalClusterOptions,
)
from cluster.agents.local.teams import AgentOptions
from cluster.agents.local.trial import (
    ConfirmCallback,
)
from cluster.agents.policy.plans.goals import NewGoal
from cluster.agents.policy.rules import CHECK_SECONDS, BoardRuleOptions
from cluster.agents.policy.startup.start import (
    RunMode,
)
from cluster.agents.workspace.settings import WorkspaceOptions
from swoosh.state import Budget


@dataclass(frozen=True, slots=True)
class UpOptions:
    """Holds the user's options for `swoosh up`.

    ``plans`` are the files and folders with tasks, and ``tag`` is a Task Master tag. ``on_terminal`` means that the
    output goes to a terminal. The page's token is printed only then, because any other destination may store the
    output. ``notify`` are the URLs for notifications, which contain secrets. If ``plan_only`` is the id of a goal, one
    agent plans that goal, and no other work is done or merged. ``confirm`` asks the user a question, if a user is
    present. ``brief`` is the council's, which is also among the ``plans`` if it lists tasks. With ``auto_accept``, its
    plans need no approval.
    """

    repository: Path
    plans: Sequence[Path]
    rules: BoardRuleOptions
    cluster: LocalClusterOptions | ClusterJoinOptions
    agents: AgentOptions | None = None
    sandbox: SandboxMode | None = None
    mode: RunMode = RunMode.FOREGROUND
    page_port: int | None = None
    on_terminal: bool = False
    notify: Sequence[str] = field(default=(), repr=False)
    goal: NewGoal | None = None
    plan_only: str | None = None
    forge: ForgeOptions = field(default_factory=ForgeOptions)
    tag: str | None = None
    check_seconds: float = CHECK_SECONDS
    confirm: ConfirmCallback | None = None
    council: CouncilOptions = field(default_factory=CouncilOptions)
    brief: Path | None = None
    auto_accept: bool = False
    only_milestones: bool = False
    workspaces: WorkspaceOptions = field(default_factory=WorkspaceOptions)
    ask_day_budget: Callable[[], Awaitable[Budget]] | None = None

    @property
    def until_done(self) -> bool:
        """Return whether the run ends once its agents have nothing more to do."""
        return self.agents is not None and self.agents.until_done

    def list_options_for_restart(self) -> tuple[str, ...]:
        """List the options that no later run remembers by itself, except for the secret URLs of ``notify``."""
        words = list(self.agents.to_command_line(self.sandbox) if self.agents else ())
        words += [word for plan in self.plans if plan != self.brief for word in ("--tasks", str(plan.absolute()))]
        words += ["--tag", self.tag] if self.tag else []
        words += ["--check-timeout", f"{self.check_seconds:g}"] if self.check_seconds != CHECK_SECONDS else []
        hosts = self.cluster.hosts if isinstance(self.cluster, LocalClusterOptions) else ()
        return (*words, *(word for host in hosts for word in ("--allow-host", host)))
