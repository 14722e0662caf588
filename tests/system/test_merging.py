"""Merging with several mergers, in the sandbox, and in unusual repositories. tests/agents has the rest."""

import asyncio
import shutil
from pathlib import Path

import pytest

from cluster.agents.interfaces import SandboxMode
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.take.manual_merge import build_manual_merge_advice
from cluster.local_cluster.home import find_repository_home
from swoosh.state import TaskRules
from tests.helpers.agents.merging import MergeProject
from tests.helpers.needs import needs


@pytest.fixture
def story(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MergeProject:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return MergeProject(tmp_path)


@needs("bwrap")
async def test_a_check_in_the_sandbox_cannot_write_the_checkout(story: MergeProject) -> None:
    await story.rules(f"! touch {story.atlas.path}/written")
    await story.work("parser", {"parser": "parse"})
    await (await story.merger(sandbox=SandboxMode.STRICT)).process_pending_work()
    assert await story.states() == {"parser": "MERGED"}
    assert not (story.atlas.path / "written").exists()


@pytest.mark.parametrize(("tool", "begin"), [("lfs", "install --local"), ("crypt", "init")])
async def test_files_behind_a_filter_are_merged_and_checked_as_they_really_are(
    story: MergeProject, tool, begin
) -> None:
    if not shutil.which(f"git-{tool}"):
        pytest.skip(f"git-{tool} is not installed")
    story.atlas.git(tool, *begin.split())
    attribute = {"lfs": "lfs", "crypt": "git-crypt"}[tool]
    story.base = story.atlas.commit({".gitattributes": f"*.bin filter={attribute} -text\n", "a.bin": "old"})
    story.atlas.git("switch", "--quiet", "--detach")
    commit = story.atlas.commit({"a.bin": "new"})
    story.atlas.git("switch", "--quiet", "main")
    await story.rules("grep -qx new a.bin")
    await story.accept("data", commit)
    await story.merge()
    assert (story.said, story.merges()) == ([], ["data"])
    story.atlas.git("merge", "--quiet", DEFAULT_TARGET_BRANCH)
    assert (story.atlas.path / "a.bin").read_text() == "new"


async def test_several_mergers_at_once_merge_each_task_once(story: MergeProject) -> None:
    await story.rules("sleep 0.02")
    names = [f"task-{number}" for number in range(5)]
    for name in names:
        await story.work(name, {name: "text"})
    await asyncio.gather(*(story.merge() for _ in range(3)))
    assert sorted(story.merges()) == names
    assert set((await story.states()).values()) == {"MERGED"}


async def test_mergers_on_several_machines_share_a_remote(story: MergeProject) -> None:
    places = [story.clone(f"clone-{number}") for number in range(2)]
    await story.rules("sleep 0.02")
    names = [f"task-{number}" for number in range(3)]
    for name in names:
        await story.work(name, {name: "text"})
    mergers = [await story.merger(place) for place in places]
    await asyncio.gather(*(merger.process_pending_work() for merger in mergers))
    assert sorted(story.merges()) == names
    assert set((await story.states()).values()) == {"MERGED"}
    story.atlas.git("switch", "--quiet", DEFAULT_TARGET_BRANCH)
    await story.work("last", {"last": "text"})
    await mergers[0].process_pending_work()
    assert f"{DEFAULT_TARGET_BRANCH} is checked out where it is kept" in story.said[-1]
    story.atlas.git("switch", "--quiet", "main")
    mine = story.clone("mine", "--no-bare")
    assert await build_manual_merge_advice(await find_repository_home(mine), TaskRules("main")) == (
        6,
        f"git pull origin {DEFAULT_TARGET_BRANCH}",
    )


async def test_modes_links_submodules_and_the_settings_of_a_person_do_no_harm(story: MergeProject) -> None:
    atlas = story.atlas
    (atlas.path / "run").write_text("#!/bin/sh\n")
    (atlas.path / "run").chmod(0o755)
    (atlas.path / "link").symlink_to("nowhere")
    atlas.git("add", ".")
    atlas.git("update-index", "--add", "--cacheinfo", f"160000,{'5' * 40},library")
    atlas.git("commit", "-qm", "All kinds of files")
    story.base = atlas.git("rev-parse", "HEAD")
    settings = {"commit.gpgSign": "true", "merge.ff": "only", "merge.log": "true", "submodule.recurse": "true"}
    for name, value in settings.items():
        atlas.git("config", name, value)
    for hook in ("commit-msg", "pre-merge-commit", "post-checkout", "reference-transaction"):
        (atlas.path / ".git" / "hooks" / hook).write_text("#!/bin/sh\nexit 1\n")
    kinds = atlas.git("ls-tree", "HEAD", "run", "link", "library")
    await story.rules()
    story.atlas.git("config", "core.hooksPath", "/dev/null")
    await story.work("parser", {"parser": "parse"})
    story.atlas.git("config", "--unset", "core.hooksPath")
    await story.merge()
    assert (story.said, await story.states()) == ([], {"parser": "MERGED"})
    assert atlas.git("ls-tree", DEFAULT_TARGET_BRANCH, "run", "link", "library") == kinds


async def test_a_check_that_leaves_what_cannot_be_deleted_stops_no_merge(story: MergeProject) -> None:
    # Root may delete any file. So there is also a lock, which stops git for everybody.
    await story.rules('mkdir -p m && touch m/a && chmod a-w m && touch "$(git rev-parse --git-path index.lock)"')
    for name in ("first", "second"):
        await story.work(name, {name: "text"})
    await story.merge()
    assert (story.merges(), story.said) == (["first", "second"], [])


@pytest.mark.parametrize("branch", ["release", DEFAULT_TARGET_BRANCH])
async def test_a_check_that_ends_on_a_branch_moves_none_and_holds_up_none(story: MergeProject, branch: str) -> None:
    story.atlas.git("branch", "release")
    await story.rules(f"git switch --quiet {branch}")
    for name in ("first", "second"):
        await story.work(name, {name: "text"})
    await story.merge()
    assert story.merges() == ["first", "second"]
    assert [each.startswith("The setup or the check rewrites first, second") for each in story.said] == [True]
    assert story.atlas.git("rev-parse", "release") == story.base
