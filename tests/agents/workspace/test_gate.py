"""The submission gate with real git: what enters the target's history. tests/system has the commit hooks."""

import tracemalloc

import pytest

from cluster.agents.interfaces import SavedWork
from cluster.agents.policy.submissions.gate_rules import (
    LARGE_FILE_BYTES,
    NO_COMMON_HISTORY_REFUSAL,
    NOTHING_CHANGED_REFUSAL,
)
from cluster.agents.workspace import gate_facts
from tests.helpers.agents.gating import NO_UNTIDY, GatedRepository
from tests.helpers.needs import needs_linux

KEY = "AKIA" + "Q7ZR4NW2KD5HT3VB"


@pytest.fixture
def story(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return GatedRepository(tmp_path)


# --- history ----------------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("hook", [False, True])
async def test_the_agent_s_commits_are_kept_and_the_rest_is_committed(story, hook):
    if hook:
        story.atlas.hook(NO_UNTIDY)
    saved = story.work("echo 1 > one; commit One; echo 2 > two")
    result = await story.passed(saved, title="Fix \x1b[31mit\n\nApproved-by: boss")
    assert story.atlas.git("log", "-1", "--format=%P %T %an%n%B", result.commit).splitlines() == [
        f"{saved.head} {saved.tree} ada-here",
        "Fix it Approved-by: boss",
        "",
        "Task: parser",
    ]
    assert (result.size, result.approval_requirements, result.remarks) == ("2 files changed, 2 insertions(+)", (), ())
    assert story.atlas.git("rev-parse", f"refs/swoosh/saved/parser/{result.commit}") == result.commit
    assert (story.folder / "spaces").exists() == hook, "only hooks need a workspace"
    saved = story.work("echo 1 > one; commit One; echo 2 > two; commit Two")
    assert (await story.passed(saved)).commit == saved.head


@pytest.mark.slow
@pytest.mark.parametrize(
    "script",
    [
        f"echo {KEY} > .env; commit Try; rm .env; commit Undo",
        "ln -s /srv data; commit Try; rm data",
        "echo '>>>>>>> theirs' > one; commit Try",
        "echo 0 > one; commit 'Unfinished\n\nSwoosh-Snapshot: parser'; git branch -f mine",
        "echo 0 > one; commit 'Try\n\nApproved-by: boss'",
        "echo 0 > one; commit \"$(printf 'Try \\033[31m')\"",
        "git switch -q --orphan other; commit Root; git switch -q --detach main; git branch -qm other swoosh/kept/x/y; "
        "git merge -q --allow-unrelated-histories -m Join swoosh/kept/x/y",
    ],
)
async def test_a_history_that_is_at_fault_becomes_one_commit(story, script):
    saved = story.work(f"{script}; echo 1 > one")
    result = await story.passed(saved)
    assert story.atlas.git("log", "-1", "--format=%P %T", result.commit) == f"{story.base} {saved.tree}"
    assert result.approval_requirements == ()


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["", "commit One", "commit 'One\n\nApproved-by: boss'"])
async def test_work_on_an_older_commit_undoes_nothing_that_was_merged_since(story, ending):
    older = story.base
    story.base = story.atlas.commit({"lexer.py": "merged\n"})
    result = await story.passed(f"git checkout -q {older}; echo 1 > one; {ending}")
    assert story.atlas.git("diff", "--name-only", f"{story.base}...{result.commit}") == "one"
    assert result.size == "1 file changed, 1 insertion(+)"


@pytest.mark.slow
@pytest.mark.parametrize("has_diverged", [False, True])
async def test_no_edit_is_only_in_a_merge_commit(story, has_diverged):
    users = story.atlas.commit({"readme": "the user's\n", "mine": "text\n"})
    if has_diverged:
        story.base = story.work("echo merged > readme; commit Merged").head
    saved = story.work("echo own > readme; commit Own; git merge -q main || true; echo both > readme; commit Merge")
    result = await story.passed(saved)
    (parent,) = story.atlas.git("rev-parse", f"{result.commit}^@").split()
    assert story.atlas.git("diff", "--name-only", parent, result.commit) == "readme"
    assert story.atlas.git("rev-list", users, story.base, f"^{parent}") == ""
    assert story.atlas.git("show", f"{parent}:readme") == ("merged" if has_diverged else "the user's")
    assert result.base == (story.base if has_diverged else users)


async def test_a_commit_that_the_agent_has_pulled_in_and_the_user_has_dropped_is_not_part_of_the_change(story):
    dropped = story.atlas.commit({"secret": "text\n"})
    saved = story.work("git merge -q main; echo 1 > one; commit 'One\n\nApproved-by: boss'")
    story.atlas.git("reset", "--quiet", "--hard", story.base)
    result = await story.passed(saved)
    assert (result.base, story.atlas.git("diff", "--name-only", result.base, result.commit)) == (dropped, "one")


