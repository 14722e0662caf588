"""The status of a project whose council works on the board says what it waits for, and what to type."""

from swoosh.status.wait_reasons import ResponsibleParty
from tests.helpers.core.board_council import SoloCouncil, story_with

SEAT_COMMAND = "swoosh agent --role {} --agent NAME --project atlas"


def only_wait(story):
    (awaited,) = story.waits
    return awaited.what, awaited.who, [each.command for each in awaited.remedies]


def test_each_phase_names_the_step_that_the_policy_takes_next():
    story = story_with("api build", windows="tidal")
    assert only_wait(story)[:2] == ("claims to 1 task", ResponsibleParty.MEMBERS)
    story.claim("bob", "api")
    assert only_wait(story)[0] == "the results of 1 task"
    story.submit("bob", "api")
    assert (story.waits[0].step, story.waits[0].opens_in_ms) == ("CYCLE_REVIEW_OPENED", 40_000)
    story.solo.tick(40_000)
    story.advance()
    assert only_wait(story)[0] == "verdicts on 1 task"
    story.judge("alice", "api")
    assert only_wait(story)[:2] == ("REVERB to begin", ResponsibleParty.CLOCK)
    story.solo.tick(20_000)
    story.advance()
    assert only_wait(story)[0] == "the merge of 1 task"
    story.merge("api")
    assert story.waits[0].step == story.decide().transition == "CYCLE_SUBMITTED"
    story.advance()
    assert only_wait(story)[0] == "more tasks, since all are finished"


def test_a_brief_without_tasks():
    what, who, commands = only_wait(story_with())
    assert (what, who) == ("tasks, since its brief has given it none", ResponsibleParty.OPERATOR)
    assert commands[0].startswith("swoosh task add")


def test_a_goal_waits_for_the_briefs_owner_and_then_for_a_person():
    story = story_with()
    story.add("brief", goal=True)
    assert only_wait(story)[0] == "the member in the role lead to plan the brief"
    story.claim("alice", "brief")
    story.does("alice", "TASK_DONE", task="brief", evidence="plan", proposal=[{"id": "api", "title": "API"}])
    assert only_wait(story) == ("a decision about 1 task", ResponsibleParty.OPERATOR, ["swoosh review --project atlas"])


def test_fewer_agents_than_roles():
    story = story_with(seats={"lead": "alice"}, roles=("lead", "build", "test"))
    what, who, commands = only_wait(story)
    assert (what, commands) == ("an agent for each of its open roles: build, test", [SEAT_COMMAND.format("build")])
    assert who is ResponsibleParty.OPERATOR


def test_a_task_for_a_role_that_nobody_holds():
    story = story_with("guide docs", optional=("docs",))
    assert only_wait(story) == (
        "an agent in the role docs, for 1 task",
        ResponsibleParty.OPERATOR,
        [SEAT_COMMAND.format("docs")],
    )


def test_a_task_for_a_role_that_the_council_lacks():
    story = story_with("guide dcos")
    assert only_wait(story)[:2] == (
        "another role for 1 task, since no member can have the role dcos",
        ResponsibleParty.OPERATOR,
    )
    assert "lead, build, test" in story.waits[0].remedies[0].purpose


def test_a_setup_that_fails():
    story = SoloCouncil()
    story.does("pam", "ENVIRONMENT_TRIAL_RECORDED", passed=False, output="npm ERR!\nmissing lock file")
    what, who, _ = only_wait(story)
    assert (what, who) == (
        "a setup that works (the trial run failed: npm ERR! missing lock file)",
        ResponsibleParty.OPERATOR,
    )


def test_a_quarantine_stops_all_agents():
    story = story_with("api build", "db build")
    story.submit("bob", "api")
    story.does("scan", "POLICY_BREACHED", rationale="a key", findings=[{"rule": "secret", "severity": "quarantine"}])
    assert only_wait(story)[:2] == ("the release of its quarantine (a key)", ResponsibleParty.POLICY_SIGNER)
    assert not story.claimable_by("bob") + story.reviewable_by("alice") + story.reviewable_by("carol")


def test_a_task_that_is_stopped_at_the_forge_waits_for_no_member():
    story = story_with("api build")
    stop = {"task": "api", "action": "nothing", "by": "gitea:grace", "events": {"note-stop-0001-stopped": 1}}
    story.solo.propose("TASK_STEERED", stop, signer="op")
    assert [(each.step, each.who) for each in story.waits] == [
        ("TASK_STEERED", ResponsibleParty.OPERATOR),
        ("TASK_STEERED", ResponsibleParty.CLOCK),
    ]
