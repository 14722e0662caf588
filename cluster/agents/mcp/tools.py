"""The tools that an agent in an interactive session can call.

The public methods of ``Tools`` are offered by server.py, and their docstrings are what agents read about them.
An answer is short text. What could not be done is raised as ``NotDone``, with what to do next.

SWOOSH cannot interrupt such an agent. So each answer ends with the news about its tasks: messages, stops, a pause.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from contextlib import suppress
from typing import Any, Concatenate, ParamSpec

from cluster.agents.checks.output_location import describe_output_location
from cluster.agents.evidence.examiner import ExaminationFailure
from cluster.agents.home import Home
from cluster.agents.interfaces import NO_CHANGE, GateRefusal, RepositoryError, SavedWork, Submission
from cluster.agents.mcp.session import Session
from cluster.agents.policy import text
from cluster.agents.policy.attempts import outcomes, supervision
from cluster.agents.policy.attempts.replies import UNCHANGED, GivingUp
from cluster.agents.policy.scheduling import scheduler
from cluster.agents.policy.scheduling.routing import Workers, labels_text, missing_labels, worker_pool
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.queue_status import check_lines, running_check
from cluster.agents.policy.submissions import findings
from cluster.agents.policy.tasks.revert import revert_note
from cluster.agents.policy.text import SHORT
from cluster.agents.runner import prompts
from cluster.agents.runner.attempt import Attempt, ClaimLost, NotAccepted
from swoosh.client import Accepted, ClientError, Outcome
from swoosh.client.tasks import Seen, Snapshot
from swoosh.hashing import names_result
from swoosh.regions.board.verdicts import APPROVE, REJECT
from swoosh.removed_tasks import removal_text
from swoosh.state import AttemptCause, BoardTask, RunningCheck, TaskState

LISTED_MAX = 15
_NOTHING_BEGINS = "Begin no task and no review now. Tell your user: "

P = ParamSpec("P")


class NotDone(Exception):
    """Why something was not done, and what to do next."""


def _with_news(
    tool: Callable[Concatenate[Tools, P], Awaitable[str]],
) -> Callable[Concatenate[Tools, P], Coroutine[Any, Any, str]]:
    """Add the news about the agent's tasks to a tool's answer, also if that is a refusal."""

    @functools.wraps(tool)
    async def answer(tools: Tools, /, *words: P.args, **named: P.kwargs) -> str:
        session = await tools._session()
        try:
            told = await tool(tools, *words, **named)
        except (NotDone, NotAccepted) as error:
            if news := await _news(session):
                raise NotDone("\n\n".join([str(error), *news])) from None
            raise
        return "\n\n".join([told, *await _news(session)])

    return answer


class Tools:
    """The tools of one agent. ``session`` is asked each time, because the agent joins with its first call.

    It takes tasks that need no other ``labels`` than these. It is not announced as a pool, since it takes none unasked.
    """

    def __init__(self, session: Callable[[], Awaitable[Session]], labels: Sequence[str] = ()) -> None:
        self._session, self._labels = session, labels

    @_with_news
    async def tasks(self, task: str = "") -> str:
        """See what you can do next: your tasks, open ones, and work that awaits a review. With `task`, read all about
        that one, such as why you cannot claim it."""
        session = await self._session()
        if not task:
            return "\n".join(_overview(session, await session.look(), self._labels))
        board, queue = await session.connection.board.read_with_queue()
        found = _found(task, board)
        if found.removed:
            return f"{task_wording.capitalized(removal_text(task, found))}."
        since = (await session.repository.change(found.commit, found.branch, board.rules)).since if found.commit else ""
        running = running_check(queue, session.connection.clock.wall_us() // 1000)
        return "\n".join(_about(task, board, since, running, session.home))

    @_with_news
    async def claim(self, task: str = "") -> str:
        """Take a task, or the next open one. The answer has its text and the folder to work in."""
        session = await self._session()
        _check_free_to_choose(session, "Claim")
        snapshot = await session.look()
        attempt = session.held.get(task or next(iter(session.held), ""))
        if attempt is None:
            if hold := supervision.hold(snapshot, session.connection.now_ms):
                raise NotDone(f"{_NOTHING_BEGINS}{hold.reason}")
            _check_no_goal(task, snapshot.board)
            _check_not_stuck(task, snapshot.board)
            _check_labels(task, snapshot.board, self._labels)
            attempt = await _claim_one(session, [task] if task else _claimable(session, snapshot, self._labels))
        workspace = await session.workspace(attempt)
        prompt = prompts.session(attempt.name, attempt.board, workspace.resumed, workspace.folder)
        attempt.messages = max(attempt.messages, attempt.task.messages_sent)
        return f"{attempt.name} is yours.\n\n{prompt}"

    @_with_news
    async def progress(self, note: str, task: str = "") -> str:
        """Say in one sentence how your task goes. People see it on the board."""
        attempt = await _mine(await self._session(), task)
        await attempt.heartbeat(text.head(note))
        return f"{attempt.name}: {note}"

    @_with_news
    async def done(
        self, summary: str, task: str = "", commit: str = "", evidence: str = "", unchanged: bool = False
    ) -> str:
        """Hand in your finished task. This commits all changes in its folder. If you worked elsewhere, give your
        `commit`; if the result is not in the repository, give its address as `evidence`. `unchanged`: the task needs
        no change."""
        session = await self._session()
        attempt = await _mine(session, task)
        _check_messages_read(session, attempt, "done")
        saved = await _work(session, attempt, commit)
        submission, branch = None, None
        attempt.summary = summary
        if saved is not None and unchanged and saved.snapshot == saved.base and not saved.strays:
            submission, evidence = await _tested(session, attempt, saved, NO_CHANGE), UNCHANGED + saved.base
        elif saved is not None and (not evidence or commit or saved.snapshot != saved.base or saved.strays):
            submission = await _tested(session, attempt, saved, await _submission(attempt, saved, summary))
            branch = await attempt.publish(saved, submission)
        elif not evidence:
            raise NotDone(f"{attempt.name} has no folder yet; `claim` makes it")
        await attempt.submit(submission, branch, text.head(summary), evidence)
        session.finish(attempt)
        now = (await session.connection.read()).tasks[attempt.name]
        then = "another agent or a person reviews it" if now.state == TaskState.DONE else f"it is {now.state}"
        then = f"a person must approve it: {now.holds[0]}" if now.holds else then
        return f"{attempt.name} is handed in as {now.commit[:SHORT] or evidence}; {then}. `tasks` shows what is next."

    @_with_news
    async def give_back(
        self, reason: str, task: str = "", failed: bool = False, needs: Sequence[str] = (), question: bool = False
    ) -> str:
        """Give up your task, and say what the next agent should know. `failed`: you tried, and it did not work.
        `needs`: tasks that must be merged first. `question`: the reason is a question that a person must answer."""
        session = await self._session()
        attempt = await _mine(session, task)
        if question or needs or failed:
            _check_messages_read(session, attempt, "give_back")
        if question:
            ending = outcomes.question(reason)
        elif needs:
            board = await session.connection.read()
            ending = outcomes.giving_up(GivingUp(reason, tuple(needs)), attempt.name, board, attempt.merges)
        else:
            ending = outcomes.failure(reason) if failed else outcomes.interruption(AttemptCause.STOPPED, reason)
        await session.give_back(attempt, ending)
        return f"{attempt.name} is not yours any more. What you did is kept for the next agent."

    @_with_news
    async def review(self, task: str, commit: str, approve: bool, reason: str = "") -> str:
        """Judge the work of another agent, after you have read exactly this commit. If you do not approve, say why."""
        session = await self._session()
        _check_free_to_choose(session, "Review")
        connection = session.connection
        board = await connection.read()
        _check_no_goal(task, board)
        found = _found(task, board)
        work = found.commit or found.evidence
        named = work if names_result(commit, work) else commit
        why = text.head(reason, 4 * text.CHARS)
        _check(await connection.board.judge(task, named, APPROVE if approve else REJECT, why))
        return f"Recorded. {task} is {(await connection.read()).tasks[task].state} now."

    @_with_news
    async def add_task(self, task: str, title: str, text: str = "", after: Sequence[str] = ()) -> str:
        """Put a task on the board for any agent. `task` is its new name, such as `fix-login`; `text` says all that one
        must know; `after` names tasks that must be merged first."""
        board = (await self._session()).connection.board
        _check(await board.add([{"id": task, "title": title, "text": text, "after": after}]))
        return f"{task} is on the board."


# --- attempts ---------------------------------------------------------------------------------------------------------


def _claimable(session: Session, snapshot: Snapshot, labels: Sequence[str]) -> list[str]:
    """The tasks that this agent should claim, the best first."""
    own = worker_pool(labels, session.agent.kind)
    offers = scheduler.Offers(snapshot.board, Workers.of(snapshot.pools, session.connection.now_ms, own))
    return [name for name in offers.for_pool(own) if not snapshot.board.tasks[name].goal]


def _check_no_goal(name: str, board: Seen) -> None:
    """A session has no way to hand in a proposal, and only a person decides on one."""
    if name in board.tasks and board.tasks[name].goal and not board.tasks[name].commit:
        raise NotDone(
            f"{name} is a goal, so choose another task. An agent that SWOOSH starts plans it, and your user decides on "
            f"the plan with `swoosh plan {name}`"
        )


def _check_labels(name: str, board: Seen, labels: Sequence[str]) -> None:
    needed = board.tasks[name].labels if name in board.tasks else None
    if missing := missing_labels(worker_pool(labels), needed or ()):
        raise NotDone(
            f"{name} is for agents with {labels_text(missing)}, so choose another task. "
            "Your user can give you labels with `swoosh mcp --label`"
        )


async def _claim_one(session: Session, names: Sequence[str]) -> Attempt:
    """Claim the first of these tasks that no other agent gets before."""
    lost: ClaimLost | None = None
    for name in names:
        try:
            return await session.claim(name)
        except ClaimLost as error:
            lost = error
    raise lost or NotDone("no task is open now; `tasks` shows what awaits a review, and what others work on")


def _check_not_stuck(name: str, board: Seen) -> None:
    """Say why a task waits for a person, such as for its budget. The refusal of a claim would not."""
    if name in board.tasks and board.tasks[name].state == TaskState.STUCK:
        raise NotDone(f"{name} waits for a person, so choose another task: {task_wording.cause(name, board)}")


async def _mine(session: Session, task: str) -> Attempt:
    """The attempt that the agent means: at the task that it names, or the only one that it has."""
    _check_free_to_choose(session, "Claim")
    await session.look()
    has = list(session.held or session.lost)
    if not task and len(has) > 1:
        raise NotDone(f"you have {', '.join(has)}; say which `task`")
    task = task or "".join(has)
    if lost := session.lost.get(task):
        saved = await lost.save()
        kept = saved and await lost.publish_aside(saved)
        raise NotDone(f"{task} is not yours any more, see `tasks`" + (f"; your work is on {kept}" if kept else ""))
    if task not in session.held:
        raise NotDone(f"{task} is not yours; `claim` it first" if task else "you have no task; `claim` gives you one")
    return session.held[task]


def _check_messages_read(session: Session, attempt: Attempt, tool: str) -> None:
    """Refuse to end an attempt whose agent has not had a message. The refusal then has it as news."""
    if supervision.unread(session.connection.latest.board.tasks[attempt.name], attempt.messages):
        raise NotDone(f"{attempt.name} is still yours: act on the new message first, and then call `{tool}` again")


async def _work(session: Session, attempt: Attempt, commit: str) -> SavedWork | None:
    """What the agent hands in: the commit that it names, or else its workspace."""
    try:
        if commit:
            return await session.repository.adopt(commit, attempt.board.rules)
        saved = await attempt.save()
        completed = await attempt.with_dependencies(saved) if saved else None
    except RepositoryError as error:
        raise NotDone(f"{attempt.name} is still yours: {error}") from None
    if isinstance(completed, GateRefusal):
        raise NotDone("\n".join([f"{attempt.name} is still yours, and not handed in:", *completed.reasons]))
    return completed


async def _submission(attempt: Attempt, saved: SavedWork, summary: str) -> Submission:
    inspected = await attempt.inspect(saved, summary or attempt.task.title)
    if isinstance(inspected, GateRefusal):
        advice = "Fix that and call `done` again. If you worked elsewhere, commit there and give `commit`."
        raise NotDone("\n".join([f"{attempt.name} is still yours, and not handed in:", *inspected.reasons, advice]))
    return inspected


async def _tested(session: Session, attempt: Attempt, saved: SavedWork, submission: Submission) -> Submission:
    tested = await attempt.test(session.examiner, saved, submission)
    if isinstance(tested, ExaminationFailure):
        reason = attempt.explained(tested.reason, saved, submission)
        raise NotDone(f"{attempt.name} is still yours, and not handed in: {reason}\nFix that and call `done` again.")
    return tested


def _check_free_to_choose(session: Session, verb: str) -> None:
    """Refuse an agent that was started for one task. Not every agent passes its variables on to its MCP servers."""
    given = os.environ.get("SWOOSH_TASK_ID")
    if given or session.inside:
        where = session.inside or os.environ.get("SWOOSH_FOLDER", "the folder where you began")
        raise NotDone(
            f"you were started for {given or 'one task'}; do that in {where}, and end when it is done. "
            f"{verb} nothing else"
        )


def _check(outcome: Outcome) -> None:
    if not isinstance(outcome, Accepted):
        raise NotAccepted(outcome)


# --- answers ----------------------------------------------------------------------------------------------------------


def _found(task: str, board: Seen) -> BoardTask:
    if task not in board.tasks:
        raise NotDone(f"there is no task {task}; `tasks` lists them")
    return board.tasks[task]


async def _news(session: Session) -> list[str]:
    """What the agent must know of its tasks now. Messages count as read from here on."""
    if session.held:
        with suppress(ClientError):  # the next answer has the news
            await session.look()
    stops = session.untold_stops().items()
    news = [f"Stop working on {name}, since {lost.reason}. What you did is kept." for name, lost in stops]
    for name, attempt in list(session.held.items()):
        orders = supervision.for_attempt(session.connection.latest, attempt.running, session.connection.now_ms)
        if messages := supervision.unread(session.connection.latest.board.tasks[name], attempt.messages):
            news.append(prompts.new_messages(messages, f"the task {name}"))
            attempt.messages = messages[-1].number
            with suppress(NotAccepted, ClientError):
                await attempt.heartbeat()  # so that the person sees that the message has arrived
        if isinstance(orders, supervision.Stop):
            news.append(
                f"Stop working on {name}, since {orders.reason}. Call `done` if it is finished, else `give_back`."
            )
    return news


def _overview(session: Session, snapshot: Snapshot, labels: Sequence[str]) -> Iterator[str]:
    """What an agent can do, most urgent first."""
    yield f"You are {session.agent.public_name} in the project {session.connection.board.project}."
    board = snapshot.board
    claimable = _claimable(session, snapshot, labels)
    yield from _list("Yours, to finish", list(session.held), board)
    if hold := supervision.hold(snapshot, session.connection.now_ms):
        yield f"{_NOTHING_BEGINS}{hold.reason}"
    else:
        yield from _list("To review", scheduler.reviewable(board, session.connection.principal), board)
        yield from _list("Open, to claim", claimable, board)
    states = (TaskState.CLAIMED, TaskState.DONE, TaskState.ACCEPTED, TaskState.MERGED, TaskState.STUCK)
    counts = {str(state): board.count_in(state) for state in states}
    counts["wait for others"] = board.count_in(TaskState.OPEN) - len(claimable)
    counts["removed after the retention period"] = board.totals.removed
    yield f"All: {', '.join(f'{number} {what}' for what, number in counts.items() if number) or 'nothing else'}."


def _list(title: str, names: list[str], board: Seen) -> Iterator[str]:
    if names:
        yield f"{title}:"
        yield from (f"- {name}: {text.one_line(board.tasks[name].title)}" for name in names[:LISTED_MAX])
    if len(names) > LISTED_MAX:
        yield f"- and {len(names) - LISTED_MAX} more"


def _about(name: str, board: Seen, since: str, running: RunningCheck | None, home: Home | None) -> Iterator[str]:
    task = board.tasks[name]
    by = f" by {task.agent}" if task.agent else ""
    yield f"{name} is {task.state}{by}."
    if waits := task.waits_for(board.tasks):
        yield f"It waits for {', '.join(f'{each} ({board.tasks[each].state})' for each in waits)}."
    elif why := task_wording.cause(name, board, running):
        yield f"Why it waits: {why}"
    elif task.state == TaskState.MERGED and (reverted := revert_note(name, board.tasks)):
        yield reverted
    yield from check_lines(task, lambda check: describe_output_location(home, check))
    if task.note:
        yield f"Note: {task.note}"
    if task.commit:
        yield f"Its work is the commit {task.commit}. To read it: git diff {since[:SHORT]} {task.commit[:SHORT]}"
    elif task.evidence:
        yield f"Its result: {task.evidence}"
    if task.runs:
        yield from (f"Result of {line}" for line in findings.run_sentences(task.runs))
    points = (*map(findings.sentence, findings.by_weight(task.findings or ())), *findings.other_remarks(task))
    yield from (f"Look at this with care: {point}" for point in points)
    yield f"\n{prompts.about(task)}"
