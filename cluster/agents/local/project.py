"""Prepares the project of a repository on its cluster: the statechart, the project itself, and its rules."""

import re
from collections.abc import Callable
from contextlib import suppress

from msgspec.structs import replace

from cluster.agents.git.branches import SharedBranches
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.rules import APPROVALS_LOWERED_REASON, find_sufficiently_approved_tasks
from cluster.agents.policy.startup.start import (
    ChangeWorkspaceRulesStep,
    LimitFollowUpsStep,
    ProjectRights,
    SetBudgetsStep,
    SetCoreRulesStep,
    build_rule_update_steps,
)
from cluster.agents.take.manual_merge import list_commits_by_people
from cluster.agents.take.untaken import list_untaken_work
from cluster.common.refusals import explain_unaccepted_step
from cluster.common.text import format_count_with_noun, format_name_list
from cluster.git.command import GitError, does_git_command_succeed, run_git_in_folder
from cluster.local_cluster.home import RepositoryHome
from cluster.network.repositories import parse_repository_address
from cluster.runtime.paths import exists
from swoosh.client import Accepted, Board, Client, Outcome, Refused
from swoosh.client.tasks import BoardSnapshot
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.state import TaskRules


async def choose_default_base(home: RepositoryHome, wanted: str | None) -> str:
    """Return the branch on which agents begin unless the board names one. After the first start, it may be empty.

    Raises:
        GitError: the branch does not exist, it has no commit, or git cannot create the target.
    """
    if await does_git_command_succeed(home.top, "show-ref", "--quiet", "--verify", "refs/heads/swoosh"):
        raise GitError(
            f"{home.top} has a branch swoosh, so git cannot make {DEFAULT_TARGET_BRANCH}; rename it: "
            "git branch -m swoosh NEW-NAME"
        )
    branch = wanted or await run_git_in_folder(home.top, "branch", "--show-current")
    if exists(home.cluster_file) and not wanted:
        return branch
    if not branch:
        raise GitError(f"{home.top} has no branch checked out; name the one where agents begin with --base")
    if not await does_git_command_succeed(
        home.top, "rev-parse", "--quiet", "--verify", f"refs/heads/{branch}^{{commit}}"
    ):
        if wanted:
            raise GitError(f"{home.top} has no branch {branch}; `git branch` lists those that it has")
        raise GitError(f"the branch {branch} of {home.top} has no commit yet; agents need one to begin from")
    return branch


async def has_user_left_deleted_base(home: RepositoryHome, rules: TaskRules, current: str) -> bool:
    """Return whether the base branch is gone, and agents can go on from the checked-out branch ``current``.

    A base that is shared through a remote is not this user's alone to replace.
    """
    if home.remote or rules.delivery or not (rules.base and current) or current.startswith("swoosh/"):
        return False
    tips = await SharedBranches(home.git_folder).read_branch_tips(rules.base, current)
    return current in tips and rules.base not in tips


async def describe_move_to_new_base(home: RepositoryHome, board: Board, base: str) -> str:
    """Say that agents now begin on the branch ``base``, and which work the merger will rebuild on it.

    Raises:
        ValueError: no merger has recorded which commits of the target are the old base's, and ``base`` lacks some.
    """
    seen, queue = await board.read_with_queue()
    if not queue.following:
        await raise_if_target_ahead_of_new_base(home, seen.rules, base)
    untaken = await list_untaken_work(home, BoardSnapshot(replace(seen.rules, base=base), seen.tasks), queue)
    work = f", with the work that you have not taken: {format_name_list([each.task for each in untaken])}"
    return f"Agents move from {seen.rules.base} to {base}{work if untaken else ''}."


async def raise_if_target_ahead_of_new_base(home: RepositoryHome, rules: TaskRules, base: str) -> None:
    """Raise ``ValueError`` if the target branch has commits that were made for the old base branch and that the new
    ``base`` lacks. The message says how many commits, and what to do.

    If the old base branch is gone, it was probably renamed. Then only commits by people count, and the agents' work
    continues on the new base.
    """
    tips = await SharedBranches(home.git_folder, home.remote).read_branch_tips(
        DEFAULT_TARGET_BRANCH, base, *filter(None, [rules.base])
    )
    if rules.target != DEFAULT_TARGET_BRANCH or not {DEFAULT_TARGET_BRANCH, base} <= tips.keys():
        return
    ends = tips[base], tips[DEFAULT_TARGET_BRANCH]
    more = len(await list_commits_by_people(home.git_folder, *ends))
    if rules.base in tips:
        more = int(await run_git_in_folder(home.git_folder, "rev-list", "--count", "..".join(ends)))
    if more:
        rename = f"branch -m {DEFAULT_TARGET_BRANCH} OLD-NAME"
        if home.remote:
            rename = f"push {home.remote} {ends[1]}:refs/heads/OLD-NAME :{DEFAULT_TARGET_BRANCH}"
        commits = format_count_with_noun(more, "commit")
        raise ValueError(
            f"{DEFAULT_TARGET_BRANCH} has {commits} that {base} lacks, and would bring that work there. "
            f"To keep the work, merge it into {base} with `git merge {ends[1]}`. To set it aside, so that "
            f"`swoosh take` no longer offers it: git {rename}"
        )


