"""Attempts resume the newest work on their task, branches lose none of it, and what a crash has left is recovered."""

import os
import shutil

import pytest

from cluster.agents import names
from cluster.agents.interfaces import RemoteUnavailable, SetupFailed, Submission
from cluster.git.errors import RepositoryError
from tests.helpers.agents.workspaces import ADA, BOB, COMMIT, RULES, inside, user

pytestmark = pytest.mark.system

__all__ = ["user"]
OWN = "swoosh/tasks/parser"


def kept(commit):
    return f"swoosh/kept/parser/{commit[:12]}"


async def test_earlier_work_is_resumed_as_uncommitted_changes_on_the_newest_target(user):
    first = await user.attempt(f"echo x > one; {COMMIT} one; echo two > .gitignore; echo x > two; git add -f two")
    user.sh(f"git switch -qc swoosh/merged; echo theirs > readme; {COMMIT} theirs; git switch -q main")
    workspace = await user.open()
    assert inside(workspace, "git rev-parse HEAD") == workspace.base == user.sh("git rev-parse swoosh/merged")
    assert (workspace.resumed.commit, workspace.resumed.conflicts) == (first.snapshot, ())
    idle = await workspace.save_work()
    assert (idle.changed, idle.snapshot) == (False, first.snapshot)
    assert user.changed(idle) == [".gitignore", "one", "two"]
    assert await (await user.repository()).publish_work_on_branch("parser", idle, None, owner=True) is None
    inside(workspace, "git commit -qm all")
    saved = await workspace.save_work()
    assert user.sh(f"git log --format=%s {saved.base}..{saved.head}") == "all"
    assert user.sh(f"git log -1 --format=%P {saved.snapshot}").split() == [saved.head, first.snapshot]


async def test_conflicts_are_listed_until_they_are_solved(user):
    user.sh(f"printf '\\0old' > logo; {COMMIT} logo")
    await user.attempt("echo mine > parser.py; printf '\\0mine' > logo; echo mine > readme")
    user.sh(f"echo theirs > parser.py; printf '\\0theirs' > logo; rm readme; {COMMIT} theirs")
    workspace = await user.open()
    assert workspace.resumed.conflicts == ("logo", "logo.other-version", "parser.py", "readme")
    assert inside(workspace, "cat logo logo.other-version; grep -c '^<<<<<<<' parser.py") == "\0mine\0theirs1"
    assert not (await workspace.save_work()).changed
    await user.attempt("echo x > other")
    assert (await user.open()).resumed.conflicts == ("logo.other-version", "parser.py")


async def test_conflicts_are_recognised_whatever_the_attributes_and_the_kinds_of_files(user):
    user.sh(f"printf '%s\\n' 'readme -diff' 'parser.py conflict-marker-size=32' > .gitattributes; {COMMIT} rules")
    await user.attempt("echo mine | tee readme parser.py > docs; mkdir lib; echo mine > lib/a")
    user.sh(f"echo theirs | tee readme parser.py > lib; mkdir docs; echo theirs > docs/a; {COMMIT} theirs")
    workspace = await user.open()
    assert " ".join(workspace.resumed.conflicts) == "docs docs.other-version lib lib.other-version parser.py readme"
    listed = inside(workspace, "git add -A; git ls-files '*~*'; cat *.other-version; grep -l '^<<<<<<<' readme *.py")
    assert listed.split() == ["mine", "theirs", "readme", "parser.py"]


async def test_work_without_a_common_history_is_resumed(user):
    user.sh(f"git switch -q --orphan {OWN}; echo x > page; {COMMIT} page; git switch -q main")
    assert inside(await user.open(), "ls").split() == ["page", "parser.py", "readme"]


async def test_earlier_work_that_breaks_the_setup_can_still_be_mended(user):
    await user.attempt("echo broken > readme")
    assert inside(await user.open(setup="grep hello readme"), "cat readme") == "broken"
    with pytest.raises(SetupFailed):
        await user.open(setup="false")


