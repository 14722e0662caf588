"""A story whose user squashes, rebases and purges with real git, and answers SWOOSH's questions."""

import pytest

from cluster.agents.following.rebuild_request import request_target_rebuild
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy.merging.problems import format_full_warning
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.take.untaken import list_untaken_work
from cluster.local_cluster.home import find_repository_home
from swoosh.state import RebuildChoice
from swoosh.status.problem_codes import get_traits
from swoosh.status.problems import Problem
from tests.helpers.agents.merging import MergeProject


class Rewriting(MergeProject):
    async def merged(self, **tasks: dict[str, str]) -> None:
        """Let each task be done on the target as it is then, and merged."""
        await self.merge()
        for name, files in tasks.items():
            await self.work(name, files, after=DEFAULT_TARGET_BRANCH)
            await self.merge()

    def squash(self, edits=None) -> str:
        """Take the target's work as one commit, whose message says nothing about it."""
        self.atlas.git("merge", "--quiet", "--squash", DEFAULT_TARGET_BRANCH)
        return self.atlas.commit(edits or {})

    def drop(self, commit: str) -> None:
        self.atlas.git("rebase", "--quiet", "--onto", f"{commit}^", commit)

    def commit_to_target(self, files: dict[str, str], *, amend: bool = False) -> str:
        """Commit on the target by hand. An amended commit keeps its message."""
        git = self.atlas.git
        git("switch", "--quiet", DEFAULT_TARGET_BRANCH)
        for path, text in files.items():
            (self.atlas.path / path).write_text(text)
        git("add", "--all")
        git("commit", "--quiet", *(["--amend", "--no-edit"] if amend else ["--message", "Work by hand"]))
        git("switch", "--quiet", "main")
        return git("rev-parse", DEFAULT_TARGET_BRANCH)

    def purge(self, path: str, refs: str = "--branches") -> None:
        """Remove a file from the history of these refs, and leave no trace of that."""
        git = self.atlas.git
        quietly = "alias.purge=!FILTER_BRANCH_SQUELCH_WARNING=1 git filter-branch"
        git("-c", quietly, "purge", "--index-filter", f"git rm -q --cached --ignore-unmatch {path}", "--", refs)
        for ref in git("for-each-ref", "--format=%(refname)", "refs/original").split():
            git("update-ref", "-d", ref)
        git("reflog", "expire", "--expire=now", "--all")
        git("gc", "--quiet", "--prune=now")

    def files(self, branch: str = DEFAULT_TARGET_BRANCH) -> set[str]:
        return set(self.atlas.git("ls-tree", "--name-only", branch).split()) - {"readme", "check"}

    def ever_had(self, path: str, revisions: str = DEFAULT_TARGET_BRANCH) -> bool:
        return bool(self.atlas.git("log", "--full-history", "--format=%h", revisions, "--", path))

    def follows(self) -> bool:
        return not self.atlas.git("rev-list", f"{DEFAULT_TARGET_BRANCH}..main")

    async def needs(self) -> dict[str, str]:
        return {
            each.code: format_full_warning(Problem.from_warning(each))
            for each in (await self.queue()).warnings or ()
            if get_traits(each.code).heading
        }

    async def untaken(self) -> list[str]:
        board, queue = await self.board().read_with_queue()
        return [
            each.task for each in await list_untaken_work(await find_repository_home(self.atlas.path), board, queue)
        ]

    async def answer(self, choice: str | None, *names: str) -> list[str]:
        """Do as `swoosh target rebuild` does. Returns the tasks that it was about."""
        repository = GitMergeRepository(await find_repository_home(self.atlas.path), self.clock)
        requested = await request_target_rebuild(self.board(), repository, choice and RebuildChoice(choice), names)
        return [each.task for each in requested.answered]


@pytest.fixture
async def story(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    story = Rewriting(tmp_path)
    await story.rules()
    return story


def has_receipt(story, commit=DEFAULT_TARGET_BRANCH):
    return "Swoosh-Receipt" in story.atlas.git("log", "-1", "--format=%B", commit)
