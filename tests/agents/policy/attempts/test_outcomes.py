"""What a run means for its task, and when a command that cannot work pauses its agents."""

from dataclasses import replace
from functools import partial

import pytest

from cluster.agents.policy.attempts import outcomes
from cluster.agents.policy.attempts.availability import (
    ERRORS_BEFORE_BLAMING_TASK,
    LIMIT_RESET_MARGIN_MS,
    AgentCommandAvailability,
    AgentRunCircumstances,
)
from cluster.agents.policy.attempts.outcomes import AttemptCircumstances, ReadyForSubmissionGate
from cluster.agents.policy.attempts.pool import PoolPresenceStatus, decide_pool_presence
from cluster.agents.policy.attempts.replies import ReviewerApproval, ReviewerRejection
from cluster.agents.policy.runs import AgentUnavailability, CommandEndCause, CommandExit, FinishedAgentRun
from swoosh.client.tasks import BoardSnapshot, Ending
from swoosh.state import AgentInputRequest, AttemptCause, BoardTask, TaskRules

LIMIT = AgentUnavailability(AttemptCause.LIMIT, "usage limit reached")
LOGIN = AgentUnavailability(AttemptCause.LOGIN, "log in")
UNKNOWN = AgentUnavailability(AttemptCause.UNKNOWN, "boom")
SLEPT = Ending("interrupted", "the machine slept during the attempt", "sleep")


def run(reply="", code=0, seconds=60.0, stop=CommandEndCause.EXITED, **more):
    return FinishedAgentRun(CommandExit(stop, code, seconds), reply, **more)


def of_work(run, changed=True, slept=False):
    board = BoardSnapshot(TaskRules(), {"a": BoardTask("Do it", state="CLAIMED")})
    return outcomes.decide_worker_run_outcome(run, AttemptCircumstances("a", board, 0, changed, slept))


@pytest.mark.parametrize(
    ("ran", "how", "expected"),
    [
        (run("Done."), {}, ReadyForSubmissionGate()),
        (run("Done."), {"slept": True}, ReadyForSubmissionGate()),
        (run("COMPLETE"), {"changed": False}, ReadyForSubmissionGate()),
        (run("Fine."), {"changed": False}, Ending("failed", "nothing was changed; the last output was: Fine.")),
        (run("boom", 1), {"changed": False}, Ending("failed", "boom")),
        (run("boom", 1, seconds=1), {}, Ending("failed", "boom")),
        (run("boom", 1, seconds=1), {"changed": False}, UNKNOWN),
        (run("boom", 1), {"slept": True}, SLEPT),
        (run("Done.", error="too many turns"), {}, Ending("failed", "too many turns")),
        (
            run(stop=CommandEndCause.TIMEOUT, seconds=3600),
            {},
            Ending("failed", "it was stopped after 60 minutes; it printed nothing"),
        ),
        (run(stop=CommandEndCause.SILENCE, unavailable=LIMIT, structured=True), {}, LIMIT),
        (run("half done", 1, seconds=3000, unavailable=LIMIT), {}, LIMIT),
        (run("half done", 0, unavailable=LIMIT), {}, LIMIT),
        (run("It now prints the limit.\nCOMPLETE", unavailable=LIMIT), {}, ReadyForSubmissionGate()),
        (run("QUESTION: Which?", 1, seconds=1), {"changed": False}, Ending("question", "Which?")),
        (
            run(stop=CommandEndCause.TIMEOUT, unanswered=AgentInputRequest(1, "question", "None")),
            {},
            Ending("question", "None"),
        ),
        (run("GIVING UP: no idea"), {}, Ending("failed", "no idea")),
    ],
)
def test_the_outcome_of_work(ran, how, expected):
    assert of_work(ran, **how) == expected


