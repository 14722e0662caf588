"""A brief from a request or a file becomes a goal or tasks, and an edit of the file a revision."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from cluster.agents.councils.briefs import add_project_brief, describe_reading, parse_design_brief
from cluster.agents.interfaces import ShellAccess
from cluster.agents.local.brief_sync import BriefSync
from cluster.agents.local.plan_checkout import GitPlanFiles
from cluster.agents.local.plan_sync import PlanSync
from cluster.agents.policy.plans.goals import NewGoal
from cluster.agents.workers import prompts
from cluster.cli.agents.up import up
from cluster.helper.planning import plan_project_brief
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.clock import SystemClock
from tests.helpers.agents.solo_client import Killed, SoloBoardClient
from tests.helpers.common.gits import Repository
from tests.helpers.common.secrets import pem
from tests.helpers.core.board_council import commit_of

PROSE = "# Export\n\nWrite XML.\n\n## Acceptance criteria\n\n- [ ] No new dependencies\n"


async def added_by(brief, project="ada.atlas-1"):
    board = SoloBoardClient(project)
    assert await add_project_brief(board, brief, {}) is None
    return {name: task for name, task in board.tasks.items() if not task.is_checklist_brief}


async def test_prose_with_criteria_becomes_one_brief_of_a_stranger():
    (task,) = (await added_by(PROSE)).values()
    assert task.title == "Export" and task.outside and task.brief and "{#export}" in describe_reading(PROSE, "BRIEF.md")


@pytest.mark.parametrize(
    ("more", "tasks"),
    [
        ("## Tasks\n- [ ] Parse\n", ["parse"]),
        ("- [ ] Go {#go}\n", ["go"]),
        ("  - [ ] Go {#go}\n", ["no-new-dependencies", "go"]),
    ],
)
def test_only_some_checkboxes_are_tasks(more, tasks):
    assert isinstance(parse_design_brief(PROSE, "BRIEF.md"), NewGoal)
    assert {each.id for each in parse_design_brief(PROSE + more, "BRIEF.md").items} == set(tasks)


@pytest.mark.parametrize(
    "boxes",
    [
        "## Review & Acceptance Checklist\n### Content\n- [ ] Clear\n## Execution Status\n- [x] Parsed\n",
        "### Before you ask\n- [x] I've searched the issues\n- [ ] Yes, I am willing to send a patch\n",
        "For clerks.\n**Acceptance Criteria:**\n- [ ] Valid\n\n  By the schema.\n- [ ] Small\n",
    ],
)
def test_the_checkboxes_of_templates_do_not_replace_the_brief(boxes):
    brief = f"# Export\n\nWrite XML.\n\n{boxes}"
    assert isinstance(parse_design_brief(brief, "BRIEF.md"), NewGoal)
    for before in ("## Work", "## Work\nConstraints: none."):
        (task,) = parse_design_brief(f"{brief}\n{before}\n- [ ] I want a parser\n", "BRIEF.md").items
        assert task.title == "I want a parser"


def test_a_dry_run_says_that_prose_would_be_planned(tmp_path):
    (tmp_path / "BRIEF.md").write_text(PROSE)
    result = CliRunner().invoke(up, [str(tmp_path), "--council", "--dry-run"])
    assert result.exit_code == 0 and "BRIEF.md is planned" in result.output
    assert 'No new dependencies (under "Acceptance criteria")' in result.output


@pytest.mark.parametrize(
    "above",
    [
        "## Database constraints",
        "## Security questions",
        "## Constraints and indexes",
        "## Questions & answers page",
        "## Manager sign-off",
        "## Acceptance: terms of service",
        "**Foreign-key constraints:**",
        "# Questions\n## Tasks",
        "## Constraints\nTo do:",
    ],
)
def test_in_doubt_a_checkbox_stays_a_task(above):
    plan = parse_design_brief(f"# Shop\n\n{above}\n- [ ] I confirm my order with one click\n", "BRIEF.md")
    assert [each.title for each in plan.items] == ["I confirm my order with one click"]


def test_each_checkbox_that_is_no_task_is_named():
    brief = "- [ ] Parse\n- [x] I agree\n## Constraints & assumptions\n" + "".join(
        f"- [ ] Rule {n}\n" for n in range(30)
    )
    named = [
        "I agree (a declaration of the author)",
        *(f'Rule {n} (under "Constraints & assumptions")' for n in range(30)),
    ]
    assert [each.strip() for each in describe_reading(brief, "BRIEF.md").splitlines()[2:]] == named
    plan, origin = plan_project_brief(brief, ["developer"])
    assert list(plan.tasks) == ["parse"] and all(each in origin for each in named)


async def test_the_open_items_of_a_checklist_become_tasks_that_quote_the_brief():
    tasks = await added_by("Use ISO dates.\n\n- [x] Lex {#lex}\n- [ ] Parse {#parse label=role:lead}\n- [ ] Print\n")
    assert {name.rpartition("-")[0]: it.labels or () for name, it in tasks.items()} == {
        "parse": ("role:lead",),
        "print": (),
    }
    assert all(task.outside and "> Use ISO dates." in task.text for task in tasks.values())


async def test_two_projects_get_different_ids_for_the_same_checklist():
    brief = "- [ ] Parse {#parse}\n- [ ] Print {#print after=parse}\n"
    first, second = await added_by(brief), await added_by(brief, "ada.atlas-2")
    parse, printing = first
    assert not first.keys() & second.keys() and first[printing].after == (parse,)


@pytest.mark.parametrize("steps", [1, 2])
async def test_a_long_checklist_arrives_whole_after_a_kill_and_workers_read_its_end(steps):
    brief = "".join(f"- [ ] Do {n}\n" for n in range(80)) + "\nBe careful. " * 400 + "Not Tromso."
    board = SoloBoardClient()
    board.steps_left = steps
    with pytest.raises(Killed):
        await add_project_brief(board, brief, {})
    board.steps_left = 1_000
    await add_project_brief(board, brief, board.tasks)
    assert len(ready := board.story.board.ready) == 80
    assert "Not Tromso." in prompts.build_worker_prompt(ready[0], board.story.board, None, ShellAccess.NONE).text


@pytest.mark.parametrize(
    ("brief", "reason"),
    [(" \n", "is empty"), ("- [x] Lex\n", "ticked"), ("a" * 70_000, "may have 65,536")],
    ids=range(3),
)
async def test_a_brief_without_work_is_refused(brief, reason):
    with pytest.raises(ValueError, match=reason):
        await added_by(brief)


# --- a file -----------------------------------------------------------------------------------------------------------


class User:
    def __init__(self, folder):
        self.repository = Repository(folder / "shop")
        self.board = SoloBoardClient()
        self.repository.commit({"BRIEF.md": PROSE})
        self.file: Path = self.repository.path / "BRIEF.md"

    async def starts(self, text=None, *, names_it=False):
        """Start `swoosh up` after writing ``text``, and return what it says about the brief."""
        if text:
            self.file.write_text(text)
        home = await find_repository_home(self.file.parent)
        said = []
        clock = SystemClock()
        home.folder.mkdir(exist_ok=True)
        checkout = await GitPlanFiles.from_home(home)
        sync = BriefSync.load(checkout, self.file if names_it else None, clock, auto_accept=False)
        await sync.start(self.board, PlanSync(checkout, (), clock), None, said.append)
        return " ".join(said)

    @property
    def revisions(self):
        return [task.brief.revision for task in self.board.tasks.values() if task.brief]


@pytest.fixture
async def user(tmp_path):
    made = User(tmp_path)
    assert "BRIEF.md is planned" in await made.starts(names_it=True)
    return made


@pytest.mark.slow
async def test_an_edit_is_a_revision_and_after_the_end_a_new_brief(user):
    said = await user.starts(f"{PROSE}\n## Tasks\n- [ ] Also JSON\n{pem()}")
    assert "has changed" in said and "secret" in said and user.revisions == [2]
    user.board.story.does("op", "TASK_DROPPED", task=next(iter(user.board.tasks)), reason="enough")
    assert await user.starts(names_it=True) == "" and user.revisions == [2]
    await user.starts("Write CSV.\n")
    assert user.revisions == [2, 1]


@pytest.mark.slow
async def test_going_back_to_the_first_text_of_an_ended_brief_is_a_new_brief(user):
    await user.starts("Write CSV.\n")
    user.board.story.does("op", "TASK_DROPPED", task=next(iter(user.board.tasks)), reason="enough")
    await user.starts(PROSE)
    assert user.revisions == [2, 1]


@pytest.mark.parametrize(
    "head", ["---\nid: 7\ntitle: 'Export'\n---", "<!--\nA form\n-->\n# Export", "===\nExport\n==="]
)
def test_a_brief_that_begins_with_markup_gets_a_title_and_loses_nothing(head):
    goal = NewGoal.from_text(text := f"{head}\nWrite XML.")
    assert (goal.title, goal.text) == ("Export", text)


async def test_a_tick_a_missing_file_and_an_unusable_text_are_no_revision(user):
    assert await user.starts(PROSE.replace("[ ]", "[x]")) == ""
    assert "may have 65,536" in await user.starts("word " * 20_000)
    user.file.unlink()
    assert await user.starts() == ""
    user.repository.git("checkout", "-qb", "other")
    assert "another branch" in await user.starts("Write CSV.\n") and user.revisions == [1]


async def test_an_agents_edit_is_no_revision(user):
    story = user.board.story
    story.add("tidy")
    story.advance()
    story.submit("bob", "tidy")
    story.judge("alice", "tidy")
    story.advance()
    merged = user.repository.commit({"BRIEF.md": "# Export\n\nWrite nothing.\n"})
    story.does("pam", "TASK_MERGED", task="tidy", commit=commit_of("tidy"), merged=merged)
    assert "An agent's work has changed" in await user.starts() and user.revisions == [1]
