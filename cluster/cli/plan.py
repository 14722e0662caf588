"""``swoosh plan``: has an agent turn a goal into tasks, and lets the user decide on them.

If `swoosh up` does not run, this starts one for the planning alone, and stops it at the end.
"""

from __future__ import annotations

import shlex
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import click

from cluster.agents.actions.goals import AcceptPlan, add_goal_once
from cluster.agents.adapters.registry import installed
from cluster.agents.home import Home
from cluster.agents.local import background, records
from cluster.agents.policy.plans import goals
from cluster.agents.policy.plans.goals import NewGoal, awaited_proposal
from cluster.agents.policy.plans.proposal_text import proposal_text
from cluster.agents.policy.plans.proposals import members_of
from cluster.agents.policy.reports.news import sentence
from cluster.agents.policy.scheduling.routing import Workers
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.task_status import Asked, Asking, awaited_input
from cluster.agents.policy.text import short_line
from cluster.cli.acting import act, new_goal
from cluster.cli.board import ask, now_ms, users_home
from cluster.cli.choices import Choice, is_interactive
from cluster.cli.connection import Connection, connected
from cluster.cli.errors import run
from cluster.cli.messages import fail, say
from cluster.cli.options import FILE, read_text
from cluster.cli.output import print_json
from cluster.cli.plan_review import presented
from cluster.cli.project_options import key_option, project_option
from cluster.cli.review import Session
from cluster.runtime.children import ChildProcess, ProcessGroup, Stream, swoosh_command
from cluster.runtime.clock import SystemClock
from swoosh.client import Board, Client, Key
from swoosh.client.tasks import Excerpt
from swoosh.regions.board.fields import check_ids
from swoosh.state import AttemptCause, BoardTask, ProposedTask, TaskState

LOOK_SECONDS = 0.3
ARRIVAL_SECONDS = 5.0
"""How long agents that are just starting may take to say that they are there."""
_NEED_A_PERSON = (AttemptCause.LOGIN, AttemptCause.MACHINE, AttemptCause.UNKNOWN)
"""Why an agent cannot work, as far as waiting does not help."""


