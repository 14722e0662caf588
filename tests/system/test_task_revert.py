"""`swoosh task revert`, with real git and a real board."""

import json

import pytest

from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.status import task_wording
from cluster.agents.revert.reverter import RevertState
from tests.helpers.agents.merging import sure
from tests.helpers.node.terminal import typed
from tests.helpers.standins.scripted_claude import script
from tests.system.reverting import revert, story

__all__ = ["story"]


def files(story):
    return set(story.atlas.git("ls-tree", "--name-only", DEFAULT_TARGET_BRANCH).split()) - {"readme", "check"}


async def test_a_revert_from_another_clone_is_checked_and_merged_once(story):
    await story.work("a", {"a": "text"})
    sure(await story.board().add([{"id": "b", "title": "Use a", "after": ["a"]}]))
    await story.merge()
    await story.work("b", {"b": "text"}, after=DEFAULT_TARGET_BRANCH)
    await story.merge()
    clone = story.clone("clone", "--no-checkout")
    assert [(await revert(story, "a", where=clone)).state for _ in range(2)] == [RevertState.QUEUED] * 2
    assert "may rely on it, but stay: b." in story.said[-1]

    await story.merge()
    assert (await revert(story, "a")).state is RevertState.MERGED
    assert (files(story), story.merges()) == ({"b"}, ["a", "b", "revert-a"])
    board = await story.board().read()
    assert board.tasks["revert-a"].checks[0].passed
    assert any(line.startswith("Reverted by task revert-a") for line in task_wording.format_task_details("a", board))

    sure(await story.board().reopen("a", "once more"))
    await story.work("a", {"a": "better"}, after=DEFAULT_TARGET_BRANCH)
    await story.merge()
    assert (await revert(story, "a")).task == "revert-a-2"


async def test_the_commands_revert_a_task_and_then_discard_both(story, monkeypatch):
    await story.work("a", {"a": "text"})
    await story.merge()
    monkeypatch.chdir(story.atlas.path)
    done = await typed("task", "revert", "a", "-o", "json")
    assert json.loads(done.stdout) == {"task": "a", "revert": "revert-a", "state": "queued"}, done.output
    await story.merge()
    assert "Reverted by task revert-a in " in (await typed("task", "show", "a")).stdout

    unasked = await typed("target", "reset", "main")
    assert (unasked.exit_code, story.merges()) == (1, ["a", "revert-a"]) and "add --yes" in unasked.stderr
    done = await typed("target", "reset", "main", "--yes", "-o", "json")
    (kept,) = json.loads(done.stdout)["kept"]
    assert f"git merge {kept}" in done.stderr
    assert (story.merges(), await story.states()) == ([], {"a": "OPEN", "revert-a": "DROPPED"})
    refused = await typed("task", "revert", "a")
    assert refused.exit_code == 1 and "only a merged task can be reverted" in refused.stderr
    assert not story.atlas.git("status", "--porcelain")


async def test_a_revert_without_a_sandbox_runs_no_hook(story, monkeypatch):
    async def why_unavailable():
        return "bubblewrap is not installed"

    monkeypatch.setattr("cluster.agents.workspace.sandbox.bubblewrap.explain_why_bubblewrap_fails", why_unavailable)
    monkeypatch.delenv("SWOOSH_SANDBOX")
    await story.work("a", {"a": "text"})
    await story.merge()
    monkeypatch.chdir(story.atlas.path)
    script(story.atlas.path / ".git/hooks/commit-msg", "true")
    done = await typed("task", "revert", "a")
    assert done.exit_code == 1 and "need a sandbox, but bubblewrap is not installed" in done.stderr


async def test_the_attempt_after_a_revert_is_told_the_reason_for_it(story, monkeypatch):
    await story.work("a", {"a": "text"})
    await story.merge()
    await revert(story, "a")
    await story.merge()
    monkeypatch.chdir(story.atlas.path)
    assert (await typed("task", "retry", "a")).exit_code == 0
    assert (await story.tasks())["a"].reasons == ("try it again; its work was merged, and then reverted: it is slow",)
    assert (await typed("task", "retry", "unknown")).exit_code == 1


