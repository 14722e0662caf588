"""``swoosh review``: goes through the questions, submissions and stuck tasks that wait, or through merged work."""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from dataclasses import dataclass

import click

from cluster.agents.actions.base import Action, ActionError, NotAccepted
from cluster.agents.actions.messages import answer_to
from cluster.agents.actions.tasks import Drop, FollowUp, Retry
from cluster.agents.actions.verdicts import AllowPush, Approve, Reject
from cluster.agents.changes.comparison import TaskWork, earlier_reviews
from cluster.agents.changes.isolated import isolated
from cluster.agents.changes.patch import for_terminal, summary
from cluster.agents.changes.reply import Reply
from cluster.agents.home import Home
from cluster.agents.interfaces import RepositoryError
from cluster.agents.local.records import current_source
from cluster.agents.policy.reports.report import need_entries, need_lines
from cluster.agents.policy.reports.result_text import REVIEW_COMMAND
from cluster.agents.policy.status.result import Result, evidence_lines, result_of
from cluster.agents.policy.status.task_status import Asked, Asking, InReview, PlanProposed, awaited_input
from cluster.agents.policy.status.task_wording import diff_command
from cluster.agents.policy.submissions.unpushed import waiting_text
from cluster.agents.policy.tasks.revert import revert_note
from cluster.agents.policy.text import SHORT, counted, one_line
from cluster.agents.policy.views.needs import Need, Needs
from cluster.agents.policy.views.source import Source
from cluster.agents.revert.request import revert_task
from cluster.agents.take.outstanding import read_outstanding_work
from cluster.cli.acting import perform
from cluster.cli.board import ask, ask_with_git, now_ms, users_home, your_key
from cluster.cli.choices import Choice, choose, is_interactive
from cluster.cli.connection import Connection, connected
from cluster.cli.council_tasks import NO_TASKS, PAGE, has_council, read_council_tasks, review_council, say_status
from cluster.cli.errors import run
from cluster.cli.messages import fail, say
from cluster.cli.pager import edited, show_paged, wants_colour
from cluster.cli.plan_review import PlanReview
from cluster.cli.project_options import project_option
from cluster.cli.steering import ask_about_dependents
from cluster.cli.task_diff import Change, read_change
from cluster.runtime.clock import SystemClock
from swoosh.client import Board, Client, Key, Unknown
from swoosh.client.tasks import Seen, Snapshot
from swoosh.state import BoardTask, LineComment, TaskState
from swoosh.text import legible

_NO_TERMINAL = (
    "`swoosh review` asks you questions, so it needs a terminal. In a script, use `swoosh tasks`, "
    "`swoosh task diff ID`, and then `swoosh task approve`, `swoosh task reject` or `swoosh task answer`"
)
_NO_TERMINAL_FOR_MERGED = (
    "`swoosh review` asks you questions, so it needs a terminal. In a script, use `swoosh report`, "
    "`swoosh task diff ID`, and then `swoosh task revert` or `swoosh task follow-up`"
)


@click.command(epilog="Example: swoosh review")
@click.option("--merged", is_flag=True, help="Go through the merged work that you have not taken yet instead.")
@project_option
@your_key
@connected
def review(connection: Connection, project: str, key: Key, merged: bool) -> None:
    """Go through the questions and the work that wait for you.

    Each submission is shown in git's pager, with the task and with any warnings from SWOOSH's automatic inspection of
    the commit. You then approve it, skip it, or request changes in git's editor, where you can write comments below
    lines of the diff. A verdict counts only for the commit that was shown. The plan for a goal is shown as by `swoosh
    plan`. A stuck task can be retried or dropped. At the end, everything else that needs you is listed.

    The tasks of a council's plan need no repository. Your verdict on one decides alone. All of them are sent at the
    end, as soon as the review window is open.

    With --merged, the tasks with the heaviest findings come first. You keep each, revert it, or ask for a follow-up.
    """
    if not is_interactive():
        fail(_NO_TERMINAL_FOR_MERGED if merged else _NO_TERMINAL)
    council = NO_TASKS if merged else ask(connection, lambda client: read_council_tasks(client, project, limit=PAGE))
    if council.total or (not merged and has_council(connection, project)):
        review_council(connection, project, key, council.tasks)
        say_status(connection, project)
        if not ask(connection, lambda client: Board(client, project).excerpt(each=1)).board.tasks:
            return
    session = Session(connection, project, key, users_home("review"))
    if merged:
        session.go_through_merged()
    else:
        session.go_through()


