"""What a run means for its task, and when a command that cannot work pauses its agents."""

import pytest

from cluster.agents.policy.attempts import outcomes
from cluster.agents.policy.attempts.availability import ERRORS_UNTIL_BLAMED, RESET_MARGIN_MS, Availability
from cluster.agents.policy.attempts.outcomes import Circumstances, Finished
from cluster.agents.policy.attempts.replies import Approval, Rejection
from cluster.agents.policy.runs import Exit, Run, Stop, Unavailability
from swoosh.client.tasks import Ending, Seen
from swoosh.state import AgentRequest, AttemptCause, BoardTask, TaskRules

LIMIT = Unavailability(AttemptCause.LIMIT, "usage limit reached")
LOGIN = Unavailability(AttemptCause.LOGIN, "log in")
UNKNOWN = Unavailability(AttemptCause.UNKNOWN, "boom")
SLEPT = Ending("interrupted", "the machine slept during the attempt", "sleep")


def run(reply="", code=0, seconds=60.0, stop=Stop.EXITED, **more):
    return Run(Exit(stop, code, seconds), reply, **more)


def of_work(run, changed=True, slept=False):
    board = Seen(TaskRules(), {"a": BoardTask("Do it", state="CLAIMED")})
    return outcomes.of_work(run, Circumstances("a", board, 0, changed, slept))


@pytest.mark.parametrize(
    ("ran", "how", "expected"),
    [
        (run("Done."), {}, Finished()),
        (run("Done."), {"slept": True}, Finished()),
        (run("COMPLETE"), {"changed": False}, Finished()),
        (run("Fine."), {"changed": False}, Ending("failed", "nothing was changed; the last output was: Fine.")),
        (run("boom", 1), {"changed": False}, Ending("failed", "boom")),
        (run("boom", 1, seconds=1), {}, Ending("failed", "boom")),
        (run("boom", 1, seconds=1), {"changed": False}, UNKNOWN),
        (run("boom", 1), {"slept": True}, SLEPT),
        (run("Done.", error="too many turns"), {}, Ending("failed", "too many turns")),
        (
            run(stop=Stop.TIMEOUT, seconds=3600),
            {},
            Ending("failed", "it was stopped after 60 minutes; it printed nothing"),
        ),
        (run(stop=Stop.SILENCE, unavailable=LIMIT, structured=True), {}, LIMIT),
        (run("half done", 1, seconds=3000, unavailable=LIMIT), {}, LIMIT),
        (run("half done", 0, unavailable=LIMIT), {}, LIMIT),
        (run("It now prints the limit.\nCOMPLETE", unavailable=LIMIT), {}, Finished()),
        (run("QUESTION: Which?", 1, seconds=1), {"changed": False}, Ending("question", "Which?")),
        (run(stop=Stop.TIMEOUT, unanswered=AgentRequest(1, "question", "None")), {}, Ending("question", "None")),
        (run("GIVING UP: no idea"), {}, Ending("failed", "no idea")),
    ],
)
def test_the_outcome_of_work(ran, how, expected):
    assert of_work(ran, **how) == expected


@pytest.mark.parametrize(
    ("ran", "conversational", "expected"),
    [
        (run("4 passed"), False, Approval()),
        (run("2 failed", 1), False, Rejection("2 failed")),
        (run("test_login: Invalid API key", 1, unavailable=LOGIN), False, Rejection("test_login: Invalid API key")),
        (run("APPROVE"), True, Approval()),
        (run("REJECT", 1), True, Rejection("the reviewer gave no reason")),
        (run("APPROVE", 1), True, Ending("failed", "APPROVE")),
        (run("APPROVE", error="cut off"), True, Ending("failed", "cut off")),
        (run("APPROVE\nQUESTION: Is that wanted?"), True, Ending("question", "Is that wanted?")),
        (run("APPROVE", unavailable=LIMIT, structured=True), True, LIMIT),
        (run("Please log in", 1, unavailable=LOGIN), True, LOGIN),
        (run("boom", 1, seconds=1), True, UNKNOWN),
        (run("", 9, stop=Stop.SIGNAL), False, Ending("failed", "it was ended by signal 9; it printed nothing")),
        (run("Hm."), True, Ending("failed", "it gave no clear verdict, APPROVE or REJECT; the last output was: Hm.")),
    ],
)
def test_the_outcome_of_a_review(ran, conversational, expected):
    assert outcomes.of_review(ran, conversational=conversational, slept=False) == expected


def test_a_test_suite_that_fails_after_the_machine_slept_rejects_nothing():
    assert outcomes.of_review(run("timeout", 1), conversational=False, slept=True) == SLEPT


