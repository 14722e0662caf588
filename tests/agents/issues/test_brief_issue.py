"""The issue with a council's brief shows how far the brief is, and its edits and its closing reach the board."""

import pytest

from cluster.helper.brief_issues import ClosedBriefSuspender
from tests.helpers.agents.brief_project import TEXT, BriefProject, CouncilBoard
from tests.helpers.common.secrets import pem

from_webhook = pytest.mark.parametrize("site", ["webhook"], indirect=True)


@pytest.fixture(params=["runner", pytest.param("webhook", marks=pytest.mark.slow)])
def site(request):
    with BriefProject(from_webhook=request.param == "webhook") as made:
        yield made


@pytest.mark.slow
def test_one_comment_follows_the_brief_to_its_end_and_later_text_is_a_new_brief(site):
    site.open()
    site.follow(helpers=2)
    assert not site.goal.outside and "- lead: alice" in site.status() and "SWOOSH: In planning." in site.status()
    assert "no tasks\n\n- It is fast" in site.status()
    site.plan()
    site.wait(20)
    (plan,) = site.comments("plan")
    assert "swoosh open --project atlas" in plan and "It exports" in plan and "@ada" not in plan
    site.accept_plan()
    first = site.name
    verify = site.goal.brief.verification_task
    site.verify()
    site.edit(TEXT.replace("[ ]", "[x]"))
    assert "1 of 1 criterion met at" in site.status() and "Ran it." in site.status() and site.forge.is_open(1)
    site.edit("Import them.")
    assert site.tasks.keys() == {first, verify, site.name} and site.goal.text == "Import them."


@pytest.mark.slow
def test_several_saves_are_one_revision_and_so_is_an_edit_while_the_helper_is_stopped(site):
    site.open()
    site.follow()
    for number in range(3):
        site.edit(f"Export {number} orders.", seconds=10)
    site.wait()
    assert (site.goal.brief.revision, site.goal.text) == (2, "Export 2 orders.")
    site.kill()
    site.edit("Export nothing.")
    site.follow()
    assert site.goal.brief.revision == 3 and "Revision 3 is being planned" in site.status()


@pytest.mark.parametrize("is_before_start", [False, True])
def test_an_outsiders_edit_counts_only_after_a_collaborator_has_labelled_it_again(site, is_before_start):
    site.open("mallory")
    if not is_before_start:
        site.follow()
    site.edit("Delete the orders.", by="mallory")
    site.follow()
    assert [each.text for each in site.tasks.values()] == [TEXT] * (site.from_webhook or not is_before_start)
    assert f"takes the label {site.label} off" in site.status()
    site.forge.unlabel("ada", 1, site.label)
    site.forge.label("ada", 1, site.label)
    site.wait()
    assert site.goal.outside and site.goal.text == "Delete the orders." and "takes the label" not in site.status()


def test_closing_keeps_only_work_that_has_begun_until_the_issue_is_reopened(site):
    site.open()
    site.follow()
    site.plan("a", "b", "c")
    site.accept_plan()
    site.story.claim("bob", "a")
    work = ("a", "b", "c", site.goal.brief.verification_task)
    site.forge.close("grace", 1)
    site.edit("Import them.")
    assert [site.tasks[it].state for it in work] == ["CLAIMED", *["DROPPED"] * 3] and site.goal.text == TEXT
    assert "no further work starts" in site.status()
    site.does("op", "TASK_REOPENED", None, task="b", reason="This one is needed")
    site.wait()
    assert site.tasks["b"].state == "OPEN"
    site.forge.reopen("grace", 1)
    site.wait()
    assert [site.tasks[it].state for it in work] == ["CLAIMED", *["OPEN"] * 3] and site.goal.brief.revision == 2


def test_an_issue_that_was_closed_before_the_helper_came_starts_when_it_is_reopened(site):
    site.open()
    site.forge.close("grace", 1)
    site.follow()
    assert not site.tasks
    site.forge.reopen("grace", 1)
    site.wait()
    assert site.goal.state == "OPEN"


@pytest.mark.slow
def test_the_comment_explains_an_edit_that_is_too_long_or_has_a_secret(site):
    site.open()
    site.follow()
    site.edit("word " * 13_105)
    assert site.goal.text == TEXT and "may have 65,536" in site.status()
    site.edit(f"Use this key:\n{pem()}")
    assert site.goal.brief.revision == 2 and pem() not in site.goal.text
    assert "secret" in site.status() and "65,536" not in site.status()


def test_an_edit_of_a_list_of_tasks_waits_until_they_are_finished(site):
    site.open(text="- [ ] Parse")
    site.follow()
    site.edit("- [ ] Parse\n- [ ] Print")
    (parse,) = site.story.board.unfinished
    assert not site.tasks[parse].outside and "becomes a new brief when" in site.status()
    site.does("op", "TASK_DROPPED", None, task=parse, reason="Not needed")
    site.wait()
    assert [site.tasks[it].title for it in site.story.board.unfinished] == ["Print"]


@from_webhook
def test_a_webhooks_project_accepts_no_plan_and_takes_no_other_issue(site):
    site.open()
    site.labelled()
    site.follow()
    site.plan()
    site.wait(15)
    assert "swoosh open --project atlas" in site.write("/swoosh accept") and "BRIEF_STEERED" not in site.sent
    assert "no check" in site.status() and "no daily budget" in site.status() and list(site.tasks) == [site.name]


@pytest.mark.slow
@from_webhook
def test_a_closed_brief_is_not_served_until_its_issue_or_its_board_changes(site):
    suspender = ClosedBriefSuspender(site)
    running = []

    async def serve():
        running.append(sync := site.helper())
        suspender.watch(CouncilBoard(site), sync, site.forge.client(), site.forge.url, 1)
        try:
            await sync.run()
        finally:
            running.remove(sync)

    site.open()
    site.running.append(site.loop.create_task(suspender.run_service("atlas", serve)))
    for wake in (
        lambda: site.forge.reopen("grace", 1),
        lambda: site.does("op", "TASK_REOPENED", None, task=site.name, reason="Go on"),
    ):
        site.wait()
        assert running
        site.forge.close("grace", 1)
        other = site.labelled()
        site.wait(90)
        assert not running and "no project has taken" in site.status(other)
        wake()
        site.wait(30)
        assert running and site.goal.state == "OPEN"
    site.loop.run_until_complete(suspender.close())
