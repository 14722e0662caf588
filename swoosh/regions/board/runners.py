"""Records that runners serve a project, which of them is active, and what keeps them from working.

Being active grants no right. It only keeps two machines from paying for the same work: if both believe that they are
active for a moment, the guards of their other steps still accept each step once.
"""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.heartbeats import grant_long_lease
from swoosh.inputs import Inputs, OptionalText, Text, Word, check_distinct
from swoosh.regions.board.fields import LEASE_MS_MAX
from swoosh.state import MergeQueue, Runner, RunnerProblem, Runners


class RunnerProblemInput(Inputs, frozen=True):
    """Describes something that keeps the runner from working."""

    code: Word
    """A reason code of your choice, such as ``forge``."""
    text: Text
    """What has happened and what a person should do, as free text."""
    command: OptionalText = ""
    """A command of your choice that helps on the runner. It is only shown. Empty means none."""


@inputs
class RunnerReport(Inputs, frozen=True):
    """Describes the signer as a runner, and replaces its previous report."""

    lease_ms: Annotated[int, Meta(ge=0, le=LEASE_MS_MAX)]
    """How long you want the runner to count as present, in milliseconds from now. 0 means that it has left."""
    active: bool = False
    """True if you want it to become or stay the active runner. ``Tasks.Queue.Runners.Active`` shows whether it is."""
    ready: bool = True
    """False if it can do no work. A runner that is ready may then take over."""
    problems: Annotated[tuple[RunnerProblemInput, ...], Meta(max_length=limits.RUNNER_PROBLEMS_MAX)] = ()
    """All that keeps your runner from working, with distinct codes."""
    start_command: OptionalText = ""
    """The command with which you start the runner on its machine. It is only shown. Empty means none."""
    forge_user: Word | None = None
    """The login of your token's account at the forge. With null, the recorded one stays."""
    heartbeats: bool = False
    """True if you renew the lease with facts of the kind ``heartbeat``, which leave no record. The first is due within
    ``lease_ms``."""

    def __post_init__(self) -> None:
        check_distinct("problems", tuple(each.code for each in self.problems))


@effect
def enable_runners(c: Context[object]) -> Mapping[str, Any]:
    """Mark the project as one that runners serve, unless it is marked already."""
    return _store_runners(c, _get_runners(c) or Runners())


@guard
def runners_enabled(c: Context[object]) -> Verdict:
    """Reads the board; refuses unless an admin has given the project to runners."""
    if _get_runners(c) is None:
        return refused("no runner was invited to this project; an admin does that with `swoosh invite --repository`")
    return passed("runners serve this project")


@effect
def record_runner(c: Context[RunnerReport]) -> Mapping[str, Any]:
    """Record the signer's report. Make it the active runner if it asks for that, unless another is active and at least
    as ready. If there are too many runners, remove the one whose lease ends first.
    """
    runners, sent = _get_runners(c) or Runners(), c.inputs
    previous, identity = runners.machines.get(c.principal), c.registry.cluster.identities.entries.get(c.principal)
    since = {each.code: each.since_ms for each in previous.problems} if previous else {}
    problems = tuple(
        RunnerProblem(each.code, each.text, each.command, since.get(each.code, c.now_ms)) for each in sent.problems
    )
    name = identity.name if identity else c.principal
    forge_user = sent.forge_user or (previous.forge_user if previous else None)
    own = Runner(name, c.now_ms + sent.lease_ms, sent.ready, problems, sent.start_command, forge_user)
    if sent.heartbeats and sent.lease_ms:
        own = grant_long_lease(own)
    active = "" if runners.active == c.principal else runners.active
    if sent.active and sent.lease_ms and runners.may_become_active(c.principal, c.now_ms, ready=sent.ready):
        active = c.principal
    machines = {**runners.machines, c.principal: own}
    by_importance = sorted(machines, key=lambda key: (key in (active, c.principal), machines[key].until_ms, key))
    kept = {key: machines[key] for key in sorted(by_importance[-limits.RUNNERS_KEPT :])}
    return _store_runners(c, Runners(kept, active))


def _get_runners(c: Context[object]) -> Runners | None:
    return (c.regions.tasks.queue or MergeQueue()).runners or None


def _store_runners(c: Context[object], runners: Runners) -> Mapping[str, Any]:
    board = c.regions.tasks
    return {"tasks": replace(board, queue=replace(board.queue or MergeQueue(), runners=runners))}