async def test_the_setup_does_not_apply_migrations_that_must_be_put_in_order(user):
    await user.attempt("mkdir migrations; echo mine > migrations/1_year.sql")
    user.sh(f"mkdir migrations; echo theirs > migrations/2_city.sql; echo applied > .gitignore; {COMMIT} theirs")
    workspace = await user.open(setup="ls migrations > applied")
    assert inside(workspace, "cat applied migrations/1_year.sql").split() == ["2_city.sql", "mine"]
    assert workspace.resumed.migrations.own == ("migrations/1_year.sql",)


async def test_the_work_of_a_frozen_agent_is_resumed_and_its_later_work_is_kept(user):
    frozen = await user.open(agent=BOB)
    repository = await user.repository()
    inside(frozen, "echo x > half")
    mine = await user.attempt("test -f half; echo x > whole")
    inside(frozen, "echo x > late")
    late = await frozen.save_work()
    assert await repository.publish_work_on_branch("parser", late, None, owner=False) == kept(late.snapshot)
    resumed = (await user.open()).resumed
    assert (resumed.commit, resumed.other_branches) == (mine.snapshot, (kept(late.snapshot),))


async def test_a_snapshot_goes_before_a_stash_and_newer_work_before_the_tasks_branch(user):
    first = await user.attempt("echo x > idea; git stash -qu; echo x > work", owner=False)
    second = await user.attempt("test -f work; test ! -f idea; echo x > more")
    third = await user.attempt("echo x > most", owner=False)
    assert user.branches()[OWN] == second.snapshot
    resumed = (await user.open()).resumed
    assert (resumed.commit, resumed.other_branches) == (third.snapshot, (kept(first.strays[0]),))


async def test_a_submission_replaces_the_branches_that_it_supersedes_and_no_others(user):
    repository = await user.repository()
    first = await user.attempt("echo x > one", owner=False)
    await user.attempt("echo x > two")
    workspace = await user.open()
    other = user.sh(f"c=$(git commit-tree -m other main^{{tree}}); git branch -f {OWN} $c; echo $c")
    inside(workspace, f"{COMMIT} all")
    saved = await workspace.save_work()
    for _ in range(2):
        assert await repository.publish_work_on_branch("parser", saved, Submission(saved.head, ""), owner=True) == OWN
        assert user.branches() == {OWN: saved.head, kept(other): other}
    assert await repository.recover_abandoned_workspaces([ADA]) == []
    assert user.branches() == {OWN: saved.head, kept(other): other}, "what was submitted is not kept again"
    assert user.sh(f"git for-each-ref --contains {first.snapshot}")


async def test_machines_share_their_work_through_a_remote(user):
    user.sh(
        "git clone -q --bare . ../hub; for n in north south; do git clone -q -c swoosh.remote=origin ../hub ../$n; done"
    )
    user.top = user.folder / "north"
    saved = await user.attempt(f"echo new > parser.py; {COMMIT} Parse")
    user.top = user.folder / "south"
    repository = await user.repository()
    change = await repository.read_submission_diff(saved.head, OWN, RULES)
    assert (change.since, change.files, change.authors) == (saved.base, ("parser.py",), ("ada",))
    assert "+new" in change.diff
    workspace = await user.open()
    inside(workspace, "grep new parser.py; echo x > more")
    (user.folder / "hub").rename(user.folder / "away")
    more = await workspace.save_work()
    with pytest.raises(RemoteUnavailable):
        await repository.publish_work_on_branch("parser", more, None, owner=True)
    (left,) = await repository.recover_abandoned_workspaces([ADA])
    assert left.startswith(f"{workspace.folder} is left") and workspace.folder.exists()


