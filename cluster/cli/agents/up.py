"""Implements ``swoosh up``, which lets agents work on the tasks of a repository.

``cluster.agents.local`` does the work.
"""

import shlex
import sys
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

import click
from click.core import ParameterSource
from msgspec import UNSET, UnsetType

from cluster.agents.interfaces import SandboxMode
from cluster.agents.policy.rules import (
    ATTEMPT_SECONDS,
    NOTIFY_URLS_VARIABLE,
    WORKERS,
    BoardRuleOptions,
    is_inside_repository,
)
from cluster.agents.policy.startup.start import RunMode
from cluster.agents.policy.status.usage import parse_budget
from cluster.cli.agents.agent import check_timeout_option, evidence_option, label_option
from cluster.cli.agents.agent_options import (
    allow_commands_option,
    env_option,
    memory_option,
    require_no_placeholder,
    run_budget_option,
    sandbox_option,
    teardown_option,
)
from cluster.cli.agents.council_options import (
    DEFAULT_BRIEF_FILE_NAME,
    add_council_options,
    describe_brief_reading,
    does_brief_list_tasks,
    read_role_file,
)
from cluster.cli.agents.forge_options import create_forge_options_decorator
from cluster.cli.agents.report import print_report
from cluster.cli.agents.usage import BudgetType
from cluster.cli.common.command_key import KEY_FILE_META_KEY
from cluster.cli.common.connection import parse_endpoint
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message, to_plain_text
from cluster.cli.common.options import EXISTING_FILE, EXISTING_FOLDER, EXISTING_PLAN_PATH
from cluster.cli.common.project_options import create_key_option
from cluster.cli.common.questions import ask_for_line, ask_yes_or_no, is_user_present
from cluster.common.durations import SecondsRange
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import is_file
from swoosh import limits
from swoosh.client import Invalid, Key

if TYPE_CHECKING:
    from cluster.agents.local.forge_use import ForgeOptions
    from cluster.agents.local.up_options import UpOptions
    from swoosh.state import Budget

_OPTIONS_REQUIRING_AGENT = (
    "reviewer",
    "role_agents",
    "count",
    "labels",
    "timeout",
    "until_done",
    "allow_commands",
    "memory",
    "run_budget",
    "evidence",
    "service",
)
_ADVICE_BY_OPTION_UNFIT_FOR_SERVICE = {
    "run_budget": "each restart would renew --run-budget: use --day-budget instead",
    "until_done": "it keeps running: leave out --until-done",
    "detach": "it runs in the background anyway: leave out --detach",
}
DEFAULT_DAY_BUDGET = "20usd,20M"


def _parse_follow_up_limit(
    _context: click.Context, _option: click.Parameter, value: str | None
) -> int | UnsetType | None:
    if value is None or value == "any":
        return UNSET if value is None else None
    if not value.isdecimal() or len(value) > 9:
        raise click.BadParameter(f"expected a number such as 10, or any, and not {value}")
    return int(value)


def _parse_ip_address(_context: click.Context, _option: click.Parameter, value: str | None) -> str | None:
    try:
        return value and str(ip_address(value))
    except ValueError:
        raise click.BadParameter(f"expected an IP address without a port, such as 10.0.0.7, and not {value}") from None