@pytest.mark.parametrize("step", ["done", "judge"])
async def test_a_revert_that_was_killed_goes_on(story, monkeypatch, step):
    await story.work("a", {"a": "text"})
    await story.merge()
    board = story.board()

    async def killed(*words, **more):
        raise InterruptedError

    monkeypatch.setattr(board, step, killed)
    with pytest.raises(InterruptedError):
        await revert(story, "a", board=board)
    assert (await revert(story, "a")).state is RevertState.QUEUED
    await story.merge()
    assert (files(story), await story.states()) == (set(), {"a": "MERGED", "revert-a": "MERGED"})


async def test_a_revert_that_conflicts_is_left_to_an_agent(story):
    for name in "ab":
        await story.work(name, {"readme": f"{name}\n"}, after=DEFAULT_TARGET_BRANCH if name == "b" else "")
        await story.merge()
    result = await revert(story, "a")
    task = (await story.tasks())["revert-a"]
    assert (result.state, task.state) == (RevertState.LEFT_TO_AGENTS, "OPEN") and "readme" in result.message
    assert f"`git diff {story.base} " in task.text and "it is slow" in task.text


async def test_a_revert_does_not_bring_back_a_file_that_the_user_now_ignores(story):
    story.base = story.atlas.commit({"settings": "shared"})
    story.atlas.git("switch", "--quiet", "--detach")
    await story.accept("a", story.atlas.commit({".gitignore": "settings\n"}, gone=["settings"]))
    await story.merge()
    (story.atlas.path / "settings").write_text("the user's own")
    result = await revert(story, "a")
    assert result.state is RevertState.LEFT_TO_AGENTS and "gate" in result.message


async def test_a_merge_that_changed_nothing_needs_no_revert(story):
    for name in "ab":
        await story.work(name, {"same": "text"})
    await story.merge()
    assert (await revert(story, "b")).state is RevertState.NOT_NEEDED
    assert list(await story.tasks()) == ["a", "b"]
    with pytest.raises(ValueError, match="there is no task c"):
        await revert(story, "c")


@pytest.mark.parametrize("how", ["squash", "rebase", "fast-forward", "by hand", "by hand, earlier release"])
async def test_only_the_tasks_own_commits_are_reverted_however_they_were_merged(story, how):
    git = story.atlas.git
    story.atlas.commit({"before": "text"})
    git("switch", "--quiet", "--create", "work")
    for name in ("one", "two"):
        story.atlas.commit({name: "text"})
        git("commit", "--quiet", "--amend", "--message", f"Write {name}\n\nTask: a")
    work = git("rev-parse", "HEAD")
    await story.accept("a", work)
    git("switch", "--quiet", "main")
    if how in ("squash", "rebase"):
        story.atlas.commit({"other": "text"})
        git(*(("merge", "--quiet", "--squash", "work") if how == "squash" else ("cherry-pick", "main..work")))
        merged = story.atlas.commit({}) if how == "squash" else git("rev-parse", "HEAD")
    else:
        git("merge", "--quiet", "work")
        following = story.atlas.commit({"other": "text"})
        merged = work if how == "fast-forward" else following  # version 0.6 reported the commit after the work
    if how != "by hand":
        sure(await story.board().merged("a", work, merged))
    await story.merge()

    assert (await revert(story, "a")).state is RevertState.QUEUED
    await story.merge()
    assert files(story) == {"before", "other"}


async def test_a_rebase_with_a_commit_that_somebody_added_is_left_to_an_agent(story):
    story.atlas.git("switch", "--quiet", "--create", "work")
    work = story.atlas.commit({"one": "text"})
    await story.accept("a", work)
    story.atlas.git("switch", "--quiet", "main")
    story.atlas.git("cherry-pick", "-x", work)
    story.atlas.git("commit", "--quiet", "--allow-empty", "--message", "Follow the review")
    sure(await story.board().merged("a", work, story.atlas.git("rev-parse", "HEAD")))
    await story.merge()
    assert (await revert(story, "a")).state is RevertState.LEFT_TO_AGENTS