@dataclass(frozen=True, slots=True)
class Session:
    """One run of the command. The board is read again for each task, since the agents go on meanwhile."""

    connection: Connection
    project: str
    key: Key
    home: Home

    def snapshot(self) -> Snapshot:
        """The board, with the merge queue and the agents that are present."""
        return ask(self.connection, lambda client: Board(client, self.project).snapshot())

    def read(self) -> Seen:
        """The board."""
        return self.snapshot().board

    def go_through(self) -> None:
        """Offer each task that the user can decide on once, and then list the needs that are left."""
        offered: set[Hashable] = set()
        while True:
            source = current_source(self.home, self.project, self.snapshot(), now_ms())
            tasks, needs = source.board.tasks, Needs(source)
            waiting = _waiting(source.board, needs, self.key.principal)
            new = [name for name in waiting if _occasion(name, tasks[name]) not in offered]
            if not new:
                break
            offered.add(_occasion(new[0], tasks[new[0]]))
            self._offer(new[0], needs.of(new[0]), source, more=len(new) - 1)
        if waiting:
            say(f"You have skipped {', '.join(waiting)}.")
        say("\n".join(["Needs you:", *need_lines(need_entries(needs, source))]) if needs else "Nothing waits for you.")
        has_merges = source.board.count_in(TaskState.MERGED) or source.board.totals.removed
        if has_merges and (merged := self._result(source.snapshot).tasks):
            say(f"To go through the {counted(len(merged), 'merged task')} that your branch lacks: {REVIEW_COMMAND}")

    def go_through_merged(self) -> None:
        """Offer each merged task that the user has not taken, and then say how to take them."""
        result, has_asked = self._result(self.snapshot()), False
        for number, name in enumerate(result.tasks, 1):
            rules, tasks = self.read()
            click.secho(f"\n{name}: {one_line(tasks[name].title)} ({number} of {len(result.tasks)})", bold=True)
            if tasks[name].state != TaskState.MERGED:
                say(f"It was opened again, and is {tasks[name].state} now.")
                continue
            if tasks[name].removed:
                say(f"Only its commits are left after the retention period. To read them: {diff_command(name)}")
                continue
            if note := revert_note(name, tasks):
                say(f"{note}.")
            has_asked |= self._keep_or_change(TaskWork(self.home, rules, name, tasks[name]))
        if not result.tasks:
            say("Your branch has all merged work.")
        elif result.command:
            when = "Once `swoosh up` has merged what you have asked for, take" if has_asked else "Take"
            say(f"{when} the work with: {result.command}")

    def _result(self, snapshot: Snapshot) -> Result:
        try:
            return result_of(snapshot.board, run(read_outstanding_work(self.home, snapshot.board, snapshot.queue)))
        except (RepositoryError, OSError) as error:
            say(f"All merged work counts as not taken, since git could not tell: {error}")
            return result_of(snapshot.board, None)

    def _keep_or_change(self, work: TaskWork) -> bool:
        """Returns whether the user has asked for a revert or a follow-up."""
        _show(work)
        while True:
            match choose(work.name, Choice.KEEP, Choice.REVERT, Choice.FOLLOW_UP, Choice.DIFF, Choice.QUIT):
                case Choice.KEEP:
                    return False
                case Choice.REVERT:
                    if self._revert(work.name, click.prompt("Why (optional)", default="", show_default=False)):
                        return True
                case Choice.FOLLOW_UP:
                    text = click.prompt("What should be done", default="", show_default=False)
                    if text and self._perform(FollowUp(work.name, text)):
                        return True
                case _:
                    _show(work)

    def _revert(self, name: str, reason: str) -> bool:
        async def go(client: Client) -> bool:
            try:
                reverted = await revert_task(self.home, Board(client, self.project), SystemClock(), name, reason, say)
            except (ValueError, RepositoryError) as error:
                say(str(error))
                return False
            say(reverted.message)
            return True

        return ask_with_git(self.connection, go, self.key)

    def _offer(self, name: str, need: Need | None, source: Source, more: int) -> None:
        task, optional = source.board.tasks[name], "" if need else "an agent will review it; "
        click.secho(f"\n{name}: {one_line(task.title)} ({optional}{more} more waiting)", bold=True)
        match source.status(name):
            case PlanProposed():
                self.review_plan(name, task, Choice.SKIP, Choice.QUIT)
            case InReview():
                self._judge(TaskWork(self.home, source.board.rules, name, task))
            case Asking() | Asked():
                self.answer(name, task)
            case _:
                assert need, "only work in review is offered without a need"
                click.echo(need.sentence)
                self._retry_or_drop(name, task)

    def _retry_or_drop(self, name: str, task: BoardTask) -> None:
        while (choice := choose(name, Choice.RETRY, Choice.DROP, Choice.SKIP, Choice.QUIT)) != Choice.SKIP:
            action: Action
            if choice == Choice.RETRY:
                action = Retry(name, click.prompt("A hint for the agent (optional)", default="", show_default=False))
            elif dependents := ask_about_dependents(name, self.read()):
                action = Drop(name, dependents=dependents)
            else:
                continue
            if _occasion(name, self.read().tasks[name]) != _occasion(name, task):  # both steps also undo newer work
                say(f"Somebody has dealt with {name} meanwhile, so it is left as it is.")
                return
            if self._perform(action):
                return

    def review_plan(self, name: str, task: BoardTask, *ways_out: Choice) -> bool:
        """Let the user decide on the proposal for a goal. Returns whether they have."""
        return PlanReview(self.home, name, task, self.read, self._perform).decide(*ways_out)

    def _judge(self, work: TaskWork) -> None:
        task = work.task
        change = _show(work) if task.commit else None
        if change is None:
            click.echo(_introduction(task))
        reviews = earlier_reviews(task, task.commit, self.key.principal) if change else []
        choices = [
            *[Choice.APPROVE] * bool(change or not task.commit),
            *[Choice.ALLOW_PUSH] * task.is_withheld,
            Choice.REJECT,
            *[Choice.DIFF] * bool(task.commit),
            *[Choice.NEW] * bool(reviews),
        ]
        draft = None
        while (choice := choose(work.name, *choices, Choice.SKIP, Choice.QUIT)) != Choice.SKIP:
            if choice == Choice.APPROVE:
                self._perform(Approve(work.name, task.commit or task.evidence))
                return
            if choice == Choice.ALLOW_PUSH:
                self._perform(AllowPush(work.name, task.commit))
                return
            if choice == Choice.REJECT:
                draft = self._request_changes(work, change, draft)
                if draft is None:
                    return
            else:
                _show(work, reviews[0].commit if choice == Choice.NEW else None)

    def _request_changes(self, work: TaskWork, change: Change | None, draft: str | None) -> str | None:
        """Let the user write a rejection, and send it. Returns what they have written if it was not sent."""
        reply = run(_reply_to(work, change)) if change else Reply([])
        draft = draft or reply.blank
        while True:
            try:
                draft = edited(draft)
            except OSError as error:
                say(str(error))
                return draft
            reason, comments = reply.read(draft)
            if not reason and not comments:
                say("You have written nothing, so no verdict was given.")
                return draft
            click.echo(legible("\n".join(filter(None, [reason, *map(_comment_line, comments)]))))
            choice = choose("Request these changes?", Choice.SEND, Choice.EDIT, Choice.BACK)
            shown = work.task.commit or work.task.evidence
            if choice == Choice.SEND and self._perform(Reject.of(work.name, shown, reason, comments)):
                return None
            if choice != Choice.EDIT:
                return draft

    def answer(self, name: str, task: BoardTask) -> None:
        """Let the user answer what the agent of a task asks."""
        click.echo(legible("\n".join(_question(task))))
        while choose(name, Choice.ANSWER, Choice.SKIP, Choice.QUIT) == Choice.ANSWER:
            typed = click.prompt("Your answer", default="", show_default=False).strip()
            if typed and self._perform(answer_to(name, task, typed)):
                return

    def _perform(self, action: Action) -> bool:
        """Tell the user how an action went, and return whether it was carried out."""
        try:
            say(perform(self.connection, self.project, self.key, action).message)
        except ActionError as error:
            is_unknown = isinstance(error, NotAccepted) and isinstance(error.outcome, Unknown)
            say(f"That {'may not have been' if is_unknown else 'was not'} recorded: {error}")
            return False
        return True