@click.command(epilog="Example: swoosh up ~/atlas --tasks PLAN.md --agent claude")
@click.argument("repository", type=EXISTING_FOLDER, default=Path())
@click.option(
    "--tasks",
    "lists",
    multiple=True,
    type=EXISTING_PLAN_PATH,
    help="A file or folder of tasks, such as a Markdown checklist with lines like `- [ ] Do this`. Later edits to "
    "it reach the board. See docs/agents.md#give-them-tasks for other formats. May be repeated.",
)
@click.option("--tag", metavar="NAME", help="Follow only this tag of a Task Master file. Default: all its tags.")
@click.option(
    "--forge/--no-forge",
    default=None,
    help="Take tasks from the issues at GitHub, GitLab or Gitea, and open pull requests there instead of merging. "
    "It is remembered. See docs/forges.md.",
)
@click.option(
    "--stack/--no-stack",
    default=None,
    help="With --forge: let a task build on the open pull requests of the tasks that it depends on, instead of waiting "
    "until they are merged. It is remembered. Default: on, unless you set up --forge with an earlier release of "
    "SWOOSH.",
)
@create_forge_options_decorator("It is remembered. ")
@click.option(
    "--goal",
    metavar="TEXT",
    help="Say what you want in plain words. An agent turns it into tasks, which you then accept.",
)
@add_council_options
@click.option("--yes", is_flag=True, help="Accept the plan for --goal or for the brief without asking.")
@click.option("--milestones", is_flag=True, hidden=True, help="For the sample: write routine steps only to the log.")
@click.option("--plan-only", hidden=True, help="For `swoosh plan`: the id of a goal. Nothing runs but its planning.")
@click.option(
    "--dry-run",
    is_flag=True,
    help="Start nothing. Show the tasks that --tasks would add or change, and check what --forge needs.",
)
@click.option(
    "--follow-ups",
    metavar="N",
    callback=_parse_follow_up_limit,
    help="How many follow-up tasks agents may add to the board in total, or 'any'. Default: any.",
)
@click.option(
    "--agent",
    metavar="NAME",
    help="The coding agent that does and reviews the tasks: claude, codex, gemini or opencode. Flags may follow: "
    "'claude --model opus'. For any agent that speaks the Agent Client Protocol: 'acp gemini --acp'.",
)
@click.option(
    "--reviewer", metavar="NAME", help="The coding agent that does the reviews. Default: the same as --agent."
)
@click.option(
    "--count",
    type=click.IntRange(1, 100),
    default=WORKERS,
    show_default=True,
    help="How many agents work on tasks at the same time.",
)
@label_option
@click.option(
    "--timeout",
    type=SecondsRange(min=1),
    default=ATTEMPT_SECONDS,
    show_default=True,
    help="Seconds that an agent may work on one attempt at a task.",
)
@click.option(
    "--until-done",
    is_flag=True,
    help="Exit when every task is finished or waits for you. The exit code is 1 unless all are finished.",
)
@click.option("--detach", is_flag=True, help="Once started, keep running in the background until `swoosh stop`.")
@click.option(
    "--service",
    is_flag=True,
    help="After a trial run, keep running as a systemd service, which survives logouts, crashes and reboots. The "
    "service gets this terminal's environment variables. --service alone restarts the service with its stored options. "
    "If you give other options, they replace the stored options. `swoosh stop` removes the service.",
)
@click.option("--as-service", is_flag=True, hidden=True, help="For supervisors: run as --service has set it up.")
@click.option(
    "--check",
    help="The test command that approved work must pass before it is merged, such as 'make test'; '' for none. "
    "Default: the repository's usual test command.",
)
@check_timeout_option
@evidence_option
@click.option("--setup", help="The command that prepares each workspace, such as 'npm ci'; '' for none.")
@teardown_option
@env_option
@click.option(
    "--protect",
    multiple=True,
    metavar="PATH",
    help="Only you can approve a change to this path or pattern. May be repeated. The paths replace the ones that you "
    "gave earlier; '' for none.",
)
@click.option(
    "--cache",
    multiple=True,
    metavar="PATH",
    help="A folder that git ignores and that is kept from one check to the next, such as node_modules. May be "
    "repeated. The folders replace the ones that you gave earlier; '' for none.",
)
@allow_commands_option
@memory_option
@run_budget_option
@sandbox_option
@click.option(
    "--base",
    metavar="BRANCH",
    help="The branch that the agents' work builds on. Default: the branch that is checked out.",
)
@click.option(
    "--approvals", type=click.IntRange(0, 64), help="How many approvals a task needs before it is merged. Default: 1."
)
@click.option(
    "--tries", type=click.IntRange(1, 1_000), help="After this many failed attempts, a task needs you. Default: 3."
)
@click.option(
    "--task-budget",
    type=BudgetType(),
    help="The budget of each task: money such as 5usd, tokens such as 2M, both as 5usd,2M, or none.",
)
@click.option(
    "--day-budget",
    type=BudgetType(),
    help="The budget of all tasks together for one day (UTC), written like --task-budget.",
)
@click.option(
    "--notify",
    multiple=True,
    metavar="URL",
    envvar=NOTIFY_URLS_VARIABLE,
    help="Send a notification to this URL when something needs you or all is done, such as ntfys://ntfy.sh/TOPIC. "
    "See docs/agents.md#notifications. May be repeated. "
    f"{NOTIFY_URLS_VARIABLE} keeps the URLs out of the command line.",
)
@click.option("--nodes", type=click.Choice(["1", "3"]), help="How many nodes to run. Default: 1.")
@click.option(
    "--port",
    type=click.IntRange(1, 65_000),
    help="The port of the first node. It is remembered. Default: a free one from 8101.",
)
@click.option(
    "--page-port",
    type=click.IntRange(1, 65_535),
    help="The port of the web page. Default: the one used last time, or a free one.",
)
@click.option(
    "--allow-host",
    "hosts",
    multiple=True,
    metavar="NAME",
    help="Let the nodes accept requests for this host name too, such as that of a tunnel. May be repeated. Default: "
    "only localhost and IP addresses.",
)
@click.option(
    "--listen",
    metavar="ADDRESS",
    callback=_parse_ip_address,
    help="Let invited machines reach the nodes at this IP address (see docs/forges.md#invite-a-colleague). "
    "It is remembered; '' for none.",
)
@click.option(
    "--join",
    metavar="URL",
    help="Use the cluster at this URL instead of running one. Separate several URLs with commas.",
)
@create_key_option(
    "With --join: a key with the roles operator and admin, and also proposer:* if you use councils",
    required=False,
    known=False,
)
@click.option(
    "--token-file", type=EXISTING_FILE, help="A file with the token to read from the cluster that --join names."
)
@click.option(
    "--project",
    metavar="NAME",
    help="With --join: the project's name in that cluster. Default: the repository's project.",
)
def up(
    repository: Path,
    lists: tuple[Path, ...],
    tag: str | None,
    forge: bool | None,
    stack: bool | None,
    forge_token_file: Path | None,
    forge_api: str | None,
    goal: str | None,
    council: bool | None,
    brief: Path | None,
    role_file: Path | None,
    role_agents: dict[str, str],
    yes: bool,
    milestones: bool,
    plan_only: str | None,
    dry_run: bool,
    follow_ups: int | UnsetType | None,
    agent: str | None,
    reviewer: str | None,
    count: int,
    labels: tuple[str, ...],
    timeout: float,
    until_done: bool,
    detach: bool,
    service: bool,
    as_service: bool,
    check: str | None,
    check_timeout: float,
    evidence: str | None,
    setup: str | None,
    teardown: str | UnsetType | None,
    variables: dict[str, str] | UnsetType,
    protect: tuple[str, ...],
    cache: tuple[str, ...],
    allow_commands: bool,
    memory: int | None,
    run_budget: Budget | None,
    sandbox: str | None,
    base: str | None,
    approvals: int | None,
    tries: int | None,
    task_budget: Budget | None,
    day_budget: Budget | None,
    notify: tuple[str, ...],
    nodes: str | None,
    port: int | None,
    page_port: int | None,
    hosts: tuple[str, ...],
    listen: str | None,
    join: str | None,
    key: Key | None,
    token_file: Path | None,
    project: str | None,
) -> None:
    """Let agents work on the tasks of a git REPOSITORY, by default the one you are in.

    This runs a local cluster that holds the board (the list of tasks), a web page, the merge queue, and with --agent,
    the agents. Ctrl-C stops it, and the next `swoosh up` continues from there.

    Later runs remember --check, --setup, --protect, --cache, --base, --approvals, --tries, --follow-ups, --forge,
    --stack, --council, --roles, --listen, --env, --teardown, --sandbox and the budgets.
    """
    from cluster.agents.evidence.policy.conclusions import EvidenceMode
    from cluster.agents.local.council import CouncilOptions
    from cluster.agents.local.forge_use import ForgeOptions
    from cluster.agents.local.membership import ClusterJoinOptions, LocalClusterOptions
    from cluster.agents.local.teams import AgentOptions
    from cluster.agents.local.up_options import UpOptions
    from cluster.agents.workspace.settings import WorkspaceOptions
    from cluster.cli.agents import acting
    from cluster.config.values import is_host_name

    context = click.get_current_context()
    if as_service and agent is None:
        _restart_with_service_settings(repository)
    typed = {name for name in context.params if context.get_parameter_source(name) is ParameterSource.COMMANDLINE}
    if typed - {"repository"} == {"service"}:
        _repeat_stored_service_command(repository)
    if as_service:
        run_mode = RunMode.SERVICE
    elif service:
        run_mode = RunMode.SERVICE_SETUP
    elif detach:
        run_mode = RunMode.DETACHED
    else:
        run_mode = RunMode.FOREGROUND
    for name, advice in _ADVICE_BY_OPTION_UNFIT_FOR_SERVICE.items() if service else ():
        if context.params[name]:
            raise click.UsageError(f"with --service, {advice}")
    for name in _OPTIONS_REQUIRING_AGENT if agent is None else ():
        if context.get_parameter_source(name) is ParameterSource.COMMANDLINE:
            option = next(each.opts[0] for each in context.command.params if each.name == name)
            raise click.UsageError(f"{option} needs --agent, such as --agent claude")
    if variables or teardown:
        require_no_placeholder("--setup", setup)
    if council is False and (brief or role_file):
        raise click.UsageError("--brief and --roles are for a council: leave them out with --no-council")
    if brief and goal:
        raise click.UsageError("give --brief or --goal, not both; `swoosh plan` adds further goals")
    council = True if brief or role_file else council
    if council and not (brief or goal or lists) and is_file(repository / DEFAULT_BRIEF_FILE_NAME):
        brief = repository / DEFAULT_BRIEF_FILE_NAME
    if yes and goal is None and brief is None:
        raise click.UsageError('--yes accepts the plan for a goal; name one with --goal "Say what you want"')
    if len(protect) > limits.PROTECTED_PATHS_MAX:
        raise click.UsageError(f"--protect takes at most {limits.PROTECTED_PATHS_MAX} paths; name folders or patterns")
    if len(cache) > limits.CACHES_MAX:
        raise click.UsageError(f"--cache takes at most {limits.CACHES_MAX} folders; name one that contains several")
    if outside := [path for path in cache if path and not is_inside_repository(path)]:
        raise click.UsageError(f"--cache takes a folder inside the repository, such as .cache, and not {outside[0]}")
    if join and (nodes or port):
        raise click.UsageError("--join uses nodes that run elsewhere: leave out --nodes and --port")
    if join and (hosts or listen):
        option = "--allow-host" if hosts else "--listen"
        raise click.UsageError(f"{option} belongs to the `swoosh up` that runs the nodes: leave it out with --join")
    if wrong := [name for name in hosts if not is_host_name(name)]:
        raise click.UsageError(f"--allow-host takes a name without a port, such as pat.example.org, and not {wrong[0]}")
    if join and key is None:
        raise click.UsageError("--join needs --key: a key that the cluster knows as operator and admin")
    cluster: LocalClusterOptions | ClusterJoinOptions = LocalClusterOptions(
        int(nodes) if nodes else None, port, hosts, listen
    )
    try:
        if join and key:
            cluster = ClusterJoinOptions(
                tuple(map(parse_endpoint, join.replace(",", " ").split())),
                key,
                token_file,
                project,
                context.meta[KEY_FILE_META_KEY],
            )
        testing = EvidenceMode(evidence or EvidenceMode.ON)
        agents = (
            None
            if agent is None
            else AgentOptions(
                agent,
                reviewer or agent,
                count,
                timeout,
                until_done,
                labels,
                allow_commands,
                memory,
                run_budget,
                testing,
                {role: spec or None for role, spec in role_agents.items()},
            )
        )
        if agents and dry_run:
            agents.require_installed()
        new_goal = None if goal is None else acting.build_redacted_goal(goal, auto_accept=yes)
        if brief and does_brief_list_tasks(brief):
            lists = (*lists, brief)
        for_council = CouncilOptions(council, read_role_file(role_file) if role_file else None)
    except (Invalid, ValueError) as error:
        exit_with_error(str(error))
    at_forge = ForgeOptions(forge, forge_token_file, forge_api, stack)
    if dry_run:
        _print_dry_run_preview(repository, lists, tag, base, at_forge, brief)
        return
    rules = BoardRuleOptions(
        base, check, approvals, tries, setup, protect or None, cache or None, task_budget, day_budget, follow_ups
    )
    mode = SandboxMode(sandbox) if sandbox else None
    can_ask = run_mode is not RunMode.SERVICE and is_user_present()
    request = UpOptions(
        repository, lists, rules, cluster, agents, mode, run_mode, page_port, tag=tag,
        on_terminal=sys.stderr.isatty(), notify=notify, goal=new_goal, plan_only=plan_only, forge=at_forge,
        check_seconds=check_timeout, confirm=ask_yes_or_no if can_ask else None, council=for_council,
        brief=brief, auto_accept=yes, only_milestones=milestones, workspaces=WorkspaceOptions(variables, teardown),
        ask_day_budget=_ask_for_day_budget if can_ask else None,
    )  # fmt: skip
    _run_up_with_options(request)


