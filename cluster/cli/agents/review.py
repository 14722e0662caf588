"""Implements ``swoosh review``, which goes through waiting questions, submissions and stuck tasks, or through
merged work.
"""

from collections.abc import Hashable, Iterator
from dataclasses import dataclass

import click

from cluster.agents.actions.base import ActionError, ActionNotAccepted, BoardAction
from cluster.agents.actions.messages import build_answer_action
from cluster.agents.actions.tasks import AddFollowUpTask, DropTaskAction, RetryTaskAction
from cluster.agents.actions.verdicts import AllowPush, ApproveSubmission, RejectSubmission
from cluster.agents.changes.comparison import TaskCommitReader, list_verdicts_on_earlier_submissions
from cluster.agents.changes.isolated import open_isolated_repository
from cluster.agents.changes.patch import format_diffstat, format_patch_for_terminal
from cluster.agents.changes.reply import EditableReviewText
from cluster.agents.local.records import build_board_view_source
from cluster.agents.policy.reports.report import build_needs_you_entries, format_needs_you_section
from cluster.agents.policy.reports.result_text import REVIEW_MERGED_COMMAND
from cluster.agents.policy.status.result import UntakenWorkSummary, format_submission_evidence, summarize_untaken_work
from cluster.agents.policy.status.task_status import (
    AgentAwaitingAnswer,
    ApprovedByCouncil,
    EndedWithQuestion,
    InReview,
    PlanProposed,
    derive_awaiting_input_status,
    derive_task_status,
)
from cluster.agents.policy.status.task_wording import format_diff_command
from cluster.agents.policy.submissions.unpushed import explain_pending_push
from cluster.agents.policy.tasks.dropping import list_all_waiting_dependents
from cluster.agents.policy.tasks.revert import describe_revert_status
from cluster.agents.policy.views.needs import BoardNeedsCollector, NeedForPerson
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.agents.revert.request import revert_task
from cluster.agents.take.outstanding import read_work_missing_from_user_branch
from cluster.cli.agents.acting import perform_board_action
from cluster.cli.agents.board import (
    get_unix_time_ms,
    require_user_repository,
    run_with_client_and_report_git_errors,
    run_with_cluster_client,
    user_key_option,
)
from cluster.cli.agents.choices import PromptChoice, is_interactive_terminal, prompt_for_choice
from cluster.cli.agents.council_tasks import (
    NO_TASKS,
    TASKS_PER_PAGE,
    fetch_council_tasks,
    has_council,
    print_project_status,
    review_council_tasks,
)
from cluster.cli.agents.pager import edit_in_git_editor, print_paged, should_colour_diff
from cluster.cli.agents.plan_review import PlanReview
from cluster.cli.agents.steering import ask_about_dependents
from cluster.cli.agents.task_diff import TaskDiff, read_task_diff
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.project_options import project_option
from cluster.common.text import SHORT_COMMIT_DIGITS, format_count_with_noun, to_one_line
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import SystemClock
from swoosh.client import Board, Client, Key, Unknown, mark_task
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.state import BoardTask, LineComment, TaskState
from swoosh.text import replace_unprintable

_NO_TERMINAL_ERROR = (
    "`swoosh review` asks you questions, so it needs a terminal. In a script, use `swoosh tasks`, "
    "`swoosh task diff ID`, and then `swoosh task approve`, `swoosh task reject` or `swoosh task answer`"
)
_NO_TERMINAL_ERROR_FOR_MERGED = (
    "`swoosh review` asks you questions, so it needs a terminal. In a script, use `swoosh report`, "
    "`swoosh task diff ID`, and then `swoosh task revert` or `swoosh task follow-up`"
)


