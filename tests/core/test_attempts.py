"""What tests/scenarios/attempts.txt cannot tell: work from before statechart 5, bounds, and random histories."""

from random import Random

import pytest

from chaos.workload.solo import the_chart
from swoosh import limits
from swoosh.outcome import Accepted, Code
from swoosh.regions.board.attempts import REASON_CHARS_KEPT
from swoosh.regions.board.dependencies import is_or_depends_on_task
from swoosh.regions.board.returns import FREE_LOST_LEASES_MAX
from tests.helpers.core.charts import released_chart
from tests.helpers.core.solo_board import SoloBoard

WORK = "1" * 40


SUBMIT = ("alice", "TASK_DONE", {"commit": WORK})
APPROVE = ("carol", "TASK_JUDGED", {"commit": WORK, "verdict": "approve"})
REJECT = ("carol", "TASK_JUDGED", {"commit": WORK, "verdict": "reject", "reason": "no test"})
RETRY = ("op", "TASK_REOPENED", {"reason": "again"})


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ([], [("alice", "TASK_RETURNED", {"reason": "Ctrl-C"})]),
        ([], [("op", "TASK_DROPPED", {"reason": "not needed"}), RETRY]),
        ([], [SUBMIT, REJECT]),
        ([SUBMIT], [REJECT]),
        ([SUBMIT], [RETRY]),
        ([SUBMIT, APPROVE], [("pam", "TASK_REOPENED", {"reason": "conflict", "commit": WORK, "conflict": True})]),
        ([SUBMIT, APPROVE], [("pam", "TASK_REOPENED", {"reason": "check", "commit": WORK, "failed": True})]),
    ],
)
def test_who_had_a_task_at_the_upgrade_stays_its_author(before, after):
    story = SoloBoard(released_chart(4))
    story.claims("alice")
    for signer, transition, inputs in before:
        story.does(signer, transition, **inputs)
    story.upgrade()
    for signer, transition, inputs in after:
        story.does(signer, transition, **inputs)
    story.claims("bob")
    story.does("bob", "TASK_DONE", commit=WORK)
    assert story.tries("alice", "TASK_JUDGED", commit=WORK, verdict="approve").failing_guard == "judged_by_no_author"
    story.does("carol", "TASK_JUDGED", commit=WORK, verdict="approve")


GIVE_BACK = ("alice", "TASK_RETURNED", {"reason": "not for me"})
LATE_REPORT = {"role": "work", "agent": "alice", "outcome": "interrupted", "started_ms": 0, "attempt": {"number": 1}}


@pytest.mark.parametrize(
    ("steps", "may_review"),
    [
        ([GIVE_BACK], True),
        ([("alice", "TASK_RENEWED", {"lease_ms": 60_000}), GIVE_BACK], True),
        ([("alice", "TASK_RENEWED", {"lease_ms": 60_000, "usage": {"input_tokens": 9}}), GIVE_BACK], False),
        ([("alice", "TASK_RETURNED", {"reason": "Ctrl-C", "attempt": {"number": 1}})], False),
        ([("alice", "TASK_RETURNED", {"reason": "too hard", "failed": True})], False),
        ([("op", "TASK_RETURNED", {"reason": "too slow"})], False),
        ([GIVE_BACK, ("alice", "TASK_ATTEMPT_RECORDED", LATE_REPORT)], False),
        ([SUBMIT, REJECT, ("alice", "TASK_CLAIMED", {"agent": "alice", "lease_ms": 60_000}), GIVE_BACK], False),
    ],
)
def test_a_program_that_gives_a_task_back_untouched_may_review_it(steps, may_review):
    """The SDK of 77dc4105 has no other way to say that it has changed nothing."""
    story = SoloBoard(the_chart())
    story.claims("alice")
    for signer, transition, inputs in steps:
        story.does(signer, transition, **inputs)
    story.claims("bob")
    story.does("bob", "TASK_DONE", commit=WORK)
    assert isinstance(story.tries("alice", "TASK_JUDGED", commit=WORK, verdict="approve"), Accepted) == may_review


def test_a_claim_from_before_the_upgrade_ends_as_a_recorded_attempt():
    story = SoloBoard(released_chart(4))
    story.claims("alice")
    claimed_ms = story.tasks["parser"].since_ms
    assert story.tries("alice", "TASK_RETURNED", reason="Which?", outcome="question").code is Code.INPUTS_INVALID
    story.upgrade()
    story.solo.tick(60_000)
    story.does("n1", "TASK_RETURNED", reason="not heard in time", failed=True)  # as a node of an older release words it
    task = story.tasks["parser"]
    assert task.failures == 0
    assert [(each.number, each.cause, each.started_ms) for each in task.attempts] == [(1, "lease", claimed_ms)]


