"""Trial merges and checks work in unusual clones, with Git LFS, and with submodules."""

import pytest

from swoosh.state import TaskRules
from tests.helpers.agents.trial_merges import merge, repository_of, sides
from tests.helpers.agents.workspaces import COMMIT, user
from tests.helpers.needs import needs, needs_linux

__all__ = ["user"]
pytestmark = pytest.mark.system


async def passes(user, commit, command):
    result = await (await repository_of(user)).check(commit, TaskRules(check=f"set -ex; {command}"), 60)
    assert result.passed, result.text


@pytest.mark.parametrize("driver", ["", pytest.param("lib/a merge=union", marks=pytest.mark.extended)])
@pytest.mark.parametrize("clone", ["--filter=blob:none", "--filter=tree:0", "--depth=2", "--sparse", "--bare"])
@needs_linux
async def test_a_clone_that_lacks_files_merges_and_checks_all_of_them(user, clone, driver):
    before = f"mkdir lib; seq 9 > lib/a; echo Log > lib/NEWS; echo '{driver}' > .gitattributes"
    ours, theirs = sides(
        user, "sed -i s/1/one/ lib/a; echo a >> lib/NEWS", "sed -i s/9/nine/ lib/a; echo b >> lib/NEWS", before
    )
    user.sh(f"git branch a {ours}; git branch b {theirs}; git config uploadpack.allowFilter true")
    user.sh(f"git clone -q --no-single-branch {clone} file://$PWD ../clone")
    user.top = user.folder / "clone"
    merged = await merge(user, ours, theirs)
    await passes(user, merged.commit, "grep one lib/a; grep nine lib/a; test $(paste -sd, lib/NEWS) = Log,a,b")


@needs("git-lfs")
async def test_files_in_lfs_are_checked_with_their_content_and_never_merged_as_text(user):
    before = "git lfs install --local; git lfs track '*.bin' NEWS"
    merged = await merge(user, *sides(user, "echo 1 > a.bin", "echo 2 > b.bin", before))
    await passes(user, merged.commit, "grep -x 1 a.bin; grep -x 2 b.bin")
    assert (await merge(user, *sides(user, "echo a > NEWS", "echo b > NEWS"))).files == ("NEWS",)


async def test_a_submodule_that_both_sides_have_advanced_gets_the_newer_commit(user):
    user.sh(f"git init -q ../lib; cd ../lib; for n in 1 2 3; do echo $n > version; {COMMIT} $n; git tag v$n; done")
    before = "git -c protocol.file.allow=always submodule -q add ../lib; git -C lib checkout -q v1"
    merged = await merge(user, *sides(user, "git -C lib checkout -q v2", "git -C lib checkout -q v3", before))
    await passes(user, merged.commit, "grep -x 3 lib/version")
