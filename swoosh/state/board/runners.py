"""These values record a project's runners: the machines that run its agents and deliver their work."""

from msgspec import UNSET, UnsetType

from swoosh.state.base import StateValue


class RunnerProblem(StateValue, frozen=True):
    """Describes something that keeps a runner from working."""

    code: str
    """The reason code, such as ``forge`` or ``login``; any word may occur."""
    text: str
    """What has happened, and what a person should do."""
    command: str = ""
    """A command that helps when it is typed on the runner, or empty."""
    since_ms: int = 0
    """Since when the runner has reported this code, in ms since 1970."""


class Runner(StateValue, frozen=True):
    """Describes a runner, as it has last reported with RUNNER_REPORTED."""

    name: str
    """The registered name of its key."""
    until_ms: int
    """When its lease ends, in ms since 1970. From then on, it counts as gone."""
    ready: bool = True
    """False while a problem keeps it from doing any work, so that another runner should take over."""
    problems: tuple[RunnerProblem, ...] = ()
    """What keeps it from working."""
    start_command: str = ""
    """The command that starts it again when it is typed on its machine, or empty."""
    forge_user: str | None = None
    """The account of its token at the forge, whose comments accept no plan. Null if it has never been reported."""
    first_heartbeat_due_ms: int | UnsetType = UNSET
    """If heartbeats renew the lease, when the first was due, in ms since 1970. LEASES_EXPIRED ends the lease before
    ``UntilMs`` if they stop. Otherwise missing, as before statechart 11."""


class Runners(StateValue, frozen=True):
    """Lists the runners of a project. One of them is active, and the others stand by."""

    machines: dict[str, Runner] = {}
    """The latest 16 runners by principal. One that is gone stays listed, so check ``UntilMs``."""
    active: str = ""
    """The principal of the runner that serves the project while its lease lasts. Empty means none."""

    @property
    def has_served(self) -> bool:
        """Return whether any runner has got past its start."""
        return any(each.ready or each.start_command for each in self.machines.values())

    def find_active(self, now_ms: int) -> Runner | None:
        """Return the active runner, unless its lease has ended."""
        runner = self.machines.get(self.active)
        return runner if runner and runner.until_ms > now_ms else None

    def may_become_active(self, principal: str, now_ms: int, *, ready: bool) -> bool:
        """Return whether a runner may serve the project. One that is ``ready`` replaces one that is not."""
        current = self.find_active(now_ms)
        return current is None or principal == self.active or (ready and not current.ready)
