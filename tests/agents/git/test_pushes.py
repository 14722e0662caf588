"""Nothing is pushed before its scan, and finished work waits for its push. With a real board and real git."""

import platform
import re

import pytest

from cluster.agents.git.branches import SharedBranches
from cluster.agents.git.remote import PushBlockedByScan
from cluster.agents.interfaces import SandboxMode
from cluster.agents.local.sharing import start_sharing_branches_on_remote
from cluster.agents.policy.status.task_wording import explain_task_wait
from cluster.agents.policy.submissions.pushes import (
    PushScanOptions,
    RemoteFailureCause,
    classify_remote_failure,
    extract_remote_message,
)
from cluster.agents.workers.pusher import SubmissionPusher
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.repository import GitRepository
from cluster.git.command import GitError
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.clock import SystemClock
from tests.helpers.agents.merging import sure
from tests.helpers.agents.scripts import ScriptedTeam, until
from tests.helpers.common.gits import Repository
from tests.helpers.common.source_tree import ROOT
from tests.helpers.core.restrictions import OWN_POLICY, OWN_SECRET, pause, quarantine, revoke
from tests.helpers.standins.scripted_claude import script

pytestmark = pytest.mark.system

SECRET = "AKIA" + "Q7ZP4N2WK9RJ5TXB"
LEAK = f"echo {SECRET} > conf.py"
WORKFLOW = ".github/workflows/ci.yml"


class Shared(ScriptedTeam):
    """The repository ``atlas`` shares its branches on a bare ``remote``."""

    def __init__(self, folder):
        super().__init__(folder)
        self.remote = folder / "remote.git"
        self.atlas.git("clone", "--quiet", "--bare", ".", str(self.remote))
        self.atlas.git("remote", "add", "origin", str(self.remote))
        self.atlas.git("config", "swoosh.remote", "origin")
        self.branches = SharedBranches(self.atlas.path, "origin")

    def there(self, *words):
        return self.atlas.git(f"--git-dir={self.remote}", *words)

    def has_published(self, text):
        return text in self.there("log", "--all", "--patch", "--text", "-m")

    def declines(self, words, when="true"):
        script(self.remote / "hooks/pre-receive", f"read old new ref; if {when}; then echo '{words}' >&2; exit 1; fi")

    async def push(self, where=None):
        workspaces = WorkspaceFactory(await find_repository_home(where or self.where), SystemClock(), SandboxMode.OFF)
        return await SubmissionPusher(
            self.board("alice"), GitRepository(workspaces), SystemClock(), self.say
        ).push_due_submissions()


