"""Prepares the project of a repository on its cluster: the statechart, the project itself, and its rules."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from contextlib import suppress

from msgspec.structs import replace

from cluster.agents.git.branches import Branches
from cluster.agents.git.command import GitError, git, git_succeeds
from cluster.agents.home import Home
from cluster.agents.local.server import Server
from cluster.agents.policy.merging.target import TARGET
from cluster.agents.policy.refusals import why_not
from cluster.agents.policy.rules import LOWERED, approved_enough
from cluster.agents.policy.startup.start import ChangeRules, Configure, LimitFollowUps, Rights, SetBudgets, rule_steps
from cluster.agents.take.manual_merge import list_commits_by_people
from cluster.agents.take.untaken import list_untaken_work
from cluster.network.repositories import repository_of
from swoosh.client import Accepted, Board, Client, Outcome, Refused, Unavailable
from swoosh.client.tasks import Seen
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.state import TaskRules

_START_TRIES = 4


async def default_base(home: Home, wanted: str | None) -> str:
    """The branch on which agents begin, unless the board names one. It may be empty after the first start.

    Raises:
        GitError: there is no such branch, it has no commit, or git cannot make the target.
    """
    if await git_succeeds(home.top, "show-ref", "--quiet", "--verify", "refs/heads/swoosh"):
        raise GitError(
            f"{home.top} has a branch swoosh, so git cannot make {TARGET}; rename it: git branch -m swoosh NEW-NAME"
        )
    branch = wanted or await git(home.top, "branch", "--show-current")
    if home.cluster_file.exists() and not wanted:
        return branch
    if not branch:
        raise GitError(f"{home.top} has no branch checked out; name the one where agents begin with --base")
    if not await git_succeeds(home.top, "rev-parse", "--quiet", "--verify", f"refs/heads/{branch}^{{commit}}"):
        if wanted:
            raise GitError(f"{home.top} has no branch {branch}; `git branch` lists those that it has")
        raise GitError(f"the branch {branch} of {home.top} has no commit yet; agents need one to begin from")
    return branch


async def can_follow(home: Home, board: Board, base: str) -> bool:
    """Whether a merger can move the target to a new base branch by itself, with no work to carry over."""
    seen, queue = await board.read_with_queue()
    if home.remote or not queue.following or queue.foreign:
        return False
    return not await list_untaken_work(home, Seen(replace(seen.rules, base=base), seen.tasks), queue)


async def check_new_base(home: Home, rules: TaskRules, base: str) -> None:
    """Refuse a new base branch if the target has commits that were made for the old one.

    If the old branch is gone, it was probably renamed. Then only commits of people count, and agents' work goes on.

    Raises:
        ValueError: saying how many commits, and what to do.
    """
    tips = await Branches(home.git_folder, home.remote).tips(TARGET, base, *filter(None, [rules.base]))
    if rules.target != TARGET or not {TARGET, base} <= tips.keys():
        return
    ends = tips[base], tips[TARGET]
    more = len(await list_commits_by_people(home.git_folder, *ends))
    if rules.base in tips:
        more = int(await git(home.git_folder, "rev-list", "--count", "..".join(ends)))
    if more:
        rename = f"branch -m {TARGET} OLD-NAME"
        if home.remote:
            rename = f"push {home.remote} {ends[1]}:refs/heads/OLD-NAME :{TARGET}"
        raise ValueError(
            f"{TARGET} has {more} commits that {base} lacks, and would bring them there. Merge them first if "
            f"you need them; then let agents start again from {base}: git {rename}"
        )


async def activate_chart(client: Client, server: Server, nodes: Sequence[str]) -> None:
    """After an upgrade, put the statechart of this version into force. All nodes were just started with it."""
    chart_hash, version = server.chart()
    if await _chart_in_force(client) != chart_hash:
        inputs = {"chart_hash": chart_hash, "version": version, "supported_by": nodes}
        _require(await client.propose("CHART_ACTIVATED", project=CLUSTER, inputs=inputs, on_stale="resubmit"))


async def _chart_in_force(client: Client) -> str:
    """The first question to the nodes. On a busy machine, their start can take longer than the client waits."""
    for _ in range(_START_TRIES - 1):
        with suppress(Unavailable):
            return str((await client.health())["chart_hash"])
    try:
        return str((await client.health())["chart_hash"])
    except Unavailable as error:
        raise Unavailable(
            f"the repository's nodes have not started in time ({error}). If the machine is very busy, try again. "
            "Otherwise read their logs in .git/swoosh/cluster"
        ) from None


async def create_project(client: Client, home: Home, project: str) -> None:
    """Make the project unless it exists, and wait until it takes steps."""
    about = {"brief": f"The tasks of {home.top.name}", "repository": await address_of(home)}
    folder = re.sub(r"[^\w.-]", "-", home.cache_folder.name, flags=re.ASCII)[-100:]  # it ends with digits of its own
    made = await client.propose("PROJECT_CREATED", project=project, inputs=about, idem_key=f"up:{project}:{folder}")
    if not (isinstance(made, Refused) and made.code in (Code.WRONG_PHASE, Code.IDEM_KEY_REUSED)):
        _require(made)
    await client.ready(project)


async def address_of(home: Home) -> str:
    """The address by which helpers and webhooks know the repository.

    That is the URL of the remote that machines share, or else of `origin`, without user name and password. A repository
    without either is known by its folder.
    """
    with suppress(GitError, ValueError):
        remote = await git(home.top, "remote", "get-url", home.remote or "origin")
        remote = str(home.top / remote) if remote.startswith(".") else remote
        found = repository_of(re.sub(r"^(https?://)[^/]*@", r"\1", remote))
        if home.remote or not found.startswith("file:"):
            return found
    return repository_of(str(home.top))


async def store_rules(board: Board, rights: Rights, before: TaskRules, wanted: TaskRules) -> None:
    """Take the steps that ``rule_steps`` asks for.

    Raises:
        ValueError: the cluster refused one.
    """
    for step in rule_steps(rights, before, wanted, (await board.read()).rules):
        match step:
            case Configure(rules):
                _require(await board.configure(rules))
            case ChangeRules(setup, protected, caches):
                outcome = await board.change_rules(setup=setup, protected=protected, caches=caches)
                require_stored("--setup, --protect or --cache", outcome)
            case SetBudgets(task, day):
                require_stored("--task-budget or --day-budget", await board.set_budgets(task=task, day=day))
            case LimitFollowUps(most):
                require_stored("--follow-ups", await board.limit_follow_ups(most))


def require_stored(options: str, outcome: Outcome) -> None:
    """Raise a ValueError that names these options, unless the step that stores them was accepted."""
    if not isinstance(outcome, Accepted):
        raise ValueError(f"cannot store {options}: {why_not(outcome)}")


async def accept_approved(client: Client, board: Board, say: Callable[[str], None]) -> None:
    """Accept the waiting submissions that have enough approvals, now that fewer are needed."""
    seen = await board.read()
    if not approved_enough(seen, seen.rules.approvals):
        return
    state = await client.state(CLUSTER, projection=["Identities"])
    identities = state.projection["Identities"]["Entries"] if state else {}
    revoked = [who for who, identity in identities.items() if identity["Revoked"]]
    for name in approved_enough(seen, seen.rules.approvals, revoked):
        task = seen.tasks[name]
        outcome = await board.judge(name, task.commit or task.evidence, "approve", LOWERED)
        if not isinstance(outcome, Accepted):
            say(f"{name} still awaits a review, although {LOWERED}: {why_not(outcome)}")


def _require(outcome: Outcome) -> None:
    """Raise a ValueError with the reason unless the step was accepted."""
    if not isinstance(outcome, Accepted):
        raise ValueError(why_not(outcome))