@click.command(epilog="Example: swoosh review")
@click.option("--merged", is_flag=True, help="Instead, go through the merged work that you have not taken yet.")
@project_option
@user_key_option
@add_connection_options
def review(connection: CommandConnection, project: str, key: Key, merged: bool) -> None:
    """Go through the questions and the work that wait for you.

    Each submission is shown in git's pager, with the task and with any warnings from SWOOSH's automatic inspection of
    the commit. You then approve it, skip it, or request changes in git's editor, where you can write comments below
    lines of the diff. A verdict counts only for the commit that was shown. The plan for a goal is shown as by `swoosh
    plan`. A stuck task can be retried or dropped. At the end, everything else that needs you is listed.

    You can review the tasks of a council's plan without a repository. Your verdict alone decides such a task. These
    verdicts are sent after you have gone through all tasks, as soon as the council's review window is open.

    With --merged, tasks with the most serious findings come first. For each task, you can keep the work, revert it, or
    ask for a follow-up.
    """
    if not is_interactive_terminal():
        exit_with_error(_NO_TERMINAL_ERROR_FOR_MERGED if merged else _NO_TERMINAL_ERROR)
    council = (
        NO_TASKS
        if merged
        else run_with_cluster_client(
            connection, lambda client: fetch_council_tasks(client, project, limit=TASKS_PER_PAGE)
        )
    )
    if council.total or (not merged and has_council(connection, project)):
        review_council_tasks(connection, project, key, council.tasks)
        print_project_status(connection, project)
        if not run_with_cluster_client(connection, lambda client: Board(client, project).excerpt(each=1)).board.tasks:
            return
    session = ReviewSession(connection, project, key, require_user_repository("review"))
    if merged:
        session.review_merged_tasks()
    else:
        session.review_waiting_tasks()


