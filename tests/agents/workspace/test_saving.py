"""Nothing that an agent leaves in its workspace is lost, and nothing else counts as its work."""

import shutil

import pytest

from cluster.agents.workspace.saving import GIT_FOLDER_DAMAGED_MESSAGE, WORKSPACE_DELETED_MESSAGE
from cluster.git.errors import RepositoryError
from tests.helpers.agents.workspaces import COMMIT, inside, user
from tests.helpers.needs import needs_linux
from tests.helpers.standins.full_disk import full_disk

pytestmark = [needs_linux, pytest.mark.system]

__all__ = ["user"]


async def test_a_snapshot_has_everything_and_changes_nothing(user):
    workspace = await user.open()
    nothing = await workspace.save_work()
    assert (nothing.changed, nothing.snapshot, nothing.problems) == (False, workspace.base, ())
    inside(workspace, "rm readme; echo new > new.py; echo log > .gitignore; echo x > log; echo x > shut; chmod 0 shut")
    before = inside(workspace, "git status --porcelain")
    saved = await workspace.save_work()
    assert await workspace.save_work() == saved
    assert inside(workspace, "git status --porcelain") == before
    await workspace.remove()
    user.sh("git gc -q --prune=now")
    assert user.files(saved.snapshot) == [".gitignore", "new.py", "parser.py", "shut"]
    assert (saved.changed, saved.head) == (True, workspace.base)
    said = user.sh(f"git log -1 --format='%an %B' {saved.snapshot}")
    assert said == "ada Unfinished work on parser\n\nSwoosh-Snapshot: parser"
    assert user.branches() == {}


async def test_committed_work_is_its_own_snapshot(user):
    saved = await user.attempt(f"echo new > parser.py; {COMMIT} Parse")
    assert saved.head == saved.snapshot != saved.base
    assert (saved.strays, saved.problems) == ((), ())


async def test_names_that_are_no_text_are_kept(user):
    saved = await user.attempt("""echo x > "$(printf 'caf\\351')"; echo x > "$(printf 'two\\nlines')" """, setup="true")
    assert user.changed(saved) == ['"caf\\351"', '"two\\nlines"']


@pytest.mark.parametrize(
    "script",
    [
        "git update-index --assume-unchanged readme",
        "git update-index --skip-worktree readme",
        "git sparse-checkout set --no-cone readme",
        "git config core.worktree /; git config core.bare true",
        "echo broken > .git/index",
        "touch .git/index.lock",
    ],
)
async def test_a_change_is_saved_whatever_git_was_told(user, script):
    saved = await user.attempt(f"{script}; echo HELLO > readme")
    assert (user.changed(saved), saved.problems) == (["readme"], ())


@pytest.mark.parametrize("committed", ["", f"(cd web; {COMMIT} x)", f"(cd web; {COMMIT} x); {COMMIT} x"])
async def test_files_in_a_repository_that_an_agent_has_made_are_kept(user, committed):
    inner = f"git init -q web/lib; (cd web/lib; echo x > code; {COMMIT} x)"
    files = "echo hello > web/page; echo log > web/.gitignore; echo x > web/log"
    saved = await user.attempt(f"git init -q web; {inner}; {files}; {committed}")
    assert user.changed(saved) == ["web/.gitignore", "web/lib/code", "web/page"]


async def test_work_in_a_nested_worktree_is_kept(user):
    script = f"git worktree add -q --detach inner; cd inner; echo x > one; {COMMIT} one; echo x > two"
    saved = await user.attempt(script)
    assert {"inner/one", "inner/two"} <= set(user.changed(saved))
    assert [user.sh(f"git log -1 --format=%s {commit}") for commit in saved.strays] == ["one"]
    assert user.sh("git worktree list | wc -l") == "1"


async def test_line_ends_that_git_would_refuse_from_a_person_are_kept(user):
    user.sh("git config core.autocrlf true; git config core.safecrlf true")
    saved = await user.attempt("printf 'a\\nb\\n' > new.py")
    assert user.sh(f"git show {saved.snapshot}:new.py") == "a\nb"


