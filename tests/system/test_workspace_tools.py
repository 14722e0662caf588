"""Workspaces with the real tools that repositories use, with all kinds of clones, and for an ordinary user."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from cluster.agents.interfaces import SandboxMode
from tests.helpers.agents.workspaces import COMMIT, RULES, User, attempt_to, inside, user
from tests.helpers.needs import needs, needs_linux

__all__ = ["user"]
ROOT = Path(__file__).parents[2]
NOBODY = 65_534
OFF, STRICT = SandboxMode
each_mode = pytest.mark.parametrize("mode", SandboxMode)


@pytest.mark.parametrize(
    "make",
    [
        "git clone -q --bare . ../other",
        "git worktree add -q ../other",
        "git clone -q --depth 1 file://$PWD ../other",
        "git clone -q --shared . ../other",
        "git clone -q --separate-git-dir ../store . ../other",
        "git config uploadpack.allowFilter true; git clone -q --sparse --filter=blob:none file://$PWD ../other",
    ],
)
async def test_any_kind_of_clone_gives_whole_workspaces(user, make):
    user.sh(f"mkdir web; echo old > web/page; {COMMIT} web; {make}")
    origin = user.top
    user.top = user.folder / "other"
    workspace = await user.open()
    origin.rename(origin.with_name("away") if "file://" in make else origin)
    inside(workspace, f"git log >/dev/null; grep old web/page; echo new > web/page; {COMMIT} new; echo x > web/more")
    saved = await workspace.save_work()
    await workspace.remove()
    assert user.changed(saved) == ["web/more", "web/page"]
    assert (await user.attempt("grep old web/page")).problems == (), "the files were fetched once"
    user.sh("git fsck --connectivity-only")


@pytest.mark.usefixtures("user")
async def test_sha256(tmp_path, monkeypatch):
    (tmp_path / "new").mkdir()
    other = User(tmp_path / "new", monkeypatch, "--object-format=sha256")
    await other.attempt("echo x > one")
    assert other.changed(await other.attempt("echo x > two")) == ["one", "two"]


LFS = f"git lfs install; git lfs track '*.bin'; echo large > old.bin; {COMMIT} large"


@needs("git-lfs", "bwrap")
@pytest.mark.parametrize(("mode", "setting"), [(OFF, "true"), (STRICT, "true"), (STRICT, "git config lfs.storage big")])
async def test_git_lfs_objects_are_borrowed_and_saved(user, mode, setting):
    user.sh(f"{setting}; {LFS}")
    workspace = await user.open(mode)
    inside(workspace, "grep -x large old.bin; echo stashed > idea.bin; git stash -qu; echo larger > new.bin")
    saved = await workspace.save_work()
    await (await user.repository()).publish_work_on_branch("parser", saved, None, owner=True)
    await workspace.remove()
    assert user.changed(saved) == ["new.bin"]
    assert user.sh(f"git show {saved.snapshot}:new.bin").startswith("version https://git-lfs")
    assert user.sh(f"git show {saved.strays[0]}^3:idea.bin | git lfs smudge") == "stashed"
    assert inside(await user.open(mode), "cat new.bin") == "larger"


@needs("git-lfs")
async def test_git_lfs_objects_reach_another_machine(user):
    user.sh(f"{LFS}; git clone -q --bare . ../hub; git lfs push --all file://$PWD/../hub")
    user.sh("for n in north south; do git clone -q -c swoosh.remote=origin file://$PWD/../hub ../$n; done")
    user.top = user.folder / "north"
    await user.attempt("echo larger > new.bin")
    user.top = user.folder / "south"
    assert inside(await user.open(), "cat old.bin new.bin") == "large\nlarger"


@needs("git-lfs")
@needs_linux
async def test_a_file_that_is_older_than_its_git_lfs_rule_is_no_change(user):
    user.sh(f"echo plain > plain.bin; touch -d '1 hour ago' plain.bin; {COMMIT} plain; {LFS}")
    workspace = await user.open()
    assert inside(workspace, "git status --porcelain; cat plain.bin old.bin; touch plain.bin") == "plain\nlarge"
    assert not (await workspace.save_work()).changed


@needs("git-crypt", "bwrap")
@each_mode
async def test_git_crypt_decrypts_and_encrypts(user, mode):
    user.sh(
        f"git-crypt init; echo '*.key filter=git-crypt diff=git-crypt' > .gitattributes; echo one > a.key; {COMMIT} a"
    )
    workspace = await user.open(mode)
    inside(workspace, "grep -x one a.key; echo sesame > b.key")
    saved = await workspace.save_work()
    assert user.changed(saved) == ["b.key"]
    assert user.sh(f"git cat-file blob {saved.tree}:b.key").startswith("\0GITCRYPT")
    assert inside(await user.open(mode), "cat b.key") == "sesame"


async def refuses_only_the_draft(user, mode):
    for workspace in (
        await user.open(mode),
        await (await user.workspaces(mode)).create_agentless_workspace("gate", "main", RULES),
    ):
        assert inside(workspace, "git status --porcelain") == ""
        assert "no drafts" in attempt_to(workspace, f"echo DRAFT > new; {COMMIT} new").stderr
        inside(workspace, f"echo final > new; {COMMIT} new")


@pytest.mark.extended
@needs("npm", "bwrap")
async def test_husky_runs_its_hooks(tmp_path, request):
    tools = ("npm", "install", "--silent", "--prefix", tmp_path / "tools", "--cache", tmp_path / "npm", "husky@9")
    if subprocess.run(tools, check=False).returncode:  # before HOME changes, since npm has its settings there
        pytest.skip("npm cannot install husky")
    user = request.getfixturevalue("user")
    user.sh("../tools/node_modules/.bin/husky")
    user.sh(f"echo 'if grep -qs DRAFT new; then echo no drafts; exit 1; fi' > .husky/pre-commit; {COMMIT} husky")
    await refuses_only_the_draft(user, STRICT)


@needs("pre-commit", "bwrap")
@pytest.mark.extended
async def test_pre_commit_runs_its_hooks_and_can_be_installed_again(user):
    hook = "{id: draft, name: no drafts, entry: DRAFT, language: pygrep, files: new}"
    user.sh(f"echo 'repos: [{{repo: local, hooks: [{hook}]}}]' > .pre-commit-config.yaml; {COMMIT} hooks")
    before = user.sh("pre-commit install >/dev/null; cat .git/hooks/*")
    await refuses_only_the_draft(user, STRICT)
    inside(await user.open(task="other"), f"pre-commit install; pre-commit install -t pre-push; >x; {COMMIT} x")
    assert user.sh("cat .git/hooks/*") == before


@pytest.mark.extended
@needs("bwrap")
@pytest.mark.needs_root
def test_the_sandbox_and_file_permissions_for_an_ordinary_user():
    tests = (
        "tests/agents/workspace/test_sandbox.py",
        "tests/agents/workspace/test_saving.py",
        *("-m", "not extended"),
        "-k",
        "sandbox or everything or read_only",
    )
    with tempfile.TemporaryDirectory() as folder:
        os.chown(folder, NOBODY, NOBODY)
        ended = subprocess.run(
            [sys.executable, "-B", "-m", "pytest", "-q", "-p", "no:cacheprovider", f"--basetemp={folder}/t", *tests],
            cwd=ROOT, env={"PATH": os.defpath, "HOME": folder, "HYPOTHESIS_STORAGE_DIRECTORY": folder},
            user=NOBODY, group=NOBODY, extra_groups=[], capture_output=True, text=True, check=False,
        )  # fmt: skip
    assert ended.returncode == 0, ended.stdout + ended.stderr
