"""Builds the message that `swoosh up` prints when it is ready.

Scripts wait for the phrases "is ready" and "Ctrl-C stops" in that message.
"""

import shlex
from contextlib import suppress
from pathlib import Path

from cluster.agents.adapters.registry import create_adapter, list_installed_agents
from cluster.agents.forges.discovery import TASK_ISSUE_LABEL
from cluster.agents.forges.policy.items import BOARD_BRIEF_LABEL
from cluster.agents.interfaces import SandboxMode
from cluster.agents.local.service import has_systemd
from cluster.agents.local.teams import AgentOptions
from cluster.agents.policy.reports.report import AWAIT_REBUILD_WARNING
from cluster.agents.policy.rules import compute_reviewer_count
from cluster.agents.policy.startup.start import RunMode
from cluster.agents.policy.status.usage import format_budget_limit
from cluster.agents.take.manual_merge import build_manual_merge_advice
from cluster.agents.take.untaken import compare_with_target
from cluster.common.text import format_count_with_noun
from cluster.git.command import GitError, does_git_command_succeed, run_git_in_folder
from cluster.local_cluster.files import get_up_log_path
from cluster.local_cluster.home import RepositoryHome
from swoosh.board_council import BoardCouncil, SeatAttendance
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import MergeQueue, TaskRules


async def build_ready_message(
    home: RepositoryHome,
    board: BoardSnapshot,
    queue: MergeQueue,
    agents: AgentOptions | None,
    sandbox: SandboxMode,
    page: str,
    forge: str | None = None,
    *,
    mode: RunMode,
    runs_nodes: bool,
) -> list[str]:
    """Return lines that say where the work goes, and which commands the user needs next.

    ``page`` is the page's URL. ``forge`` is the repository's URL at its forge, if this machine uses one.
    ``runs_nodes`` is false if the board is on a cluster that this command does not run, and cannot vouch for.
    """
    membership = home.read_membership()
    rules = board.rules
    awaits_supervisor = mode is RunMode.SERVICE_SETUP and not has_systemd()
    ready = 0 if board.hold or rules.paused or awaits_supervisor else len(board.ready)
    checked = f" after `{rules.check}`" if rules.check else ""
    flow = f"{rules.base}; accepted work goes to {rules.target}"
    if rules.delivery:
        flow = f"{rules.base} of {home.remote or 'origin'}; accepted work becomes a pull request"
    if awaits_supervisor:
        lines = [
            f"{membership.project} is set up, but does not run yet. Agents will begin on {flow}{checked}.",
            "The following applies once you have started it.",
        ]
    else:
        lines = [f"{membership.project} is ready. Agents begin on {flow}{checked}."]
    go_there = "" if Path.cwd().is_relative_to(home.top) else f"cd {shlex.quote(str(home.top))} && "
    lines += [
        f"Watch it:     {page}   (or type: {go_there}swoosh open)",
        'Add a task:   swoosh task add "Say what should be done"' + (f"   ({ready} can begin now)" if ready else ""),
    ]
    if forge and rules.delivery:
        lines.append(f"Or an issue:  put the label {TASK_ISSUE_LABEL} on it at {forge}")
        if board.council:
            lines.append(f"Or a brief:   use the label {BOARD_BRIEF_LABEL}, and the council plans it")
    if board.council:
        lines += _format_council_lines(
            board.council, agents, sandbox, has_work=bool(board.tasks or (forge and rules.delivery))
        )
    elif agents:
        reviewers = compute_reviewer_count(agents.count, rules.approvals)
        review = f"{reviewers} to review ({agents.reviewer})" if reviewers else "no reviewer"
        lines.append(f"Agents:       {agents.count} to work ({agents.worker}), {review}; sandbox: {sandbox}")
    else:
        lines.append(f"Start agents: swoosh agent --agent {next(iter(list_installed_agents()), 'claude')} --count 3")
        if rules.approvals:
            lines.append("Review work:  swoosh task approve TASK, or start agents that do it with --review")
    budgets = {"task": rules.task_budget, "day": rules.day_budget}
    if limits := [f"{format_budget_limit(budget)} for each {what}" for what, budget in budgets.items() if budget]:
        lines.append(f"Budgets:      {', '.join(limits)}")
    if board.hold:
        lines.append(f"On hold:      no agent runs, because {board.hold.reason}. To see what to do: swoosh explain")
    if rules.paused:
        lines.append("Paused:       no attempt begins until you type swoosh resume")
    lines += await (
        _format_pull_request_instructions(home, rules)
        if rules.delivery
        else _format_take_instructions(home, board, queue)
    )
    lines += await format_other_branch_warning(home, rules)
    if home.top != home.git_folder and not await does_git_command_succeed(home.top, "diff", "--quiet", "HEAD"):
        lines.append("Not all of your changes are committed. Agents see only what is committed.")
    if mode is RunMode.SERVICE_SETUP:
        return lines
    if mode is RunMode.DETACHED:
        lines.append(f"Log:          {get_up_log_path(home)}")
        lines.append(f"It goes on in the background. In {home.top}, type `swoosh report` or `swoosh stop`.")
        return lines if rules.check else [*lines, "Nothing will be tested, because the project has no check."]
    stop = "Ctrl-C stops everything; nothing is lost." if runs_nodes else "Ctrl-C stops it."
    return [*lines, f"Type the commands in {home.top}, in another terminal. {stop}"]