def _restart_with_service_settings(repository: Path) -> NoReturn:
    """Replace this process, since variables such as SSL_CERT_FILE are read while Python starts."""
    from cluster.agents.local.service import AS_SERVICE_FLAG, load_service_settings
    from cluster.agents.local.up_context import EXPECTED_ERRORS
    from cluster.local_cluster.background import replace_this_process
    from cluster.local_cluster.home import find_repository_home
    from cluster.runtime.children import build_swoosh_command

    try:
        home = run_async_command(find_repository_home(repository))
        if (settings := load_service_settings(home)) is None:
            raise ValueError(f"{home.top} has no service; `swoosh up --service` with your options sets one up")
    except EXPECTED_ERRORS as error:
        exit_with_error(str(error))
    replace_this_process(build_swoosh_command("up", home.top, AS_SERVICE_FLAG, *settings.options), settings.variables)


def _repeat_stored_service_command(repository: Path) -> None:
    """Replace this process with `swoosh up --service` and the stored options. Return if there is no service.

    The stored variables fill in for those that this terminal lacks, such as an agent's API key.
    """
    from cluster.agents.local.service import load_service_settings
    from cluster.agents.local.up_context import EXPECTED_ERRORS
    from cluster.local_cluster.background import replace_this_process
    from cluster.local_cluster.home import find_repository_home
    from cluster.runtime.children import build_python_command

    try:
        home = run_async_command(find_repository_home(repository))
        settings = load_service_settings(home)
    except EXPECTED_ERRORS as error:
        exit_with_error(str(error))
    if settings and settings.options:
        print_message(f"Using the service's stored options: {shlex.join(settings.options)}")
        command = build_python_command("cluster", "up", home.top, *settings.options, "--service")
        replace_this_process(command, settings.select_missing_variables())


