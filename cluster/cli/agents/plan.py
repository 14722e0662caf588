"""Implements ``swoosh plan``, which has an agent turn a goal into tasks, and lets the user accept or change those
tasks.

If `swoosh up` is not running, the command starts a `swoosh up` only for the planning, and stops it at the end.
"""

import shlex
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import click

from cluster.agents.actions.goals import AcceptPlan, add_goal_if_missing
from cluster.agents.adapters.registry import list_installed_agents
from cluster.agents.local import records
from cluster.agents.policy.plans import goals
from cluster.agents.policy.plans.goals import NewGoal, get_pending_proposal
from cluster.agents.policy.plans.proposal_text import explain_unused_acceptance_commands, format_proposed_tasks
from cluster.agents.policy.plans.proposals import get_proposed_task_fields
from cluster.agents.policy.reports.news import describe_task_progress
from cluster.agents.policy.scheduling.routing import PresentWorkerPools
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.task_status import (
    AgentAwaitingAnswer,
    EndedWithQuestion,
    derive_awaiting_input_status,
)
from cluster.cli.agents.acting import build_redacted_goal, perform_board_action_or_exit
from cluster.cli.agents.board import get_unix_time_ms, require_user_repository, run_with_cluster_client
from cluster.cli.agents.choices import PromptChoice, is_interactive_terminal
from cluster.cli.agents.plan_review import format_plan_awaiting_review
from cluster.cli.agents.review import ReviewSession
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FILE, read_user_file
from cluster.cli.common.output import print_json
from cluster.cli.common.project_options import create_key_option, project_option
from cluster.common.text import to_short_line
from cluster.local_cluster import background
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.children import ChildProcess, ProcessGroupMode, StdioTarget, build_swoosh_command
from cluster.runtime.clock import SystemClock
from swoosh.client import Board, Client, Key
from swoosh.client.tasks import BoardExcerpt
from swoosh.regions.board.fields import check_task_ids
from swoosh.state import AttemptCause, BoardTask, ProposedTask, TaskState

POLL_INTERVAL_SECONDS = 0.3
AGENT_STARTUP_SECONDS = 5.0
"""Is the time that newly started agents may take to announce themselves on the board.

Only after this time does `swoosh plan` report that no agent is present.
"""
_CAUSES_NEEDING_PERSON = (AttemptCause.LOGIN, AttemptCause.MACHINE, AttemptCause.UNKNOWN)
"""Lists the causes of a failed attempt that a person must fix, such as a missing login.

Waiting for another attempt does not help with these causes.
"""


