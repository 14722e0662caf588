"""``POST /local/actions/NAME``: what the user does on the page. Each action is one step, signed with the user's key.

The statechart decides whether a step is allowed. Every request has an ``idem_key``, and the cluster applies a key only
once. So the page can repeat a request whose outcome it has not learned, also after `swoosh up` was restarted.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import Annotated

import msgspec
from aiohttp import web

from cluster.agents import steering
from cluster.agents.changes.comments import COMMENTS_REASON, for_board
from cluster.agents.page.context import PAGE
from cluster.agents.page.responses import PageError, as_sentence, json_response
from cluster.agents.policy import proposals
from cluster.agents.policy.goals import NewGoal, has_secret
from cluster.agents.policy.refusals import why_not
from cluster.agents.policy.usage import cost_warning, parse_budget
from cluster.agents.policy.views.goal import Draft
from swoosh.client import Board, Invalid, Outcome, Refused, Unknown
from swoosh.errors import UNREADABLE
from swoosh.outcome import Code
from swoosh.state import PRIORITY_NORMAL, Budget, LineComment, TaskState
from swoosh.task_ids import task_id

routes = web.RouteTableDef()

NotEmpty = Annotated[str, msgspec.Meta(min_length=1)]


class Done(msgspec.Struct, frozen=True):
    """The answer to an action that was carried out: a sentence for the user, and the task that it was about."""

    message: str
    task: str | None = None


class Action(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The body of a request. An unknown member is refused, since it could be something that the user has written."""

    idem_key: Annotated[str, msgspec.Meta(min_length=1, max_length=200)]

    async def take(self, board: Board) -> Outcome:
        """Propose the step."""
        raise NotImplementedError

    def done(self) -> Done:
        """What to answer once the step is accepted."""
        raise NotImplementedError


class Add(Action, frozen=True):
    """A new task. Its id is made from ``id``, or else from the title."""

    title: str
    text: str = ""
    after: tuple[str, ...] = ()
    id: str = ""
    priority: int = PRIORITY_NORMAL
    labels: tuple[str, ...] = ()

    async def take(self, board: Board) -> Outcome:
        task = {"id": self._name(), "title": _required(self.title, "title"), "text": self.text}
        hints = _given(priority=None if self.priority == PRIORITY_NORMAL else self.priority, labels=self.labels or None)
        return await board.add([{**task, "after": [*map(task_id, self.after)], **hints}], idem_key=self.idem_key)

    def done(self) -> Done:
        return Done(f"Added {self._name()}.", self._name())

    def _name(self) -> str:
        return task_id(self.id.strip() or self.title.strip())


class AddGoal(Action, frozen=True):
    """A new goal. With ``auto_accept``, its plan needs no approval."""

    text: str
    auto_accept: bool = False

    async def take(self, board: Board) -> Outcome:
        return await board.add([self._goal().inputs()], idem_key=self.idem_key)

    def done(self) -> Done:
        return Done("The goal is added. An agent plans it.", self._goal().id)

    def _goal(self) -> NewGoal:
        try:
            return NewGoal.of(self.text, auto_accept=self.auto_accept)
        except ValueError as error:
            raise PageError(HTTPStatus.BAD_REQUEST, as_sentence(str(error))) from None


class Edit(Action, frozen=True):
    """Another title, text, priority or labels. What is not given stays."""

    task: str
    title: str | None = None
    text: str | None = None
    priority: int | None = None
    labels: tuple[str, ...] | None = None

    async def take(self, board: Board) -> Outcome:
        title = None if self.title is None else _required(self.title, "title")
        if hints := _given(priority=self.priority, labels=self.labels):
            revision = _given(id=self.task, title=title, text=self.text) | hints
            return await board.revise([revision], idem_key=self.idem_key)
        return await steering.edit(board, self.task, title, self.text, idem_key=self.idem_key)

    def done(self) -> Done:
        return Done(f"{self.task} is changed.", self.task)


class Comment(msgspec.Struct, frozen=True):
    """A ``LineComment`` as the page spells it."""

    file: str
    line: int
    text: str
    quote: str = ""
    removed: bool = False


class Verdict(Action, frozen=True):
    """``commit`` is the one that was on the screen. If the task has another by now, the step is refused."""

    task: str
    commit: NotEmpty
    reason: str = ""
    comments: tuple[Comment, ...] = ()