def test_a_task_keeps_only_its_latest_attempts_and_answers():
    story = SoloBoard(the_chart())
    rounds = max(limits.ATTEMPTS_KEPT, limits.ANSWERS_KEPT) + 2
    question = "?" * limits.TEXT_CHARS_MAX
    for number in range(1, rounds + 1):
        story.claims("alice")
        story.does("alice", "TASK_RETURNED", reason=question, outcome="question")
        story.does("op", "TASK_ANSWERED", answer=str(number))
    task = story.tasks["parser"]
    assert (len(task.attempts), task.attempts[-1].number) == (limits.ATTEMPTS_KEPT, rounds)
    assert (len(task.answers), task.answers[-1].answer) == (limits.ANSWERS_KEPT, str(rounds))
    assert (len(task.attempts[-1].reason), task.answers[-1].question) == (REASON_CHARS_KEPT, question)


def test_reviews_do_not_hide_lost_leases():
    """Otherwise a task that crashes its agents could be tried for ever."""
    story = SoloBoard(the_chart())
    review = {"role": "review", "agent": "bo", "outcome": "failed", "started_ms": 0, "attempt": {"number": 1}}
    for _ in range(FREE_LOST_LEASES_MAX + 1):
        story.claims("alice")
        story.solo.tick(60_000)
        story.does("n1", "TASK_RETURNED", reason="not heard in time")
        story.does("bob", "TASK_ATTEMPT_RECORDED", **review)
    assert story.tasks["parser"].failures == 1


NAMES = ("a", "b", "c")
AGENTS = ("alice", "bob", "carol", "dave")


def random_step(rng, name, task):
    """A step that may fit the task's state, as (signer, transition, inputs); the signer None is its owner."""
    anybody = rng.choice(AGENTS)
    report = {"number": task.claims, "wrote": rng.random() < 0.5}
    ending = rng.choice(("failed", "blocked", "blocked", "question", "unavailable", "interrupted"))
    ends = {"reason": "why", "outcome": ending, "needs": rng.sample(NAMES, 2), "attempt": report}
    verdict = {"commit": WORK, "verdict": rng.choice(("approve", "approve", "reject")), "reason": "why"}
    retry = ("op", "TASK_REOPENED", {"reason": "again"})
    choices = {
        "OPEN": [(anybody, "TASK_CLAIMED", {"agent": anybody, "lease_ms": 1_000})] * 4
        + [("op", "TASK_DROPPED", {"reason": "why"})],
        "CLAIMED": [
            (None, "TASK_RETURNED", ends),
            (None, "TASK_DONE", {"commit": WORK, "holds": ["why"] * (rng.random() < 0.3)}),
            ("n1", "TASK_RETURNED", {"reason": "not heard in time"}),
            (anybody, "TASK_CLAIMED", {"agent": anybody, "lease_ms": 1_000}),
        ],
        "DONE": [(anybody, "TASK_JUDGED", verdict)] * 3 + [("op", "TASK_JUDGED", verdict)],
        "ACCEPTED": [
            ("pam", "TASK_MERGED", {"commit": WORK, "merged": WORK}),
            ("pam", "TASK_REOPENED", {"commit": WORK, "reason": "why", rng.choice(("conflict", "failed")): True}),
        ],
        "STUCK": [("op", "TASK_ANSWERED", {"answer": "so"}), retry],
    }
    signer, transition, inputs = rng.choice(choices.get(task.state, [retry]))
    return signer, transition, {"task": name, **inputs}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_the_guarantees_hold_in_a_random_history(seed):
    """One owner; no verdict from an author; a held submission needs a person; only a failure costs a try; no circle."""
    rng = Random(seed)
    story = SoloBoard(the_chart(), NAMES)
    wrote = {name: set() for name in NAMES}
    lost_in_a_row = dict.fromkeys(NAMES, 0)
    for _ in range(250):
        name = rng.choice(NAMES)
        before = story.tasks[name]
        signer, transition, inputs = random_step(rng, name, before)
        owner = story.solo.names.get(before.owner)
        story.solo.tick(1_000)
        outcome = story.tries(signer or owner, transition, **inputs)
        if not isinstance(outcome, Accepted):
            assert outcome.code is Code.GUARD_REJECTED, outcome
            continue
        after = story.tasks[name]
        if transition == "TASK_CLAIMED":
            assert before.state == "OPEN"
        if before.state == "CLAIMED":
            lost_in_a_row[name] = lost_in_a_row[name] + 1 if signer == "n1" else 0
            if inputs.get("attempt", {}).get("wrote", True):
                wrote[name].add(owner)
        if transition == "TASK_JUDGED":
            assert signer not in wrote[name]
            assert signer == "op" or not (before.holds and after.state == "ACCEPTED")
        is_rejected_by_agent = inputs.get("verdict") == "reject" and signer != "op"
        is_fault = "failed" in (*inputs, inputs.get("outcome")) or is_rejected_by_agent
        if signer != "op" or transition != "TASK_REOPENED":
            keeps_crashing = signer == "n1" and lost_in_a_row[name] > FREE_LOST_LEASES_MAX
            assert after.failures - before.failures == (is_fault or keeps_crashing), (transition, inputs)
        assert not any(is_or_depends_on_task(story.tasks, other, name) for other in after.after)
    assert story.solo.source.project("default") == story.solo.machine.project("default"), "it is not stored as it is"
    assert all(wrote.values()), "the history is too tame"
