"""Prepares the project for a run of `swoosh up`: it stores the rules and tasks, and tells the user what comes next.

What a mode, a role or a key's rights mean is decided once, by ``decide_startup``. This module carries that out.
"""

from dataclasses import replace
from typing import NamedTuple

from cluster.agents.actions.goals import add_goal_if_missing
from cluster.agents.active_statechart import require_supported_statechart
from cluster.agents.local import project
from cluster.agents.local.activation import activate_newest_statechart
from cluster.agents.local.brief_sync import BriefSync
from cluster.agents.local.council import CouncilOptions, apply_council_options
from cluster.agents.local.delivery import apply_delivery_options, format_missing_forge_warning
from cluster.agents.local.forge_use import is_set_by_forge_option
from cluster.agents.local.greeting import build_ready_message
from cluster.agents.local.membership import (
    read_own_rights,
)
from cluster.agents.local.plan_checkout import GitPlanFiles
from cluster.agents.local.plan_sync import PlanSync
from cluster.agents.local.records import load_run_record
from cluster.agents.local.remote import explain_why_remote_unreadable
from cluster.agents.local.sharing import start_sharing_branches_on_remote
from cluster.agents.local.trial import (
    RulesAfterTrialRun,
)
from cluster.agents.local.unseen import UncommittedFileFinder, resolve_start_folder
from cluster.agents.local.up_context import UpContext
from cluster.agents.page.address import build_page_url, load_or_create_token
from cluster.agents.policy.attempts.permissions import has_merged_untrusted_work
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.plans.goals import describe_goal_status
from cluster.agents.policy.reports.report import RunRecord
from cluster.agents.policy.rules import BoardRuleOptions, apply_rule_options
from cluster.agents.policy.startup.start import (
    Greeting,
    RunnerRole,
    StartupBoardOptions,
    StartupDecision,
    decide_startup,
)
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.repository import GitRepository
from cluster.git.errors import RepositoryError
from cluster.local_cluster.files import (
    get_check_disabled_marker_path,
    get_runner_marker_path,
    get_untested_work_marker_path,
)
from cluster.runtime.paths import exists
from cluster.shhh.process_scanner import PROCESS_SCANNER
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import MergeQueue, ProjectHold, TaskRules, TaskState
from swoosh.status.problem_codes import ProblemCode


class PreparedRun(NamedTuple):
    """Holds what a run does, and its first record."""

    start: StartupDecision
    record: RunRecord


async def prepare_project(run: UpContext, base: str) -> PreparedRun:
    """Prepare the project. ``base`` is its base branch, unless it has one."""
    await _prepare_cluster(run)
    start = await _decide_what_run_does(run)
    _drop_forbidden_options(run, start)
    if start.manages_project:
        await project.create_project(run.client, run.home, run.board.project)
    stored = await _apply_delivery_rule(run, start)
    wanted = await _choose_rules(run, start, stored, base)
    if run.request.agents and not start.restarts_as_service:  # a service's agents wait, and say why
        run.request.agents.require_effective_budgets(wanted)
    tried = await _try_rules(run, start, wanted)
    await _store_rules(run, start, stored, tried.rules)
    await _add_work(run, start)
    obstacle = None if start.runs_components else await _find_obstacle_for_service(run, start)
    seen, queue = await run.board.read_with_queue()
    await _check_work_can_begin(run, seen)
    if obstacle:
        run.log.log_and_keep_warning(f"The service will wait, and run no agent for now: {obstacle}")
    elif start.greeting is Greeting.SERVICE_STARTED:
        run.log.say(f"The service for {run.board.project} has started.")
    elif start.greeting is Greeting.READY_MESSAGE:
        await _print_ready_message(run, seen, queue)
    return PreparedRun(start, _build_first_record(run, seen, tried))


async def _prepare_cluster(run: UpContext) -> None:
    if run.nodes:
        await activate_newest_statechart(run.client, run.server, run.nodes.names)
    await require_supported_statechart(run.client)
    await PROCESS_SCANNER.adopt_cluster_policy(run.client)
    if remote := run.forge.remote_to_share:  # only the running cluster knows what may be pushed
        run.forge.home = await start_sharing_branches_on_remote(run.home, run.board, run.log.say, remote)


async def _decide_what_run_does(run: UpContext) -> StartupDecision:
    request = run.request
    return decide_startup(
        StartupBoardOptions(
            request.rules, request.forge.wanted, bool(request.plans), request.goal, request.council.wanted
        ),
        await read_own_rights(run.client, run.board.project),
        request.mode,
        await _read_runner_role(run),
        has_agents=request.agents is not None,
        until_done=request.until_done,
        only_plans=request.plan_only is not None,
        wants_no_check=exists(get_check_disabled_marker_path(run.home)),
    )


