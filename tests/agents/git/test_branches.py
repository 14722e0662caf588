"""No work on a task is overwritten, and no branch moves that somebody has checked out. With a remote it is the same."""

import os
import re
import shutil
from pathlib import Path

import pytest

from cluster.agents.git.branches import SharedBranches, build_task_branch_patterns
from cluster.agents.git.remote import GitRemoteUnavailable
from cluster.agents.local.project import read_repository_address
from cluster.agents.workspace.resume import EarlierWork, choose_work_to_resume
from cluster.git.command import GitError, build_author_variables, run_git_in_folder
from cluster.local_cluster.home import find_repository_home
from tests.helpers.common.gits import Repository


class SharedRepository:
    """A repository with one commit, and agents that see its branches, some of them in a clone."""

    def __init__(self, folder: Path, *, cloned: bool) -> None:
        self.repository = Repository(folder / "atlas")
        self.base = self.repository.commit({"readme": "hello\n"})
        self.branches = SharedBranches(self.repository.path)
        self._where = self.repository.path
        if cloned:
            self.repository.git("clone", "--quiet", str(self.repository.path), str(folder / "clone"))
            self._where = folder / "clone"
            self.branches = SharedBranches(self._where, "origin")

    async def work(self, text: str, *, after: str = "") -> str:
        """A commit with this text, which no branch has yet."""
        tree = await run_git_in_folder(self._where, "rev-parse", f"{self.base}^{{tree}}")
        return await run_git_in_folder(
            self._where, "commit-tree", tree, "-p", after or self.base, "-m", text, **build_author_variables("ada")
        )

    async def earlier(self) -> EarlierWork | None:
        tips = await self.branches.read_branch_tips(*build_task_branch_patterns("parser"))
        return await choose_work_to_resume(self.branches, "parser", tips, self.base)


@pytest.fixture(params=[False, True], ids=["here", "remote"])
def story(tmp_path: Path, request: pytest.FixtureRequest) -> SharedRepository:
    return SharedRepository(tmp_path, cloned=request.param)


@pytest.mark.slow
async def test_a_former_owner_gets_a_kept_branch(story: SharedRepository) -> None:
    branches = story.branches
    mine = await story.work("mine")
    late = await story.work("late")
    await branches.publish_task_work("parser", mine)
    beside = await branches.publish_on_kept_branch("parser", late)
    assert beside == f"swoosh/kept/parser/{late[:12]}"
    assert await branches.publish_on_kept_branch("parser", late) == beside
    assert await branches.read_branch_tips("swoosh/tasks/*", "swoosh/kept/parser/*") == {
        "swoosh/tasks/parser": mine,
        beside: late,
    }
    assert await story.earlier() == EarlierWork(mine, (beside,))


@pytest.mark.slow
async def test_the_owner_moves_other_work_from_the_tasks_branch_to_a_kept_one(story: SharedRepository) -> None:
    branches = story.branches
    mine = await story.work("mine")
    late = await story.work("late")
    await branches.publish_task_work("parser", late)
    assert await branches.publish_task_work("parser", mine) == "swoosh/tasks/parser"
    assert await story.earlier() == EarlierWork(mine, (f"swoosh/kept/parser/{late[:12]}",))


@pytest.mark.slow
async def test_a_kept_branch_is_resumed_if_it_is_newer(story: SharedRepository) -> None:
    branches = story.branches
    first = await story.work("first")
    second = await story.work("second", after=first)
    await branches.publish_task_work("parser", first)
    await branches.publish_on_kept_branch("parser", second)
    assert await story.earlier() == EarlierWork(second, ())


@pytest.mark.slow
async def test_a_branch_that_somebody_has_checked_out_does_not_move(story: SharedRepository) -> None:
    branches = story.branches
    first = await story.work("first")
    await branches.publish_task_work("parser", first)
    story.repository.git("checkout", "--quiet", "swoosh/tasks/parser")
    second = await story.work("second", after=first)
    beside = await branches.publish_task_work("parser", second)
    assert beside == f"swoosh/kept/parser/{second[:12]}"
    assert story.repository.git("rev-parse", "HEAD") == first
    assert await story.earlier() == EarlierWork(second, ())