@dataclass(frozen=True, slots=True)
class ReviewSession:
    """Carries out one run of ``swoosh review``.

    The session rereads the board before it shows each task, since the agents keep working during the review.
    """

    connection: CommandConnection
    project: str
    key: Key
    home: RepositoryHome

    def fetch_full_board_snapshot(self) -> FullBoardSnapshot:
        """Fetch the board, with the merge queue and the agents that are present."""
        return run_with_cluster_client(self.connection, lambda client: Board(client, self.project).snapshot())

    def fetch_board(self) -> BoardSnapshot:
        """Fetch the current board."""
        return self.fetch_full_board_snapshot().board

    def review_waiting_tasks(self) -> None:
        """Prompt the user once about each task on which they can decide, such as a question or a submission.

        Then list everything else that needs the user.
        """
        offered: set[Hashable] = set()
        while True:
            source = build_board_view_source(
                self.home, self.project, self.fetch_full_board_snapshot(), get_unix_time_ms()
            )
            tasks = source.board.tasks
            needs = BoardNeedsCollector(source)
            waiting = _list_waiting_tasks(source.board, needs, self.key.principal)
            new = [name for name in waiting if _build_prompt_deduplication_key(name, tasks[name]) not in offered]
            if not new:
                break
            offered.add(_build_prompt_deduplication_key(new[0], tasks[new[0]]))
            self._prompt_about_task(new[0], needs.find_task_need(new[0]), source, more=len(new) - 1)
        if waiting:
            print_message(f"You have skipped {', '.join(waiting)}.")
        print_message(
            "\n".join(["Needs you:", *format_needs_you_section(build_needs_you_entries(needs, source))])
            if needs
            else "Nothing waits for you."
        )
        has_merges = source.board.count_in(TaskState.MERGED) or source.board.totals.removed
        if has_merges and (merged := self._summarize_untaken_work(source.snapshot).tasks):
            print_message(
                f"To go through the {format_count_with_noun(len(merged), 'merged task')} that your branch lacks: "
                f"{REVIEW_MERGED_COMMAND}"
            )

    def review_merged_tasks(self) -> None:
        """Show each merged task that the user's branch lacks, and let the user keep it, revert it or ask for a
        follow-up. Then print the command that takes the work onto the user's branch.
        """
        result = self._summarize_untaken_work(self.fetch_full_board_snapshot())
        has_asked = False
        for number, name in enumerate(result.tasks, 1):
            rules, tasks = self.fetch_board()
            click.secho(f"\n{name}: {to_one_line(tasks[name].title)} ({number} of {len(result.tasks)})", bold=True)
            if tasks[name].state != TaskState.MERGED:
                print_message(f"It was opened again, and is {tasks[name].state} now.")
                continue
            if tasks[name].removed:
                print_message(
                    f"Only its commits are left after the retention period. To read them: {format_diff_command(name)}"
                )
                continue
            if note := describe_revert_status(name, tasks):
                print_message(f"{note}.")
            has_asked |= self._review_merged_task(TaskCommitReader(self.home, rules, name, tasks[name]))
        if not result.tasks:
            print_message("Your branch has all merged work.")
        elif result.command:
            when = "Once `swoosh up` has merged what you have asked for, take" if has_asked else "Take"
            print_message(f"{when} the work with: {result.command}")

    def _summarize_untaken_work(self, snapshot: FullBoardSnapshot) -> UntakenWorkSummary:
        try:
            return summarize_untaken_work(
                snapshot.board,
                run_async_command(read_work_missing_from_user_branch(self.home, snapshot.board, snapshot.queue)),
            )
        except (RepositoryError, OSError) as error:
            print_message(f"All merged work counts as not taken, since git could not tell: {error}")
            return summarize_untaken_work(snapshot.board, None)

    def _review_merged_task(self, work: TaskCommitReader) -> bool:
        """Show the work of a merged task, and let the user keep it, revert it or ask for a follow-up task.

        Return whether the user requested a revert or a follow-up.
        """
        _show_submission(work)
        while True:
            match prompt_for_choice(
                work.name,
                PromptChoice.KEEP,
                PromptChoice.REVERT,
                PromptChoice.FOLLOW_UP,
                PromptChoice.DIFF,
                PromptChoice.QUIT,
            ):
                case PromptChoice.KEEP:
                    return False
                case PromptChoice.REVERT:
                    if self._try_revert_task(work, click.prompt("Why (optional)", default="", show_default=False)):
                        return True
                case PromptChoice.FOLLOW_UP:
                    text = click.prompt("What should be done", default="", show_default=False)
                    if text and self._try_perform_action(AddFollowUpTask(work.name, text, seen=mark_task(work.task))):
                        return True
                case _:
                    _show_submission(work)

    def _try_revert_task(self, work: TaskCommitReader, reason: str) -> bool:
        async def go(client: Client) -> bool:
            board = Board(client, self.project)
            try:
                reverted = await revert_task(
                    self.home, board, SystemClock(), work.name, reason, print_message, mark_task(work.task)
                )
            except (ValueError, RepositoryError) as error:
                print_message(str(error))
                return False
            print_message(reverted.message)
            return True

        return run_with_client_and_report_git_errors(self.connection, go, self.key)

    def _prompt_about_task(self, name: str, need: NeedForPerson | None, source: BoardViewInputs, more: int) -> None:
        task = source.board.tasks[name]
        optional = "" if need else "an agent will review it; "
        click.secho(f"\n{name}: {to_one_line(task.title)} ({optional}{more} more waiting)", bold=True)
        match source.get_task_status(name):
            case PlanProposed():
                self.review_plan(name, task, PromptChoice.SKIP, PromptChoice.QUIT)
            case InReview():
                self._review_submission(TaskCommitReader(self.home, source.board.rules, name, task))
            case AgentAwaitingAnswer() | EndedWithQuestion():
                self.prompt_for_answer(name, task)
            case _:
                assert need, "only work in review is offered without a need"
                click.echo(need.sentence)
                self._prompt_retry_or_drop(name, task)

    def _prompt_retry_or_drop(self, name: str, task: BoardTask) -> None:
        while (
            choice := prompt_for_choice(
                name, PromptChoice.RETRY, PromptChoice.DROP, PromptChoice.SKIP, PromptChoice.QUIT
            )
        ) != PromptChoice.SKIP:
            action: BoardAction
            if choice == PromptChoice.RETRY:
                hint = click.prompt("A hint for the agent (optional)", default="", show_default=False)
                action = RetryTaskAction(name, hint, seen=mark_task(task))
            elif dependents := ask_about_dependents(name, board := self.fetch_board()):
                shown = tuple(list_all_waiting_dependents(name, board.tasks))
                action = DropTaskAction(name, "", dependents, shown, seen=mark_task(task))
            else:
                continue
            if self._try_perform_action(action) or self._has_task_changed(name, task):
                return

    def _has_task_changed(self, name: str, shown: BoardTask) -> bool:
        return mark_task(self.fetch_board().tasks[name]) != mark_task(shown)

    def review_plan(self, name: str, task: BoardTask, *ways_out: PromptChoice) -> bool:
        """Let the user accept, edit or reject the plan that an agent has proposed for the goal ``task``.

        Return whether the user gave a verdict, rather than choosing one of ``ways_out``.
        """
        return PlanReview(self.home, name, task, self.fetch_board, self._try_perform_action).prompt_for_verdict(
            *ways_out
        )

    def _review_submission(self, work: TaskCommitReader) -> None:
        task = work.task
        change = _show_submission(work) if task.commit else None
        if change is None:
            click.echo(_format_submission_header(task))
        reviews = list_verdicts_on_earlier_submissions(task, task.commit, self.key.principal) if change else []
        choices = []
        if change or not task.commit:
            choices.append(PromptChoice.APPROVE)
        if task.is_withheld:
            choices.append(PromptChoice.ALLOW_PUSH)
        choices.append(PromptChoice.REJECT)
        if task.commit:
            choices.append(PromptChoice.DIFF)
        if reviews:
            choices.append(PromptChoice.NEW)
        draft = None
        while (
            choice := prompt_for_choice(work.name, *choices, PromptChoice.SKIP, PromptChoice.QUIT)
        ) != PromptChoice.SKIP:
            if choice == PromptChoice.APPROVE:
                self._try_perform_action(
                    ApproveSubmission(work.name, task.commit or task.evidence, seen=mark_task(task))
                )
                return
            if choice == PromptChoice.ALLOW_PUSH:
                self._try_perform_action(AllowPush(work.name, task.commit, seen=mark_task(task)))
                return
            if choice == PromptChoice.REJECT:
                draft = self._request_changes(work, change, draft)
                if draft is None:
                    return
            else:
                _show_submission(work, reviews[0].commit if choice == PromptChoice.NEW else None)

    def _request_changes(self, work: TaskCommitReader, change: TaskDiff | None, draft: str | None) -> str | None:
        """Let the user write a request for changes to a submission in their editor, starting from any earlier
        ``draft``, and send it.

        Return None if the request was sent. Otherwise return the user's draft, so that they can continue it later.
        """
        reply = run_async_command(_build_editor_review_template(work, change)) if change else EditableReviewText([])
        draft = draft or reply.initial_text
        while True:
            try:
                draft = edit_in_git_editor(draft)
            except OSError as error:
                print_message(str(error))
                return draft
            reason, comments = reply.parse_edited_text(draft)
            if not reason and not comments:
                print_message("You have written nothing, so no verdict was given.")
                return draft
            click.echo(replace_unprintable("\n".join(filter(None, [reason, *map(_format_line_comment, comments)]))))
            choice = prompt_for_choice(
                "Request these changes?", PromptChoice.SEND, PromptChoice.EDIT, PromptChoice.BACK
            )
            shown = work.task.commit or work.task.evidence
            if choice == PromptChoice.SEND and self._try_perform_action(
                RejectSubmission.from_line_comments(work.name, shown, reason, comments, mark_task(work.task))
            ):
                return None
            if choice != PromptChoice.EDIT:
                return draft

    def prompt_for_answer(self, name: str, task: BoardTask) -> None:
        """Let the user answer the question of a task's agent."""
        click.echo(replace_unprintable("\n".join(_format_question(task))))
        while prompt_for_choice(name, PromptChoice.ANSWER, PromptChoice.SKIP, PromptChoice.QUIT) == PromptChoice.ANSWER:
            typed = click.prompt("Your answer", default="", show_default=False).strip()
            action = build_answer_action(name, task, typed, seen=mark_task(task))
            if typed and (self._try_perform_action(action) or self._has_task_changed(name, task)):
                return

    def _try_perform_action(self, action: BoardAction) -> bool:
        """Perform ``action`` on the board, tell the user the outcome, and return whether the action succeeded."""
        try:
            print_message(perform_board_action(self.connection, self.project, self.key, action).message)
        except ActionError as error:
            is_unknown = isinstance(error, ActionNotAccepted) and isinstance(error.outcome, Unknown)
            print_message(f"That {'may not have been' if is_unknown else 'was not'} recorded: {error}")
            return False
        return True


