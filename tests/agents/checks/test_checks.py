"""Each check has a new, complete workspace, inherits only the named caches, and leaves its output."""

import asyncio
import venv

import pytest

from cluster.agents.checks import output
from cluster.agents.checks.output import get_check_output_path, get_running_output_path, store_check_output
from cluster.agents.checks.result import CheckStatus
from cluster.agents.checks.running import run_check
from cluster.agents.interfaces import SandboxMode
from swoosh.hashing import compute_file_digest
from swoosh.state import TaskRules
from tests.helpers.agents.workspaces import COMMIT, user
from tests.helpers.needs import needs

__all__ = ["user"]


async def checked(user, command, sandbox=SandboxMode.OFF, **rules):
    return await run_check(await user.workspaces(sandbox), "main", TaskRules(check=command, **rules), 60)


async def passes(user, command, **rules):
    result = await checked(user, f"set -ex; {command}", **rules)
    assert result.passed, result.text


@pytest.mark.slow
async def test_a_check_gets_all_files_of_its_commit_and_none_of_an_earlier_check(user):
    user.sh(f"echo out > .gitignore; mkdir lib; touch lib/a; {COMMIT} lib; git sparse-checkout set other")
    user.sh("git replace main $(git commit-tree -m other main~^{tree})")
    await passes(user, "touch out ../conftest.py; git config a.b c; mkdir ../check.2.scratch")
    await passes(user, "test -e lib/a; test ! -e out; test ! -e ../conftest.py; test -z $(git config a.b)")


@pytest.mark.slow
async def test_a_cache_is_there_before_the_setup_until_a_check_fails(user):
    rules = {"caches": ("build/cache/", "build/cache/inner"), "setup": "mkdir -p build/cache; echo >> build/cache/runs"}
    await passes(user, "touch build/other", **rules)
    await passes(user, "test $(wc -l < build/cache/runs) = 2; test ! -e build/other", **rules)
    assert not (await checked(user, "false", **rules)).passed
    await passes(user, "test $(wc -l < build/cache/runs) = 1", **rules)
    await passes(user, "test ! -e build")
    assert not list(user.home_folder.rglob("runs")), "a cache that is no longer named is deleted"


async def test_a_cache_replaces_no_tracked_file_and_follows_no_link(user):
    outside = user.folder / "outside"
    caches = ("a", "b/cache", "c", "d/cache", "../e", ".git/hooks/f")
    (outside / "cache").mkdir(parents=True)
    make = f"mkdir -p a b/cache .git/hooks/f; touch a/old b/cache/old; ln -s {outside} c; ln -s {outside} d"
    await passes(user, make, caches=caches)
    user.sh(f"mkdir a; touch a/tracked; ln -s {outside} b; {COMMIT} tracked")
    await passes(user, "test $(ls a) = tracked; test ! -e c; test ! -e d; test ! -e .git/hooks/f", caches=caches)
    assert list(outside.rglob("*")) == [outside / "cache"]


@pytest.mark.slow
async def test_a_check_that_is_stopped_leaves_no_half_written_cache(user):
    await passes(user, "mkdir out", caches=("out",))
    begun = user.folder / "begun"
    running = asyncio.create_task(checked(user, f"touch out/half {begun}; sleep 600", caches=("out",)))
    while not begun.exists() and not running.done():
        await asyncio.sleep(0.01)
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running
    await passes(user, "test ! -e out", caches=("out",))


@pytest.mark.slow
async def test_the_whole_output_is_kept_under_its_hash(user):
    result = await checked(user, "seq 100; exit 3", setup="printf ready")
    kept = get_check_output_path(await user.home(), result.output).read_bytes()
    assert kept.startswith(b"$ printf ready\nready\n$ seq 100; exit 3\n1\n2\n") and kept.endswith(b"\n100\n")
    assert compute_file_digest([kept]) == result.output
    assert result.text.endswith("99\n100") and "ready" not in result.text
    broken = await checked(user, "echo never", setup="echo no network; false")
    assert broken.status is CheckStatus.SETUP_FAILED
    assert (
        get_check_output_path(await user.home(), broken.output).read_text() == "$ echo no network; false\nno network\n"
    )


async def test_many_passes_do_not_push_out_a_failure(user, monkeypatch):
    monkeypatch.setattr(output, "FILES_MAX", 2)
    home = await user.home()
    outputs = []
    part = get_running_output_path(home, "check")
    part.parent.mkdir(parents=True)
    for number in range(5):
        part.write_text(str(number))
        outputs.append(get_check_output_path(home, store_check_output(home, {part: "test"}, failed=number == 0)))
    assert outputs[0].exists()
    assert sum(each.exists() for each in outputs[1:]) == 2


@needs("bwrap")
async def test_a_sandboxed_check_reaches_neither_stored_caches_nor_outputs(user):
    rules = {"sandbox": SandboxMode.STRICT, "caches": ("out",)}
    await passes(user, "mkdir out; touch out/kept", **rules)
    places = f"../../_caches/planted {user.top}/.git/swoosh/checks"
    write = f"for each in {places}; do mkdir -p $each && >$each/planted || :; done"
    await passes(user, f"test -e out/kept; {write}", **rules)
    assert not list(user.folder.rglob("planted"))


HOOK = """import sys
from importlib.machinery import PathFinder
MAPPING = {'atlas': '%s/atlas'}
class Finder:
    def find_spec(name, *_):
        return PathFinder.find_spec(name, [MAPPING[name].rpartition('/')[0]]) if name in MAPPING else None
sys.meta_path.append(Finder)
"""


@pytest.mark.slow
@pytest.mark.parametrize("way", ["path file", "import hook"])
async def test_a_module_that_a_commit_lacks_is_not_taken_from_the_users_checkout(user, way):
    user.sh(f"mkdir src; touch src/other.py; echo .venv > .gitignore; {COMMIT} src; touch src/atlas.py")
    venv.create(user.top / ".venv", symlinks=True)
    (packages,) = user.top.glob(".venv/lib/*/site-packages")
    (packages / "__editable___atlas_finder.py").write_text(HOOK % (user.top / "src") if way == "import hook" else "")
    (packages / "a.pth").write_text(f"{user.top}/src\n" if way == "path file" else "import __editable___atlas_finder\n")
    command = f"{user.top}/.venv/bin/python -B -c 'import other, atlas'"
    user.sh(command.replace("other, ", ""))
    assert "No module named 'atlas'" in (await checked(user, command)).text


@pytest.mark.slow
async def test_included_links_to_the_projects_packages_lead_into_the_workspace(user):
    user.sh(f"echo node_modules | tee .gitignore > .worktreeinclude; mkdir lib; echo good > lib/a; {COMMIT} lib")
    user.sh("mkdir node_modules; ln -s $PWD/lib ../global; echo edited > lib/a")
    user.sh("cd node_modules; ln -s ../lib relative; ln -s $(realpath ../lib) absolute; ln -s ../../global linked")
    await passes(user, "for each in relative absolute linked; do grep good node_modules/$each/a; done")
