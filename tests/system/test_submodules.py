"""Submodules are checked out without the network, and what an agent does in them is neither lost nor submitted."""

import pytest

from tests.helpers.agents.workspaces import COMMIT, RULES, inside, user

__all__ = ["user"]


@pytest.fixture(autouse=True)
def submodule(user):
    """The user has the submodule `lib`, which has the submodule `deep`."""
    user.sh("git config --global protocol.file.allow always")
    for name in ("deep", "lib"):
        user.sh(f"git init -q ../{name}; cd ../{name}; echo {name} > code; {COMMIT} {name}")
    user.sh(f"cd ../lib; git submodule -q add ../deep; {COMMIT} deep")
    user.sh(f"git submodule -q add ../lib; git submodule -q update --init --recursive; {COMMIT} lib")


@pytest.mark.parametrize("script", ["true", "git submodule -q deinit --all", "rm -r lib"])
async def test_the_users_objects_are_borrowed(user, script):
    user.sh(f"{script}; rm -rf ../lib ../deep")
    workspace = await user.open()
    assert inside(workspace, "cat lib/code lib/deep/code; git status --porcelain") == "lib\ndeep"
    saved = await workspace.save_work()
    assert (saved.changed, saved.problems) == (False, ())


async def test_a_submodule_that_the_user_lacks_is_cloned_and_work_in_it_is_kept(user):
    user.sh("git submodule -q deinit --all; rm -rf .git/modules")
    saved = await user.attempt(f"cd lib; grep deep deep/code; echo more > code; {COMMIT} more")
    assert user.sh(f"git show $(git rev-parse {saved.tree}:lib):code") == "more"
    user.sh("rm -rf ../lib")
    assert inside(await user.open(task="other"), "ls lib") == ""


async def test_a_commit_in_a_submodule_is_saved_and_stays_a_problem(user):
    for script in (f"cd lib; echo more > code; {COMMIT} more", "grep more lib/code; echo x > new"):
        (problem,) = (await user.attempt(script)).problems
        assert problem.startswith("lib is another repository; what changes it must be done there")
    assert user.sh("cd lib; git log --format=%s -1 --glob=refs/swoosh/saved; cat code") == "more\nlib"


async def test_edits_in_a_submodule_are_saved_and_a_problem_only_if_nothing_else_was_done(user):
    (problem,) = (await user.attempt("echo more > lib/deep/code")).problems
    assert problem.startswith("lib/deep is another repository")
    assert user.sh("cd lib/deep; git show $(git for-each-ref --format='%(refname)' refs/swoosh):code") == "more"
    assert (await user.attempt("echo built > lib/code; echo x > new")).problems == ()


async def test_a_submodule_may_move_to_a_commit_of_its_remote_and_follows_a_checkout(user):
    user.sh(f"cd ../lib; echo newer > code; {COMMIT} newer")
    saved = await user.attempt("cd lib; git fetch -q; git checkout -q origin/HEAD")
    assert (user.changed(saved), saved.problems) == (["lib"], ())
    check = await (await user.workspaces()).create_agentless_workspace("check", "main", RULES)
    await check.check_out_commit(saved.snapshot)
    assert inside(check, "cat lib/code lib/deep/code") == "newer\ndeep"
