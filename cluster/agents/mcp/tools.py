"""Defines the tools that an agent in an interactive session can call.

server.py offers the public methods of ``McpTools``, and agents read their docstrings as the tools' descriptions. A
response is a short text. A tool that cannot do its job raises ``ToolRefusal``, which says what to do next.

SWOOSH cannot interrupt an interactive agent. So each response ends with updates on the agent's tasks: new messages,
stops or a pause.
"""

import functools
import os
import shlex
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from contextlib import suppress
from typing import Any, Concatenate

from cluster.agents.adapters.structured import replace_with_new_file
from cluster.agents.checks.output_location import describe_output_location
from cluster.agents.evidence.examiner import FailureCausedByWork
from cluster.agents.interfaces import NO_CHANGE_SUBMISSION, GateRefusal, SavedWork, Submission, Workspace
from cluster.agents.mcp.session import McpAgentSession
from cluster.agents.policy.attempts import outcomes, supervision
from cluster.agents.policy.attempts.replies import (
    UNCHANGED_EVIDENCE_PREFIX,
    GivingUpSignal,
    extract_work_summary,
    parse_commit_subject,
)
from cluster.agents.policy.scheduling import scheduler
from cluster.agents.policy.scheduling.routing import (
    PresentWorkerPools,
    build_local_worker_pool,
    format_label_phrase,
    list_missing_labels,
)
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.queue_status import format_task_check_history, get_running_check
from cluster.agents.policy.submissions import findings
from cluster.agents.policy.tasks.revert import describe_revert_status
from cluster.agents.policy.tasks.task_brief import find_task_brief
from cluster.agents.workers import application_prompt, prompts
from cluster.agents.workers.attempt import ClaimLost, StepNotAccepted, TaskAttempt
from cluster.agents.workers.pull_request_prompt import read_template
from cluster.common import text
from cluster.common.text import SHORT_COMMIT_DIGITS
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome
from swoosh.client import Accepted, ClientError, Outcome
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.hashing import refers_to_commit_or_evidence
from swoosh.regions.board.verdicts import APPROVE, REJECT
from swoosh.removed_tasks import describe_removed_task
from swoosh.state import AttemptCause, BoardTask, RunningCheck, TaskState
from swoosh.subjects import mark_task

LISTED_TASKS_MAX = 15
_PAUSE_NOTICE_PREFIX = "Begin no task and no review now. Tell your user: "


class ToolRefusal(Exception):
    """Says why a tool did not do what was asked, and what the agent should do next."""


def _with_task_updates_appended[**P](
    tool: Callable[Concatenate[McpTools, P], Awaitable[str]],
) -> Callable[Concatenate[McpTools, P], Coroutine[Any, Any, str]]:
    """Wrap a tool so that its response, or its refusal, ends with updates on the agent's tasks."""

    @functools.wraps(tool)
    async def answer(tools: McpTools, /, *words: P.args, **named: P.kwargs) -> str:
        session = await tools._session()
        try:
            response = await tool(tools, *words, **named)
        except (ToolRefusal, StepNotAccepted) as error:
            if news := await _collect_task_updates(session):
                raise ToolRefusal("\n\n".join([str(error), *news])) from None
            raise
        return "\n\n".join([response, *await _collect_task_updates(session)])

    return answer