@pytest.mark.parametrize(
    ("ran", "conversational", "expected"),
    [
        (run("4 passed\nAPPROVE"), False, ReviewerApproval("4 passed")),
        (run("APPROVE", 1), False, Ending("failed", "APPROVE")),
        (run("2 failed", 1), False, ReviewerRejection("2 failed")),
        (
            run("test_login: Invalid API key", 1, unavailable=LOGIN),
            False,
            ReviewerRejection("test_login: Invalid API key"),
        ),
        (run("APPROVE"), True, ReviewerApproval()),
        (run("REJECT", 1), True, ReviewerRejection("the reviewer gave no reason")),
        (run("APPROVE", 1), True, Ending("failed", "APPROVE")),
        (run("APPROVE", error="cut off"), True, Ending("failed", "cut off")),
        (run("APPROVE\nQUESTION: Is that wanted?"), True, Ending("question", "Is that wanted?")),
        (run("APPROVE", unavailable=LIMIT, structured=True), True, LIMIT),
        (run("Please log in", 1, unavailable=LOGIN), True, LOGIN),
        (run("boom", 1, seconds=1), True, UNKNOWN),
        (
            run("", 9, stop=CommandEndCause.SIGNAL),
            False,
            Ending("failed", "it was ended by signal 9; it printed nothing"),
        ),
        (run("Hm."), True, Ending("failed", "it gave no clear verdict, APPROVE or REJECT; the last output was: Hm.")),
    ],
)
def test_the_outcome_of_a_review(ran, conversational, expected):
    assert outcomes.decide_reviewer_run_outcome(replace(ran, conversational=conversational), slept=False) == expected


@pytest.mark.parametrize("output", ["", "4 passed", "This change is broken. Do not merge it."])
def test_exit_code_0_does_not_approve(output):
    ending = outcomes.decide_reviewer_run_outcome(run(output), slept=False)
    assert ending.outcome == "failed" and "to approve, print the line APPROVE" in ending.reason


def test_a_test_suite_that_fails_after_the_machine_slept_rejects_nothing():
    assert outcomes.decide_reviewer_run_outcome(run("timeout", 1), slept=True) == SLEPT


