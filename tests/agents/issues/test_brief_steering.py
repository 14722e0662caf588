"""A team steers the briefs on its repository's board from their issues, and is told of each thing once."""

import pytest

from tests.helpers.agents.brief_project import TEXT, BriefProject
from tests.helpers.agents.issue_project import IssueProject
from tests.helpers.standins.forge_servers.github import GitHubServer
from tests.helpers.standins.forge_servers.gitlab import GitLabServer
from tests.helpers.standins.forge_servers.server import reply_of

both_forges = pytest.mark.parametrize("site", [GitHubServer, GitLabServer], indirect=True)
slow = pytest.mark.slow


@pytest.fixture
def site(request):
    with BriefProject(getattr(request, "param", GitHubServer)) as made:
        yield made


@pytest.fixture
def planned(site):
    site.open()
    site.follow()
    site.plan("a", acceptance="make proof")
    site.wait(15)
    return site


def list_posts(site, number=1):
    return [text.removeprefix("<!-- swoosh:").split()[0] for text in site.comments("", number)]


def start_two_runners(site):
    site.kill()
    site.forge.writers.add("eve")
    site.start()
    site.start("eve")
    site.wait(30)


@slow
@both_forges
def test_comments_take_a_brief_to_met_with_two_runners_that_restart(site):
    site.open()
    start_two_runners(site)
    site.give_back(site.name, "question", "CSV or XML?")
    start_two_runners(site)
    assert "as the answer" in site.write("CSV") and site.goal.answers[0].answer == "CSV"
    site.plan("a")
    start_two_runners(site)
    site.write("/swoosh change It exists already")
    assert site.goal.reasons[-1] == "It exists already" and "grace has asked for another plan" in site.status()
    site.plan()
    start_two_runners(site)
    site.write("/swoosh accept")
    assert site.goal.past_verdicts[-1].by == f"{site.forge.kind}:grace" and "grace has accepted" in site.status()
    site.verify()
    start_two_runners(site)
    assert "`/swoosh unmet out`" in site.write("/swoosh unmet The file is empty")
    site.write("/swoosh unmet `out`: The file is empty")
    assert site.goal.brief.results["out"].evidence == "The file is empty" and "0 of 1" in site.status()
    site.plan("b")
    site.wait(15)
    site.write("/swoosh accept")
    site.does("op", "TASK_DROPPED", None, task="b", reason="Done by hand")
    site.verify()
    start_two_runners(site)
    assert " ".join(list_posts(site)) == "status question answer plan plan verdict reply plan verdict"
    assert "1 of 1 criterion met" in site.comments("verdict")[-1]
    assert not [each for each in site.forge.writes if each[0] == "DELETE"]


# --- who and what accepts a plan --------------------------------------------------------------------------------------


def test_an_acceptance_counts_once_and_activates_no_command(planned):
    planned.forge.comment("grace", 1, "/swoosh accept")
    assert "No plan waits for acceptance any more" in planned.write("/swoosh accept")
    assert planned.sent.count("BRIEF_STEERED") == 1 and "not run" in planned.comments("plan")[0]
    assert planned.tasks["a"].proposed_acceptance == "make proof" and not planned.tasks["a"].acceptance


@both_forges
def test_only_an_unedited_comment_of_another_current_collaborator_accepts(planned):
    assert "swoosh open --project atlas" in planned.write("/swoosh accept", by="ada")
    planned.forge.comment("grace", 1, "Not like this")
    planned.forge.next_second()
    planned.forge.edit_last_comment("ada", 1, "/swoosh accept")
    assert "It was edited" in planned.write("/swoosh accept", by="eve")
    planned.forge.writers.remove("grace")  # her access is still in the cache
    planned.write("/swoosh accept")
    planned.kill()
    planned.forge.writers |= {"grace", "eve"}
    planned.follow()
    assert planned.goal.state == "DONE"
    planned.kill()
    planned.start("eve")
    assert "this account's token" in planned.write("/swoosh accept", by="ada")
    assert not planned.write("/swoosh accept") and planned.goal.state == "ACCEPTED"


def test_a_plan_from_an_earlier_board_does_not_stand_in_for_the_current_one(planned):
    with BriefProject() as later:
        later.open()
        later.forge.comment("ada", 1, planned.comments("plan")[0])
        later.wait(60)
        later.follow()
        later.plan("b")
        assert "before the current plan was shown" in later.write("/swoosh accept")
        assert "Do b" in later.comments("plan")[1] and later.goal.state == "DONE"


def test_an_acceptance_does_not_count_for_a_later_plan_or_text(planned):
    planned.kill()
    planned.does("op", "TASK_JUDGED", None, task="brief-1", commit="plan:1", verdict="reject", reason="No")
    planned.plan("b")
    planned.start()
    assert "before the current plan was shown" in planned.write("/swoosh accept")
    planned.forge.edit_issue("grace", 1, text=f"{TEXT}\nAnd more.")
    assert "for its earlier text" in planned.write("/swoosh accept") and "b" not in planned.tasks