class Approve(Verdict, frozen=True):
    """Accepts a submission, so that it is merged."""

    async def take(self, board: Board) -> Outcome:
        if self.comments:
            raise PageError(
                HTTPStatus.CONFLICT,
                "An approval cannot carry comments on lines, so yours would be lost. Request changes, or delete them.",
            )
        return await board.judge(self.task, self.commit, "approve", self.reason.strip(), idem_key=self.idem_key)

    def done(self) -> Done:
        return Done(f"{self.task} is approved.", self.task)


class AcceptPlan(Action, frozen=True):
    """Accepts the proposal that ``commit`` names. With ``tasks``, the user's edit of it is added instead."""

    task: str
    commit: NotEmpty
    tasks: tuple[Draft, ...] | None = None

    async def take(self, board: Board) -> Outcome:
        tasks = [each.proposed for each in self.tasks or ()]
        seen = await board.read()
        goal = seen.tasks.get(self.task)
        is_awaited = goal is not None and goal.state == TaskState.DONE  # if not, this may be a repeated request
        if self.tasks is not None and is_awaited and (faults := proposals.faults(tasks, seen)):
            raise PageError(HTTPStatus.CONFLICT, as_sentence("; ".join(faults)))
        return await board.judge(self.task, self.commit, "approve", tasks=tasks, idem_key=self.idem_key)

    def done(self) -> Done:
        return Done("The plan is accepted, and its tasks are on the board.", self.task)


class Reject(Verdict, frozen=True):
    """Sends a submission back. It needs a reason or comments."""

    async def take(self, board: Board) -> Outcome:
        reason = _required(self.reason.strip() or (COMMENTS_REASON if self.comments else ""), "reason")
        comments = for_board(LineComment(**msgspec.structs.asdict(each)) for each in self.comments)
        return await board.judge(self.task, self.commit, "reject", reason, comments=comments, idem_key=self.idem_key)

    def done(self) -> Done:
        return Done(f"Changes to {self.task} are requested.", self.task)


class Answer(Action, frozen=True):
    """The answer to the question with which an attempt has ended. With ``for_all``, every task's agents get it."""

    task: str
    text: str
    for_all: bool = False

    async def take(self, board: Board) -> Outcome:
        answer = _required(self.text, "answer")
        return await board.answer(self.task, answer, for_all=self.for_all, idem_key=self.idem_key)

    def done(self) -> Done:
        who = "the agents of all tasks get" if self.for_all else "the next attempt gets"
        return Done(f"{self.task} is answered; {who} your answer.", self.task)


class AnswerRequest(Action, frozen=True):
    """The answer to request ``number`` of a running attempt: the id of a choice, or text if there are none."""

    task: str
    attempt: int
    number: int
    answer: str

    async def take(self, board: Board) -> Outcome:
        answer = _required(self.answer, "answer")
        return await board.answer_request(self.task, self.attempt, self.number, answer, idem_key=self.idem_key)

    def done(self) -> Done:
        return Done("The agent goes on with your answer.", self.task)


class Message(Action, frozen=True):
    """A message for the agent that works on a task, and for later ones."""

    task: str
    text: str

    async def take(self, board: Board) -> Outcome:
        return await board.message(self.task, _required(self.text, "message"), idem_key=self.idem_key)

    def done(self) -> Done:
        return Done("Your message is sent.", self.task)


class Stop(Action, frozen=True):
    """Keeps agents off a task until it is retried."""

    task: str
    reason: str = ""

    async def take(self, board: Board) -> Outcome:
        return await board.stop(self.task, self.reason.strip() or steering.STOP_REASON, idem_key=self.idem_key)

    def done(self) -> Done:
        return Done(f"{self.task} is stopped until you retry it.", self.task)


class Retry(Action, frozen=True):
    """Opens a task again. The next attempt gets ``reason`` as a hint."""

    task: str
    reason: str = ""

    async def take(self, board: Board) -> Outcome:
        return await steering.retry(board, self.task, self.reason, idem_key=self.idem_key)

    def done(self) -> Done:
        return Done(f"{self.task} is open again.", self.task)


class Drop(Action, frozen=True):
    """Takes a task off the board."""

    task: str
    reason: str = ""

    async def take(self, board: Board) -> Outcome:
        return await board.drop(self.task, self.reason.strip() or steering.DROP_REASON, idem_key=self.idem_key)

    def done(self) -> Done:
        return Done(f"{self.task} is dropped.", self.task)