def _waiting(board: Seen, needs: Needs, user: str) -> list[str]:
    """The tasks with a need of their own, and then the work that agents would review. Not what the user has judged."""
    in_review = board.in_state(TaskState.DONE)
    judged = {name for name in in_review if user in board.tasks[name].verdicts}
    urgent = [need.task for need in needs if need.task and need.actions and not need.subject]
    return [name for name in dict.fromkeys([*urgent, *in_review]) if name not in judged]


def _occasion(name: str, task: BoardTask) -> Hashable:
    """Tells a task's questions, submissions and failures apart."""
    return name, task.claims, task.state, task.open_request.number if task.open_request else 0


def _show(work: TaskWork, since: str | None = None) -> Change | None:
    """Show the task and its submission in the pager. Returns None if the submission cannot be read."""
    try:
        change = run(read_change(work, since))
    except (RepositoryError, OSError) as error:
        say(f"The work cannot be shown: {error}")
        return None
    colour = wants_colour()
    head = "\n".join([_introduction(work.task), *change.notices, "", summary(change.files, colour=colour)])
    show_paged(f"{head}\n{for_terminal(change.patch, colour=colour)}")
    return change


def _introduction(task: BoardTask) -> str:
    result = f"commit {task.commit[:SHORT]}" if task.commit else one_line(task.evidence)
    lines = [
        *([task.text.strip(), ""] if task.text.strip() else []),
        f"Submitted by {one_line(task.agent)}: {result}",
        *([f"Its note: {task.note}"] if task.note else []),
        *(f"Needs your approval: {one_line(each)}" for each in task.holds or () if task.state == TaskState.DONE),
        *([f"Not pushed: {unpushed}"] if (unpushed := waiting_text(task)) else []),
        *([f"Acceptance command: {task.acceptance}"] if task.acceptance else []),
        *evidence_lines(task),
    ]
    for last in [each for each in task.past_verdicts or () if each.verdict == "reject"][-1:]:
        lines += [f"Changes requested on {last.commit[:SHORT]}: {last.reason}", *map(_comment_line, last.comments)]
    return legible("\n".join(lines))


def _question(task: BoardTask) -> Iterator[str]:
    if isinstance(asked := awaited_input(task), Asked):
        yield f"An agent asks: {asked.question}"
    if (request := task.open_request) is None:
        return
    yield f"{one_line(task.agent)} waits for your answer: {request.text}"
    yield from filter(None, [request.detail])
    yield from (f"  {one_line(each.id)}: {one_line(each.label)}" for each in request.choices)


def _comment_line(comment: LineComment) -> str:
    line = f":{'-' * comment.removed}{comment.line}" if comment.line else ""
    return f"  {one_line(comment.file)}{line}: {one_line(comment.text)}"


async def _reply_to(work: TaskWork, change: Change) -> Reply:
    with isolated(work.home, change.comparison.commit) as git:
        return await Reply.to(git, change.files)