def _list_waiting_tasks(board: BoardSnapshot, needs: BoardNeedsCollector, user: str) -> list[str]:
    """List the ids of the tasks to offer in `swoosh review`: first the tasks that need the user, and then the
    submissions that agents would otherwise review.

    Leave out submissions that the principal ``user`` has already judged.
    """
    submitted = board.in_state(TaskState.DONE)
    in_review = [name for name in submitted if not isinstance(derive_task_status(name, board), ApprovedByCouncil)]
    judged = {name for name in in_review if user in board.tasks[name].verdicts}
    urgent = [need.task for need in needs if need.task and need.actions and not need.subject]
    return [name for name in dict.fromkeys([*urgent, *in_review]) if name not in judged]


def _build_prompt_deduplication_key(name: str, task: BoardTask) -> Hashable:
    """Return a key that changes whenever the task has a new question, submission or failure.

    `swoosh review` uses the key to prompt the user only once for each such event.
    """
    return name, task.claims, task.state, task.open_request.number if task.open_request else 0, task.holds


def _show_submission(work: TaskCommitReader, since: str | None = None) -> TaskDiff | None:
    """Show a task and the diff of its submission in the pager, and return the diff.

    Return None if the submission cannot be read.
    """
    try:
        change = run_async_command(read_task_diff(work, since))
    except (RepositoryError, OSError) as error:
        print_message(f"The work cannot be shown: {error}")
        return None
    colour = should_colour_diff()
    head = "\n".join(
        [_format_submission_header(work.task), *change.reader_notices, "", format_diffstat(change.files, colour=colour)]
    )
    print_paged(f"{head}\n{format_patch_for_terminal(change.patch, colour=colour)}")
    return change