def _format_council_lines(
    council: BoardCouncil, agents: AgentOptions | None, sandbox: SandboxMode, *, has_work: bool
) -> list[str]:
    own = agents.assign_agents_to_roles(council) if agents else {}
    kinds = {role: create_adapter(spec).name for role, spec in own.items()}
    roles = ", ".join(f"{seat.role} ({kinds[seat.role]})" if seat.role in own else seat.role for seat in council.seats)
    lines = [f"Council:      {roles}" + (f"; {agents.count} at work at a time; sandbox: {sandbox}" if agents else "")]
    agent = next(iter(list_installed_agents()), "claude")
    for seat in council.seats:
        if seat.is_required and seat.role not in own and seat.attendance is not SeatAttendance.AVAILABLE:
            lines.append(f"Take a seat:  swoosh agent --role {shlex.quote(seat.role)} --agent {agent}")
    if not has_work:
        lines.append('Give it work: swoosh plan "Say what you want", or start again with --brief FILE')
    return lines


async def format_other_branch_warning(home: RepositoryHome, rules: TaskRules) -> list[str]:
    """Return the lines of a warning if the user has checked out a different branch than the base branch on which
    agents begin. Otherwise return an empty list.
    """
    here = await run_git_in_folder(home.top, "branch", "--show-current")
    if home.top == home.git_folder or here in ("", rules.base) or here.startswith("swoosh/"):
        return []
    return [
        f"You are on the branch {here}, but agents see only {rules.base}. To move them, stop SWOOSH and type: "
        f"swoosh up --base {shlex.quote(here)}"
    ]


async def _format_take_instructions(home: RepositoryHome, board: BoardSnapshot, queue: MergeQueue) -> list[str]:
    waiting = await build_manual_merge_advice(home, board.rules)
    found = await compare_with_target(home, board, queue) if waiting.commits else None
    untaken = {each.task for each in found.untaken} if found else set()
    count = f"   ({format_count_with_noun(len(untaken), 'merged task')} not taken yet)" if untaken else ""
    warnings = [f"Warning:      {AWAIT_REBUILD_WARNING}"] if found and found.is_outdated else []
    return [f"Take work:    swoosh take{count}", *warnings]


async def _format_pull_request_instructions(home: RepositoryHome, rules: TaskRules) -> list[str]:
    """Return the instructions for a project that delivers pull requests. Do not contact the remote, which may be
    down.
    """
    lines = ["Take work:    review and merge the pull requests at your forge"]
    remote = home.remote or "origin"
    with suppress(GitError):  # one of the two branches is not here
        unpushed = f"refs/remotes/{remote}/{rules.base}..refs/heads/{rules.base}"
        if await run_git_in_folder(home.top, "rev-list", "--max-count=1", unpushed, "--"):
            lines.append(
                f"{rules.base} has commits that {remote} lacked at your last fetch. Agents see only what {remote} has."
            )
    return lines