async def _ask_for_day_budget() -> Budget:
    question = f"What may all agents use in a day? Money, tokens, both, or none [{DEFAULT_DAY_BUDGET}]:"
    while True:
        try:
            return parse_budget(await ask_for_line(question) or DEFAULT_DAY_BUDGET)
        except ValueError as error:
            print_message(str(error))


def _print_dry_run_preview(
    repository: Path,
    plans: tuple[Path, ...],
    tag: str | None,
    base: str | None,
    forge: ForgeOptions,
    brief: Path | None,
) -> None:
    from cluster.agents.local.dry_run import preview_forge_changes, preview_plan_changes
    from cluster.agents.local.up_context import EXPECTED_ERRORS

    if brief:
        click.echo(to_plain_text(describe_brief_reading(brief)))
    elif not (plans or forge.wanted):
        raise click.UsageError("--dry-run shows how a plan is read; name one with --tasks, or try --forge")
    try:
        if forge.wanted:
            click.echo(
                to_plain_text(
                    "\n".join(run_async_command(preview_forge_changes(repository, base, forge, SystemClock())))
                )
            )
        if plans:
            click.echo(
                to_plain_text(
                    "\n".join(
                        run_async_command(preview_plan_changes(repository, plans, base, SystemClock(), tag, brief))
                    )
                )
            )
    except EXPECTED_ERRORS as error:
        exit_with_error(str(error))