@click.command(epilog='Example: swoosh plan "Let readers search the notes" --agent claude')
@click.argument("goal", required=False)
@click.option("--from", "path", type=FILE, help="Read the goal from this file.")
@click.option("--yes", is_flag=True, help="Accept the plan without asking.")
@click.option(
    "--agent",
    metavar="NAME",
    help="The agent that makes the plan if `swoosh up` is not running, such as claude. Default: the agent of its "
    "last run.",
)
@project_option
@key_option("Your key", required=False)
@connected
def plan(
    connection: Connection,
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
    wanted = _wanted(goal, path, auto_accept=yes)
    name, home = wanted if isinstance(wanted, str) else wanted.id, users_home("plan")
    is_served = key is not None and (home.is_up or not connection.is_stopped)
    if key and is_served and (home.is_up or not agent):
        if agent:
            say("`swoosh up` is running, so the agents that are there plan, and --agent is not used.")
        _Planning(Session(connection, project, key, home), name, yes, is_alone=False).see_through(wanted)
        return
    options = ("--agent", agent) if agent else _last_options(home)
    if key and connection.own_nodes and isinstance(wanted, str):
        planning = _Planning(Session(connection, project, key, home), name, yes, is_alone=True)
        if not planning.attend_without_agent():
            _suggest_up(planning.session, name, options or ("--agent", _some_agent()))
            return
    if not options:
        words = ("--from", str(path)) if path else (goal or "",)
        command = shlex.join(("swoosh", "plan", *words, *["--yes"] * yes, "--agent", _some_agent()))
        fail(f"`swoosh up` is not running, so name the agent that plans: {command}")
    with _planner(home, name, options):
        member = home.membership()
        connection = replace(connection, endpoints=member.endpoints, token=member.read_token())
        session = Session(connection, member.project, home.key(), home)
        _Planning(session, name, yes, is_alone=True).see_through(wanted)
        _suggest_up(session, name, options)


def _suggest_up(session: Session, name: str, options: Sequence[str]) -> None:
    if goals.is_planned(_find(session, name)):
        say(f"Let agents do the tasks: {shlex.join(('swoosh', 'up', *options))}")


def _wanted(goal: str | None, path: Path | None, *, auto_accept: bool) -> NewGoal | str:
    """The goal that the user has written, or the id that they have named."""
    with suppress(ValueError):
        check_ids("goal", goal or "")
        return goal or ""
    try:
        written = read_text(path) if path else sys.stdin.read() if goal == "-" else goal or ""
        return new_goal(written, auto_accept=auto_accept)
    except ValueError as error:
        fail(str(error))


def _last_options(home: Home) -> tuple[str, ...]:
    record = records.load(home)
    return record.options if record else ()


def _some_agent() -> str:
    return next(iter(installed()), "claude")


@contextmanager
def _planner(home: Home, name: str, options: Sequence[str]) -> Iterator[None]:
    """While the block lasts, a `swoosh up` runs that only plans for this goal."""
    say(f"`swoosh up` is not running, so {options[1]} is started for the planning alone.")
    up = ChildProcess(
        swoosh_command("up", home.top, *options, "--detach", "--plan-only", name),
        stdout=Stream.INHERITED,
        stderr=Stream.INHERITED,
        group=ProcessGroup.INHERITED,
    )
    usual = signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    starting = up.start_blocking()
    try:
        if code := starting.wait():
            raise click.exceptions.Exit(code)
        yield
    finally:
        signal.signal(signal.SIGTERM, usual)
        starting.terminate()  # if the start is not over, this ends it
        if starting.wait() == 0 and home.is_up:
            run(background.stop(home, SystemClock()))


def _find(session: Session, name: str) -> BoardTask:
    found = ask(session.connection, lambda client: Board(client, session.project).excerpt(name)).board.tasks.get(name)
    if found is None or not found.goal:
        fail(f"there is no goal {name}; `swoosh tasks --all` lists the ids. For a new goal, write a whole sentence")
    return found


@dataclass(frozen=True, slots=True)
class _Planning:
    """Follows the goal ``name`` until its plan is accepted, or the user leaves. ``is_alone``: see ``_planner``."""

    session: Session
    name: str
    yes: bool
    is_alone: bool

    @property
    def _can_ask(self) -> bool:
        return is_interactive() and not self.session.connection.as_json

    def see_through(self, wanted: NewGoal | str) -> None:
        session, again = self.session, goals.plan_command(self.name)
        if isinstance(wanted, NewGoal):
            try:
                ask(
                    session.connection,
                    lambda client: add_goal_once(Board(client, session.project), wanted),
                    session.key,
                )
            except ValueError as error:
                fail(str(error))
        if _find(session, self.name).state in (TaskState.OPEN, TaskState.CLAIMED):
            say(f"The goal is on the board as {self.name}. `swoosh open {self.name}` shows what its agent does.")
        try:
            while self._attend(ask(session.connection, self._until_it_needs_the_user)):
                pass
        except (click.exceptions.Exit, click.Abort) as end:
            if isinstance(end, click.Abort) or end.exit_code in (0, 130):
                say(
                    f"\nThe goal stays on the board. `{again}` goes on with it; `swoosh task drop {self.name}` ends it."
                )
            raise

    def attend_without_agent(self) -> bool:
        """Deal with the goal for as long as it waits for the user. Returns whether it then needs an agent."""
        while (task := _find(self.session, self.name)).state not in (TaskState.OPEN, TaskState.CLAIMED):
            if not self._attend(task):
                return False
        return True

    def _attend(self, task: BoardTask) -> bool:
        """Deal with a goal that has come to a halt. Returns whether to follow it further."""
        session, name = self.session, self.name
        if goals.is_planned(task):
            self._show_result(task)
        elif awaited_proposal(task) and self.yes:
            act(session.connection, session.project, session.key, AcceptPlan(name, task.evidence))
            return True
        elif awaited_proposal(task) and self._can_ask:
            if session.review_plan(name, task, Choice.LATER):
                return not _find(session, name).is_finished
            say(f"Come back to it: {goals.plan_command(name)}")
        elif awaited_proposal(task):
            self._print(task, awaited_proposal(task), presented(task))
            approve = f"swoosh task approve {name} --commit {task.evidence}"
            say(f"Accept it: {f'{goals.plan_command(name)} --yes' if self.is_alone else approve}")
        elif self._can_ask and isinstance(awaited_input(task), Asked | Asking):
            session.answer(name, task)
            now = _find(session, name)
            if now.state == TaskState.STUCK or (now.open_request and now.open_request == task.open_request):
                raise click.exceptions.Exit
            return True
        else:
            why = goals.standing(name, task) if task.is_finished else f"{sentence(name, session.read())}."
            fail(why)
        return False

    def _show_result(self, task: BoardTask) -> None:
        """Show the tasks that the plan has added, as they are now."""
        assert task.goal
        board = self.session.read()
        added = [(name, board.tasks[name]) for name in task.goal.added]
        tasks = [
            ProposedTask(
                name, it.title, it.text, it.after, it.effective_priority, it.labels or (), it.files or (), it.acceptance
            )
            for name, it in added
        ]
        self._print(task, tasks, proposal_text(tasks))
        say(goals.standing(self.name, task))

    def _print(self, task: BoardTask, tasks: Sequence[ProposedTask], text: str) -> None:
        if not self.session.connection.as_json:
            click.echo(text)
            return
        listed = [members_of(each) for each in tasks]
        print_json({"goal": self.name, "proposal": task.evidence, "accepted": task.is_finished, "tasks": listed})

    async def _until_it_needs_the_user(self, client: Client) -> BoardTask:
        """Tell how the planning goes, until no agent can go on with it."""
        board, clock, told = Board(client, self.session.project), SystemClock(), None
        began, began_ms = clock.monotonic(), now_ms()
        while True:
            seen = await board.excerpt(self.name)
            task = seen.board.tasks[self.name]
            if task.state not in (TaskState.OPEN, TaskState.CLAIMED) or task.open_request:
                return task
            obstacle = self._obstacle(seen, began_ms, has_waited=clock.monotonic() > began + ARRIVAL_SECONDS)
            if obstacle and (self.is_alone or not self._can_ask):
                fail(f"{obstacle}. Then go on: {goals.plan_command(self.name)}")
            if (news := task_wording.capitalized(obstacle) if obstacle else self._progress(seen)) and news != told:
                say(told := news)
            await clock.sleep(LOOK_SECONDS)

    def _progress(self, seen: Excerpt) -> str | None:
        task = seen.board.tasks[self.name]
        if task.state == TaskState.CLAIMED:
            return short_line(f"{task.agent} plans" + (f": {task.note}" if task.note else "."))
        why = task_wording.cause(self.name, seen.board)
        return f"Waiting for an agent ({why})." if why else "Waiting for an agent."

    def _obstacle(self, seen: Excerpt, began_ms: int, *, has_waited: bool) -> str | None:
        """What a person must do before the open goal can be planned."""
        task, now = seen.board.tasks[self.name], now_ms()
        if task.state != TaskState.OPEN:
            return None
        if why := task_wording.standstill(seen.board, seen.usage, now):
            return f"{why}; {task_wording.standstill_step(seen.board.rules)}"
        for last in (task.attempts or ())[-1:]:
            if last.ended_ms >= began_ms and last.cause in _NEED_A_PERSON:
                return short_line(f"{last.agent} cannot plan: {last.reason}", 600)
        if has_waited and not Workers.of(seen.pools, now).pools and not self.is_alone:
            return f"no agent is there to plan. Start one in another terminal: swoosh agent --agent {_some_agent()}"
        return None
