"""Nothing that is in the folder of an agent is lost, and hooks have their say. test_work.py has what agents do."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from cluster.agents.git.branches import Branches
from cluster.agents.git.command import GitError, git, signing_as
from cluster.agents.process import Failed
from cluster.agents.runner.worker import save
from cluster.agents.workspace.workspace import Worktree
from tests.helpers.gits import Repository


class Story:
    """A repository in which ada does the task `parser`, again and again."""

    def __init__(self, folder: Path) -> None:
        self.repository = Repository(folder / "atlas")
        self.base = self.repository.commit({"parser.py": "a\nb\nc\n", "readme": "hello\n"})
        self.branches, self._folder, self._tries = Branches(self.repository.path), folder, 0

    async def begin(self) -> Worktree:
        self._tries += 1
        worktree = Worktree(self.branches, self._folder / "tries" / f"parser.{self._tries}", "ada")
        await worktree.begin("parser", self.base)
        return worktree

    async def do(self, text: str) -> str:
        worktree = await self.begin()
        (worktree.folder / "parser.py").write_text(text)
        commit = await worktree.commit("Write the parser")
        await self.branches.keep("parser", commit)
        return commit


@pytest.fixture
def story(tmp_path: Path) -> Story:
    return Story(tmp_path)


async def test_a_snapshot_has_everything_and_changes_nothing(story: Story) -> None:
    worktree = await story.begin()
    assert await worktree.snapshot() == "", "nothing is new"
    (worktree.folder / "readme").unlink()
    (worktree.folder / "new.py").write_text("new\n")
    (worktree.folder / "secret.py").write_text("not readable\n")
    (worktree.folder / "secret.py").chmod(0)
    before = await git(worktree.folder, "status", "--porcelain")
    commit = await worktree.snapshot()
    assert await worktree.snapshot() == commit
    assert await git(worktree.folder, "status", "--porcelain") == before
    assert {"new.py", "parser.py"} <= set((await git(worktree.folder, "ls-tree", "--name-only", commit)).splitlines())


@pytest.mark.parametrize(
    "committed", ["", "git -C web add . && git -C web commit -qm x", "git add . && git commit -qm x"]
)
async def test_files_in_a_repository_that_an_agent_has_made_are_kept(story: Story, committed: str) -> None:
    worktree = await story.begin()
    script = f"git init -q web && echo hello > web/page && echo log > web/.gitignore && echo x > web/log; {committed}"
    signed = signing_as("ada")
    subprocess.run(["sh", "-c", script], cwd=worktree.folder, env={**os.environ, **signed}, check=False)
    for commit in (await worktree.snapshot(), await worktree.commit("Write the page")):
        listed = await git(worktree.folder, "ls-tree", "-r", "--name-only", commit)
        assert listed.splitlines() == ["parser.py", "readme", "web/.gitignore", "web/page"]


@pytest.mark.parametrize("script", ["echo more >> readme", "echo more >> readme && git commit -qam more"])
async def test_work_in_a_submodule_is_refused_and_stays_where_it_is(
    story: Story, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, script: str
) -> None:
    monkeypatch.setenv("GIT_ALLOW_PROTOCOL", "file")
    Repository(tmp_path / "lib").commit({"readme": "hello\n"})
    story.repository.git(
        "-c", "protocol.file.allow=always", "submodule", "--quiet", "add", str(tmp_path / "lib"), "lib"
    )
    story.base = story.repository.commit({})
    worktree = await story.begin()
    await git(worktree.folder, "submodule", "--quiet", "update", "--init")
    assert await worktree.snapshot() == ""
    subprocess.run(
        ["sh", "-c", script], cwd=worktree.folder / "lib", env={**os.environ, **signing_as("ada")}, check=True
    )
    with pytest.raises(GitError, match="lib is another repository; what changes it must be done there"):
        await worktree.snapshot()
    with pytest.raises(Failed, match="lib is another repository; what changes it must be done there"):
        await worktree.commit("Write the parser")
    (worktree.folder / "parser.py").write_text("new\n")
    if "commit" not in script:  # a build may have done it
        assert await worktree.commit("Write the parser")


async def test_line_ends_that_git_would_refuse_from_a_person_are_kept(story: Story) -> None:
    story.repository.git("config", "core.autocrlf", "true")
    story.repository.git("config", "core.safecrlf", "true")
    worktree = await story.begin()
    (worktree.folder / "new.py").write_text("a\nb\n")
    for commit in (await worktree.snapshot(), await worktree.commit("Write the parser")):
        assert await git(worktree.folder, "show", f"{commit}:new.py") == "a\nb"


async def test_a_hook_that_mends_the_files_is_asked_again(story: Story) -> None:
    story.repository.hook(
        "grep -qx tidy parser.py && exit 0; echo tidy >> parser.py; echo 'files were modified'; exit 1"
    )
    commit = await story.do("untidy\n")
    assert await git(story.repository.path, "show", f"{commit}:parser.py") == "untidy\ntidy"


async def test_what_a_hook_says_goes_back(story: Story) -> None:
    story.repository.hook("echo 'parser.py:1: no docstring'; exit 1")
    worktree = await story.begin()
    (worktree.folder / "parser.py").write_text("untidy\n")
    with pytest.raises(Failed, match=r"could not be committed: .*parser\.py:1: no docstring"):
        await worktree.commit("Write the parser")
    assert await worktree.snapshot()


async def test_a_hook_sees_earlier_work_again(story: Story) -> None:
    story.repository.hook("! git diff --cached | grep '^+untidy'")
    for _ in range(2):  # the second time, nothing differs from what the first one left
        worktree = await story.begin()
        (worktree.folder / "parser.py").write_text("untidy\n")
        with pytest.raises(Failed, match="untidy"):
            await worktree.commit("Write the parser")
        await story.branches.keep("parser", await worktree.snapshot() or story.base)
    commit = await story.do("tidy\n")
    assert await git(story.repository.path, "show", f"{commit}:parser.py") == "tidy"


async def test_an_agent_can_write_the_message_that_a_hook_wants(story: Story) -> None:
    story.repository.hook("grep '^feat: ' $1 || { echo no type >&2; exit 1; }", "commit-msg")
    worktree = await story.begin()
    (worktree.folder / "parser.py").write_text("new\n")
    with pytest.raises(Failed, match="no type"):
        await worktree.commit("Write the parser")
    await story.branches.keep("parser", await worktree.snapshot())
    worktree = await story.begin()
    await git(worktree.folder, "commit", "--quiet", "--allow-empty", "-m", "feat: parser", **signing_as("ada"))
    commit = await worktree.commit("Write the parser")
    assert await git(worktree.folder, "log", "--max-count=1", "--format=%s", commit) == "feat: parser"


async def test_what_lies_outside_a_sparse_checkout_is_kept(story: Story) -> None:
    story.base = story.repository.commit({"web/page": "old\n", "docs/page": "old\n"})
    story.repository.git("sparse-checkout", "set", "docs")
    worktree = await story.begin()
    (worktree.folder / "web").mkdir()
    (worktree.folder / "web" / "page").write_text("changed\n")
    (worktree.folder / "web" / "new").write_text("new\n")
    for commit in (await worktree.snapshot(), await worktree.commit("Write the page")):
        assert await git(worktree.folder, "show", f"{commit}:web/page") == "changed"
        assert await git(worktree.folder, "show", f"{commit}:web/new") == "new"
        assert await git(worktree.folder, "show", f"{commit}:docs/page") == "old"


@pytest.mark.parametrize(
    ("script", "unfinished"),
    [
        ("git checkout -q HEAD~1", ""),
        ("! git rebase -q main", "rebase"),
        ("git bisect start -q && git bisect bad && git bisect good HEAD~2", "bisect"),
    ],
)
async def test_commits_that_do_not_lie_there_any_more_are_kept(story: Story, script: str, unfinished: str) -> None:
    worktree = await story.begin()
    story.repository.commit({"parser.py": "theirs\n"})
    signed = {**os.environ, **signing_as("ada")}
    commits = "".join(f"echo {text} > parser.py; git commit -qam {text};" for text in ("one", "draft", "two"))
    commits = commits.replace("-qam two", "-qa --amend -m two")
    subprocess.run(["sh", "-ec", f"{commits} {script}"], cwd=worktree.folder, env=signed, check=True)
    if unfinished:
        with pytest.raises(Failed, match=f"a {unfinished} is unfinished; `git status` in .* says how to end it"):
            await worktree.commit("Write the parser")
    await save(story.branches, worktree.folder)
    kept = [
        await git(worktree.folder, "show", f"{tip}:parser.py")
        for tip in (await story.branches.tips("swoosh/kept/parser/*")).values()
    ]
    assert "two" in kept and "draft" not in kept


@pytest.mark.parametrize(
    "script",
    [
        "git reset -q --hard HEAD~1",
        "git reset -q --soft HEAD~2; git commit -qm both",
        "git commit -q --allow-empty --fixup HEAD~1; GIT_SEQUENCE_EDITOR=true git rebase -qi --autosquash HEAD~3",
        "git checkout -q HEAD~1; git checkout -q -; git reset -q --hard HEAD~1",
    ],
)
async def test_commits_that_an_agent_has_thrown_away_or_replaced_are_not_kept(story: Story, script: str) -> None:
    worktree = await story.begin()
    commits = "".join(f"echo {text} > {text}; git add .; git commit -qm {text};" for text in ("good", "bad"))
    signed = {**os.environ, **signing_as("ada")}
    subprocess.run(["sh", "-ec", f"{commits} {script}"], cwd=worktree.folder, env=signed, check=True)
    assert await worktree.left_behind() == []


@pytest.mark.parametrize(
    "script",
    [
        "git checkout -q feature",
        "git checkout -q feature; git update-ref -m swoosh --no-deref HEAD HEAD HEAD",
        "git merge -q feature",
        "git reset -q --hard feature",
        "git checkout -q feature; ! git rebase -q main; git rebase --abort",
    ],
)
async def test_commits_of_others_that_an_agent_has_looked_at_are_not_kept(story: Story, script: str) -> None:
    story.repository.git("checkout", "--quiet", "-b", "feature")
    story.repository.commit({"parser.py": "half\n"})
    story.repository.git("checkout", "--quiet", "main")
    worktree = await story.begin()
    story.repository.commit({"parser.py": "theirs\n"})
    signed = {**os.environ, **signing_as("ada")}
    back = f"git checkout -q --detach {story.base}"
    subprocess.run(["sh", "-ec", f"{script}; {back}"], cwd=worktree.folder, env=signed, check=True)
    assert await worktree.left_behind() == []
    more = "git checkout -q feature; git commit -q --allow-empty -m more"
    subprocess.run(["sh", "-ec", f"{more}; {back}"], cwd=worktree.folder, env=signed, check=True)
    assert await worktree.left_behind() == [story.repository.git("rev-parse", "feature")]


async def test_an_agent_goes_on_from_work_without_a_common_history(story: Story) -> None:
    page = story.repository.tree(("100644", b"page", story.repository.blob(b"hello\n")))
    await story.branches.keep("parser", story.repository.git("commit-tree", page, "-m", "Write the page"))
    worktree = await story.begin()
    assert {path.name for path in worktree.folder.iterdir()} == {".git", "page", "parser.py", "readme"}


async def test_folders_that_are_marked_as_not_to_be_changed_are_deleted(story: Story) -> None:
    worktree = await story.begin()
    modules = worktree.folder / "modules" / "toml"
    modules.mkdir(parents=True)
    (modules / "go.mod").touch()
    modules.chmod(0o500)
    await worktree.remove()
    assert not worktree.folder.exists()
    assert str(worktree.folder) not in await git(story.repository.path, "worktree", "list")


async def test_the_settings_of_a_person_do_no_harm(story: Story) -> None:
    await story.do("mine\n")
    settings = {
        "core.logAllRefUpdates": "false",
        "log.showSignature": "true",
        "merge.ff": "only",
        "merge.verifySignatures": "true",
        "rerere.autoupdate": "true",
        "rerere.enabled": "true",
        "user.useConfigOnly": "true",
    }
    for name, value in settings.items():
        story.repository.git("config", name, value)
    story.base = story.repository.commit({"readme": "theirs\n"})
    worktree = await story.begin()
    assert [(worktree.folder / name).read_text() for name in ("readme", "parser.py")] == ["theirs\n", "mine\n"]
    (worktree.folder / "parser.py").write_text("new\n")
    commit = await worktree.commit("Write the parser")
    await git(worktree.folder, "checkout", "--quiet", story.base)
    assert await worktree.left_behind() == [commit]


@pytest.mark.parametrize("switch", ["release", "-c feature", "--orphan empty"])
async def test_work_on_a_branch_is_handed_in_and_moves_no_branch_of_a_person(story: Story, switch: str) -> None:
    await story.do("mine\n")
    worktree = await story.begin()
    story.repository.git("branch", "release")
    await git(worktree.folder, "switch", "--quiet", *switch.split())
    if switch == "-c feature":
        await git(worktree.folder, "commit", "--quiet", "--allow-empty", "-m", "begin", **signing_as("ada"))
    (worktree.folder / "parser.py").write_text("newest\n")
    commit = await worktree.commit("Write the parser")
    assert await git(worktree.folder, "show", f"{commit}:parser.py") == "newest"
    said = await git(worktree.folder, "log", "--format=%s", commit)
    assert ("begin" in said) == (switch == "-c feature")
    assert len(story.repository.git("reflog", "release").splitlines()) == 1


async def test_an_agent_that_rebases_moves_no_branch(story: Story) -> None:
    story.repository.git("config", "rebase.updateRefs", "true")
    before = await story.do("mine\n")
    worktree = await story.begin()
    (worktree.folder / "parser.py").write_text("new\n")
    await worktree.commit("Write the parser")
    story.repository.commit({"readme": "theirs\n"})
    await git(worktree.folder, "rebase", "--quiet", "main", **signing_as("ada"))
    assert await story.branches.tip("swoosh/tasks/parser") == before
