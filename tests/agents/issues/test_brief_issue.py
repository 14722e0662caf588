"""The issue with a council's brief shows how far the brief is, and its edits and its closing reach the board."""

import pytest

from cluster.agents.issues.brief_driver import BriefIssueSync
from cluster.agents.issues.policy.issue_tasks import BRIEF_ISSUE_LABEL
from cluster.agents.policy.tasks.source_issue import find_brief_from_issue
from swoosh.briefs import VERIFIER_LABEL
from tests.helpers.board_council import SEATS, BoardCouncilStory, commit_of
from tests.helpers.issue_site import HelperBoard, Site
from tests.helpers.secrets import pem

TITLE, TEXT = "Design Brief: orders", "Export the orders.\n\n## Acceptance criteria\n\n- [ ] It is fast"
CRITERION = {"id": "out", "text": "It exports, @ada", "quote": "Export the orders."}


class CouncilBoard(HelperBoard):
    async def read(self):
        return self._site.story.board


class BriefSite(Site):
    def __init__(self):
        self.story = BoardCouncilStory()
        for name in SEATS.values():
            self.story.announce(name, labels=[VERIFIER_LABEL])
        self.story.advance()
        super().__init__(solo=self.story.solo)

    def open(self, author="grace", text=TEXT):
        self.first_text = f"{TITLE}\n\n{text}"
        self.forge.open_issue(author, TITLE, text)
        self.wait(1)
        self.forge.label("ada", 1, BRIEF_ISSUE_LABEL)
        self.wait(1)

    def follow(self, helpers=1):
        async def run(board):
            sync = BriefIssueSync(board, self.forge.client("ada"), 1, self, self.said.append)
            await sync.add_project_brief(board, self.first_text, self.tasks)
            await sync.run()

        self.running += [self.loop.create_task(run(CouncilBoard(self))) for _ in range(helpers)]
        self.wait(15)

    @property
    def name(self):
        return find_brief_from_issue(self.tasks)

    @property
    def goal(self):
        return self.tasks[self.name]

    def edit(self, text, by="grace", seconds=100):
        self.forge.edit_issue(by, 1, text=text)
        self.wait(seconds)

    def plan(self, *chain):
        tasks = [{"id": it, "title": f"Do {it}", "after": list(chain[:n][-1:])} for n, it in enumerate(chain)]
        self.story.claim("alice", self.name)
        self.does("alice", "BRIEF_PLANNED", None, task=self.name, revision=1, criteria=[CRITERION], proposal=tasks)

    def accept_plan(self):
        self.does("op", "TASK_JUDGED", None, task=self.name, commit=self.goal.evidence, verdict="approve")
        self.story.advance()


@pytest.fixture
def site():
    with BriefSite() as made:
        yield made


@pytest.mark.slow
def test_one_comment_follows_the_brief_to_its_end_and_later_text_is_a_new_brief(site):
    site.open()
    site.follow(helpers=2)
    assert not site.goal.outside and "- lead: alice" in site.status() and "being planned" in site.status()
    assert "no tasks\n\n- It is fast" in site.status()
    site.plan()
    site.wait(20)
    assert "swoosh review --project atlas" in site.status() and "It exports" in site.status()
    assert "@ada" not in site.status()
    site.accept_plan()
    first, verify = site.name, site.goal.brief.verification_task
    site.story.claim("carol", verify)
    results = [{"id": "out", "verdict": "met", "evidence": "Ran it."}]
    site.does("carol", "BRIEF_VERIFIED", None, task=verify, revision=1, commit=commit_of("end"), results=results)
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
def test_an_outsiders_edit_counts_only_after_a_member_has_labelled_it_again(site, is_before_start):
    site.open("mallory")
    if not is_before_start:
        site.follow()
    site.edit("Delete the orders.", by="mallory")
    site.follow()
    assert site.goal.outside and site.goal.text == TEXT and "takes the label chorus-entrypoint off" in site.status()
    site.forge.unlabel("ada", 1, BRIEF_ISSUE_LABEL)
    site.forge.label("ada", 1, BRIEF_ISSUE_LABEL)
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