async def _read_runner_role(run: UpContext) -> RunnerRole:
    if not exists(get_runner_marker_path(run.home)):
        return RunnerRole.NONE
    if await run.client.state(run.board.project, projection=["Meta"]) is None:
        return RunnerRole.FIRST
    seen = await run.board.excerpt()
    was_served = seen.board.rules.base and seen.queue.runners and seen.queue.runners.has_served
    return RunnerRole.LATER if was_served else RunnerRole.FIRST


def _drop_forbidden_options(run: UpContext, start: StartupDecision) -> None:
    """Ignore the forge options and plans for which the user's key has no rights, and say so."""
    run.forge.options = replace(run.forge.options, wanted=start.options.forge)
    if not start.options.has_plans:
        run.plans = PlanSync(run.plans.checkout, (), run.clock)
    if not start.manages_project:
        run.log.say("This machine may only run agents. Another one merges their work.")
    if start.ignores_options:
        run.log.log_and_keep_warning(
            "The options for tasks, rules and budgets are ignored here; the board's settings apply."
        )


async def _apply_delivery_rule(run: UpContext, start: StartupDecision) -> TaskRules:
    """Record --forge or --no-forge, follow the delivery rule, and return the project's rules.

    Raises:
        RepositoryError: the remote is down, and this run must not wait for it.
    """
    rules = await apply_delivery_options(run.board, run.forge, run.log.say)
    delivery = rules.delivery or None
    if start.requires_token_file and is_set_by_forge_option(delivery):
        run.forge.require_token_file()
    if start.manages_project and (warning := format_missing_forge_warning(run.forge, delivery)):
        run.log.log_and_keep_warning(warning)
    if delivery and (why := await explain_why_remote_unreadable(run.home, run.clock)):
        if not start.waits_for_remote:
            raise RepositoryError(why)
        needs_hint = run.forge.why_not and not start.manages_project
        hint = f" Git may need a token, and {run.forge.why_not}." if needs_hint else ""
        run.add_notice(ProblemCode.REMOTE, f"{why}. The work goes on when that is over.{hint}")
    else:
        run.remote_is_usable.set()
    run.page.home = run.home
    return rules


async def _choose_rules(run: UpContext, start: StartupDecision, stored: TaskRules, base: str) -> TaskRules:
    """Apply the user's options to the ``stored`` rules, and say what a new base branch means."""
    options = start.options.rules
    if start.manages_project and await project.has_user_left_deleted_base(run.home, stored, base):
        run.log.say(f"There is no branch {stored.base} any more.")
        options = replace(options, base=base)
    rules = apply_rule_options(options, stored, base=base, target=DEFAULT_TARGET_BRANCH)
    if rules.base != stored.base and not stored.delivery:
        if stored.base:
            run.log.say(await project.describe_move_to_new_base(run.home, run.board, rules.base))
        else:
            await project.raise_if_target_ahead_of_new_base(run.home, stored, rules.base)
    if start.asks_day_budget and not rules.day_budget:
        return await _add_day_budget(run, rules)
    return rules


async def _add_day_budget(run: UpContext, rules: TaskRules) -> TaskRules:
    """Ask for a daily budget, since nobody watches a runner."""
    if run.request.ask_day_budget is None:
        run.log.log_and_keep_warning(
            f"The project has no daily budget. To set one, type in {run.home.top}: swoosh budget --day 20usd"
        )
        return rules
    budget = await run.request.ask_day_budget()
    return apply_rule_options(BoardRuleOptions(day_budget=budget), rules, base=rules.base, target=rules.target)


async def _try_rules(run: UpContext, start: StartupDecision, rules: TaskRules) -> RulesAfterTrialRun:
    """Run the setup command and the check once, and note which merged work needs no further search for tests."""
    trials = run.build_trials(start)
    needs_check = start.merges and start.finds_check_at_start and not rules.check
    if (start.tries_rules or needs_check) and run.remote_is_usable.is_set() and run.databases_are_chosen.is_set():
        before = await run.board.read()
        run.searched_merges = before.count_in(TaskState.MERGED)
        trials = replace(trials, has_untrusted_work=has_merged_untrusted_work(before.tasks))
        has_trial = start.tries_rules or await trials.has_test_commands(rules)
        tried = await trials.complete_and_try_rules(rules, start) if has_trial else RulesAfterTrialRun(rules)
        if tried.allows_untested_work:
            get_untested_work_marker_path(run.home).touch()
        elif needs_check:
            get_untested_work_marker_path(run.home).unlink(missing_ok=True)
        return tried
    if start.skips_earlier_merges:
        run.searched_merges = (await run.board.read()).count_in(TaskState.MERGED)
    return RulesAfterTrialRun(rules)