@slow
def test_each_comment_without_effect_gets_its_reason(planned):
    reasons = {
        "> /swoosh accept": "outside any quotation",
        "/swoosh acept": "Did you mean `/swoosh accept`?",
        "/swoosh accept, but use XML": "further text",
        "/swoosh change": "Say what the planner",
        f"/swoosh change {'word ' * 5_000}": "shorter comment",
        "/swoosh answer Yes": "none was asked",
        "/swoosh retry": "No task of this brief is stuck",
        "/swoosh unmet out It is slow": "No criterion has a verdict",
    }
    for comment, reason in reasons.items():
        reply = planned.write(comment)
        assert reason in reply and "\N{REPLACEMENT CHARACTER}" not in reply, comment
    assert not planned.write("Looks good to me")
    planned.story.add("a")
    assert "The cluster has refused it" in planned.write("/swoosh accept") and planned.goal.state == "DONE"
    planned.forge.close("grace", 1)
    assert "This issue is closed" in planned.write("/swoosh accept")


@slow
def test_an_outsiders_checklist_waits_for_a_collaborator(site):
    site.open("eve", "- [ ] Parse")
    site.follow()
    assert "Parse" in site.comments("plan")[0] and list(site.tasks) == ["brief-1"]
    site.write("/swoosh accept")
    assert [site.tasks[each].title for each in site.story.board.unfinished] == ["Parse"]


@slow
def test_with_several_questions_or_stuck_tasks_a_comment_names_its_task(site):
    site.open()
    site.follow()
    site.plan("a", "b", after=[])
    site.accept_plan()
    for name in "ab":
        site.give_back(name, "question", f"What is {name}?")
    site.wait(15)
    assert "`/swoosh answer a` or `/swoosh answer b`" in site.write("A letter")
    site.write("/swoosh answer b The second")
    site.write("The first")
    assert [site.tasks[name].answers[0].answer for name in "ab"] == ["The first", "The second"]
    for name in "ab":
        site.does("op", "TASK_STOPPED", None, task=name, reason="Wait")
    assert "Several tasks are stuck" in site.write("/swoosh retry")
    site.write("/swoosh retry b Go slowly")
    assert (site.tasks["a"].state, site.tasks["b"].reasons[-1]) == ("STUCK", "Go slowly")


@slow
def test_a_late_retry_reaches_no_task_that_its_author_could_not_see_as_stuck(site):
    site.open()
    site.follow()
    site.plan("a", "b", after=[])
    site.accept_plan()
    site.does("op", "TASK_STOPPED", None, task="a", reason="Wait")
    site.wait(15)
    site.forge.comment("grace", 1, "/swoosh retry")
    site.does("op", "TASK_REOPENED", None, task="a", reason="Go on")
    site.does("op", "TASK_STOPPED", None, task="b", reason="It deletes data")
    site.wait(30)
    (reply,) = site.comments("reply")
    assert site.tasks["b"].state == "STUCK" and "It deletes data" in reply


@slow
def test_an_objection_from_before_a_verification_was_shown_only_gets_a_reply(site):
    site.open()
    site.follow()
    site.plan()
    site.accept_plan()
    site.verify()
    assert "were last verified at" in site.write("/swoosh unmet out It is empty")
    assert not site.goal.brief.unmet
    site.write("/swoosh unmet out It is empty")
    assert site.goal.brief.unmet == ["out"]


# --- telling people once ----------------------------------------------------------------------------------------------


@slow
def test_a_lasting_obstacle_is_announced_once_each_time_that_it_comes(planned):
    def hold(seconds):
        planned.does("op", "CONTROL_PAUSED", None, reason="Audit")
        planned.wait(seconds)

    def resume():
        planned.does("op", "CONTROL_RESUMED", None, reason="Done")
        planned.wait(400)

    hold(20)
    resume()
    assert not planned.comments("obstacle")
    hold(90)
    assert "CONTROL_RESUMED" in planned.status() and "paused" in planned.write("/swoosh accept")
    start_two_runners(planned)
    planned.wait(400)
    resume()
    assert len(planned.comments("obstacle")) == 1 and planned.goal.state == "DONE"
    assert "CONTROL_RESUMED" not in planned.status()
    hold(90)
    assert len(planned.comments("obstacle")) == 2