class McpTools:
    """Implements the MCP tools of one agent.

    Each tool gets the session by calling ``session``, because the agent joins the project only with its first tool
    call.

    The agent takes only tasks whose required labels are all among ``labels``. It is not announced to the cluster as a
    pool of workers, since it never takes a task without being asked.
    """

    def __init__(self, session: Callable[[], Awaitable[McpAgentSession]], labels: Sequence[str] = ()) -> None:
        self._session = session
        self._labels = labels

    @_with_task_updates_appended
    async def tasks(self, task: str = "") -> str:
        """See what you can do next: your tasks, open ones, and work that awaits a review. With `task`, read all about
        that one, such as why you cannot claim it."""
        session = await self._session()
        if not task:
            return "\n".join(_format_available_work(session, await session.refresh_board(), self._labels))
        board, queue = await session.connection.board.read_with_queue()
        found = _require_task(task, board)
        if found.removed:
            return f"{task_wording.capitalize_first_letter(describe_removed_task(task, found))}."
        session.seen_marks[task, found.commit or found.evidence] = mark_task(found)
        since = (
            (await session.repository.read_submission_diff(found.commit, found.branch, board.rules)).since
            if found.commit
            else ""
        )
        running = get_running_check(queue, session.connection.clock.wall_us() // 1000)
        return "\n".join(_describe_task(task, board, since, running, session.home))

    @_with_task_updates_appended
    async def claim(self, task: str = "") -> str:
        """Take a task, or the next open one. The answer has its text and the folder to work in."""
        session = await self._session()
        _refuse_if_started_for_one_task(session, "Claim")
        snapshot = await session.refresh_board()
        attempt = session.held.get(task or next(iter(session.held), ""))
        if attempt is None:
            if hold := supervision.find_run_blocker(snapshot, session.connection.now_ms):
                raise ToolRefusal(f"{_PAUSE_NOTICE_PREFIX}{hold.reason}")
            _refuse_if_goal(task, snapshot.board)
            _refuse_if_task_stuck(task, snapshot.board)
            _refuse_if_labels_missing(task, snapshot.board, self._labels)
            attempt = await _claim_first_available(
                session, [task] if task else _list_claimable_tasks(session, snapshot, self._labels)
            )
        workspace = await session.open_workspace(attempt)
        template = read_template(workspace, attempt.board.rules)
        prompt = prompts.build_mcp_prompt(attempt.name, attempt.board, workspace.resumed, workspace.folder, template)
        prompt += "".join(f"\n{each}\n" for each in _prepare_application(workspace))
        attempt.messages = max(attempt.messages, attempt.task.messages_sent)
        return f"{attempt.name} is yours.\n\n{prompt}"

    @_with_task_updates_appended
    async def progress(self, note: str, task: str = "") -> str:
        """Say in one sentence how your task goes. People see it on the board."""
        attempt = await _find_own_attempt(await self._session(), task)
        await attempt.send_heartbeat(text.sanitize_text_beginning(note))
        return f"{attempt.name}: {note}"

    @_with_task_updates_appended
    async def done(
        self, summary: str, task: str = "", commit: str = "", evidence: str = "", unchanged: bool = False
    ) -> str:
        """Submit your finished task. This commits all changes in its folder. If you worked elsewhere, give your
        `commit`; if the result is not in the repository, give its address as `evidence`. `unchanged`: the task needs
        no change."""
        session = await self._session()
        attempt = await _find_own_attempt(session, task)
        _refuse_if_messages_unread(session, attempt, "done")
        saved = await _collect_work_to_submit(session, attempt, commit)
        submission = None
        branch = None
        subject = parse_commit_subject(summary)
        attempt.subject = subject or attempt.subject
        if attempt.board.rules.delivery:
            summary = extract_work_summary(attempt.take_replies(summary))
        attempt.summary = summary
        if saved is not None and not commit and (submission := attempt.find_unchanged_submission(saved)):
            await attempt.publish_on_task_branch(saved)
        elif saved is not None and unchanged and saved.snapshot == saved.base and not saved.strays:
            submission = await _test_submission(session, attempt, saved, NO_CHANGE_SUBMISSION)
            evidence = UNCHANGED_EVIDENCE_PREFIX + saved.base
        elif saved is not None and (not evidence or commit or saved.snapshot != saved.base or saved.strays):
            submission = await _test_submission(
                session,
                attempt,
                saved,
                await _build_submission(attempt, saved, subject or attempt.task.subject or summary),
            )
            branch = await attempt.publish_on_task_branch(saved, submission)
        elif not evidence:
            raise ToolRefusal(f"{attempt.name} has no folder yet; `claim` makes it")
        note = summary if attempt.board.rules.delivery else text.sanitize_text_beginning(summary)
        await attempt.submit(submission, branch, note, evidence)
        session.mark_attempt_ended(attempt)
        now = (await session.connection.read_board()).tasks[attempt.name]
        then = "another agent or a person reviews it" if now.state == TaskState.DONE else f"it is {now.state}"
        then = f"a person must approve it: {now.holds[0]}" if now.holds else then
        return (
            f"{attempt.name} is submitted as {now.commit[:SHORT_COMMIT_DIGITS] or evidence}; {then}. "
            "`tasks` shows what is next."
        )

    @_with_task_updates_appended
    async def give_back(
        self, reason: str, task: str = "", failed: bool = False, needs: Sequence[str] = (), question: bool = False
    ) -> str:
        """Give up your task, and say what the next agent should know. `failed`: you tried, and it did not work.
        `needs`: tasks that must be merged first. `question`: the reason is a question that a person must answer."""
        session = await self._session()
        attempt = await _find_own_attempt(session, task)
        if question or needs or failed:
            _refuse_if_messages_unread(session, attempt, "give_back")
        if question:
            ending = outcomes.build_question_ending(reason)
        elif needs:
            board = await session.connection.read_board()
            ending = outcomes.build_give_up_ending(
                GivingUpSignal(reason, tuple(needs)), attempt.name, board, attempt.merges
            )
        else:
            ending = (
                outcomes.build_failed_ending(reason)
                if failed
                else outcomes.build_interrupted_ending(AttemptCause.STOPPED, reason)
            )
        await session.release_task(attempt, ending)
        return f"{attempt.name} is not yours any more. What you did is kept for the next agent."

    @_with_task_updates_appended
    async def review(self, task: str, commit: str, approve: bool, reason: str = "") -> str:
        """Judge the work of another agent, after you have read exactly this commit. If you do not approve, say why."""
        session = await self._session()
        _refuse_if_started_for_one_task(session, "Review")
        connection = session.connection
        board = await connection.read_board()
        _refuse_if_goal(task, board)
        found = _require_task(task, board)
        work = found.commit or found.evidence
        named = work if refers_to_commit_or_evidence(commit, work) else commit
        why = text.sanitize_text_beginning(reason, 4 * text.CHARS)
        seen = session.seen_marks.get((task, named))
        _require_accepted(await connection.board.judge(task, named, APPROVE if approve else REJECT, why, seen=seen))
        return f"Recorded. {task} is {(await connection.read_board()).tasks[task].state} now."

    @_with_task_updates_appended
    async def add_task(self, task: str, title: str, text: str = "", after: Sequence[str] = ()) -> str:
        """Put a task on the board for any agent. `task` is its new name, such as `fix-login`; `text` says all that one
        must know; `after` names tasks that must be merged first."""
        session = await self._session()
        new = [{"id": task, "title": title, "text": text, "after": after}]
        board = session.connection.board
        seen = await session.connection.read_board()
        own = os.environ.get("SWOOSH_TASK_ID") or next(reversed(session.held), None)
        if seen.council and own and own in seen.tasks:
            _require_accepted(await board.add_to_brief(find_task_brief(own, seen.tasks), new))
        else:
            _require_accepted(await board.add(new))
        return f"{task} is on the board."


# --- attempts ---------------------------------------------------------------------------------------------------------


def _list_claimable_tasks(session: McpAgentSession, snapshot: FullBoardSnapshot, labels: Sequence[str]) -> list[str]:
    """List the tasks that this agent should claim, the best first."""
    own = build_local_worker_pool(labels, session.agent.kind)
    offers = scheduler.AvailableWork(
        snapshot.board, PresentWorkerPools.from_announced_pools(snapshot.pools, session.connection.now_ms, own)
    )
    return [name for name in offers.iter_tasks_for_pool(own) if not snapshot.board.tasks[name].goal]


def _refuse_if_goal(name: str, board: BoardSnapshot) -> None:
    """Raise ``ToolRefusal`` if the task ``name`` is a goal.

    An MCP session cannot submit a plan for a goal, and only a person decides on such a plan.
    """
    if name in board.tasks and board.tasks[name].goal and not board.tasks[name].commit:
        raise ToolRefusal(
            f"{name} is a goal, so choose another task. An agent that SWOOSH starts plans it, and your user decides on "
            f"the plan with `swoosh plan {name}`"
        )


def _refuse_if_labels_missing(name: str, board: BoardSnapshot, labels: Sequence[str]) -> None:
    needed = board.tasks[name].labels if name in board.tasks else None
    if missing := list_missing_labels(build_local_worker_pool(labels), needed or ()):
        raise ToolRefusal(
            f"{name} is for agents with {format_label_phrase(missing)}, so choose another task. "
            "Your user can give you labels with `swoosh mcp --label`"
        )


async def _claim_first_available(session: McpAgentSession, names: Sequence[str]) -> TaskAttempt:
    """Claim the first task in ``names`` that no other agent has claimed meanwhile, and return the attempt."""
    lost: ClaimLost | None = None
    for name in names:
        try:
            return await session.claim_task(name)
        except ClaimLost as error:
            lost = error
    raise lost or ToolRefusal("no task is open now; `tasks` shows what awaits a review, and what others work on")


def _refuse_if_task_stuck(name: str, board: BoardSnapshot) -> None:
    """Raise ``ToolRefusal`` if the task ``name`` is stuck, and say why it waits for a person, such as a spent budget.

    The cluster's refusal of a claim would not give that reason.
    """
    if name in board.tasks and board.tasks[name].state == TaskState.STUCK:
        raise ToolRefusal(
            f"{name} waits for a person, so choose another task: {task_wording.explain_task_wait(name, board)}"
        )


async def _find_own_attempt(session: McpAgentSession, task: str) -> TaskAttempt:
    """Return the agent's attempt at the named task, or its only attempt if it names no task."""
    _refuse_if_started_for_one_task(session, "Claim")
    await session.refresh_board()
    has = list(session.held or session.lost)
    if not task and len(has) > 1:
        raise ToolRefusal(f"you have {', '.join(has)}; say which `task`")
    task = task or "".join(has)
    if lost := session.lost.get(task):
        saved = await lost.save_work()
        kept = saved and await lost.publish_on_separate_branch(saved)
        raise ToolRefusal(f"{task} is not yours any more, see `tasks`" + (f"; your work is on {kept}" if kept else ""))
    if task not in session.held:
        raise ToolRefusal(
            f"{task} is not yours; `claim` it first" if task else "you have no task; `claim` gives you one"
        )
    return session.held[task]


def _refuse_if_messages_unread(session: McpAgentSession, attempt: TaskAttempt, tool: str) -> None:
    """Raise ``ToolRefusal`` if the agent wants to end its attempt while it has an unread message.

    The tool wrapper then appends that message to the refusal.
    """
    if supervision.list_unread_messages(session.connection.latest_snapshot.board.tasks[attempt.name], attempt.messages):
        raise ToolRefusal(f"{attempt.name} is still yours: act on the new message first, and then call `{tool}` again")


async def _collect_work_to_submit(session: McpAgentSession, attempt: TaskAttempt, commit: str) -> SavedWork | None:
    """Return the work to submit: the commit that the agent names, or else the contents of its workspace."""
    try:
        if commit:
            return await session.repository.adopt_commit_as_work(commit, attempt.board.rules)
        saved = await attempt.save_work()
        completed = await attempt.update_lock_files(saved) if saved else None
    except RepositoryError as error:
        raise ToolRefusal(f"{attempt.name} is still yours: {error}") from None
    if isinstance(completed, GateRefusal):
        raise ToolRefusal("\n".join([f"{attempt.name} is still yours, and not submitted:", *completed.reasons]))
    return completed


async def _build_submission(attempt: TaskAttempt, saved: SavedWork, subject: str) -> Submission:
    inspected = await attempt.run_submission_gate(saved, subject or attempt.task.title)
    if isinstance(inspected, GateRefusal):
        advice = "Fix that and call `done` again. If you worked elsewhere, commit there and give `commit`."
        raise ToolRefusal("\n".join([f"{attempt.name} is still yours, and not submitted:", *inspected.reasons, advice]))
    return inspected


async def _test_submission(
    session: McpAgentSession, attempt: TaskAttempt, saved: SavedWork, submission: Submission
) -> Submission:
    tested = await attempt.run_checks_on_submission(session.examiner, saved, submission)
    if isinstance(tested, FailureCausedByWork):
        reason = attempt.append_possible_failure_causes(tested.reason, saved, submission)
        raise ToolRefusal(
            f"{attempt.name} is still yours, and not submitted: {reason}\nFix that and call `done` again."
        )
    return tested


def _refuse_if_started_for_one_task(session: McpAgentSession, verb: str) -> None:
    """Raise ``ToolRefusal`` if the agent was started for one specific task, and so may not choose other work.

    Besides SWOOSH_TASK_ID, check whether the server runs in a workspace, because not every agent passes its environment
    variables on to its MCP servers.
    """
    given = os.environ.get("SWOOSH_TASK_ID")
    if given or session.inside:
        where = session.inside or os.environ.get("SWOOSH_FOLDER", "the folder where you began")
        raise ToolRefusal(
            f"you were started for {given or 'one task'}; do that in {where}, and end when it is done. "
            f"{verb} nothing else"
        )


def _require_accepted(outcome: Outcome) -> None:
    if not isinstance(outcome, Accepted):
        raise StepNotAccepted(outcome)


# --- answers ----------------------------------------------------------------------------------------------------------


def _require_task(task: str, board: BoardSnapshot) -> BoardTask:
    if task not in board.tasks:
        raise ToolRefusal(f"there is no task {task}; `tasks` lists them")
    return board.tasks[task]


async def _collect_task_updates(session: McpAgentSession) -> list[str]:
    """Collect the stops and new messages for the agent's tasks, and mark those messages as read."""
    if session.held:
        with suppress(ClientError):  # the next answer has the news
            await session.refresh_board()
    stops = session.pop_unreported_stops().items()
    news = [f"Stop working on {name}, since {lost.reason}. What you did is kept." for name, lost in stops]
    for name, attempt in list(session.held.items()):
        orders = supervision.decide_attempt_action(
            session.connection.latest_snapshot, attempt.progress, session.connection.now_ms
        )
        if messages := supervision.list_unread_messages(
            session.connection.latest_snapshot.board.tasks[name], attempt.messages
        ):
            news.append(prompts.format_new_messages(messages, f"the task {name}"))
            attempt.messages = messages[-1].number
            with suppress(StepNotAccepted, ClientError):
                await attempt.send_heartbeat()  # so that the person sees that the message has arrived
        if isinstance(orders, supervision.StopRunOrder):
            is_held = session.connection.latest_snapshot.board.hold
            advice = (
                "Call `give_back`, which saves it" if is_held else "Call `done` if it is finished, else `give_back`"
            )
            news.append(f"Stop working on {name}, since {orders.reason}. {advice}.")
    return news


def _format_available_work(
    session: McpAgentSession, snapshot: FullBoardSnapshot, labels: Sequence[str]
) -> Iterator[str]:
    """Yield lines that list what the agent can do, the most urgent first."""
    yield f"You are {session.agent.public_name} in the project {session.connection.board.project}."
    board = snapshot.board
    claimable = _list_claimable_tasks(session, snapshot, labels)
    yield from _format_task_list("Yours, to finish", list(session.held), board)
    if hold := supervision.find_run_blocker(snapshot, session.connection.now_ms):
        yield f"{_PAUSE_NOTICE_PREFIX}{hold.reason}"
    else:
        yield from _format_task_list(
            "To review", scheduler.list_reviewable_submissions(board, session.connection.principal), board
        )
        yield from _format_task_list("Open, to claim", claimable, board)
    states = (TaskState.CLAIMED, TaskState.DONE, TaskState.ACCEPTED, TaskState.MERGED, TaskState.STUCK)
    counts = {str(state): board.count_in(state) for state in states}
    counts["wait for others"] = board.count_in(TaskState.OPEN) - len(claimable)
    counts["removed after the retention period"] = board.totals.removed
    yield f"All: {', '.join(f'{number} {what}' for what, number in counts.items() if number) or 'nothing else'}."


def _format_task_list(title: str, names: list[str], board: BoardSnapshot) -> Iterator[str]:
    if names:
        yield f"{title}:"
        yield from (f"- {name}: {text.to_one_line(board.tasks[name].title)}" for name in names[:LISTED_TASKS_MAX])
    if len(names) > LISTED_TASKS_MAX:
        yield f"- and {len(names) - LISTED_TASKS_MAX} more"


def _describe_task(
    name: str, board: BoardSnapshot, since: str, running: RunningCheck | None, home: RepositoryHome | None
) -> Iterator[str]:
    task = board.tasks[name]
    by = f" by {task.agent}" if task.agent else ""
    yield f"{name} is {task.state}{by}."
    if waits := task.waits_for(board.tasks):
        yield f"It waits for {', '.join(f'{each} ({board.tasks[each].state})' for each in waits)}."
    elif why := task_wording.explain_task_wait(name, board, running):
        yield f"Why it waits: {why}"
    elif task.state == TaskState.MERGED and (reverted := describe_revert_status(name, board.tasks)):
        yield reverted
    yield from format_task_check_history(task, lambda check: describe_output_location(home, check))
    if task.note:
        yield f"Note: {task.note}"
    if task.commit:
        yield (
            f"Its work is the commit {task.commit}. To read it: "
            f"git diff {since[:SHORT_COMMIT_DIGITS]} {task.commit[:SHORT_COMMIT_DIGITS]}"
        )
    elif task.evidence:
        yield f"Its result: {task.evidence}"
    if task.runs:
        yield from (f"Result of {line}" for line in findings.format_test_runs(task.runs))
    points = (
        *map(findings.format_finding, findings.sort_findings_by_weight(task.findings or ())),
        *findings.list_nonredundant_remarks(task),
    )
    yield from (f"Look at this with care: {point}" for point in points)
    yield f"\n{prompts.describe_task_with_history(task)}"


def _prepare_application(workspace: Workspace) -> Iterator[str]:
    """Write the workspace's variables to a file, since the session lacks them, and yield the prompt's paragraphs."""
    application = workspace.application
    if ports := application.ports:
        yield f"If you start a server, use a port from {ports[0]} to {ports[-1]}, and stop it before you finish."
    yield from application_prompt.format_database_paragraphs(application)
    if application.variables:
        script = workspace.scratch_folder / "variables.sh"
        replace_with_new_file(script, application_prompt.format_variables_script(application))
        start = f". {shlex.quote(str(script))} &&"
        yield f"Your shell lacks those variables. Begin each command that runs the project with `{start}`."
