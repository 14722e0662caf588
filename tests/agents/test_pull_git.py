"""Attempts and a helper work on pull requests with real git, in a clone of the repository at a forge."""

import re
from textwrap import dedent

import pytest

from cluster.agents.home import home_of
from cluster.agents.interfaces import Identity, MergeMissing, Refusal, SandboxMode, Shell
from cluster.agents.merging.merger import Merger
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.merging.reset import TargetResetter
from cluster.agents.merging.revert import Reverter
from cluster.agents.merging.takeover import takeover
from cluster.agents.policy.forge.text import BREAK
from cluster.agents.policy.target import TARGET
from cluster.agents.receipts.format import parse_commit, parse_receipt
from cluster.agents.runner import prompts
from cluster.agents.runner.attempt import Attempt
from cluster.agents.runner.connection import Connection
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.repository import GitRepository
from swoosh import statements
from swoosh.state import Delivery
from tests.helpers.forge_servers.github import GitHubServer
from tests.helpers.merging import Story, sure
from tests.helpers.worker_world import PROJECT

BRANCH = "swoosh/tasks/parser"
LINES = "".join(f"line {number}\n" for number in range(1, 10))


class Team(Story):
    """``atlas`` is the repository at the forge, and ``mine`` the user's clone."""

    async def begin(self, check=""):
        self.mine = self.clone("mine", "--no-hardlinks")
        self.atlas.git("switch", "--quiet", "--detach")
        self.forge, self.home = GitHubServer(self.clock, self.atlas.path), await home_of(self.mine)
        self.workspaces = Workspaces(self.home, self.clock, SandboxMode.OFF)
        await self.rules(check, target=TARGET)
        sure(await self.board("op").set_delivery(Delivery("github")))
        sure(await self.board("op").add([{"id": "parser", "title": "Write the parser"}]))
        return self

    def git(self, *words):
        return self.atlas.git("-C", str(self.mine), *words)

    def commit_locally(self, file):
        (self.mine / file).write_text("not pushed\n")
        self.git("add", file)
        self.git("commit", "--quiet", "--message", "Private")
        return self.git("rev-parse", "HEAD")

    def push(self, branch, files):
        """A person commits at the forge."""
        self.atlas.git("switch", "--quiet", "--detach", branch)
        return self.forge.push(branch, self.atlas.commit(files))

    def helper(self):
        repository = GitMergeRepository(self.home, self.clock)
        return Merger(self.board("pam"), repository, self.clock, self.say, forge=self.forge.client())

    async def help(self):
        await self.helper().catch_up()

    async def attempt(self, name="parser"):
        connection = Connection(self.board("alice").client, PROJECT, self.clock, 600)
        attempt = await Attempt.claim(Identity("claude", "claude"), connection, GitRepository(self.workspaces), name)
        await attempt.open()
        return attempt

    async def hand_in(self, attempt, files, *, approve=True):
        for file, text in files.items():
            (attempt.workspace.folder / file).write_text(text)
        saved = await attempt.save()
        submission = await attempt.inspect(saved, attempt.task.title)
        await attempt.submit(submission, await attempt.publish(saved, submission), "I wrote it.")
        await attempt.close()
        if approve:
            sure(await self.board("bob").judge(attempt.name, submission.commit, "approve", reason="Looks right"))
        return submission.commit

    async def deliver(self, files, name="parser"):
        await self.hand_in(await self.attempt(name), files)
        await self.help()
        assert (await self.task(name)).is_delivered, self.said
        return self.forge.pulls()[-1]

    async def send_back(self, request):
        self.forge.review("grace", request.number, "request_changes", "Not yet")
        await self.help()

    async def task(self, name="parser"):
        return (await self.tasks())[name]

    def files(self, commit):
        return self.atlas.git("ls-tree", "--name-only", commit).split()