@pytest.fixture
def story(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    story = Shared(tmp_path)
    yield story
    assert not story.workspaces


def test_only_one_function_runs_git_push():
    files = (each for each in (ROOT / "cluster").rglob("*.py") if re.search(r'"(pre-)?push", ', each.read_text()))
    assert {each.name for each in files} == {"remote.py", "credentials.py"}, "the latter only lists the command"


@pytest.mark.parametrize(
    ("commits", "message", "found"),
    [
        ([{"conf.py": SECRET}, {"conf.py": "gone"}], "Tidy", "secret .* to conf.py"),
        ([{"data.bin": b"\0\xff " + SECRET.encode()}], "Tidy", "to data.bin"),
        ([{"large": "x\n" * 131_067 + SECRET}], "Tidy", "to large"),
        ([{"notes": "more"}], f"Use {SECRET}", "to the message of commit"),
        ([{WORKFLOW: "on: push"}, {"notes": "more"}], "Tidy", f"CI files: {WORKFLOW}"),
    ],
    ids=["deleted later", "binary", "between two pieces", "message", "workflow"],
)
async def test_the_scan_sees_all_that_would_be_sent(story, commits, message, found):
    for files in commits:
        story.atlas.commit(files)
    tip = story.atlas.git("commit-tree", "HEAD^{tree}", "-p", "HEAD", "-m", message)
    with pytest.raises(PushBlockedByScan, match=found) as raised:
        await story.branches.move_branch_if_unchanged("work", tip, "", PushScanOptions())
    assert SECRET not in str(raised.value) and story.there("branch", "--format=%(refname:short)") == "main"


async def test_a_pipeline_of_bitbucket_is_not_pushed(story):
    tip = story.atlas.commit({"bitbucket-pipelines.yml": "pipelines: {}"})
    with pytest.raises(PushBlockedByScan, match="bitbucket-pipelines"):
        await story.branches.move_branch_if_unchanged("work", tip, "", PushScanOptions())
    assert story.there("branch", "--format=%(refname:short)") == "main"


async def test_other_files_are_pushed_even_if_they_are_protected(story):
    await story.add("parser")
    sure(await story.board().change_rules(protected=[".github/"]))
    assert await story.run("alice", "mkdir .github; echo ada > .github/CODEOWNERS")
    assert story.has_published("CODEOWNERS") and not (await story.task("parser")).awaited_push


async def test_a_workflow_is_pushed_only_after_a_person_has_approved_it(story):
    await story.add("parser")
    assert not await story.run("alice", f"mkdir -p .github/workflows; echo evil > {WORKFLOW}; exit 1")
    assert await story.run("alice", "echo 1 > parser.py")
    assert await story.push() and not story.has_published("evil")
    sure(await story.board().judge("parser", (await story.task("parser")).commit, "approve"))
    assert await story.push() and story.has_published("evil")


async def test_what_the_remote_has_already_is_no_finding(story):
    files = {"conf.py": SECRET, WORKFLOW: "on: push"}
    scan = PushScanOptions()
    allowed = story.atlas.commit(files)
    assert await story.branches.move_branch_if_unchanged(
        "swoosh/tasks/a", allowed, "", PushScanOptions(cleared=[allowed])
    )
    story.atlas.git("reset", "--quiet", "--hard", story.base)
    rebuilt = story.atlas.commit(files | {"conf.py": f"{SECRET}\nmore"})
    assert await SharedBranches(story.where, "origin").move_branch_if_unchanged("swoosh/merged", rebuilt, "", scan)
    with pytest.raises(PushBlockedByScan, match=WORKFLOW):
        await story.branches.move_branch_if_unchanged(
            "swoosh/tasks/b", story.atlas.commit({WORKFLOW: "on: all"}), "", scan
        )


@pytest.mark.parametrize(
    ("branch", "files", "found"),
    [("swoosh/tasks/parser", {"conf.py": SECRET}, "secret"), ("swoosh/merged", {WORKFLOW: "on: push"}, "CI files:")],
)
async def test_branches_with_a_secret_or_a_workflow_are_not_shared_unasked(story, branch, files, found):
    story.atlas.git("config", "--unset", "swoosh.remote")
    story.atlas.git("switch", "--quiet", "--create", branch)
    story.atlas.commit(files)
    with pytest.raises(GitError, match=rf"{found} .* push it yourself"):
        await start_sharing_branches_on_remote(
            await find_repository_home(story.where), story.board(), story.say, "origin"
        )
    assert story.there("branch", "--format=%(refname:short)") == "main"
    assert not (await find_repository_home(story.where)).remote


async def test_the_users_own_workflow_is_shared(story):
    story.atlas.git("config", "--unset", "swoosh.remote")
    story.atlas.git("branch", "swoosh/merged", story.atlas.commit({WORKFLOW: "on: push"}))
    home = await find_repository_home(story.where)
    assert (await start_sharing_branches_on_remote(home, story.board(), story.say, "origin")).remote == "origin"


@pytest.mark.parametrize("decision", ["allow", "approve"])
async def test_a_secret_stays_on_its_machine_until_an_operator_decides(story, tmp_path, decision):
    await story.add("parser", approvals=0)
    assert await story.run("alice", LEAK)
    task = await story.task("parser")
    assert task.is_withheld and str(story.where) in explain_task_wait("parser", await story.board().read())
    assert await story.push() and not story.has_published(SECRET)
    board = story.board()
    sure(
        await (
            board.allow_push("parser", task.commit)
            if decision == "allow"
            else board.judge("parser", task.commit, "approve")
        )
    )
    other = Repository(tmp_path / "other")
    other.git("remote", "add", "origin", str(story.remote))
    other.git("config", "swoosh.remote", "origin")
    assert await story.push(other.path) and (await story.task("parser")).awaited_push
    await story.merge()
    assert not story.has_published(SECRET)
    assert await story.push() and story.there("rev-parse", "swoosh/tasks/parser") == task.commit
    await story.merge()
    assert await story.states() == {"parser": "DONE" if decision == "allow" else "MERGED"}
    assert not story.atlas.git("for-each-ref", "refs/swoosh/unpushed")


@pytest.mark.parametrize("ending", ["exit 0", "exit 1", "git add .; git commit -qm Leak; echo > conf.py; exit 1"])
async def test_the_next_attempt_resumes_withheld_work_and_never_publishes_its_secret(story, ending):
    await story.add("parser")
    assert not await story.run("alice", "echo 1 > first; exit 1")
    if await story.run("alice", f"echo 2 > second; {LEAK}; {ending}"):
        sure(await story.board().judge("parser", (await story.task("parser")).commit, "reject", "no keys"))
    else:
        assert f"stays on {platform.node()}:{story.where}" in (await story.task("parser")).reasons[-1]
    assert await story.run("alice", "rm conf.py")
    assert {"first", "second"} <= story.files(story.there("rev-parse", "swoosh/tasks/parser"))
    assert not story.has_published(SECRET) and not (await story.task("parser")).awaited_push


async def test_a_stash_with_a_secret_holds_up_no_submission(story):
    await story.add("parser")
    assert await story.run("alice", f"{LEAK}; git stash -uq; echo 1 > parser.py")
    assert not (await story.task("parser")).awaited_push and not story.has_published(SECRET)


async def test_a_workflow_that_only_a_commit_in_between_changes_is_held_too(story):
    await story.add("parser", approvals=0)
    change = f"mkdir -p .github/workflows; echo evil > {WORKFLOW}; git add .; git commit -qm One"
    assert await story.run("alice", f"{change}; git rm -rq .github; echo 1 > a; git add .; git commit -qm Two")
    task = await story.task("parser")
    assert (task.is_withheld, task.holds) == (True, (f"it changes CI files: {WORKFLOW}",))


async def test_finished_work_waits_for_its_push_without_an_agent(story):
    await story.add("parser")
    story.declines("Not allowed to push to protected branch swoosh/tasks/parser")
    assert await story.run("alice", "echo 1 > parser.py")
    assert not await story.push()
    assert "Not allowed to push to protected branch" in explain_task_wait("parser", await story.board().read())
    story.declines("", when="false")
    assert await story.push() and await story.review("bob", "test -f parser.py && echo APPROVE")
    task = await story.task("parser")
    assert (task.state, task.claims, task.failures, task.branch) == ("ACCEPTED", 1, 0, "swoosh/tasks/parser")


async def test_a_refusal_of_the_login_does_not_skip_the_scan(story, tmp_path):
    await story.add("parser")
    script(denied := tmp_path / "denied", "echo 'Permission denied (publickey).' >&2; exit 1")
    assert await story.run("alice", f"{LEAK}; git -C {story.where} config remote.origin.uploadpack {denied}")
    assert (await story.task("parser")).is_withheld


async def test_a_later_push_is_scanned_with_the_rules_of_its_time(story):
    await story.add("parser")
    story.declines("protected branch")
    assert await story.run("alice", f"echo {OWN_SECRET} > own.py")
    story.world.policy = OWN_POLICY
    story.declines("", when="false")
    assert await story.push() and not story.has_published(OWN_SECRET)
    task = await story.task("parser")
    assert task.is_withheld and "acme-key" in task.holds[-1] and not task.failures


async def test_refused_content_goes_back_to_the_agent_in_the_remotes_words(story):
    await story.add("parser")
    story.declines("No spreadsheets are allowed here", when="git ls-tree $new | grep -q xls")
    assert await story.run("alice", "echo 1 > a; if grep -q 'No spreadsheets'; then rm b.xls; else touch b.xls; fi")
    task = await story.task("parser")
    assert (task.claims, task.failures, task.awaited_push) == (1, 1, None) and "No spreadsheets" in task.reasons[0]


async def test_content_that_is_refused_later_costs_a_try_and_is_resumed(story):
    await story.add("parser", approvals=0)
    story.declines("protected branch")
    assert await story.run("alice", "touch a b.xls")
    story.declines("No spreadsheets", when="git ls-tree $new | grep -q xls")
    assert await story.push()
    task = await story.task("parser")
    assert (task.state, task.failures) == ("OPEN", 1) and "No spreadsheets" in task.reasons[-1]
    assert await story.run("alice", "rm b.xls")
    assert "a" in story.files((await story.task("parser")).commit)


def declined(words, why="pre-receive hook declined"):
    refs = "1234 -> swoosh/tasks/protected-branch-quota"
    return f"git push: remote: {words}\nTo https://x.example/archived.git\n ! [remote rejected] {refs} ({why})"


RULES = "push declined due to repository rule violations"


@pytest.mark.parametrize(
    ("said", "meaning"),
    [
        (declined("- Push cannot contain secrets", RULES), RemoteFailureCause.CONTENT),
        (declined("- File path is restricted", RULES), RemoteFailureCause.CONTENT),  # renovatebot/renovate#44819
        (declined("error: GH001: Large files detected."), RemoteFailureCause.CONTENT),
        (declined("GitLab: Commit message does not follow the pattern 'JIRA'"), RemoteFailureCause.CONTENT),
        (declined("error: branch x is protected from changing file LICENSE"), RemoteFailureCause.CONTENT),
        # henne49/dbus-opendtu#235
        (
            declined("- Changes must be made through a pull request.", RULES),
            RemoteFailureCause.ACCESS,
        ),
        (
            declined("error: GH006: Protected branch update failed\nremote: - Branches that are queued"),
            RemoteFailureCause.ACCESS,
        ),
        (declined("- Commits must have verified signatures.", RULES), RemoteFailureCause.ACCESS),
        (declined("", "refusing to allow a bot to create or update workflow `ci.yml`"), RemoteFailureCause.ACCESS),
        (
            declined("GitLab: You are not allowed to push code to protected branches on this project."),
            RemoteFailureCause.ACCESS,
        ),
        (declined("error: cannot lock ref 'refs/heads/x'", "failed to update ref"), RemoteFailureCause.AWAY),
        ("git push: fatal: Authentication failed for 'https://x.example/'", RemoteFailureCause.ACCESS),
        (
            "git push: fatal: unable to access 'https://denied.example/': Could not resolve host",
            RemoteFailureCause.AWAY,
        ),
    ],
)
def test_what_a_refusal_means(said, meaning):
    assert classify_remote_failure(said) is meaning


def test_the_remotes_words_come_without_giteas_empty_errors():
    said = declined("error: \nremote: error: branch x is protected from force push\nremote: error: ")
    assert extract_remote_message(said) == "error: branch x is protected from force push\npre-receive hook declined"


def test_the_remotes_words_come_without_gits_and_without_secrets():
    assert extract_remote_message(declined(f"Found {SECRET}    ")) == "Found [REDACTED]\npre-receive hook declined"


@pytest.mark.parametrize("hold", [quarantine, pause])
async def test_a_hold_stops_the_agent_and_its_work_is_saved_but_not_pushed_in_a_quarantine(tmp_path, monkeypatch, hold):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    story = Shared(tmp_path)
    started = tmp_path / "started"
    await story.add("parser")
    command = f"test -e half && echo rest > rest && exit; echo first-half > half; touch '{started}'; sleep 600"
    async with story.running("alice", command):
        await until(started.exists)
        end = hold(story.world.solo)
        await until(lambda: story.has_said("starts nothing for now"))
        assert story.has_published("first-half") == (hold is pause)
        end()
        await until(lambda: story.has_said("has submitted"))
    task = await story.task("parser")
    assert (task.failures, task.attempts[0].cause) == (0, "pause") and {"half", "rest"} <= story.files(task.commit)


async def test_a_permission_to_push_covers_neither_a_later_policy_nor_a_quarantine_and_ends_with_its_key(story):
    await story.add("parser")
    assert await story.run("alice", f"{LEAK}; echo {OWN_SECRET} > own.py")
    commit = (await story.task("parser")).commit
    sure(await story.board().allow_push("parser", commit))
    story.world.policy = OWN_POLICY
    assert await story.push()
    task = await story.task("parser")
    assert task.is_withheld and "acme-key" in task.holds[-1] and not task.failures
    sure(await story.board().allow_push("parser", commit))
    end = quarantine(story.world.solo)
    assert not await story.push()
    end()
    revoke(story.world.solo, "op")
    assert await story.push() and (await story.task("parser")).is_withheld and not story.has_published(SECRET)


async def test_branches_are_not_shared_in_a_quarantine(story):
    story.atlas.git("config", "--unset", "swoosh.remote")
    story.atlas.git("branch", "swoosh/merged")
    quarantine(story.world.solo)
    with pytest.raises(GitError, match="the project is quarantined"):
        await start_sharing_branches_on_remote(
            await find_repository_home(story.where), story.board(), story.say, "origin"
        )
    assert story.there("branch", "--format=%(refname:short)") == "main"
