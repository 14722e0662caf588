"""The policy of the cycle asks only for steps that the guards accept, and lets no task hold up the others."""

import pytest

from cluster.agents.councils.policy.cycle import (
    CLAIM_WAIT_MS,
    SETUP_RETRY_MS,
    RunSetupTrial,
    TakeIngestionStep,
    WaitForBoardChange,
    decide_cycle_step,
)
from cluster.agents.policy.scheduling import members, scheduler
from swoosh import limits, submission, wal
from swoosh.state import DEFAULT_PHASE_DURATION_MS, DeliveredWork
from tests.helpers.core.board_council import SoloCouncil, commit_of, story_with

TO_REVERB = ["CYCLE_REVIEW_OPENED", "CYCLE_WORK_ACCEPTED"]


def finish(story, name, author="bob", reviewer="alice"):
    story.submit(author, name)
    story.judge(reviewer, name)


def test_a_project_without_tasks_is_prepared_and_then_rests():
    story = SoloCouncil()
    assert story.decide(is_content_current=False) == TakeIngestionStep()
    steps = ["ENVIRONMENT_TRIAL_RECORDED", "COUNCIL_TOOLING_SYNCED", "ENVIRONMENT_HEALTHY", "EXECUTION_BEGUN"]
    assert story.advance() == steps
    assert story.decide() == WaitForBoardChange("a task that can begin")
    assert scheduler.is_automatic_work_exhausted(story.board)


def test_independent_tasks_take_one_cycle_and_a_dependent_one_the_next():
    story = story_with("api build", "db build")
    story.add("ui", after=["api"])
    finish(story, "api")
    assert story.advance() == []
    finish(story, "db")
    assert story.advance() == TO_REVERB
    story.merge("db")
    assert story.advance() == []
    assert not scheduler.is_automatic_work_exhausted(story.board)
    story.merge("api")
    assert story.advance() == ["CYCLE_SUBMITTED", "CYCLE_ENDED", "CYCLE_PLAN_LOCKED"]
    assert story.council.plan.tasks == ("ui",)
    assert [each.task for each in story.regions.results.ended[0].delivered] == ["api", "db"]


def test_the_submission_record_names_commits_and_pull_requests():
    story = story_with("api build", "db build")
    finish(story, "api")
    finish(story, "db")
    story.advance()
    story.merge("api")
    story.does("pam", "TASK_DELIVERED", task="db", number=7, url="https://git.example/pulls/7", commit=commit_of("db"))
    due = story.decide()
    story.solo.propose(due.transition, window=due.window_id)
    record = wal.decode_wal_record(story.solo.source.records["atlas"][-1])
    submitted = submission.derive_submission_record(record, "decision", story.solo.machine.project("atlas"))
    submission.check(submission.encode(submitted), record, "decision")
    assert submitted.delivered == (
        submission.DeliveredTaskRecord("api", commit_of("api"), commit_of("merge of api"), ""),
        submission.DeliveredTaskRecord("db", commit_of("db"), "", "https://git.example/pulls/7"),
    )
    assert story.advance() == ["CYCLE_ENDED"], "an open request holds no cycle"


def test_with_tides_a_cycle_takes_one_tide():
    story = story_with("api build", windows="tidal")
    began_ms = story.solo.now_ms
    finish(story, "api")
    while not story.regions.results.ended:
        story.solo.tick(round(story.decide().seconds * 1000))
        story.advance()
        if story.regions.tasks.entries["api"].state == "ACCEPTED":
            story.merge("api")
            story.advance()
    assert story.solo.now_ms - began_ms == 60_000


HOLD_UPS = {
    "is stuck": lambda story: story.does("op", "TASK_STOPPED", task="slow", reason="not now"),
    "asks a person": lambda story: (
        story.claim("carol", "slow"),
        story.does("carol", "TASK_REQUEST_MADE", task="slow", kind="question", text="which one?"),
    ),
    "is held for a person": lambda story: story.submit("carol", "slow", holds=["it changes CI"]),
    "was rejected": lambda story: (story.submit("carol", "slow"), story.judge("alice", "slow", "reject")),
    "has an absent member": lambda story: story.announce("carol", lease_ms=0),
    "has a member at its limit": lambda story: story.announce("carol", available=False),
    "runs at the deadline": lambda story: (story.claim("carol", "slow"), story.solo.tick(DEFAULT_PHASE_DURATION_MS)),
    "still runs": lambda story: story.claim("carol", "slow"),
    "is in review": lambda story: story.submit("carol", "slow"),
    "is not claimed by its idle member": lambda story: story.solo.tick(CLAIM_WAIT_MS),
    "waits for paused agents": lambda story: story.does("op", "AGENTS_PAUSED"),
}


@pytest.mark.slow
@pytest.mark.parametrize("hold_up", HOLD_UPS)
def test_no_task_holds_up_the_rest(hold_up):
    story = story_with("api build", "slow test")
    finish(story, "api")
    assert story.advance() == [], "an idle member claims first"
    HOLD_UPS[hold_up](story)
    assert story.advance()[:2] == TO_REVERB
    assert story.board.tasks["api"].state == "ACCEPTED"


def test_a_chain_of_tasks_passes_a_slow_one():
    story = story_with("api build", "slow test")
    story.add("ui", "build", after=["api"])
    story.claim("carol", "slow")
    finish(story, "api")
    assert story.advance() == TO_REVERB
    story.merge("api")
    assert story.advance() == ["CYCLE_SUBMITTED", "CYCLE_ENDED", "CYCLE_PLAN_LOCKED"]
    assert story.claimable_by("bob") == ["ui"]
    assert story.board.tasks["slow"].state == "CLAIMED"


