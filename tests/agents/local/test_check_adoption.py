"""A project without a check uses the tests and the tools that its work brings."""

import json
import shlex

import pytest

from cluster.agents.interfaces import AgentIdentity, AgentJob, SandboxMode, ShellAccess
from cluster.agents.local.check_adoption import CheckAdopter, CheckSuggester
from cluster.agents.local.trial import TrialRuns
from cluster.agents.merger import Merger
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy.attempts.permissions import has_merged_untrusted_work
from cluster.agents.policy.ecosystems.detection import DetectedCheckCommand
from cluster.agents.policy.ecosystems.files import list_usual_command_prefixes
from cluster.agents.policy.plans.new_projects import ECOSYSTEMS_BY_NAME
from cluster.agents.policy.plans.proposals import parse_agent_proposal
from cluster.agents.policy.rules import BoardRuleOptions
from cluster.agents.policy.startup.start import (
    ProjectRights,
    RunMode,
    RunnerRole,
    StartupBoardOptions,
    decide_startup,
)
from cluster.agents.policy.startup.trial_run import explain_missing_check, format_missing_programs_error
from cluster.agents.workers.access import format_access_prompt_paragraphs
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.local_cluster.home import find_repository_home
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import AttemptRole, TaskRules
from tests.helpers.agents.merging import MergeProject, sure

START = decide_startup(
    StartupBoardOptions(), ProjectRights.COLLEAGUE, RunMode.FOREGROUND, RunnerRole.NONE, has_agents=True
)


async def begin(folder, test="test ! -e broken", *, is_helper=False, outside=False, **choices):
    """Return a story in which a task with tests is accepted, and its merger."""
    story = MergeProject(folder)
    await story.rules(target="swoosh/merged")
    sure(await story.board().add([{"id": "skeleton", "title": "Begin", "outside": outside}]))
    await story.work("skeleton", {"Makefile": f"test:\n\ttouch {folder}/ran; {test}\n"})
    home = await find_repository_home(story.atlas.path)
    workspaces = WorkspaceFactory(home, story.clock, SandboxMode.OFF)
    adopter = CheckAdopter(story.board(), TrialRuns(workspaces, 60, story.say), START, 0, story.said.extend, **choices)
    finder = CheckSuggester(story.board().project, workspaces) if is_helper else adopter
    repository = GitMergeRepository(home, story.clock)
    return story, Merger(story.board("pam"), repository, story.clock, story.say, check_finder=finder)


@pytest.mark.slow
async def test_the_tests_of_one_task_guard_the_next_that_is_already_in_the_queue(tmp_path):
    story, merger = await begin(tmp_path)
    await story.work("trolley", {"broken": "yes"})
    await merger.process_pending_work()
    assert await story.states() == {"skeleton": "MERGED", "trolley": "OPEN"}
    assert any("has adopted `make test`" in each for each in story.said)


@pytest.mark.slow
@pytest.mark.parametrize("how", [{"test": "false"}, {"outside": True}, {"is_helper": True}])
async def test_nothing_is_merged_while_the_tests_are_not_the_check(tmp_path, how):
    story, merger = await begin(tmp_path, **how)
    await story.work("trolley", {"trolley": "yes"})
    await merger.process_pending_work()
    assert await story.states() == {"skeleton": "MERGED", "trolley": "ACCEPTED"}
    assert "nothing is merged untested" in (await story.tasks())["trolley"].delay
    await story.rules(target="swoosh/merged", check="true")
    await merger.process_pending_work()
    assert (await story.states())["trolley"] == "MERGED" and not await list_warnings(story)


@pytest.mark.slow
@pytest.mark.parametrize("is_helper", [False, True])
async def test_tests_that_only_a_text_for_agents_names_hold_the_merge_and_are_not_run(tmp_path, is_helper):
    story, merger = await begin(tmp_path, is_helper=is_helper)
    story.atlas.commit({"AGENTS.md": "Run `sh all-tests`.", "all-tests": f"touch {tmp_path}/ran"})
    await merger.process_pending_work()
    assert await story.states() == {"skeleton": "ACCEPTED"}
    (warning,) = await list_warnings(story)
    assert "sh all-tests" in warning.advice and not (tmp_path / "ran").exists()


@pytest.mark.slow
@pytest.mark.parametrize("is_helper", [False, True])
async def test_a_linter_that_a_text_for_agents_names_holds_no_merge(tmp_path, is_helper):
    story, merger = await begin(tmp_path, is_helper=is_helper)
    story.atlas.commit({"AGENTS.md": "Run `ruff check`."})
    await merger.process_pending_work()
    assert await story.states() == {"skeleton": "MERGED"}


@pytest.mark.slow
async def test_the_users_own_tests_hold_the_first_merge_until_a_commit_repairs_them(tmp_path):
    story, merger = await begin(tmp_path, "cat repaired")
    story.atlas.commit({"Makefile": f"test:\n\ttouch {tmp_path}/ran; cat repaired\n"})
    await merger.process_pending_work()
    assert await story.states() == {"skeleton": "ACCEPTED"}
    story.atlas.commit({"repaired": "yes"})
    await merger.process_pending_work()
    assert await story.states() == {"skeleton": "MERGED"} and (await story.board().read()).rules.check == "make test"


@pytest.mark.slow
async def test_if_the_user_allows_it_failing_tests_are_adopted_after_the_merge_that_repairs_them(tmp_path):
    story, merger = await begin(tmp_path, "cat repaired", allows_untested_work=True)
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


@pytest.mark.parametrize(
    ("option", "was_turned_off", "outside", "check"),
    [(None, False, False, "make test"), ("", False, False, ""), (None, True, False, ""), (None, False, True, "")],
)
async def test_a_start_adopts_merged_tests_unless_they_are_unwanted_or_an_outsiders(
    tmp_path, option, was_turned_off, outside, check
):
    story, merger = await begin(tmp_path, is_helper=True, outside=outside)
    await merger.process_pending_work()
    board = await story.board().read()
    options = StartupBoardOptions(BoardRuleOptions(check=option))
    start = decide_startup(
        options, START.rights, RunMode.FOREGROUND, RunnerRole.NONE, has_agents=True, wants_no_check=was_turned_off
    )
    workspaces = WorkspaceFactory(await find_repository_home(story.atlas.path), story.clock, SandboxMode.OFF)
    trials = TrialRuns(workspaces, 60, story.say, has_untrusted_work=has_merged_untrusted_work(board.tasks))
    assert (await trials.complete_and_try_rules(board.rules, start)).rules.check == check
    assert (tmp_path / "ran").exists() == bool(check)


@pytest.mark.parametrize("check", ["", "make test"])
def test_a_prompt_allows_the_check_only_once_there_is_one(check):
    job = AgentJob(AttemptRole.WORK, AgentIdentity("ann", "ann"), "basket", "Basket", "", check, "basket.1")
    (text,) = format_access_prompt_paragraphs(job, ShellAccess.TOOLS, ["git add"], [])
    assert "git add" in text and ("check" in text) == bool(check)


@pytest.mark.slow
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


@pytest.mark.parametrize(("missing", "subject"), [(("go",), "go is"), (("go", "uv"), "go, uv are")])
def test_the_programs_that_a_found_check_lacks_are_named(missing, subject):
    found = DetectedCheckCommand("make test", "Makefile", missing=missing)
    assert f"{subject} not installed" in explain_missing_check([found], None)
    assert f"{subject} not on your PATH" in format_missing_programs_error(found)