class Pause(Action, frozen=True):
    """Lets no attempt begin. With ``now``, the running ones stop too."""

    now: bool = False

    async def take(self, board: Board) -> Outcome:
        return await board.pause(now=self.now, idem_key=self.idem_key)

    def done(self) -> Done:
        return Done(f"The agents are paused. Running attempts {'save their work and stop' if self.now else 'finish'}.")


class Resume(Action, frozen=True):
    """Ends a pause."""

    async def take(self, board: Board) -> Outcome:
        return await board.resume(idem_key=self.idem_key)

    def done(self) -> Done:
        return Done("The agents go on.")


class Budgets(Action, frozen=True):
    """Budgets as a person writes them, such as ``5usd, 2M`` or ``none``. One that is not given stays."""

    task: str | None = None
    day: str | None = None

    async def take(self, board: Board) -> Outcome:
        task, day = map(_budget, (self.task, self.day))
        return await board.set_budgets(task=task, day=day, idem_key=self.idem_key)

    def done(self) -> Done:
        warning = cost_warning(_budget(self.task), _budget(self.day))
        return Done("The budgets are set." + (f" {as_sentence(warning)}" if warning else ""))


ACTIONS: dict[str, type[Action]] = {
    "add": Add,
    "add-goal": AddGoal,
    "edit": Edit,
    "approve": Approve,
    "accept-plan": AcceptPlan,
    "reject": Reject,
    "answer": Answer,
    "answer-request": AnswerRequest,
    "message": Message,
    "stop": Stop,
    "retry": Retry,
    "drop": Drop,
    "pause": Pause,
    "resume": Resume,
    "budgets": Budgets,
}


@routes.post("/local/actions/{name}")
async def post_action(request: web.Request) -> web.Response:
    """Carry out an action. 504 means that the outcome is unknown; after any other error, no step was taken."""
    name = request.match_info["name"]
    if name not in ACTIONS:
        raise PageError(HTTPStatus.NOT_FOUND, f"There is no such action. There are: {', '.join(ACTIONS)}.")
    try:
        action = msgspec.json.decode(await request.read(), type=ACTIONS[name])
    except UNREADABLE as error:
        raise PageError(HTTPStatus.BAD_REQUEST, f"The request is not valid: {error}.") from None
    _refuse_secrets(action)
    try:
        outcome = await action.take(request.app[PAGE].board)
    except Invalid as error:
        raise PageError(HTTPStatus.BAD_REQUEST, as_sentence(f"the request is not valid: {error}")) from None
    if isinstance(outcome, Refused | Unknown):
        raise _error_for(outcome)
    return json_response(action.done())


def _required(text: str, what: str) -> str:
    if not text.strip():
        raise PageError(HTTPStatus.BAD_REQUEST, f"The {what} is empty.")
    return text.strip()


def _given(**members: object) -> dict[str, object]:
    """The members that are not None. An older statechart refuses those that it does not know."""
    return {name: value for name, value in members.items() if value is not None}


def _budget(text: str | None) -> Budget | None:
    try:
        return None if text is None else parse_budget(text.strip() or "none")
    except ValueError as error:
        raise PageError(HTTPStatus.BAD_REQUEST, as_sentence(str(error))) from None


def _refuse_secrets(action: Action) -> None:
    """A step with a secret would quarantine the project. Comments are redacted instead, since they quote code."""
    for name in ("title", "text", "reason", "answer", "labels"):
        if (text := getattr(action, name, None)) and has_secret(text if isinstance(text, str) else "\n".join(text)):
            raise PageError(
                HTTPStatus.BAD_REQUEST,
                f"The {name} seems to contain a secret, and the log would keep it for good. Leave it out, and say "
                "where the agent finds it.",
            )


def _error_for(outcome: Refused | Unknown) -> PageError:
    if isinstance(outcome, Unknown):
        return PageError(
            HTTPStatus.GATEWAY_TIMEOUT,
            "The cluster has not answered in time, so this may or may not have been done. It is safe to try again.",
            "OUTCOME_UNKNOWN",
        )
    if outcome.code == Code.IDEM_KEY_REUSED:
        sentence = "An earlier version of this request was carried out. See what it did before you send another."
        return PageError(HTTPStatus.CONFLICT, sentence, outcome.code)
    if outcome.code == Code.NO_LEADER:
        sentence = "The cluster does not answer, so nothing was done. Try again in a moment."
        return PageError(HTTPStatus.SERVICE_UNAVAILABLE, sentence, outcome.code)
    why = why_not(outcome).removeprefix(f"{outcome.code}: ")
    return PageError(HTTPStatus.CONFLICT, as_sentence(why), outcome.code)