async def test_a_branch_moves_whose_folder_was_deleted(tmp_path: Path) -> None:
    story = SharedRepository(tmp_path, cloned=False)
    first = await story.work("first")
    story.repository.git("worktree", "add", "--quiet", "-b", "merged", str(tmp_path / "mine"), first)
    shutil.rmtree(tmp_path / "mine")
    assert await story.branches.move_branch_if_unchanged("merged", await story.work("second"), first)


async def test_a_remote_that_is_gone_is_an_error_and_not_a_lost_race(tmp_path: Path) -> None:
    story = SharedRepository(tmp_path, cloned=True)
    work = await story.work("first")
    story.repository.path.rename(tmp_path / "away")
    with pytest.raises(GitError):
        await story.branches.publish_task_work("parser", work)


@pytest.mark.parametrize("said", ["Permission denied (publickey).", "ERROR: The key has been marked as read only."])
async def test_a_remote_that_refuses_is_not_waited_for(tmp_path: Path, said: str) -> None:
    """By a stand-in for SSH."""
    story = SharedRepository(tmp_path, cloned=True)
    await run_git_in_folder(tmp_path / "clone", "remote", "set-url", "--push", "origin", "ssh://git@host.invalid/atlas")
    await run_git_in_folder(tmp_path / "clone", "config", "core.sshCommand", f"echo '{said}' >&2; false")
    with pytest.raises(GitError, match=re.escape(said)) as refused:
        await story.branches.publish_task_work("parser", await story.work("first"))
    assert not isinstance(refused.value, GitRemoteUnavailable)


async def test_the_address_of_a_remote_is_no_refusal(tmp_path: Path) -> None:
    story = SharedRepository(tmp_path, cloned=True)
    away = tmp_path / "denied"
    await run_git_in_folder(tmp_path / "clone", "remote", "set-url", "origin", str(away))
    with pytest.raises(GitRemoteUnavailable, match="denied"):
        await story.branches.read_branch_tips("main")


async def test_the_address_of_a_remote_may_be_relative(tmp_path: Path) -> None:
    story = SharedRepository(tmp_path, cloned=True)
    await run_git_in_folder(tmp_path / "clone", "remote", "set-url", "origin", "../atlas")
    home = await find_repository_home(tmp_path / "clone")
    assert await SharedBranches(home.git_folder, "origin").read_branch_tip("main") == story.base
    assert await read_repository_address(home._replace(remote="origin")) == story.repository.path.as_uri()


@pytest.mark.slow
async def test_large_files_are_sent_before_a_branch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """By a stand-in for Git LFS."""
    story = SharedRepository(tmp_path, cloned=True)
    work = await story.work("first")
    await story.branches.publish_task_work("parser", work)
    path = tmp_path / "bin" / "git-lfs"
    sent = tmp_path / "sent"
    path.parent.mkdir()
    path.write_text(f'#!/bin/sh\necho "$@" >> {sent}; cat >> {sent}')
    path.chmod(0o755)
    monkeypatch.setenv("PATH", str(path.parent), prepend=os.pathsep)
    await run_git_in_folder(story.branches.repository, "config", "filter.lfs.clean", "git-lfs clean -- %f")
    await story.branches.publish_task_work("lexer", work)
    assert not sent.exists(), "no file of this commit is large"
    story.base = story.repository.commit({".gitattributes": "*.bin filter=lfs\n"})
    await story.branches.read_branch_tip("main")
    large = await story.work("large")
    await story.branches.publish_task_work("parser", large)
    own = "refs/heads/swoosh/tasks/parser"
    assert sent.read_text() == f"pre-push origin\n{own} {large} {own} {work}\n"