def pauses(why, times):
    """The seconds of each pause, if every run fails as soon as the pause before it is over."""
    availability, now, seconds = Availability(), 0, []
    for _ in range(times):
        availability.could_not_run("a", why, now, now + 1)
        seconds.append((availability.cooldown.until_ms - now) // 1000)
        now = availability.cooldown.until_ms
    return seconds, availability.cooldown


def test_pauses_double_up_to_half_an_hour():
    assert pauses(LIMIT, 10)[0] == [10, 20, 40, 80, 160, 320, 640, 1280, 1800, 1800]
    assert pauses(UNKNOWN, 3)[0] == [0, 10, 20]


def test_only_a_person_can_help_with_a_login_but_a_limit_ends_by_itself():
    assert [pauses(LOGIN, times)[1].is_hopeless for times in (2, 3)] == [False, True]
    assert not pauses(LIMIT, 100)[1].is_hopeless


@pytest.mark.parametrize(("reset", "until"), [(7_200_000, 7_200_000 + RESET_MARGIN_MS), (0, 11_000), (10**12, 11_000)])
def test_agents_wait_for_a_reset_that_can_be_true(reset, until):
    availability = Availability()
    availability.could_not_run("a", Unavailability(AttemptCause.LIMIT, "limit", reset), 0, 1_000)
    assert availability.cooldown.until_ms == until


def test_a_limit_that_is_always_said_to_end_in_a_second_is_tried_less_and_less_often():
    availability, now, seconds = Availability(), 0, []
    for _ in range(8):
        availability.could_not_run("a", Unavailability(AttemptCause.LIMIT, "limit", now + 1_000), now, now)
        seconds.append((availability.cooldown.until_ms - now) // 1000)
        now = availability.cooldown.until_ms
    assert seconds == [3, 3, 3, 3, 3, 10, 20, 40]


def test_runs_that_began_before_a_pause_neither_double_it_nor_end_it():
    availability = Availability()
    for task in "abcdefgh":
        availability.could_not_run(task, LIMIT, 0, 1_000)
    availability.ran("i", 500, succeeded=True)
    assert (availability.cooldown.number, availability.cooldown.until_ms) == (1, 11_000)
    availability.ran("a", 11_000)
    assert availability.cooldown is None


def test_an_unexplained_error_is_the_fault_of_a_task_once_the_command_works_with_others():
    availability = Availability()
    for _ in range(2 * ERRORS_UNTIL_BLAMED):
        assert not availability.blames("bad", UNKNOWN)
        availability.could_not_run("bad", UNKNOWN, 0, 0)
    assert list(availability.in_order(["bad", "good"])) == ["good", "bad"]
    availability.ran("good", 0, succeeded=True)
    assert availability.blames("bad", UNKNOWN)
    assert not availability.blames("bad", LIMIT) and not availability.blames("new", UNKNOWN)


def test_a_run_that_began_before_the_first_error_does_not_blame_the_task():
    availability = Availability()
    availability.could_not_run("a", UNKNOWN, 1_000, 2_000)
    availability.ran("good", 0, succeeded=True)
    assert not availability.blames("a", UNKNOWN)


def test_a_run_that_gets_going_with_a_task_clears_its_errors_also_if_it_fails():
    availability = Availability()
    availability.could_not_run("a", UNKNOWN, 0, 0)
    availability.ran("good", 1, succeeded=True)
    availability.ran("a", 2, failed=True, blamed=True)
    assert availability.blames("a", UNKNOWN)
    availability.ran("a", 3, failed=True)
    assert not availability.blames("a", UNKNOWN)


def test_errors_end_also_if_the_command_has_only_worked_with_a_task_that_now_has_errors_too():
    availability = Availability()
    availability.ran("a", 0)
    for task in "ab" * ERRORS_UNTIL_BLAMED:
        availability.could_not_run(task, UNKNOWN, 1, 1)
    assert availability.blames("a", UNKNOWN) and availability.blames("b", UNKNOWN)


def test_a_command_that_has_stopped_working_is_not_taken_for_two_bad_tasks_at_once():
    availability = Availability()
    availability.ran("good", 0, succeeded=True)
    for _ in range(ERRORS_UNTIL_BLAMED):
        for task in "ab":
            assert not availability.blames(task, UNKNOWN)
            availability.could_not_run(task, UNKNOWN, 0, 0)
    assert availability.blames("a", UNKNOWN)


def test_agents_stop_only_if_their_command_has_failed_with_several_tasks_and_succeeded_with_none():
    availability = Availability()
    for task in "aaab":
        availability.ran(task, 0, failed=True)
    assert not availability.only_fails(1)
    availability.ran("c", 0, failed=True)
    assert availability.only_fails(1) and not availability.only_fails(2)
    availability.ran("d", 0, succeeded=True)
    assert not availability.only_fails(1)


def test_a_task_that_always_seems_to_meet_an_outage_lets_others_go_first():
    availability, outage = Availability(), Unavailability(AttemptCause.OUTAGE, "HTTP 500")
    availability.could_not_run("bad", outage, 0, 0)
    assert list(availability.in_order(["bad", "good"])) == ["bad", "good"]
    availability.could_not_run("bad", outage, 10_000, 10_000)
    assert list(availability.in_order(["bad", "good"])) == ["good", "bad"]


def test_an_agent_with_events_is_not_said_to_have_printed_nothing():
    stopped = run("", 15, 3_600, Stop.TIMEOUT, structured=True)
    assert of_work(stopped).reason == "it was stopped after 60 minutes; it left no final message"


def test_a_command_that_has_begun_to_fail_with_every_task_runs_less_and_less_often():
    availability, now, seconds = Availability(), 0, []
    availability.ran("first", now, succeeded=True)
    for task in "aabcdef":
        availability.ran(task, now, failed=True)
        availability.slow_down(1, now)
        until = availability.cooldown.until_ms if availability.cooldown else now
        seconds.append((until - now) // 1000)
        now = until
    assert seconds == [0, 0, 0, 20, 40, 80, 160] and not availability.cooldown.is_hopeless
    availability.ran("g", now, succeeded=True)
    availability.ran("h", now, failed=True)
    availability.slow_down(1, now)
    assert availability.cooldown is None