def _run_up_with_options(request: UpOptions) -> None:
    from cluster.agents.local.up import run_swoosh_up
    from cluster.agents.local.up_context import EXPECTED_ERRORS
    from cluster.cli.agents.local_server import LocalServer
    from cluster.cli.agents.service import install_service
    from cluster.cli.agents.summary import TerminalDisplay
    from cluster.local_cluster import background

    leave = background.fork_to_background() if request.mode is RunMode.DETACHED else None
    terminal = TerminalDisplay(live=request.agents is not None and request.mode is RunMode.FOREGROUND, leave=leave)

    async def prepare_service() -> bool:
        return await run_swoosh_up(request, LocalServer(), terminal, SystemClock()) is not None

    try:
        if request.mode is RunMode.SERVICE_SETUP:
            run_async_command(install_service(request, prepare_service))
            return
        report = run_async_command(run_swoosh_up(request, LocalServer(), terminal, SystemClock()))
    except EXPECTED_ERRORS as error:
        exit_with_error(str(error))
    finally:
        terminal.close()
    if report and (request.agents or terminal.has_left):
        with suppress(OSError):  # the terminal was closed; `swoosh report` says the same
            click.echo()
            print_report(report)
    elif report and report.error:
        exit_with_error(report.error)
    else:
        terminal.say("Stopped. `swoosh up` goes on from here.")
    is_done = report and report.finished and not any(each.is_unmet for each in report.briefs)
    is_unfinished = request.agents and request.agents.until_done and not is_done
    if is_unfinished or (report and report.error):
        raise click.exceptions.Exit(1)