@pytest.fixture
async def team(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return await Team(tmp_path).begin()


def read(attempt, file):
    return (attempt.workspace.folder / file).read_text()


async def test_rework_reaches_the_request_only_once_it_is_accepted(team):
    request = await team.deliver({"parser": "first\n"})
    first = request.head
    await team.send_back(request)
    attempt = await team.attempt()
    assert (read(attempt, "parser"), attempt.workspace.resumed.others) == ("first\n", ())
    (attempt.workspace.folder / "parser").write_text("half done\n")
    await attempt.publish(await attempt.save())
    second = await team.hand_in(attempt, {"parser": "second\n"}, approve=False)
    await team.help()
    assert team.forge.tip(BRANCH) == first
    sure(await team.board("bob").judge("parser", second, "approve"))
    await team.help()
    assert (team.forge.tip(BRANCH), team.forge.pulls()) == (second, [request])
    assert team.atlas.git("rev-list", f"main..{BRANCH}") == second
    assert team.forge.tip("swoosh/kept/parser/rework") is None


@pytest.mark.system
async def test_the_next_attempt_has_the_commits_of_people_and_its_own_rework(team):
    request = await team.deliver({"parser": LINES})
    await team.send_back(request)
    reworked = LINES.replace("line 1", "by the agent")
    attempt = await team.attempt()
    theirs = team.push(BRANCH, {"parser": LINES.replace("line 9", "by Grace")})
    await team.hand_in(attempt, {"parser": reworked})
    await team.help()
    assert ((await team.task()).state, team.forge.tip(BRANCH)) == ("OPEN", theirs)

    team.push("main", {"news": "text\n"})
    attempt = await team.attempt()
    assert read(attempt, "parser") == reworked.replace("line 9", "by Grace")
    assert "people have pushed" in prompts.work("parser", attempt.board, attempt.workspace.resumed, Shell.ANY).text
    second = await team.hand_in(attempt, {"parser": reworked.replace("line 9", "by Grace, and the agent")})
    await team.help()
    assert team.forge.tip(BRANCH) == second
    (merge,) = team.atlas.git("rev-parse", f"{second}^@").split()  # a rebase would drop edits in a merge commit
    parents = [theirs, team.forge.tip("main")]
    assert team.atlas.git("rev-parse", f"{merge}^@").split() == parents
    assert team.atlas.git("rev-parse", f"{merge}^{{tree}}") == team.atlas.git("merge-tree", "--write-tree", *parents)

    await team.send_back(request)
    await team.deliver({"tests": "text\n"})
    assert team.atlas.git("rev-parse", f"{BRANCH}^@") == second
    assert team.atlas.git("diff", "--name-only", f"main...{BRANCH}").split() == ["parser", "tests"]


@pytest.mark.system
async def test_where_people_and_the_agent_have_changed_the_same_line_the_conflict_is_marked(team):
    await team.send_back(await team.deliver({"parser": "first\n"}))
    attempt = await team.attempt()
    team.push(BRANCH, {"parser": "by Grace\n"})
    await team.hand_in(attempt, {"parser": "by the agent\n"})
    await team.help()
    attempt = await team.attempt()
    assert attempt.workspace.resumed.conflicts == ("parser",)
    assert {"by Grace", "by the agent"} <= set(read(attempt, "parser").splitlines())


async def test_a_later_task_begins_on_the_squashed_merge_and_without_unpushed_commits(team):
    sure(await team.board("op").add([{"id": "docs", "title": "Describe it", "after": ["parser"]}]))
    private = team.commit_locally("notes")
    request = await team.deliver({"parser": "text\n"})
    assert "notes" not in team.files(request.head)
    merged = team.forge.merge("grace", request.number, "squash")
    await team.help()
    assert ((await team.task()).merged, team.forge.tip(TARGET), team.forge.tip(BRANCH)) == (merged, merged, None)
    assert await takeover(team.home, (await team.board().read()).rules) == (1, "git pull origin main")
    attempt = await team.attempt("docs")
    assert attempt.workspace.base == merged
    team.atlas.git("-C", str(attempt.workspace.folder), "merge", "--no-edit", private)
    refusal = await attempt.inspect(await attempt.save(), "Describe it")
    assert isinstance(refusal, Refusal)
    assert "which is not pushed" in refusal.reasons[0]


@pytest.mark.system
async def test_work_from_before_the_rule_is_redone_without_what_the_base_lacks(team):
    sure(await team.board("op").set_delivery(None))
    sure(await team.board("op").add([{"id": "early", "title": "Early"}]))
    sure(await team.board("op").add([{"id": "late", "title": "Late", "after": ["early"]}]))
    await team.hand_in(await team.attempt("early"), {"early": "text\n"})
    await team.help()
    await team.hand_in(await team.attempt(), {"parser": "text\n"})
    sure(await team.board("op").set_delivery(Delivery("github")))
    await team.help()
    task = await team.task()
    assert (task.state, task.failures, team.forge.pulls()) == ("OPEN", 0, [])
    assert team.files((await team.deliver({})).head) == ["check", "parser", "readme"]
    with pytest.raises(MergeMissing, match=r"main lacks \w+, the merge of task early"):
        await team.attempt("late")

    board, repository = team.board("op"), GitMergeRepository(team.home, team.clock)
    resetter = TargetResetter(team.home, repository, *await board.read_with_queue())
    await resetter.carry_out(await resetter.plan("main", drop=False), board)
    await team.help()
    assert ((await team.task("early")).state, team.forge.tip(TARGET)) == ("OPEN", team.forge.tip("main"))


@pytest.mark.system
async def test_a_merged_task_is_taken_back_by_a_request_and_not_by_a_reset(team):
    team.forge.merge("grace", (await team.deliver({"parser": "text\n"})).number, "squash")
    await team.help()
    board, repository = team.board("op"), GitMergeRepository(team.home, team.clock)
    with pytest.raises(ValueError, match="swoosh task revert"):
        await TargetResetter(team.home, repository, *await board.read_with_queue()).plan("main~1", drop=False)

    async def one_by_one(drafts):  # this board takes no batches
        return [await board.client.propose(each.transition, project=PROJECT, inputs=each.inputs) for each in drafts]

    board.client.batch = one_by_one
    reverted = await Reverter(board, board.client.principal, repository, team.workspaces).revert("parser", "", print)
    assert "gets a pull request" in reverted.message
    await team.help()
    request = team.forge.pulls()[-1]
    assert (request.branch, team.files(request.head)) == ("swoosh/tasks/revert-parser", ["check", "readme"])
    assert "parser" in team.files("main")


@pytest.mark.system
async def test_entries_of_a_changelog_conflict_at_a_forge_and_the_next_attempt_has_both(team):
    team.push("main", {"CHANGELOG.md": "# Changes\n"})
    await team.deliver({"CHANGELOG.md": "# Changes\n- A parser\n"})
    team.push("main", {"CHANGELOG.md": "# Changes\n- A lexer\n"})
    await team.help()
    assert (await team.task()).conflicts == ("CHANGELOG.md",)
    assert read(await team.attempt(), "CHANGELOG.md") == "# Changes\n- A lexer\n- A parser\n"


@pytest.mark.system
async def test_work_that_fails_the_check_gets_no_request(team):
    await team.rules("sh ./check", target=TARGET)
    await team.work("bad", {"check": "echo broken; exit 1"})
    await team.help()
    task = await team.task("bad")
    assert (task.state, task.failures, team.forge.pulls()) == ("OPEN", 1, [])
    assert "broken" in task.reasons[0]


async def test_the_request_closes_no_other_issue_and_its_receipt_is_signed_for_the_checked_merge(team):
    attempt = await team.attempt()
    (attempt.workspace.folder / "parser").write_text("text\n")
    team.atlas.git("-C", str(attempt.workspace.folder), "add", ".")
    team.atlas.git("-C", str(attempt.workspace.folder), "commit", "--message", "Add a parser\n\nFixes #7, cc @grace")
    commit, base = await team.hand_in(attempt, {}), team.push("main", {"news": "text\n"})
    await team.help()
    assert "#7" not in team.atlas.git("log", "--format=%B", f"main..{BRANCH}").replace(f"F{BREAK}ixes #7", "")
    (request,) = team.forge.pulls()
    assert f"the merge of {commit} into {base}" in request.text
    assert "bob has approved it:\n\n> Looks right" in request.text
    assert not parse_commit("squash", f"tree 0\n\n{request.text}".encode()).has_receipt

    message = dedent(re.search(r"(?ms)^    Merge task.*?\n(?=\n</details>)", request.text)[0])
    tree = team.atlas.git("merge-tree", "--write-tree", base, commit)
    merge = team.atlas.git("commit-tree", tree, "-p", base, "-p", commit, data=message.encode())
    signed = parse_receipt(parse_commit(merge, f"{team.atlas.git('cat-file', 'commit', merge)}\n".encode()))
    assert statements.verify(team.world.solo.principals["pam"], signed.covered, signed.signature.hex())


@pytest.mark.parametrize(("ours", "theirs"), [("docs", "docs/index"), ("docs/index", "docs")])
async def test_a_request_conflicts_when_the_base_gets_a_folder_for_its_file_or_the_reverse(team, ours, theirs):
    attempt = await team.attempt()
    (attempt.workspace.folder / ours).parent.mkdir(exist_ok=True)
    await team.hand_in(attempt, {ours: "ours\n"})
    helper = team.helper()
    await helper.catch_up()
    assert (await team.task("parser")).is_delivered
    team.push("main", {theirs: "theirs\n"})
    await helper.catch_up()
    assert (await team.task("parser")).state == "OPEN"