def _format_submission_header(task: BoardTask) -> str:
    result = f"commit {task.commit[:SHORT_COMMIT_DIGITS]}" if task.commit else to_one_line(task.evidence)
    lines = [
        *([task.text.strip(), ""] if task.text.strip() else []),
        f"Submitted by {to_one_line(task.agent)}: {result}",
        *([f"Its note: {task.note}"] if task.note else []),
        *(f"Needs your approval: {to_one_line(each)}" for each in task.holds or () if task.state == TaskState.DONE),
        *([f"Not pushed: {unpushed}"] if (unpushed := explain_pending_push(task)) else []),
        *([f"Acceptance command: {task.acceptance}"] if task.acceptance else []),
        *format_submission_evidence(task),
    ]
    for last in [each for each in task.past_verdicts or () if each.verdict == "reject"][-1:]:
        lines += [
            f"Changes requested on {last.commit[:SHORT_COMMIT_DIGITS]}: {last.reason}",
            *map(_format_line_comment, last.comments),
        ]
    return replace_unprintable("\n".join(lines))


def _format_question(task: BoardTask) -> Iterator[str]:
    if isinstance(asked := derive_awaiting_input_status(task), EndedWithQuestion):
        yield f"An agent asks: {asked.question}"
    if (request := task.open_request) is None:
        return
    yield f"{to_one_line(task.agent)} waits for your answer: {request.text}"
    yield from filter(None, [request.detail])
    yield from (f"  {to_one_line(each.id)}: {to_one_line(each.label)}" for each in request.choices)


def _format_line_comment(comment: LineComment) -> str:
    sign = "-" if comment.removed else ""
    line = f":{sign}{comment.line}" if comment.line else ""
    return f"  {to_one_line(comment.file)}{line}: {to_one_line(comment.text)}"


async def _build_editor_review_template(work: TaskCommitReader, change: TaskDiff) -> EditableReviewText:
    with open_isolated_repository(work.home, change.comparison.commit) as git:
        return await EditableReviewText.from_changed_files(git, change.files)
