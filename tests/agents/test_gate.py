"""The submission gate with real git: what enters the target's history, and what the commit hooks get to see."""

import os
import shutil
import subprocess
import tracemalloc

import pytest

from cluster.agents.home import home_of
from cluster.agents.interfaces import Identity, Refusal, SandboxMode, Saved, SetupFailed, Submission
from cluster.agents.policy.submission import LARGE_BYTES, NO_COMMON_HISTORY, NOTHING_CHANGED
from cluster.agents.workspace import gate_facts, gate_hooks
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.gate import gate
from cluster.agents.workspace.repository import GitRepository
from cluster.runtime.clock import SystemClock
from swoosh.state import TaskRules
from tests.helpers.gits import Repository

ADA = Identity("ada", "ada-here")
KEY = "AKIA" + "Q7ZR4NW2KD5HT3VB"
COMMIT = 'commit() { git add -Af; git commit -q --no-verify --allow-empty -m "$1"; }'
NO_UNTIDY = "! git diff --cached | grep '^+untidy'"


class Story:
    """A user's repository, in which an agent's work is a shell script."""

    def __init__(self, folder):
        self.folder, self.atlas = folder, Repository(folder / "atlas")
        self.base = self.atlas.commit({"parser.py": "a\nb\nc\n", "readme": "hello\n"})

    def sh(self, script, where):
        who = {f"GIT_{role}_{what}": "ada" for role in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")}
        words = ["sh", "-ec", f"{COMMIT}\n{script}"]
        done = subprocess.run(words, cwd=where, env=os.environ | who, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def work(self, script):
        """What a workspace would have saved after this script."""
        begin = f"git worktree add -q --detach ../work {self.base}; cd ../work"
        end = "git add -A; git rev-parse HEAD; git write-tree; cd ../atlas; git worktree remove --force ../work"
        head, tree = self.sh(f"{begin}\n{script}\n{end}", self.atlas.path).split()[-2:]
        return Saved(self.base, head, head, tree, changed=True)

    async def workspaces(self):
        return Workspaces(await home_of(self.atlas.path), SystemClock(), SandboxMode.OFF, root=self.folder / "spaces")

    async def gate(self, work, title="Write the parser", **rules):
        saved = self.work(work) if isinstance(work, str) else work
        return await gate(await self.workspaces(), ADA, "parser", saved, title, TaskRules("main", **rules))

    async def passed(self, work, **more):
        result = await self.gate(work, **more)
        assert isinstance(result, Submission), result
        return result

    async def refused(self, work, **more):
        result = await self.gate(work, **more)
        assert isinstance(result, Refusal), result
        return "\n".join(result.reasons)

    def subjects(self, submission):
        return self.atlas.git("log", "--reverse", "--format=%s", f"{self.base}..{submission.commit}").splitlines()

    def text(self, submission, path):
        return self.atlas.git("show", f"{submission.commit}:{path}")


@pytest.fixture
def story(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return Story(tmp_path)


# --- history ----------------------------------------------------------------------------------------------------------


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
    assert (result.size, result.holds, result.remarks) == ("2 files changed, 2 insertions(+)", (), ())
    assert story.atlas.git("rev-parse", f"refs/swoosh/saved/parser/{result.commit}") == result.commit
    assert (story.folder / "spaces").exists() == hook, "only hooks need a workspace"
    saved = story.work("echo 1 > one; commit One; echo 2 > two; commit Two")
    assert (await story.passed(saved)).commit == saved.head


@pytest.mark.parametrize(
    "script",
    [
        f"echo {KEY} > .env; commit Try; rm .env; commit Undo",
        "ln -s /srv data; commit Try; rm data",
        "echo '>>>>>>> theirs' > one; commit Try",
        "echo 0 > one; commit 'Unfinished\n\nSwoosh-Snapshot: parser'; git branch -f mine",
        "echo 0 > one; commit 'Try\n\nApproved-by: boss'",
        "echo 0 > one; commit \"$(printf 'Try \\033[31m')\"",
        "git checkout -q HEAD~1; echo 0 > one; commit Try",
        "git switch -q --orphan other; commit Root; git switch -q --detach main; git branch -qm other swoosh/kept/x/y; "
        "git merge -q --allow-unrelated-histories -m Join swoosh/kept/x/y",
    ],
)
async def test_a_history_that_is_at_fault_becomes_one_commit(story, script):
    story.base = story.atlas.commit({})
    saved = story.work(f"{script}; echo 1 > one")
    result = await story.passed(saved)
    assert story.atlas.git("log", "-1", "--format=%P %T", result.commit) == f"{story.base} {saved.tree}"
    assert result.holds == ()


async def test_what_cannot_be_submitted_is_refused(story):
    assert await story.refused("echo 1 > one; commit One; rm one") == NOTHING_CHANGED
    assert await story.refused("git switch -q --orphan new; echo 1 > one; commit One") == NO_COMMON_HISTORY
    saved = Saved(story.base, story.base, story.base, story.base, True, problems=("a rebase is unfinished",))
    assert await story.refused(saved) == "a rebase is unfinished"


# --- files ------------------------------------------------------------------------------------------------------------


async def test_nothing_replaces_the_user_s_ignored_files(story):
    story.base = story.atlas.commit({".gitignore": "data/\nbuild/\n.env\n*.db\nout\n:odd*\n"})
    story.sh("mkdir -p data var/lib empty; touch data/shop var/lib/a.db .env out :odd notes", story.atlas.path)
    script = (
        "ln -s readme data; ln -s readme build; touch var .env :odd notes empty; mkdir out; touch out/a; commit All"
    )
    assert "checkout: .env, :odd, build, data, out/a, var; delete it" in await story.refused(script)
    await story.passed("mkdir data; touch data/.keep other.db; ln -s readme link; commit Forced")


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


async def test_what_the_base_already_has_raises_no_alarm(story):
    guide = "".join(f"line {number}\n" for number in range(20))
    story.base = story.atlas.commit({"guide": f"<<<<<<< HEAD\n{guide}", "keys": f"{KEY}\n"})
    script = f"git mv guide manual; sed -i 1d manual; echo '<<<<<<< HEAD' >> manual; echo 'key={KEY}' > copy"
    assert (await story.passed(script)).holds == ()


async def test_holds_and_remarks_come_with_the_submission(story):
    story.base = story.atlas.commit({"tests/test_a.py": "def test_a(): ...\n", "package.json": "{}"})
    script = f"""echo {KEY} > .env; truncate -s {2 * LARGE_BYTES} 'dump[1]'; echo >> readme; rm -r tests
        echo '{{"scripts": {{"test": "true"}}}}' > package.json"""
    result = await story.passed(script, protected=("/read*",))
    assert [each.rpartition(" ")[2] for each in result.holds] == ["readme", "MB)", ".env"]
    assert [each.rpartition(" ")[2] for each in result.remarks] == ["tests/test_a.py", "package.json"]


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
    assert result.holds == ("it adds what looks like a secret (api-key) to wide",)


# --- hooks ------------------------------------------------------------------------------------------------------------


async def test_hooks_see_what_was_committed_without_them(story):
    story.atlas.hook(NO_UNTIDY)
    reasons = await story.refused("echo untidy > parser.py; commit Sneak")
    assert reasons == "the repository's pre-commit hook ended with exit code 1:\n+untidy"
    result = await story.passed("echo untidy > parser.py; commit Sneak; echo tidy > parser.py; commit Mend")
    assert story.subjects(result) == ["Write the parser"]


async def test_a_hook_that_mends_files_is_asked_again_and_its_work_inspected(story):
    story.atlas.hook("grep -qx tidy parser.py && exit 0; echo tidy >> parser.py; exit 1")
    result = await story.passed("echo untidy > parser.py; commit Untidy", setup="echo installed >> readme")
    assert (story.text(result, "parser.py"), story.text(result, "readme")) == ("untidy\ntidy", "hello")
    assert story.subjects(result) == ["Write the parser"]
    story.atlas.hook("ln -s /srv link; git add link")
    assert "points out of the repository: link" in await story.refused("touch new")


async def test_an_agent_can_write_the_message_that_a_hook_wants(story):
    story.atlas.hook("grep -q '^feat: ' $1 || { echo no type >&2; exit 1; }", "commit-msg")
    story.atlas.hook("! grep -q ^Task: $1 || echo 'Change-Id: 7' >> $1", "prepare-commit-msg")
    assert "no type\nCommit the work yourself" in await story.refused("touch new")
    result = await story.passed("touch new; commit wip; commit 'feat: parser'")
    message = story.atlas.git("log", "--format=%B", f"main..{result.commit}")
    assert message == "feat: parser\n\nTask: parser\nChange-Id: 7"


async def test_a_submission_cannot_switch_the_hooks_off(story):
    (story.atlas.path / "checks").mkdir()
    story.sh(f'echo "{NO_UNTIDY}" > checks/pre-commit; chmod +x checks/*; commit Hook', story.atlas.path)
    story.base = story.atlas.git("rev-parse", "HEAD")
    story.atlas.git("config", "core.hooksPath", "checks")
    story.atlas.git("switch", "--quiet", "--detach", "HEAD~1")
    assert "+untidy" in await story.refused("rm -r checks; commit Off; echo untidy > parser.py")
    result = await story.passed("echo 'exit 1' > checks/pre-commit; echo tidy > parser.py")
    assert story.text(result, "checks/pre-commit") == "exit 1"
    assert result.remarks == ("it changes the commit hooks: checks/pre-commit",)


async def test_the_hooks_of_husky_run(story):
    story.base = story.atlas.commit({".husky/pre-commit": NO_UNTIDY, ".husky/_/.gitignore": "*"})
    story.sh("echo 'sh -e .husky/pre-commit' > .husky/_/pre-commit; chmod +x .husky/_/pre-commit", story.atlas.path)
    story.atlas.git("config", "core.hooksPath", ".husky/_")
    assert "+untidy" in await story.refused("echo true > .husky/pre-commit; echo untidy > parser.py")


async def test_commits_of_the_user_need_no_hooks_but_those_on_an_agent_s_branch_do(story):
    story.atlas.commit({"readme": "untidy\n"})
    story.atlas.hook(NO_UNTIDY)
    saved = story.work("echo 1 > one; commit One; git merge -q --no-verify -m Merge main")
    assert (await story.passed(saved)).commit == saved.head
    assert "+untidy" in await story.refused("git switch -qc feature; echo untidy > one; commit One")


async def test_hooks_about_branches_and_finished_commits_stay_quiet(story):
    story.atlas.hook('test "$(git symbolic-ref -q --short HEAD)" != main')
    story.atlas.hook(f"touch {story.folder}/announced", "post-commit")
    await story.passed("touch new")
    assert not (story.folder / "announced").exists()


async def test_hooks_get_the_tools_that_the_setup_installs(story):
    story.base = story.atlas.commit({".gitignore": "installed\n", "packages": "lint\n"})
    story.atlas.hook("cmp packages installed")
    setup = "cp packages installed; ! grep unknown packages"
    await story.passed("echo more >> packages", setup=setup)
    assert "With this work, " in await story.refused("echo unknown >> packages", setup=setup)
    with pytest.raises(SetupFailed, match="no network"):
        await story.gate("touch new", setup="echo no network; exit 1")


async def test_a_hook_has_a_time_limit(story, monkeypatch):
    monkeypatch.setattr(gate_hooks, "HOOK_SECONDS", 0.1)
    story.atlas.hook("exec sleep 600")
    assert "pre-commit hook was stopped after" in await story.refused("touch new")


# --- from a real workspace --------------------------------------------------------------------------------------------


async def attempt(story, script):
    repository, rules = GitRepository(await story.workspaces()), TaskRules("main")
    workspace = await repository.open(ADA, "parser", 1, rules)
    story.sh(script, workspace.folder)
    saved = await workspace.save()
    result = await repository.gate(ADA, "parser", saved, "Write the parser", rules)
    await repository.publish("parser", saved, result if isinstance(result, Submission) else None, owner=True)
    await workspace.remove()
    return result


async def test_a_hook_sees_resumed_work_and_what_it_refused_stays_out_of_the_history(story):
    story.atlas.hook(NO_UNTIDY)
    assert isinstance(await attempt(story, "echo untidy > notes; echo 1 > one"), Refusal)
    assert isinstance(await attempt(story, "echo 2 > two"), Refusal)
    result = await attempt(story, "rm notes")
    assert story.atlas.git("log", "--format=", "--name-only", f"main..{result.commit}").split() == ["one", "two"]


@pytest.mark.skipif(not shutil.which("git-lfs"), reason="Git LFS is not installed")
async def test_a_large_file_in_lfs_is_not_held(story):
    story.atlas.git("lfs", "install", "--local")
    story.base = story.atlas.commit({".gitattributes": "*.bin filter=lfs diff=lfs merge=lfs -text\n"})
    story.atlas.hook(f"test $(wc -c < model.bin) = {LARGE_BYTES + 1}")
    assert (await attempt(story, f"truncate -s {LARGE_BYTES + 1} model.bin")).holds == ()