async def test_a_long_diff_is_cut_off_and_an_unknown_commit_is_named(user, monkeypatch):
    monkeypatch.setattr("cluster.agents.workspace.repository.DIFF_BYTES_MAX", 200)
    saved = await user.attempt("seq 1000 > numbers")
    repository = await user.repository()
    assert (await repository.read_submission_diff(saved.snapshot, OWN, RULES)).diff[
        200:
    ] == "\n[The rest of the diff is cut off.]\n"
    with pytest.raises(RepositoryError, match="commit 1111111111 is not in this repository"):
        await repository.open_review(BOB, "parser", "1" * 40, RULES)


async def test_a_commit_made_elsewhere_is_adopted(user):
    made = user.sh(f"git switch -qc mine; echo x > new; {COMMIT} new; git switch -q main; git rev-parse mine")
    repository = await user.repository()
    saved = await repository.adopt_commit_as_work("mine", RULES)
    assert (saved.head, saved.changed, user.changed(saved)) == (made, True, ["new"])
    assert not (await repository.adopt_commit_as_work("main", RULES)).changed
    with pytest.raises(RepositoryError, match="has no commit --all"):
        await repository.adopt_commit_as_work("--all", RULES)


async def test_what_a_killed_agent_has_left_is_saved_and_removed(user):
    repository = await user.repository()
    left = await user.open()
    review = await repository.open_review(ADA, "lexer", None, RULES)
    inside(left, "echo x > half")
    inside(review, "echo x > notes; rm -rf .git")
    name = names.reserve_agent_name((await user.home()).folder / "agents", "ada")
    assert await repository.recover_abandoned_workspaces([BOB]) == []
    assert left.folder.exists() and review.folder.exists(), "a program of that agent still runs"
    os.close(name.lock)
    assert await (await user.repository(root=user.folder / "elsewhere")).recover_abandoned_workspaces([]) == []
    assert list(left.folder.parent.iterdir()) == []
    assert [user.files(commit) for commit in user.branches().values()] == [["half", "parser.py", "readme"]]


async def test_a_copy_of_the_repository_leaves_the_originals_workspaces_alone_and_a_moved_one_saves_them(user):
    workspace = await user.open()
    original = user.top
    inside(workspace, "echo x > half")
    user.top = shutil.copytree(original, user.folder / "copy")
    assert await (await user.repository()).recover_abandoned_workspaces([ADA]) == []
    assert (workspace.folder / "half").exists()
    user.top = original.rename(user.folder / "moved")
    assert await (await user.repository()).recover_abandoned_workspaces([ADA]) == []
    assert [user.files(commit)[0] for commit in user.branches().values()] == ["half"]


@pytest.mark.parametrize("mishap", ["repository moved", ".git deleted"])
async def test_each_task_gets_only_its_own_work_back(user, mishap):
    for task in ("apple", "pear"):
        workspace = await user.open(task=task)
        inside(workspace, f"echo x > {task}; {COMMIT} 'Begin {task}'")
        if mishap == ".git deleted":
            shutil.rmtree(workspace.folder / ".git")
    if mishap == "repository moved":
        user.top = user.top.rename(user.folder / 'moved: "é"')
    user.sh(f"echo x > later; {COMMIT} later")
    assert await (await user.repository()).recover_abandoned_workspaces([ADA]) == []
    kept = sorted(user.sh(f"git log -1 --format=%s {commit}") for commit in user.branches().values())
    subject = "Begin" if mishap == "repository moved" else "Unfinished work on"
    assert kept == [f"{subject} apple", f"{subject} pear"]


async def test_an_attempt_starts_whatever_became_of_an_earlier_folder(user):
    repository = await user.repository()
    gone = await user.open()
    shutil.rmtree(gone.folder)
    unknown = gone.folder.with_name("parser.2") / "half"
    unknown.mkdir(parents=True)
    assert (await repository.open(ADA, "parser", 1, RULES)).folder.name == "parser.3"
    assert await repository.recover_abandoned_workspaces([ADA]) == []
    assert list(gone.folder.parent.iterdir()) == [unknown.parent]