@pytest.mark.parametrize(
    ("script", "unfinished"),
    [
        ("git checkout -q HEAD~1", ""),
        ("fails git rebase -q other", "rebase"),
        ("git bisect start; git bisect bad; git bisect good HEAD~2", "bisect"),
    ],
)
async def test_commits_that_are_no_longer_checked_out_are_kept(user, script, unfinished):
    user.sh(f"git switch -qc other; echo theirs > parser.py; {COMMIT} theirs; git switch -q main")
    commits = (
        f"for n in one draft; do echo $n > parser.py; {COMMIT} $n; done; echo two > parser.py; {COMMIT} two --amend"
    )
    saved = await user.attempt(f"{commits}; {script}")
    assert [user.sh(f"git show {commit}:parser.py") for commit in saved.strays] == ["two"]
    assert [each.partition(";")[0] for each in saved.problems] == [f"a {unfinished} is unfinished"] * bool(unfinished)
    assert saved.strays[0] in user.branches().values()


@pytest.mark.parametrize(
    "script",
    [
        "git reset -q --hard HEAD~1",
        "git reset -q --soft HEAD~2; git commit -qm both",
        "git commit -q --allow-empty --fixup HEAD~1; GIT_SEQUENCE_EDITOR=true git rebase -qi --autosquash HEAD~3",
        "git checkout -q HEAD~1; git checkout -q -; git reset -q --hard HEAD~1",
        "git checkout -q feature",
        "git merge -q --no-edit feature",
    ],
)
async def test_commits_that_were_thrown_away_or_are_the_users_are_no_strays(user, script):
    user.sh(f"git switch -qc feature; echo half > parser.py; {COMMIT} half; git switch -q main")
    commits = "" if script.endswith("-q feature") else f"for n in good bad; do echo $n > $n; {COMMIT} $n; done;"
    assert (await user.attempt(f"{commits} {script}")).strays == ()


async def test_a_branch_that_the_agent_has_fetched_is_no_stray(user):
    user.sh(f"git clone -q . ../hub; git remote add origin ../hub; cd ../hub; git switch -qc new; >x; {COMMIT} x")
    saved = await user.attempt("git fetch -q origin; git branch -q new origin/new; echo x > y")
    assert saved.strays == ()


@pytest.mark.parametrize(
    "script",
    [f"git switch -qc mine; echo x > new; {COMMIT} new; git switch -q main", "echo x > new; git add .; git stash"],
)
async def test_work_that_is_only_on_another_branch_or_in_the_stash_is_named(user, script):
    saved = await user.attempt(script)
    (stray,) = saved.strays
    assert not saved.changed and "new" in user.files(stray)
    assert f"left on another branch or in the stash, as commit {stray[:10]}" in saved.problems[0]
    assert user.sh("git stash list") == ""
    assert ((await user.open()).folder / "new").exists(), "the next attempt resumes it"


async def test_an_older_commit_that_was_only_looked_at_is_no_change(user):
    user.sh(f"echo more > readme; {COMMIT} more")
    assert not (await user.attempt("git checkout -q HEAD~1")).changed


async def test_an_unfinished_merge_is_saved_as_it_is(user):
    user.sh(f"git switch -qc other; echo theirs > parser.py; {COMMIT} theirs; git switch -q main")
    saved = await user.attempt(f"echo mine > parser.py; {COMMIT} mine; fails git merge -q other")
    assert "<<<<<<<" in user.sh(f"git show {saved.snapshot}:parser.py")
    assert user.sh(f"git rev-parse {saved.snapshot}^2") == user.sh("git rev-parse other")


@pytest.mark.parametrize("switch", ["release", "-c feature", "--orphan empty"])
async def test_work_on_a_branch_is_saved_and_moves_no_branch_of_the_user(user, switch):
    user.sh("git branch release")
    saved = await user.attempt(f"git switch -q {switch}; echo newest > parser.py; git add .")
    assert user.sh(f"git show {saved.snapshot}:parser.py") == "newest"
    assert user.sh("git branch --format='%(refname:short)' --points-at main").split() == ["main", "release"]


@pytest.mark.parametrize("script", ["rm -rf .git", "rm -rf .git; git init -q", "echo [ > .git/config", "rm .git/HEAD"])
async def test_files_are_kept_if_the_repository_is_damaged(user, script):
    saved = await user.attempt(f"echo new > new; {script}")
    assert (user.changed(saved), saved.problems) == (["new"], (GIT_FOLDER_DAMAGED_MESSAGE,))


