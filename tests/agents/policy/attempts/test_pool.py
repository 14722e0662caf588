"""What an agent of a pool does next."""

from math import inf

import pytest

from cluster.agents.policy.attempts import pool
from cluster.agents.policy.attempts.availability import Availability
from cluster.agents.policy.attempts.pool import Finish, Idle, Queue, Quit, Situation, Take, Wait
from cluster.agents.policy.attempts.supervision import Hold
from cluster.agents.policy.runs import Unavailability
from cluster.agents.policy.scheduling.routing import Workers, worker_pool
from swoosh import budgets
from swoosh.client.tasks import Seen, Snapshot
from swoosh.state import (
    AgentPause,
    AttemptCause,
    BoardTask,
    Budget,
    MergeQueue,
    ProjectUsage,
    TaskRules,
    Usage,
    UsageTotal,
)

USUAL, PAUSED, SPENT = TaskRules(), TaskRules(paused=AgentPause(0)), TaskRules(day_budget=Budget(100))
LOGIN, LIMIT = AttemptCause.LOGIN, AttemptCause.LIMIT
RUN_SPENT = Hold(AttemptCause.BUDGET, "spent")


def decide(state="OPEN", rules=USUAL, errors=(), delay="", **how):
    availability = Availability()
    for cause in errors:
        availability.could_not_run("a", Unavailability(cause, "why"), 0, 0)
    board = Seen(rules, {"a": BoardTask("Do it", state=state, commit="c" * 40, delay=delay)})
    snapshot = Snapshot(board, MergeQueue(), usage=budgets.with_use(ProjectUsage(), UsageTotal(Usage(100)), 0))
    how = {"now_ms": 0, "wanted": (), "shortage": None, "once": False, "until_done": False} | how
    workers = Workers.of({}, 0, worker_pool(()))
    return pool.decide(
        Situation(
            snapshot=snapshot, workers=workers, availability=availability, agents=1, candidates=board.ready, **how
        )
    )


@pytest.mark.parametrize(
    ("situation", "expected"),
    [
        ({}, Take(["a"])),
        ({"no_room": "full", "once": True}, Queue("full")),
        ({"run_hold": RUN_SPENT, "now_ms": budgets.DAY_MS}, Wait(AttemptCause.BUDGET, "spent", inf)),
        ({"run_hold": RUN_SPENT, "until_done": True}, Finish(hold=RUN_SPENT)),
        ({"errors": [LIMIT], "now_ms": 10_000}, Take(["a"])),
        ({"state": "STUCK", "errors": [LIMIT], "once": True}, Idle()),
        ({"state": "CLAIMED", "until_done": True}, Idle()),
        ({"state": "STUCK", "until_done": True}, Finish()),
        ({"state": "STUCK", "until_done": True, "rules": SPENT}, Finish()),
        ({"state": "STUCK", "until_done": True, "wanted": ["a"]}, Idle()),
        ({"state": "ACCEPTED", "delay": "no remote", "until_done": True}, Finish(pool.DELAYED_MERGE_SECONDS)),
        ({"errors": [LIMIT], "once": True}, Quit(LIMIT, "why")),
        ({"errors": [LOGIN] * 3, "until_done": True}, Quit(LOGIN, "why")),
    ],
)
def test_decisions(situation, expected):
    assert decide(**situation) == expected


@pytest.mark.parametrize(
    ("situation", "cause", "seconds"),
    [
        ({"rules": PAUSED, "shortage": "full", "until_done": True}, "pause", inf),
        ({"rules": SPENT, "state": "ACCEPTED", "until_done": True}, "budget", 86_400),
        ({"shortage": "full", "errors": [LIMIT]}, "machine", pool.SHORTAGE_SECONDS),
        ({"errors": [LOGIN] * 3}, "login", 40),
        ({"errors": [LIMIT] * 20, "until_done": True}, "limit", 1_800),
    ],
)
def test_why_and_how_long_an_agent_waits(situation, cause, seconds):
    wait = decide(**situation)
    assert isinstance(wait, Wait) and (wait.cause, wait.seconds) == (cause, seconds)


def test_an_agent_that_finishes_because_of_the_budget_says_so():
    assert decide(rules=SPENT, until_done=True).hold.cause == "budget"


def test_a_wait_is_news_by_its_cause_and_not_by_its_words():
    assert decide(shortage="3 MB are free").continues(decide(shortage="4 MB are free"))
    assert not decide(errors=[LIMIT] * 2).continues(decide(errors=[LIMIT]))