@click.command(epilog='Example: swoosh plan "Let readers search the notes" --agent claude')
@click.argument("goal", required=False)
@click.option("--from", "path", type=EXISTING_FILE, help="Read the goal from this file.")
@click.option("--yes", is_flag=True, help="Accept the plan without asking. Its acceptance commands are not run.")
@click.option(
    "--agent",
    metavar="NAME",
    help="The agent that makes the plan if `swoosh up` is not running, such as claude. Default: the agent of the last "
    "`swoosh up`.",
)
@project_option
@create_key_option("Your key", required=False)
@add_connection_options
def plan(
    connection: CommandConnection,
    project: str,
    key: Key | None,
    goal: str | None,
    path: Path | None,
    yes: bool,
    agent: str | None,
) -> None:
    """Have an agent turn a goal into tasks, which you then accept, edit or send back.

    GOAL says what you want; with -, it is read from standard input. To continue with an earlier goal, give its id as
    GOAL. No task begins before you accept the plan. Without a terminal, this prints the plan and the command that
    accepts it.
    """
    if (goal is None) == (path is None):
        raise click.UsageError('say what you want, as in `swoosh plan "Add a search"`, or name a file with --from')
    wanted = _parse_goal_argument(goal, path, auto_accept=yes)
    name = wanted if isinstance(wanted, str) else wanted.id
    home = require_user_repository("plan")
    is_served = key is not None and (home.is_swoosh_up_running or not connection.is_local_cluster_stopped)
    if key and is_served and (home.is_swoosh_up_running or not agent):
        if agent:
            print_message("`swoosh up` is running, so its agents make the plan, and --agent is not used.")
        _GoalPlanningWatcher(
            ReviewSession(connection, project, key, home), name, yes, is_alone=False
        ).watch_until_plan_decided(wanted)
        return
    options = ("--agent", agent) if agent else _read_last_up_options(home)
    if key and connection.own_nodes and isinstance(wanted, str):
        planning = _GoalPlanningWatcher(ReviewSession(connection, project, key, home), name, yes, is_alone=True)
        if not planning.handle_steps_awaiting_user():
            _suggest_swoosh_up(planning.session, name, options or ("--agent", _pick_installed_agent()))
            return
    if not options:
        words = ("--from", str(path)) if path else (goal or "",)
        yes_option = ["--yes"] if yes else []
        command = shlex.join(("swoosh", "plan", *words, *yes_option, "--agent", _pick_installed_agent()))
        exit_with_error(f"`swoosh up` is not running, so name the agent that plans: {command}")
    with _run_swoosh_up_for_planning(home, name, options):
        member = home.read_membership()
        connection = replace(connection, endpoints=member.endpoints, token=member.load_credential())
        session = ReviewSession(connection, member.project, home.load_signing_key(), home)
        _GoalPlanningWatcher(session, name, yes, is_alone=True).watch_until_plan_decided(wanted)
        _suggest_swoosh_up(session, name, options)


def _suggest_swoosh_up(session: ReviewSession, name: str, options: Sequence[str]) -> None:
    if goals.is_goal_with_accepted_plan(_find_goal_or_exit(session, name)):
        print_message(f"Let agents do the tasks: {shlex.join(('swoosh', 'up', *options))}")


def _parse_goal_argument(goal: str | None, path: Path | None, *, auto_accept: bool) -> NewGoal | str:
    """Return the new goal that the user has written, or the id of the existing goal that they have named."""
    with suppress(ValueError):
        check_task_ids("goal", goal or "")
        return goal or ""
    try:
        if path:
            written = read_user_file(path)
        elif goal == "-":
            written = sys.stdin.read()
        else:
            written = goal or ""
        return build_redacted_goal(written, auto_accept=auto_accept)
    except ValueError as error:
        exit_with_error(str(error))


def _read_last_up_options(home: RepositoryHome) -> tuple[str, ...]:
    record = records.load_run_record(home)
    return record.options if record else ()


def _pick_installed_agent() -> str:
    return next(iter(list_installed_agents()), "claude")


@contextmanager
def _run_swoosh_up_for_planning(home: RepositoryHome, name: str, options: Sequence[str]) -> Iterator[None]:
    """Run a `swoosh up` that does nothing but plan the goal ``name``, for the duration of the ``with`` block."""
    print_message(f"`swoosh up` is not running, so {options[1]} is started for the planning alone.")
    up = ChildProcess(
        build_swoosh_command("up", home.top, *options, "--detach", "--plan-only", name),
        stdin=StdioTarget.INHERITED,  # it may have to ask about a shared database
        stdout=StdioTarget.INHERITED,
        stderr=StdioTarget.INHERITED,
        group=ProcessGroupMode.INHERITED,
    )
    usual = signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    starting = up.start_without_event_loop()
    try:
        if code := starting.wait():
            raise click.exceptions.Exit(code)
        yield
    finally:
        signal.signal(signal.SIGTERM, usual)
        starting.terminate()  # if the start is not over, this ends it
        if starting.wait() == 0 and home.is_swoosh_up_running:
            run_async_command(background.stop_swoosh_up_process(home, SystemClock()))


def _find_goal_or_exit(session: ReviewSession, name: str) -> BoardTask:
    found = run_with_cluster_client(
        session.connection, lambda client: Board(client, session.project).excerpt(name)
    ).board.tasks.get(name)
    if found is None or not found.goal:
        exit_with_error(
            f"there is no goal {name}; `swoosh tasks --all` lists the ids. For a new goal, write a whole sentence"
        )
    return found