async def create_project(client: Client, home: RepositoryHome, project: str) -> None:
    """Create the project unless it exists, and wait until it accepts steps."""
    about = {"brief": f"The tasks of {home.top.name}", "repository": await read_repository_address(home)}
    folder = re.sub(r"[^\w.-]", "-", home.cache_folder.name, flags=re.ASCII)[-100:]  # it ends with digits of its own
    made = await client.propose("PROJECT_CREATED", project=project, inputs=about, idem_key=f"up:{project}:{folder}")
    if not (isinstance(made, Refused) and made.code in (Code.WRONG_PHASE, Code.IDEM_KEY_REUSED)):
        _require_accepted(made)
    await client.ready(project)


async def read_repository_address(home: RepositoryHome) -> str:
    """Return the address by which helpers and webhooks know the repository.

    That is the URL of the remote that machines share, or else of `origin`, without user name and password. A repository
    with neither is known by its folder.
    """
    with suppress(GitError, ValueError):
        remote = await run_git_in_folder(home.top, "remote", "get-url", home.remote or "origin")
        remote = str(home.top / remote) if remote.startswith(".") else remote
        found = parse_repository_address(re.sub(r"^(https?://)[^/]*@", r"\1", remote))
        if home.remote or not found.startswith("file:"):
            return found
    return parse_repository_address(str(home.top))


async def store_project_rules(board: Board, rights: ProjectRights, before: TaskRules, wanted: TaskRules) -> None:
    """Propose the steps that change the project's rules to the ``wanted`` ones.

    Raises:
        ValueError: the cluster refused a step.
    """
    for step in build_rule_update_steps(rights, before, wanted, (await board.read()).rules):
        match step:
            case SetCoreRulesStep(rules):
                raise_unless_options_stored("--check, --base, --approvals or --tries", await board.configure(rules))
            case ChangeWorkspaceRulesStep(setup, protected, caches):
                outcome = await board.change_rules(setup=setup, protected=protected, caches=caches)
                raise_unless_options_stored("--setup, --protect or --cache", outcome)
            case SetBudgetsStep(task, day):
                raise_unless_options_stored(
                    "--task-budget or --day-budget", await board.set_budgets(task=task, day=day)
                )
            case LimitFollowUpsStep(most):
                raise_unless_options_stored("--follow-ups", await board.limit_follow_ups(most))


def raise_unless_options_stored(options: str, outcome: Outcome) -> None:
    """Raise ``ValueError`` unless the cluster has accepted the step that stores the command-line ``options``.

    ``outcome`` is the outcome of that step. The error message names the options.
    """
    if not isinstance(outcome, Accepted):
        raise ValueError(f"cannot store {options}: {explain_unaccepted_step(outcome)}")


async def accept_approved_submissions(client: Client, board: Board, say: Callable[[str], None]) -> None:
    """Accept the waiting submissions that already have as many approvals as the project's rules require.

    Such submissions exist after the user has lowered the required number of approvals.
    """
    seen = await board.read()
    if not find_sufficiently_approved_tasks(seen, seen.rules.approvals):
        return
    state = await client.state(CLUSTER, projection=["Identities"])
    identities = state.projection["Identities"]["Entries"] if state else {}
    revoked = [who for who, identity in identities.items() if identity["Revoked"]]
    for name in find_sufficiently_approved_tasks(seen, seen.rules.approvals, revoked):
        task = seen.tasks[name]
        outcome = await board.judge(name, task.commit or task.evidence, "approve", APPROVALS_LOWERED_REASON)
        if not isinstance(outcome, Accepted):
            say(
                f"{name} still awaits a review, although {APPROVALS_LOWERED_REASON}: {explain_unaccepted_step(outcome)}"
            )


def _require_accepted(outcome: Outcome) -> None:
    """Raise a ValueError with the reason unless the step was accepted."""
    if not isinstance(outcome, Accepted):
        raise ValueError(explain_unaccepted_step(outcome))