@pytest.mark.parametrize("script", ['rm -rf "$PWD"', "rm -rf .git *", 'rm -rf "$PWD"; ln -s "$HOME/../atlas" "$PWD"'])
async def test_a_deleted_workspace_is_no_change(user, script):
    user.sh("echo mine > draft")
    saved = await user.attempt(script)
    assert (saved.changed, saved.problems) == (False, (WORKSPACE_DELETED_MESSAGE,))
    assert user.sh("git status --porcelain") == "?? draft"


async def test_a_full_disk_loses_nothing(user):
    workspace = await user.open()
    inside(workspace, "head -c 100000 /dev/urandom > large; echo x > small")
    with full_disk(20_000), pytest.raises(RepositoryError):
        await workspace.save_work()
    assert user.changed(await workspace.save_work()) == ["large", "small"]


async def test_a_workspace_that_is_being_deleted_is_not_saved(user, monkeypatch):
    async def delete_half(folder, *_others):
        (folder / "readme").unlink(missing_ok=True)

    workspace = await user.open()
    with monkeypatch.context() as patch:
        patch.setattr("cluster.agents.workspace.workspace.delete_folders", delete_half)
        with pytest.raises(RepositoryError, match="cannot be deleted"):
            await workspace.remove()
    with pytest.raises(RepositoryError, match="has been removed"):
        await workspace.save_work()
    assert await (await user.repository()).recover_abandoned_workspaces([]) == []
    assert not workspace.folder.exists() and user.branches() == {}


async def test_what_the_setup_makes_is_not_the_agents_change(user):
    setup = "echo built > out; echo built > edited; echo more >> readme; rm parser.py"
    assert not (await user.attempt("test -f out", setup=setup)).changed
    assert user.changed(await user.attempt("echo mine >> edited; echo x > new", setup=setup)) == ["edited", "new"]


LATE_ATTRIBUTES = (
    "printf 'one\\r\\ntwo\\r\\n' > build.bat; printf 'one\\r\\ntwo\\n' > mixed.bat; touch -d '1 hour ago' *.bat;"
    f"{COMMIT} build; echo '*.bat text eol=crlf' > .gitattributes; git add .gitattributes; git commit -qm ends"
)


async def test_a_file_that_is_older_than_its_attributes_is_no_change(user):
    user.sh(LATE_ATTRIBUTES)
    workspace = await user.open()
    assert inside(workspace, "git status --porcelain") == ""
    inside(workspace, "touch build.bat; rm mixed.bat; git checkout -q mixed.bat")
    assert not (await workspace.save_work()).changed
    inside(workspace, "printf 'three\\r\\n' >> build.bat")
    saved = await workspace.save_work()
    assert user.changed(saved) == ["build.bat"]
    assert user.sh(f"git cat-file -s {saved.tree}:build.bat") == str(len("one\ntwo\nthree\n"))


async def test_such_a_file_can_be_renormalized_and_merged(user):
    user.sh(LATE_ATTRIBUTES)
    saved = await user.attempt("git add --renormalize .")
    assert user.changed(saved) == ["build.bat", "mixed.bat"]
    workspace = await user.open()
    assert workspace.resumed.conflicts == ()
    await workspace.check_out_commit(workspace.base)
    await workspace.git("merge", "--no-ff", "--no-edit", saved.snapshot)


async def test_folders_that_are_read_only_are_deleted(user):
    workspace = await user.open()
    inside(workspace, "mkdir -p modules/toml; touch modules/toml/go.mod; chmod 500 modules/toml; chmod 0 modules")
    shutil.rmtree(workspace.scratch_folder)
    await workspace.remove()
    assert list(workspace.folder.parent.iterdir()) == []
    assert user.sh("git for-each-ref refs/swoosh") == ""


async def test_settings_that_describe_the_users_disk_hide_no_work(user):
    user.sh(f"ln -s readme link; {COMMIT} Link")
    for setting in ("ignorecase true", "filemode false", "symlinks false", "ignorestat true"):
        user.sh(f"git config core.{setting}")
    saved = await user.attempt("test -L link; mv readme README; chmod +x parser.py")
    assert user.files(saved.tree) == ["README", "link", "parser.py"]
    assert user.sh(f"git ls-tree {saved.tree} parser.py").startswith("100755")


async def test_an_agent_that_misdescribes_its_disk_loses_no_work(user):
    settings = "git config core.ignorecase true; git config core.filemode false"
    saved = await user.attempt(f"{settings}; mv readme README; chmod +x parser.py")
    assert user.files(saved.tree) == ["README", "parser.py"] and "parser.py" in user.changed(saved)
