"""`Board` against the real state machine: what it sends is accepted, and what it reads has the types of the state."""

import pytest

from swoosh.client import Accepted, Board, Client, Ending, Key, Report
from swoosh.hashing import digest
from swoosh.state import AnsweredQuestion, AttemptCause, AttemptOutcome, AttemptRole, TaskRules, Usage, Wait
from tests.helpers.node.terminal import listening
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode

WORK = "1" * 40
REPORT = Report(1, "2" * 40, 3, usage=Usage(1_200, 0), transcript=digest("test", "transcript"))


@pytest.fixture
async def board():
    """A board on which the task `parser` is claimed."""
    node = UnreplicatedNode()
    node.begins("default")
    async with listening(node) as url, Client([url], key=Key(KEYS["operator"].private)) as client:
        made = Board(client, "default")
        await must(made.add([{"id": "parser", "title": "Write it"}, {"id": "lexer", "title": "Split it"}]))
        await must(made.claim("parser", agent="ada", seconds=60))
        yield made


async def must(step):
    outcome = await step
    assert isinstance(outcome, Accepted), outcome


async def parser(board):
    return (await board.read()).tasks["parser"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ending", "state", "failures"),
    [
        (Ending(AttemptOutcome.FAILED, "exit code 1"), "OPEN", 1),
        (Ending(AttemptOutcome.BLOCKED, "no tokens", needs=("lexer",), until_merges=4), "OPEN", 0),
        (Ending(AttemptOutcome.QUESTION, "Which format?"), "STUCK", 0),
        (Ending(AttemptOutcome.UNAVAILABLE, "try later", AttemptCause.LIMIT, until_ms=7), "OPEN", 0),
        (Ending(AttemptOutcome.INTERRUPTED, "Ctrl-C", AttemptCause.STOPPED), "OPEN", 0),
    ],
    ids=lambda value: getattr(value, "outcome", None),
)
async def test_an_attempt_is_read_as_it_was_reported(board, ending, state, failures):
    await must(board.end_attempt("parser", ending, REPORT))
    task = await parser(board)
    (attempt,) = task.attempts
    assert (task.state, task.failures, task.after) == (state, failures, ending.needs)
    assert (attempt.outcome, attempt.reason, attempt.cause) == ending[:3]
    assert Report(attempt.number, attempt.base, attempt.merges, True, attempt.usage, attempt.transcript) == REPORT
    if ending.outcome not in (AttemptOutcome.FAILED, AttemptOutcome.INTERRUPTED):
        assert task.wait == Wait(ending.outcome, ending.reason, ending.until_merges, ending.until_ms)


async def test_a_question_is_answered(board):
    await must(board.end_attempt("parser", Ending("question", "Which format?"), Report(1, wrote=False)))
    await must(board.answer("parser", "TOML."))
    task = await parser(board)
    assert task.answers == (AnsweredQuestion("Which format?", "TOML."),) and not task.authors


async def test_a_submission_is_held_reviewed_and_has_a_conflict(board):
    await must(board.done("parser", commit=WORK, holds=["a secret"], remarks=["no test"], report=REPORT))
    no_verdict = Ending(AttemptOutcome.FAILED, "no verdict")
    await must(board.record_attempt("parser", no_verdict, Report(1), role=AttemptRole.REVIEW, agent="bo", started_ms=1))
    task = await parser(board)
    assert (task.holds, task.remarks) == (("a secret",), ("no test",))
    await must(board.judge("parser", WORK, "approve"))
    await must(board.reopen("parser", "in parser.py", commit=WORK, conflict=True))
    ends = [(each.role, each.outcome) for each in (await parser(board)).attempts]
    assert ends == [("work", "conflict"), ("review", "failed")]


async def test_each_step_keeps_the_rules_that_it_does_not_name(board):
    await must(board.change_rules(setup="npm ci", protected=[".ci/**"]))
    await must(board.configure(TaskRules(check="make test")))
    await must(board.change_rules(protected=[]))
    assert (await board.read()).rules == TaskRules(check="make test", setup="npm ci")
