"""A project without a check uses the tests and the tools that its work brings."""

import json
import shlex
import shutil

import pytest

from cluster.agents.home import find_repository_home
from cluster.agents.interfaces import SandboxMode
from cluster.agents.local.check_adoption import CheckAdopter, CheckSuggester
from cluster.agents.local.trial import TrialRunner
from cluster.agents.merger import Merger
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy.ecosystems.files import list_usual_command_prefixes
from cluster.agents.policy.plans.new_projects import ECOSYSTEMS_BY_NAME
from cluster.agents.policy.plans.proposals import parse_agent_proposal
from cluster.agents.policy.startup.start import ProjectRights, StartupBoardOptions, StartupDecision
from cluster.agents.workspace.factory import WorkspaceFactory
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import TaskRules
from tests.helpers.merging import Story, sure

needs_make = pytest.mark.skipif(not shutil.which("make"), reason="make is not installed")
START = StartupDecision(ProjectRights.COLLEAGUE, StartupBoardOptions(), merges=True, tries_rules=True, finds_check=True)


async def begin(folder, test="test ! -e broken", *, is_helper=False, outside=False):
    """Return a story in which a task with tests is accepted, and its merger."""
    story = Story(folder)
    await story.rules()
    sure(await story.board().add([{"id": "skeleton", "title": "Begin", "outside": outside}]))
    await story.work("skeleton", {"Makefile": f"test:\n\ttouch {folder}/ran; {test}\n"})
    home = await find_repository_home(story.atlas.path)
    workspaces = WorkspaceFactory(home, story.clock, SandboxMode.OFF)
    adopter = CheckAdopter(story.board(), TrialRunner(workspaces, 60, story.say), START, 0, story.said.extend)
    finder = CheckSuggester(story.board().project, workspaces) if is_helper else adopter
    repository = GitMergeRepository(home, story.clock)
    return story, Merger(story.board("pam"), repository, story.clock, story.say, check_finder=finder)


@needs_make
async def test_the_tests_of_one_task_guard_the_next_that_is_already_in_the_queue(tmp_path):
    story, merger = await begin(tmp_path)
    await story.work("trolley", {"broken": "yes"})
    await merger.process_pending_work()
    assert await story.states() == {"skeleton": "MERGED", "trolley": "OPEN"}
    assert any("has adopted `make test`" in each for each in story.said)


@needs_make
async def test_failing_tests_are_adopted_after_the_merge_that_repairs_them(tmp_path):
    story, merger = await begin(tmp_path, "cat repaired")
    await merger.process_pending_work()
    (warning,) = await list_warnings(story)
    assert "repaired" in warning.detail and not (await story.board().read()).rules.check
    await story.work("repair", {"repaired": "yes"})
    await merger.process_pending_work()
    assert (await story.board().read()).rules.check == "make test" and not await list_warnings(story)


async def test_nothing_of_an_outsiders_work_is_run(tmp_path):
    story, merger = await begin(tmp_path, outside=True)
    await merger.process_pending_work()
    (warning,) = await list_warnings(story)
    assert "--check 'make test'" in warning.advice and not (tmp_path / "ran").exists()


async def test_a_helper_runs_nothing_and_shows_the_step_that_sets_the_check(tmp_path):
    story, merger = await begin(tmp_path, is_helper=True)
    await merger.process_pending_work()
    (warning,) = await list_warnings(story)
    assert "no sandbox" in warning.advice and not (tmp_path / "ran").exists()
    _, _, step, _, project, _, inputs, *_ = shlex.split(warning.advice.splitlines()[1])
    sure(await story.board().client.propose(step, project=project, inputs=json.loads(inputs)))
    await merger.process_pending_work()
    assert (await story.board().read()).rules.check == "make test" and not await list_warnings(story)


async def list_warnings(story):
    return [each for each in (await story.queue()).warnings or () if each.code == "tests_unused"]


def plan_for(ecosystem):
    tasks = [{"id": name, "title": name, "acceptance": ["It works"]} for name in ("skeleton", "basket")]
    data = json.dumps({"ecosystem": ecosystem, "tasks": tasks}).encode()
    return parse_agent_proposal(data, BoardSnapshot(TaskRules(), {}))


def test_a_plan_names_the_ecosystem_whose_tests_its_first_task_sets_up():
    for ecosystem in ECOSYSTEMS_BY_NAME.values():
        (first, second), faults = plan_for(ecosystem.name)
        assert not faults and ecosystem.check in first.text and second.after == (first.id,)
        assert set(ecosystem.commands) <= set(list_usual_command_prefixes(["README.md"], first.files))
    assert "cargo" in plan_for("abacus").faults[0]


def test_plans_and_the_check_add_tools_only_to_a_repository_without_code():
    assert "cargo build" in list_usual_command_prefixes([], check="cargo test")
    assert "cargo build" not in list_usual_command_prefixes(["go.mod"], ["Cargo.toml"], "cargo test")