async def _store_rules(run: UpContext, start: StartupDecision, stored: TaskRules, wanted: TaskRules) -> None:
    options = start.options.rules
    agents = run.request.agents
    await project.store_project_rules(run.board, start.rights, stored, wanted)
    council = run.request.council if start.manages_project else CouncilOptions()
    await apply_council_options(run.board, council, agents.by_role if agents else (), run.log.say)
    if options.check == "":
        get_check_disabled_marker_path(run.home).touch()


async def _add_work(run: UpContext, start: StartupDecision) -> None:
    """Accept the approved submissions, and put the brief, the plans and the goal on the board."""
    board = run.board
    say = run.log.say
    if start.manages_project:  # before the merger starts, so that they share a batch
        await project.accept_approved_submissions(run.client, board, say)
    await _start_following_brief(run, start)
    await run.plans.start(board, say, can_wait=not run.request.until_done)
    if goal := start.options.goal:
        say(describe_goal_status(goal.id, await add_goal_if_missing(board, goal)))


async def _start_following_brief(run: UpContext, start: StartupDecision) -> None:
    request = run.request
    board = run.board
    if start.merges and (await board.excerpt()).board.council:
        checkout = await GitPlanFiles.from_home(run.home, request.tag)
        run.brief = BriefSync.load(checkout, request.brief, run.clock, auto_accept=request.auto_accept)
    if run.brief:
        run.plans = await run.brief.start(board, run.plans, request.rules.base, run.log.say_routine)


async def _find_obstacle_for_service(run: UpContext, start: StartupDecision) -> str | None:
    """Say what would keep the service from working, while its user is still at the terminal."""
    workspaces = WorkspaceFactory(run.home, run.clock, run.sandbox)
    if start.merges:
        await run.server.ingest_for_council(run.board, workspaces, run.request.check_seconds, run.log.say)
    board = (await run.board.excerpt()).board
    project_option = f"--project {run.board.project}"
    if board.hold is ProjectHold.QUARANTINED:
        return (
            f"{board.hold.reason}. An invited machine cannot release it, since that needs a key with the role policy. "
            "For a deployed cluster, release it on your workstation, with --cluster."
        )
    if board.hold:
        return f"{board.hold.reason}. To see what ends that, type: swoosh explain {project_option}"
    if board.rules.paused:
        return f"the agents are paused. To go on, type: swoosh resume {project_option}"
    return GitRepository(workspaces).shortage()


async def _check_work_can_begin(run: UpContext, seen: BoardSnapshot) -> None:
    """Refuse agents that do not fit the council, and warn of files that tasks mention and agents cannot see."""
    request = run.request
    run.council = seen.council
    if seen.council and request.agents:
        request.agents.require_usable_for_council(seen.council, only_plans=request.plan_only is not None)
    run.unseen = UncommittedFileFinder(run.home, resolve_start_folder(run.home, request.repository), run.log.say)
    await run.unseen.warn_of_uncommitted_files(seen)


async def _print_ready_message(run: UpContext, seen: BoardSnapshot, queue: MergeQueue) -> None:
    url = build_page_url(run.page_port)
    with_token = build_page_url(run.page_port, load_or_create_token(run.home)) if run.request.on_terminal else url
    lines = await build_ready_message(
        run.home,
        seen,
        queue,
        run.request.agents,
        run.sandbox,
        url,
        run.forge.url,
        mode=run.request.mode,
        runs_nodes=bool(run.nodes),
    )
    for line in lines:
        if url in line:
            run.log.say(line, shown=line.replace(url, with_token))
        else:
            run.log.say_routine(line)


def _build_first_record(run: UpContext, seen: BoardSnapshot, tried: RulesAfterTrialRun) -> RunRecord:
    agents = run.request.agents
    last_run = load_run_record(run.home) if run.request.plan_only else None
    return RunRecord(
        project=run.board.project,
        as_of_ms=run.clock.wall_us() // 1000,
        rules=seen.rules,
        tasks=seen.tasks,
        options=agents.to_command_line(run.request.sandbox) if agents else (),
        plans=last_run.plans if last_run else run.plans.plan_names,
        tag=last_run.tag if last_run else run.request.tag,
        warnings=(*run.log.warnings, *tried.warnings),
        check_suggestion=tried.check_suggestion,
    )