@dataclass(frozen=True, slots=True)
class _GoalPlanningWatcher:
    """Follows the planning of the goal ``name`` until its plan is accepted or the user quits.

    ``is_alone`` is true if no regular `swoosh up` is running, so that at most a temporary `swoosh up` plans this goal.
    """

    session: ReviewSession
    name: str
    yes: bool
    is_alone: bool

    @property
    def _can_prompt_user(self) -> bool:
        return is_interactive_terminal() and not self.session.connection.is_json_output

    def watch_until_plan_decided(self, wanted: NewGoal | str) -> None:
        session = self.session
        again = goals.format_plan_review_command(self.name)
        if isinstance(wanted, NewGoal):
            try:
                run_with_cluster_client(
                    session.connection,
                    lambda client: add_goal_if_missing(Board(client, session.project), wanted),
                    session.key,
                )
            except ValueError as error:
                exit_with_error(str(error))
        if _find_goal_or_exit(session, self.name).state in (TaskState.OPEN, TaskState.CLAIMED):
            print_message(
                f"The goal is on the board as {self.name}. `swoosh open {self.name}` shows what its agent does."
            )
        try:
            while self._handle_goal_without_active_agent(
                run_with_cluster_client(session.connection, self._wait_until_user_needed)
            ):
                pass
        except (click.exceptions.Exit, click.Abort) as end:
            if isinstance(end, click.Abort) or end.exit_code in (0, 130):
                print_message(
                    f"\nThe goal stays on the board. `{again}` goes on with it; `swoosh task drop {self.name}` ends it."
                )
            raise

    def handle_steps_awaiting_user(self) -> bool:
        """Handle every step in which the goal waits for the user, such as accepting its plan.

        Return whether the goal then needs an agent.
        """
        while (task := _find_goal_or_exit(self.session, self.name)).state not in (TaskState.OPEN, TaskState.CLAIMED):
            if not self._handle_goal_without_active_agent(task):
                return False
        return True

    def _handle_goal_without_active_agent(self, task: BoardTask) -> bool:
        """Take the next step for a goal that no agent is working on: show its accepted plan, accept or review its
        proposed plan, or answer its agent's question. Return whether the command should keep following the goal.
        """
        session = self.session
        name = self.name
        if goals.is_goal_with_accepted_plan(task):
            self._print_added_tasks(task)
        elif goals.may_accept_plan_unseen(task) and self.yes:
            perform_board_action_or_exit(
                session.connection, session.project, session.key, AcceptPlan(name, task.evidence)
            )
            return True
        elif goals.has_pending_plan(task) and self._can_prompt_user:
            if session.review_plan(name, task, PromptChoice.LATER):
                return not _find_goal_or_exit(session, name).is_finished
            print_message(f"Come back to it: {goals.format_plan_review_command(name)}")
        elif goals.has_pending_plan(task):
            self._print_proposed_plan(
                task, get_pending_proposal(task), format_plan_awaiting_review(task, runs_commands=False)
            )
            approve = f"swoosh task approve {name} --commit {task.evidence}"
            if self.is_alone:
                how = " --yes" if goals.may_accept_plan_unseen(task) else ", in a terminal"
                approve = goals.format_plan_review_command(name) + how
            print_message(f"Accept it: {approve}")
            if any(each.acceptance for each in get_pending_proposal(task)):
                print_message(
                    "That leaves out the acceptance commands. To accept them too, run "
                    f"`{goals.format_plan_review_command(name)}` in a terminal."
                )
        elif self._can_prompt_user and isinstance(
            derive_awaiting_input_status(task), EndedWithQuestion | AgentAwaitingAnswer
        ):
            session.prompt_for_answer(name, task)
            now = _find_goal_or_exit(session, name)
            if now.state == TaskState.STUCK or (now.open_request and now.open_request == task.open_request):
                raise click.exceptions.Exit
            return True
        else:
            why = (
                goals.describe_goal_status(name, task)
                if task.is_finished
                else f"{describe_task_progress(name, session.fetch_board())}."
            )
            exit_with_error(why)
        return False

    def _print_added_tasks(self, task: BoardTask) -> None:
        """Print the current version of each task that the accepted plan of the goal ``task`` has added to the board."""
        assert task.goal
        board = self.session.fetch_board()
        added = [(name, board.tasks[name]) for name in task.goal.added]
        tasks = [
            ProposedTask(
                name, it.title, it.text, it.after, it.effective_priority, it.labels or (), it.files or (), it.acceptance
            )
            for name, it in added
        ]
        self._print_proposed_plan(task, tasks, format_proposed_tasks(tasks, runs_commands=True))
        unused = {name: it.proposed_acceptance for name, it in added if it.proposed_acceptance}
        for line in explain_unused_acceptance_commands(unused):
            print_message(line)
        print_message(goals.describe_goal_status(self.name, task))

    def _print_proposed_plan(self, task: BoardTask, tasks: Sequence[ProposedTask], text: str) -> None:
        if not self.session.connection.is_json_output:
            click.echo(text)
            return
        listed = [get_proposed_task_fields(each) for each in tasks]
        print_json({"goal": self.name, "proposal": task.evidence, "accepted": task.is_finished, "tasks": listed})

    async def _wait_until_user_needed(self, client: Client) -> BoardTask:
        """Print the progress of the goal's planning until the goal is finished or needs the user.

        Return the board's task for the goal.
        """
        board = Board(client, self.session.project)
        clock = SystemClock()
        last_message = None
        began = clock.monotonic()
        began_ms = get_unix_time_ms()
        while True:
            excerpt = await board.excerpt(self.name)
            task = excerpt.board.tasks[self.name]
            if task.state not in (TaskState.OPEN, TaskState.CLAIMED) or task.open_request:
                return task
            obstacle = self._find_planning_obstacle(
                excerpt, began_ms, has_waited=clock.monotonic() > began + AGENT_STARTUP_SECONDS
            )
            if obstacle and (self.is_alone or not self._can_prompt_user):
                exit_with_error(f"{obstacle}. Then go on: {goals.format_plan_review_command(self.name)}")
            if (
                news := task_wording.capitalize_first_letter(obstacle) if obstacle else self._describe_progress(excerpt)
            ) and news != last_message:
                print_message(last_message := news)
            await clock.sleep(POLL_INTERVAL_SECONDS)

    def _describe_progress(self, seen: BoardExcerpt) -> str | None:
        task = seen.board.tasks[self.name]
        if task.state == TaskState.CLAIMED:
            return to_short_line(f"{task.agent} plans" + (f": {task.note}" if task.note else "."))
        why = task_wording.explain_task_wait(self.name, seen.board)
        return f"Waiting for an agent ({why})." if why else "Waiting for an agent."

    def _find_planning_obstacle(self, seen: BoardExcerpt, began_ms: int, *, has_waited: bool) -> str | None:
        """Describe the problem that a person must fix before an agent can plan the goal, such as a missing agent or
        login.

        Return None if there is no such problem, or if the goal's task is not open.
        """
        task = seen.board.tasks[self.name]
        now = get_unix_time_ms()
        if task.state != TaskState.OPEN:
            return None
        if why := task_wording.explain_pause_or_spent_budget(seen.board, seen.usage, now):
            return f"{why}; {task_wording.suggest_command_to_resume_agents(seen.board)}"
        for last in (task.attempts or ())[-1:]:
            if last.ended_ms >= began_ms and last.cause in _CAUSES_NEEDING_PERSON:
                return to_short_line(f"{last.agent} cannot plan: {last.reason}", 600)
        if has_waited and not PresentWorkerPools.from_announced_pools(seen.pools, now).pools and not self.is_alone:
            return (
                "no agent is available to plan. Start one in another terminal: "
                f"swoosh agent --agent {_pick_installed_agent()}"
            )
        return None
