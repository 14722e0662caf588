"""Batches, bisection and the recorded target, with real git and real checks."""

import pytest

from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.status.queue_status import describe_check_outcome
from cluster.git.errors import RepositoryError
from tests.helpers.agents.merging import MergeProject, sure


@pytest.fixture
def story(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return MergeProject(tmp_path)


async def merged(story, *names, check="! ls *.bad"):
    await story.rules(check)
    for name in names:
        await story.work(name, {name: "text"})
    await story.merge()
    return story.atlas.git("rev-parse", DEFAULT_TARGET_BRANCH)


def commit_on(story, parent, files):
    """Put a commit of a person on the target."""
    story.atlas.git("switch", "--quiet", "-C", DEFAULT_TARGET_BRANCH, parent)
    commit = story.atlas.commit(files)
    story.atlas.git("switch", "--quiet", "main")
    return commit


# --- batches ----------------------------------------------------------------------------------------------------------


async def test_a_batch_has_one_check_and_a_merge_commit_for_each_task(story):
    tip = await merged(story, "a", "b", "c")
    queue = await story.queue()
    (check,) = queue.checks
    assert (story.merges(), check.tasks, queue.commit, queue.running) == (["a", "b", "c"], 3, tip, None)
    assert check.tree == story.atlas.git("rev-parse", f"{DEFAULT_TARGET_BRANCH}^{{tree}}")
    assert all(task.checks == (check,) for task in (await story.tasks()).values())


async def test_a_new_merger_goes_on_with_a_bisection(story):
    await story.rules("! ls *.bad")
    for name in ("a", "b", "c.bad", "d"):
        await story.work(name[0], {name: "text"})
    while "ACCEPTED" in (await story.states()).values():
        merger = await story.merger()
        await merger._update_role()
        await merger._run_pass()
    assert (story.merges(), (await story.states())["c"]) == (["a", "b", "d"], "OPEN")
    batches = [(each.tasks, each.passed) for each in (await story.queue()).checks if each.purpose == "batch"]
    assert batches == [(4, False), (2, True), (1, False), (1, False), (1, True)]


async def test_two_tasks_that_fail_together_are_told_about_each_other(story):
    await story.rules("! { test -e rename && test -e caller; }")
    for name in ("before", "rename", "between", "caller", "after"):
        await story.work(name, {name: "text"})
    await story.merge()
    tasks = await story.tasks()
    assert story.merges() == ["before", "rename", "between", "after"]
    assert (tasks["caller"].fails_with, tasks["rename"].fails_with) == (("rename",), ("caller",))
    assert "passes the check alone, but fails the check together with task rename (Write" in tasks["caller"].reasons[0]


async def test_with_a_backlog_the_tasks_merged_meanwhile_are_only_named(story, monkeypatch):
    monkeypatch.setattr("cluster.agents.merge_queue.failure_reasons.DIAGNOSIS_BACKLOG_MAX", 0)
    await merged(story, "rename", "caller", "after", check="! { test -e rename && test -e caller; }")
    assert "together with a task that was merged meanwhile (rename)" in (await story.tasks())["caller"].reasons[0]
    assert "diagnosis" not in [each.purpose for each in (await story.queue()).checks]


async def test_a_task_is_sent_back_even_if_git_fails_during_the_search_for_the_other_task(story, monkeypatch):
    await merged(story, "rename", check="! { test -e rename && test -e caller; }")
    await story.work("caller", {"caller": "text"})
    merger = await story.merger()
    merge = merger._repository.merge

    async def failing_on_older_commits(onto, *more):
        if onto == story.base:
            raise RepositoryError("a merge driver is missing")
        return await merge(onto, *more)

    monkeypatch.setattr(merger._repository, "merge", failing_on_older_commits)
    await merger.process_pending_work()
    assert (await story.states())["caller"] == "OPEN"


async def test_a_setup_command_alone_is_not_shown_as_a_passed_check(story):
    await story.rules(setup="echo installed")
    await story.work("a", {"a": "text"})
    await story.merge()
    (check,) = (await story.tasks())["a"].checks
    assert describe_check_outcome(check.outcome, check.output, check.duration_ms).startswith("nothing was checked")


async def test_files_that_have_failed_are_checked_again_when_they_are_submitted_again(story, tmp_path):
    await merged(story, "a", check=f"test ! -e a || ls {tmp_path}/tool")
    commit = (await story.tasks())["a"].commit
    await story.accept("a", commit)
    await story.merge()
    task = (await story.tasks())["a"]
    assert task.failures == 2 and "tool" in task.reasons[-1]
    (tmp_path / "tool").touch()
    await story.accept("a", commit)
    await story.merge()
    assert story.merges() == ["a"]


async def test_work_that_conflicts_only_with_a_bad_submission_is_merged(story):
    await story.rules("! ls *.bad")
    await story.work("bad", {"readme": "bad", "x.bad": "text"})
    await story.work("good", {"readme": "good"})
    await story.merge()
    assert await story.states() == {"bad": "OPEN", "good": "MERGED"}


async def test_work_that_began_on_a_landed_batch_may_change_what_two_of_its_tasks_changed(story):
    await story.rules()
    await story.work("a", {"readme": "1\ntwo\nthree\n"})
    await story.work("b", {"readme": "one\ntwo\n3\n"})
    merger = await story.merger()
    await merger.process_pending_work()
    await story.work("c", {"readme": "all new"}, after=DEFAULT_TARGET_BRANCH)
    await merger.process_pending_work()
    assert story.merges() == ["a", "b", "c"]


async def test_while_no_workspace_can_be_made_no_check_is_shown_and_the_log_does_not_grow(story, monkeypatch):
    async def full(*words, **more):
        raise OSError("No space left on device")

    await merged(story)
    await story.work("a", {"a": "text"})
    monkeypatch.setattr("cluster.agents.workspace.factory.WorkspaceFactory.create_agentless_workspace", full)
    merger = await story.merger()
    await merger.process_pending_work()
    assert (await story.queue()).running is None and "No space left" in (await story.tasks())["a"].delay
    monkeypatch.setattr(merger._board, "_propose_step", lambda *words, **more: pytest.fail("it took a step"))
    await merger.process_pending_work()


async def test_a_check_that_ends_during_a_pause_is_not_run_again(story, tmp_path, monkeypatch):
    await story.rules(f"echo >> {tmp_path}/runs")
    await story.work("parser", {"parser": "text"})
    merger = await story.merger()
    operator = story.board("op").client
    check = merger._repository.check

    async def pausing(*arguments, **options):
        result = await check(*arguments, **options)
        sure(await operator.propose("CONTROL_PAUSED", inputs={"reason": "lunch"}))
        return result

    monkeypatch.setattr(merger._repository, "check", pausing)
    await merger.process_pending_work()
    assert await story.states() == {"parser": "ACCEPTED"}
    sure(await operator.propose("CONTROL_RESUMED", inputs={"reason": "back"}))
    await merger.process_pending_work()
    assert (story.merges(), (tmp_path / "runs").read_text()) == (["parser"], "\n")


# --- the log decides what the target is -------------------------------------------------------------------------------


async def test_a_rewind_that_drops_merged_work_is_restored(story):
    tip = await merged(story, "a", "b")
    story.atlas.git("branch", "--force", DEFAULT_TARGET_BRANCH, "main")
    story.atlas.git("reflog", "expire", "--expire=now", "--all")
    story.atlas.git("gc", "--quiet", "--prune=now")
    await story.merge()
    assert story.atlas.git("rev-parse", DEFAULT_TARGET_BRANCH) == tip
    (said,) = story.said
    assert "lost the commits that merged a, b" in said and said.endswith(f"swoosh target reset {story.base[:10]}")


async def test_new_commits_on_a_rewound_target_are_kept_together_with_the_restored_work(story):
    await merged(story, "a")
    foreign = commit_on(story, "main", {"mine": "text"})
    await story.merge()
    assert (story.text("a"), story.text("mine"), (await story.queue()).foreign) == ("text", "text", (foreign,))
    assert (await story.queue()).checks[-1].tree == story.atlas.git("rev-parse", f"{DEFAULT_TARGET_BRANCH}^{{tree}}")


@pytest.mark.parametrize("files", [{"a": "other text"}, {"x.bad": "text"}], ids=["conflict", "failure"])
async def test_if_they_do_not_fit_that_work_nothing_is_merged_until_the_user_decides(story, files):
    await merged(story, "a")
    foreign = commit_on(story, "main", files)
    await story.work("b", {"b": "text"})
    await story.merge()
    assert story.atlas.git("rev-parse", DEFAULT_TARGET_BRANCH) == foreign
    assert "it has lost the work on a" in (delay := (await story.tasks())["b"].delay) and "target reset" in delay


async def test_a_reset_stands_and_work_on_top_of_what_it_discards_goes_back(story):
    tip = await merged(story, "a")
    await story.work("on-top", {"on-top": "text"}, after=DEFAULT_TARGET_BRANCH)
    await story.work("apart", {"apart": "text"})
    reset = story.board("op").reset_target
    sure(await reset(DEFAULT_TARGET_BRANCH, story.base, previous=tip, discarded=tip, tasks=["a"], reason="a bad night"))
    await story.merge()
    tasks = await story.tasks()
    assert (story.merges(), tasks["a"].state, (await story.queue()).resetting) == (["apart"], "OPEN", False)
    assert (tasks["on-top"].state, tasks["on-top"].failures) == ("OPEN", 0)


async def test_the_branch_follows_two_resets_that_came_one_after_the_other(story):
    tip = await merged(story, "a")
    other = story.atlas.git("commit-tree", "main^{tree}", "-p", "main", "-m", "By hand")
    reset = story.board("op").reset_target
    sure(await reset(DEFAULT_TARGET_BRANCH, story.base, previous=tip, discarded=tip, tasks=["a"], reason="a bad night"))
    sure(
        await reset(
            DEFAULT_TARGET_BRANCH, story.base, previous=story.base, discarded=other, tasks=[], reason="and that, too"
        )
    )
    await story.merge()
    assert story.atlas.git("rev-parse", DEFAULT_TARGET_BRANCH) == story.base


async def test_foreign_commits_are_reported_once_and_kept(story):
    foreign = commit_on(story, await merged(story, "a"), {"mine": "text"})
    await story.work("b", {"b": "text"})
    await story.merge()
    await story.merge()
    assert (story.merges(), story.text("mine")) == (["a", "b"], "text")
    assert [foreign[:10] in each and "neither checked nor approved" in each for each in story.said] == [True]


@pytest.mark.parametrize(("file", "state"), [("good", "MERGED"), ("x.bad", "ACCEPTED")])
async def test_a_submission_that_somebody_has_put_on_the_target_is_still_checked(story, file, state):
    await merged(story)
    story.atlas.git("branch", "--force", DEFAULT_TARGET_BRANCH, await story.work("a", {file: "text"}))
    await story.merge()
    task = (await story.tasks())["a"]
    assert (task.state, task.failures, task.checks[-1].passed) == (state, 0, state == "MERGED")


async def test_a_deleted_target_begins_anew_and_says_where_its_work_is(story):
    tip = await merged(story, "a")
    story.atlas.git("branch", "--delete", "--force", DEFAULT_TARGET_BRANCH)
    await story.merge()
    assert story.atlas.git("rev-parse", DEFAULT_TARGET_BRANCH) == story.base
    assert [each.endswith(f"git merge {tip[:10]}") for each in story.said] == [True]


# --- the user's commits -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("warning", ["swoosh/merged is rebuilt", "agents go on without the newest commits of main"])
async def test_a_warning_about_them_is_not_repeated_after_each_merge(story, warning):
    story.base = story.atlas.commit({"mine": "text"})
    await merged(story, "a")
    if "rebuilt" in warning:
        story.atlas.git("commit", "--quiet", "--amend", "--message", "Other words")
    else:
        story.atlas.commit({"mine.bad": "text"})
    merger = await story.merger()
    for name in "bc":
        await merger.process_pending_work()
        await story.work(name, {name: "text"}, after=DEFAULT_TARGET_BRANCH)
        await merger.process_pending_work()
    assert story.merges() == ["a", "b", "c"]
    assert [each[: len(warning)] for each in story.said] == [warning]