def pauses(why, times):
    """The seconds of each pause, if every run fails as soon as the pause before it is over."""
    availability = AgentCommandAvailability()
    now = 0
    seconds = []
    for _ in range(times):
        availability.record_unavailable_run("a", why, now, now + 1)
        seconds.append((availability.cooldown.until_ms - now) // 1000)
        now = availability.cooldown.until_ms
    return seconds, availability.cooldown


def test_pauses_double_up_to_half_an_hour():
    assert pauses(LIMIT, 10)[0] == [10, 20, 40, 80, 160, 320, 640, 1280, 1800, 1800]
    assert pauses(UNKNOWN, 3)[0] == [0, 10, 20]


def test_only_a_person_can_help_with_a_login_but_a_limit_ends_by_itself():
    assert [pauses(LOGIN, times)[1].is_waiting_futile for times in (2, 3)] == [False, True]
    assert not pauses(LIMIT, 100)[1].is_waiting_futile


def test_a_member_that_waits_for_a_login_is_available_after_each_cooldown():
    cooldown = pauses(LOGIN, 3)[1]
    at = partial(decide_pool_presence, 1, cooldown, None)
    assert at(cooldown.until_ms - 1, is_member=True) is at(cooldown.until_ms) is PoolPresenceStatus.GONE
    assert at(cooldown.until_ms, is_member=True) is PoolPresenceStatus.AVAILABLE


@pytest.mark.parametrize(
    ("reset", "until"), [(7_200_000, 7_200_000 + LIMIT_RESET_MARGIN_MS), (0, 11_000), (10**12, 11_000)]
)
def test_agents_wait_for_a_reset_that_can_be_true(reset, until):
    availability = AgentCommandAvailability()
    availability.record_unavailable_run("a", AgentUnavailability(AttemptCause.LIMIT, "limit", reset), 0, 1_000)
    assert availability.cooldown.until_ms == until


def test_a_limit_that_is_always_said_to_end_in_a_second_is_tried_less_and_less_often():
    availability = AgentCommandAvailability()
    now = 0
    seconds = []
    for _ in range(8):
        availability.record_unavailable_run(
            "a", AgentUnavailability(AttemptCause.LIMIT, "limit", now + 1_000), now, now
        )
        seconds.append((availability.cooldown.until_ms - now) // 1000)
        now = availability.cooldown.until_ms
    assert seconds == [3, 3, 3, 3, 3, 10, 20, 40]


def test_runs_that_began_before_a_pause_neither_double_it_nor_end_it():
    availability = AgentCommandAvailability()
    for task in "abcdefgh":
        availability.record_unavailable_run(task, LIMIT, 0, 1_000)
    availability.record_available_run("i", 500, succeeded=True)
    assert (availability.cooldown.number, availability.cooldown.until_ms) == (1, 11_000)
    availability.record_available_run("a", 11_000)
    assert availability.cooldown is None


def test_an_unexplained_error_is_the_fault_of_a_task_once_the_command_works_with_others():
    availability = AgentCommandAvailability()
    for _ in range(2 * ERRORS_BEFORE_BLAMING_TASK):
        assert not availability.is_error_caused_by_task("bad", UNKNOWN)
        availability.record_unavailable_run("bad", UNKNOWN, 0, 0)
    assert list(availability.order_problem_tasks_last(["bad", "good"])) == ["good", "bad"]
    availability.record_available_run("good", 0, succeeded=True)
    assert availability.is_error_caused_by_task("bad", UNKNOWN)
    assert not availability.is_error_caused_by_task("bad", LIMIT) and not availability.is_error_caused_by_task(
        "new", UNKNOWN
    )


def crash(availability, task, at_ms):
    return availability.record_run_and_decide_ending(task, UNKNOWN, AgentRunCircumstances(at_ms, at_ms, 1, False))


def test_the_only_task_with_which_a_working_command_crashes_fails_without_a_pause():
    availability = AgentCommandAvailability()
    availability.record_available_run("good", 0, succeeded=True)
    assert [crash(availability, "bad", at_ms).outcome for at_ms in range(1, 6)] == ["unavailable"] * 2 + ["failed"] * 3
    assert availability.cooldown is None


def test_crashes_hold_back_other_tasks_only_once_the_command_has_crashed_with_three():
    availability = AgentCommandAvailability()
    held = []
    for at_ms, task in enumerate("aabc"):
        assert crash(availability, task, at_ms).outcome == "unavailable"
        held.append("".join(sorted(availability.cooldown.only_tasks)) or "all")
    assert held == ["a", "a", "ab", "all"]


def test_a_limit_holds_back_all_tasks_also_during_a_cooldown_for_one():
    availability = AgentCommandAvailability()
    for at_ms in range(4):
        crash(availability, "a", at_ms)
    availability.record_unavailable_run("b", AgentUnavailability(AttemptCause.LIMIT, "limit", 5_000), 0, 5)
    assert (availability.cooldown.why.cause, availability.cooldown.only_tasks) == ("limit", frozenset())


def test_the_reason_for_a_failure_names_an_error_that_is_not_at_the_end_of_the_output():
    cleanup = "".join(f"cleanup step {number}\n" for number in range(300))
    reason = of_work(run(f"begin\nKeyError: 'port'\n{cleanup}", 1)).reason
    assert reason == "KeyError: 'port'\n…\ncleanup step 298\ncleanup step 299"


def test_a_run_that_began_before_the_first_error_does_not_blame_the_task():
    availability = AgentCommandAvailability()
    availability.record_unavailable_run("a", UNKNOWN, 1_000, 2_000)
    availability.record_available_run("good", 0, succeeded=True)
    assert not availability.is_error_caused_by_task("a", UNKNOWN)


def test_a_run_that_gets_going_with_a_task_clears_its_errors_also_if_it_fails():
    availability = AgentCommandAvailability()
    availability.record_unavailable_run("a", UNKNOWN, 0, 0)
    availability.record_available_run("good", 1, succeeded=True)
    availability.record_available_run("a", 2, failed=True, blamed=True)
    assert availability.is_error_caused_by_task("a", UNKNOWN)
    availability.record_available_run("a", 3, failed=True)
    assert not availability.is_error_caused_by_task("a", UNKNOWN)


def test_errors_end_also_if_the_command_has_only_worked_with_a_task_that_now_has_errors_too():
    availability = AgentCommandAvailability()
    availability.record_available_run("a", 0)
    for task in "ab" * ERRORS_BEFORE_BLAMING_TASK:
        availability.record_unavailable_run(task, UNKNOWN, 1, 1)
    assert availability.is_error_caused_by_task("a", UNKNOWN) and availability.is_error_caused_by_task("b", UNKNOWN)


def test_a_command_that_has_stopped_working_is_not_taken_for_two_bad_tasks_at_once():
    availability = AgentCommandAvailability()
    availability.record_available_run("good", 0, succeeded=True)
    for _ in range(ERRORS_BEFORE_BLAMING_TASK):
        for task in "ab":
            assert not availability.is_error_caused_by_task(task, UNKNOWN)
            availability.record_unavailable_run(task, UNKNOWN, 0, 0)
    assert availability.is_error_caused_by_task("a", UNKNOWN)


def test_agents_stop_only_if_their_command_has_failed_with_several_tasks_and_succeeded_with_none():
    availability = AgentCommandAvailability()
    for task in "aaab":
        availability.record_available_run(task, 0, failed=True)
    assert not availability.is_command_broken(1)
    availability.record_available_run("c", 0, failed=True)
    assert availability.is_command_broken(1) and not availability.is_command_broken(2)
    availability.record_available_run("d", 0, succeeded=True)
    assert not availability.is_command_broken(1)


def test_a_task_that_always_seems_to_meet_an_outage_lets_others_go_first():
    availability = AgentCommandAvailability()
    outage = AgentUnavailability(AttemptCause.OUTAGE, "HTTP 500")
    availability.record_unavailable_run("bad", outage, 0, 0)
    assert list(availability.order_problem_tasks_last(["bad", "good"])) == ["bad", "good"]
    availability.record_unavailable_run("bad", outage, 10_000, 10_000)
    assert list(availability.order_problem_tasks_last(["bad", "good"])) == ["good", "bad"]


def test_an_agent_with_events_is_not_said_to_have_printed_nothing():
    stopped = run("", 15, 3_600, CommandEndCause.TIMEOUT, structured=True)
    assert of_work(stopped).reason == "it was stopped after 60 minutes; it left no final message"


def test_a_command_that_has_begun_to_fail_with_every_task_runs_less_and_less_often():
    availability = AgentCommandAvailability()
    now = 0
    seconds = []
    availability.record_available_run("first", now, succeeded=True)
    for task in "aabcdef":
        availability.record_available_run(task, now, failed=True)
        availability.start_cooldown_if_failing_repeatedly(1, now)
        until = availability.cooldown.until_ms if availability.cooldown else now
        seconds.append((until - now) // 1000)
        now = until
    assert seconds == [0, 0, 0, 20, 40, 80, 160] and not availability.cooldown.is_waiting_futile
    assert availability.cooldown.why.keeps_failing
    availability.record_available_run("g", now, succeeded=True)
    availability.record_available_run("h", now, failed=True)
    availability.start_cooldown_if_failing_repeatedly(1, now)
    assert availability.cooldown is None


def test_the_reviewer_of_a_council_member_cools_down_instead_of_quitting():
    availability = AgentCommandAvailability()
    run = AgentRunCircumstances(0, 1, agents=1, has_shortage=False, is_council_review=True)
    for task in "abc":
        availability.record_run_and_decide_ending(task, Ending("failed", "no verdict"), run)
    assert availability.cooldown and not availability.is_command_broken(1)