def test_a_rejected_task_turns_the_cycle_only_once_its_member_is_idle():
    story = story_with("api build", "db build")
    story.submit("bob", "api")
    story.claim("bob", "db")
    story.judge("alice", "api", "reject")
    assert story.advance() == []
    story.submit("bob", "db")
    assert story.advance() == [*TO_REVERB, "CYCLE_ENDED", "CYCLE_PLAN_LOCKED"]
    assert story.claimable_by("bob") == ["api"]


def test_a_plan_leaves_out_a_task_whose_dependency_the_ingested_commit_lacks():
    story = story_with("api build", "slow test")
    story.add("ui", after=["api"])
    story.claim("carol", "slow")
    finish(story, "api")
    story.advance()
    story.merge("api")
    while (due := story.decide()).transition != "CYCLE_PLAN_LOCKED":
        story.solo.propose(due.transition, window=due.window_id)
    assert due.inputs["tasks"] == ["slow", "ui"]
    assert decide_cycle_step(story.snapshot, is_content_current=True, merged_later={"api"}).inputs["tasks"] == ["slow"]


def test_only_a_first_attempt_begins_on_the_ingested_commit():
    story = story_with("api build")
    story.submit("bob", "api")
    assert story.council.sources[0].endswith(members.find_planned_start_commit(story.board, "api"))
    story.judge("alice", "api", "reject")
    story.advance()
    story.claim("bob", "api")
    assert members.find_planned_start_commit(story.board, "api") is None


def test_a_delayed_merge_holds_no_cycle_and_is_submitted_by_a_later_one():
    story = story_with("api build")
    finish(story, "api")
    story.advance()
    story.does("pam", "TASK_DELAYED", task="api", commit=commit_of("api"), reason="the target is checked out")
    assert story.advance() == ["CYCLE_ENDED"]
    story.merge("api")
    assert story.advance() == ["CYCLE_PLAN_LOCKED", *TO_REVERB, "CYCLE_SUBMITTED", "CYCLE_ENDED"]
    first, second = story.regions.results.ended
    assert (first.pending, second.pending) == (("api",), ())
    assert second.delivered == (DeliveredWork("api", commit_of("api"), commit_of("merge of api")),)


def test_a_council_of_one_is_reviewed_by_a_person():
    story = story_with("api", seats={"lead": "alice"})
    story.submit("alice", "api")
    assert story.advance() == [*TO_REVERB, "CYCLE_ENDED"]
    assert scheduler.is_automatic_work_exhausted(story.board)
    story.judge("op", "api")
    assert story.advance() == ["CYCLE_PLAN_LOCKED", *TO_REVERB]
    assert story.regions.tasks.entries["api"].state == "ACCEPTED"


def test_work_that_needs_no_approval_still_waits_for_reverb():
    story = story_with("api build", "db build")
    story.does("op", "TASKS_CONFIGURED", approvals=0)
    story.submit("bob", "api")
    assert story.regions.tasks.entries["api"].state == "DONE"
    assert not story.reviewable_by("alice") + story.reviewable_by("carol")
    story.submit("bob", "db")
    assert story.advance() == TO_REVERB


def test_the_approval_of_a_revoked_member_does_not_count():
    story = story_with("api build")
    finish(story, "api")
    story.does("root", "IDENTITY_REVOKED", principal=story.solo.principals["alice"], reason="its key has leaked")
    assert story.advance() == ["CYCLE_REVIEW_OPENED"]
    assert story.reviewable_by("carol") == ["api"]


def test_a_replacement_ends_the_cycle_and_loses_nothing():
    story = story_with("api build", "db build", "spec lead")
    finish(story, "api")
    story.claim("alice", "spec")
    story.announce("bob", lease_ms=0)
    story.announce("dave")
    story.does("dave", "COUNCIL_SEAT_CLAIMED", role="build", agent="dave")
    assert story.decide() == WaitForBoardChange("the election of its council")
    story.elect()
    assert story.advance() == ["CYCLE_INTERRUPTED", "COUNCIL_TOOLING_SYNCED", "CYCLE_PLAN_LOCKED"]
    assert set(story.council.plan.tasks) == {"api", "db", "spec"}
    assert story.claimable_by("dave") == ["db"]
    assert story.council.is_submission_approved(story.board.tasks["api"], story.board.rules)


def test_a_failed_setup_is_tried_again_only_when_that_may_help():
    story = SoloCouncil()
    story.add("brief", goal=True)
    story.does("pam", "ENVIRONMENT_TRIAL_RECORDED", passed=False, output="no network")
    assert story.decide() == WaitForBoardChange("a setup that works", SETUP_RETRY_MS / 1000)
    assert scheduler.is_automatic_work_exhausted(story.board) and not story.claimable_by("alice")
    story.solo.tick(SETUP_RETRY_MS)
    assert story.decide() == RunSetupTrial("")
    story.advance()
    assert story.claimable_by("alice") == ["brief"]
    story.does("op", "TASK_RULES_CHANGED", setup="make deps")
    assert story.decide() == RunSetupTrial("make deps")


@pytest.mark.slow
def test_a_full_plan_takes_the_most_urgent_tasks_and_is_accepted_in_one_step():
    story = SoloCouncil()
    story.does("op", "TASKS_CONFIGURED", approvals=0)
    story.does("op", "TASKS_ADDED", tasks=[{"id": f"t{n}", "title": "T"} for n in range(limits.PLANNED_TASKS_MAX)])
    story.add("urgent", priority=0)
    story.advance()
    planned = story.council.plan.tasks
    assert (planned[0], len(planned)) == ("urgent", limits.PLANNED_TASKS_MAX)
    for name in planned:
        story.submit("bob", name)
    assert story.advance() == TO_REVERB