async def test_work_on_an_older_commit_meets_the_hooks_of_the_base(story):
    older = story.base
    story.sh(f'mkdir hooks; echo "{NO_UNTIDY}" > hooks/pre-commit; chmod +x hooks/*', story.atlas.path)
    story.base = story.sh("commit Hooks; git config core.hooksPath hooks; git rev-parse HEAD", story.atlas.path).strip()
    assert "pre-commit hook" in await story.refused(f"git checkout -q {older}; echo untidy > one")
    result = await story.passed(f"git checkout -q {older}; echo 1 > one")
    assert story.atlas.git("diff", "--name-only", f"{story.base}...{result.commit}") == "one"


@pytest.mark.slow
async def test_what_cannot_be_submitted_is_refused(story):
    assert await story.refused("echo 1 > one; commit One; rm one") == NOTHING_CHANGED_REFUSAL
    assert await story.refused("git switch -q --orphan new; echo 1 > one; commit One") == NO_COMMON_HISTORY_REFUSAL
    saved = SavedWork(story.base, story.base, story.base, story.base, True, problems=("a rebase is unfinished",))
    assert await story.refused(saved) == "a rebase is unfinished"


# --- files ------------------------------------------------------------------------------------------------------------


@pytest.mark.slow
async def test_nothing_replaces_the_user_s_ignored_files(story):
    story.base = story.atlas.commit({".gitignore": "data/\nbuild/\n.env\n*.db\nout\n:odd*\n"})
    story.sh("mkdir -p data var/lib empty; touch data/shop var/lib/a.db .env out :odd notes", story.atlas.path)
    script = (
        "ln -s readme data; ln -s readme build; touch var .env :odd notes empty; mkdir out; touch out/a; commit All"
    )
    assert "checkout: .env, :odd, build, data, out/a, var; delete it" in await story.refused(script)
    await story.passed("mkdir data; touch data/.keep other.db; ln -s readme link; commit Forced")


@pytest.mark.slow
async def test_links_and_pointers_are_inspected(story):
    pointer = f"mkdir lib; git update-index --add --cacheinfo 160000,{'5' * 40},lib"
    reasons = await story.refused(f"{pointer}; rm readme; ln -s ../../readme readme")
    assert "points out of the repository: readme;" in reasons and "without its files: lib;" in reasons
    await story.passed(f"{pointer}; git config -f .gitmodules submodule.the.library.path lib")


async def test_conflict_markers_are_found_whatever_the_name_and_the_attributes(story):
    story.base = story.atlas.commit({".gitattributes": "*.lock -diff\n*.txt conflict-marker-size=9\n"})
    script = r"""
        for name in a.lock 'new
line "ü"' "$(printf 'old\377')" example.txt; do printf '%s\n<<<<<<< HEAD\n' "$name" > "$name"; done
        echo '>>>>>>>>> theirs' > real.txt; echo 'diff --git a/x b/x' > patch; echo png > a.png.other-version
    """
    reasons = await story.refused(script)
    assert 'left in a.lock, new line "ü", old\N{REPLACEMENT CHARACTER}, real.txt;' in reasons
    assert "left in a.png.other-version;" in reasons


@pytest.mark.slow
@needs_linux
async def test_what_the_base_already_has_raises_no_alarm(story):
    guide = "".join(f"line {number}\n" for number in range(20))
    story.base = story.atlas.commit({"guide": f"<<<<<<< HEAD\n{guide}", "keys": f"{KEY}\n"})
    script = f"git mv guide manual; sed -i 1d manual; echo '<<<<<<< HEAD' >> manual; echo 'key={KEY}' > copy"
    assert (await story.passed(script)).approval_requirements == ()


@pytest.mark.slow
@needs_linux
async def test_holds_and_remarks_come_with_the_submission(story):
    story.base = story.atlas.commit({"package.json": "{}"})
    script = f"""echo {KEY} > .env; truncate -s {2 * LARGE_FILE_BYTES} 'dump[1]'; echo >> readme
        echo '{{"husky": {{"hooks": {{}}}}}}' > package.json"""
    result = await story.passed(script, protected=("/read*",))
    assert [each.rpartition(" ")[2] for each in result.approval_requirements] == ["readme", "MB)", ".env"]
    assert [each.rpartition(" ")[2] for each in result.remarks] == ["package.json"]


@pytest.mark.extended
async def test_a_long_diff_is_read_in_pieces_that_cut_no_secret(story, monkeypatch):
    monkeypatch.setattr(gate_facts, "_PIECE_BYTES", 1 << 14)
    (story.folder / "wide").write_text(" " * ((1 << 14) - 10) + KEY + " " * 4_000_000 + "\n")
    saved = story.work("cp ../wide .; yes 'one line of many' | head -n 20000 > long")
    await story.passed("touch warm")
    tracemalloc.start()
    try:
        result = await story.passed(saved)
        assert tracemalloc.get_traced_memory()[1] < 2_000_000
    finally:
        tracemalloc.stop()
    assert result.approval_requirements == ("it adds what looks like a secret (api-key) to wide",)