@slow
def test_a_runners_report_reaches_the_issue_and_its_account_accepts_nothing(planned):
    install = "`npm install -g @openai/codex`"
    problem = {"code": "tools", "text": f"install it with {install}", "command": "swoosh doctor /srv/atlas"}
    planned.does("root", "RUNNERS_ENABLED", None)
    planned.does("op", "RUNNER_REPORTED", None, lease_ms=120_000, active=True, problems=[problem], forge_user="grace")
    assert "this account's token" in planned.write("/swoosh accept")
    planned.wait(70)
    for problems in [], [problem]:  # it restarts
        planned.does("op", "RUNNER_REPORTED", None, lease_ms=120_000, active=True, problems=problems)
    planned.wait(100)
    (comment,) = planned.comments("obstacle")
    assert install in comment and problem["command"] in comment


@slow
@pytest.mark.parametrize(("late_seconds", "posts"), [(0, 1), (30, 1), (200, 2)])
def test_a_comment_that_appears_after_its_request_has_failed_is_there_once(site, late_seconds, posts):
    def delay(request):
        if request.method != "POST":
            return None
        site.forge.interfere = lambda _: None
        site.loop.call_later(late_seconds, site.forge._answer, request)
        return reply_of(504)

    site.open()
    site.follow()
    site.forge.interfere = delay
    site.forge.requests = []
    site.plan()
    site.wait(300)
    assert list_posts(site) == ["status", "plan"] and [each[0] for each in site.forge.writes].count("POST") == posts


@slow
def test_an_archived_repository_is_named_and_nothing_is_lost(site):
    site.open()
    sync = site.start()
    archived = reply_of(403, {"message": "Repository was archived so is read-only."})
    site.forge.interfere = lambda request: None if request.method == "GET" or "graphql" in request.url else archived
    site.wait(15)
    site.plan()
    assert "is archived" in sync.list_notices()[0].text
    site.forge.interfere = lambda _: None
    site.wait(120)
    assert list_posts(site) == ["status", "plan"] and not sync.list_notices()


# --- which issues are briefs ------------------------------------------------------------------------------------------


@slow
def test_briefs_and_tasks_run_side_by_side_and_stay_what_they_are(site):
    first, second, deleted = (site.open(text="- [ ] Write tests") for _ in range(3))
    task = site.labelled()
    site.follow()
    site.forge.label("ada", second, "swoosh")
    site.forge.unlabel("ada", second, "swoosh-brief")
    site.forge.label("ada", task, "swoosh-brief")
    site.kill()
    site.forge.close("grace", first)
    site.forge.delete_issue(deleted)
    site.follow()
    assert [site.tasks[each].part_of or each for each in site.story.board.unfinished] == ["brief-2", "issue-4"]
    assert "stays a task" in site.status(task)


def test_an_issue_stays_with_the_project_that_took_it_first(site):
    site.open()
    site.forge.comment("grace", 1, "<!-- swoosh:status -->\nPlanned.\n\n<sub>Project `ada.atlas-1` · kept</sub>")
    site.follow(helpers=2)
    assert not site.tasks and list_posts(site) == ["status", "taken"] and "Planned." in site.status()


@slow
@pytest.mark.parametrize(
    ("text", "reason"),
    [(" ", "only a title"), ("word " * 13_105, "may have 65,536"), ("- [x] Parse", "is ticked")],
    ids=["empty", "oversized", "ticked"],
)
def test_an_unusable_brief_starts_once_it_is_corrected(site, text, reason):
    site.open(text=text)
    site.follow()
    assert not site.tasks and reason in site.status() and "no brief yet" in site.write("/swoosh accept")
    site.edit(TEXT)
    assert site.goal.state == "OPEN" and reason not in site.status()


@slow
def test_a_refused_brief_is_taken_once_the_cause_is_gone(site):
    site.signer = "alice"
    site.open()
    site.follow()
    assert not site.tasks and "does not follow" in site.status()
    site.signer = "op"
    site.wait(700)
    assert "SWOOSH: In planning." in site.status()


def test_without_a_council_the_issue_says_how_to_get_one():
    with IssueProject() as site:
        site.forge.open_issue("grace", "Orders", TEXT, ["swoosh-brief"])
        site.start()
        site.wait(15)
        assert not site.tasks and "`--council`" in site.status()


# --- polling ----------------------------------------------------------------------------------------------------------


@slow
@both_forges
def test_closed_briefs_cost_no_requests_and_an_idle_runner_reacts_within_30_seconds(site):
    def count_idle_requests():
        site.wait(1_200)
        site.forge.requests.clear()
        site.wait(1_200)
        return len(site.forge.requests)

    site.follow()
    with_none = count_idle_requests()
    numbers = [site.open() for _ in range(20)]
    site.wait(30)
    assert all(map(site.status, numbers))
    for number in numbers:
        site.forge.close("grace", number)
    assert count_idle_requests() <= with_none + 2, "one more full scan may fall into the time"
    assert site.write("/swoosh accept")
