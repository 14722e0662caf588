"""Workers, reviewers and planners get their issue's discussion, and its files stay out of their work."""

import asyncio
import json
import shlex
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from cluster.agents.adapters.plain import PlainCommandAdapter
from cluster.agents.interfaces import ShellAccess
from cluster.agents.workers import prompts
from cluster.agents.workers.discussion_prompt import DiscussionPrompt
from cluster.agents.workers.launcher import AgentProcessExecution, AgentProcessLauncher
from cluster.agents.workers.reviewer import Reviewer
from cluster.runtime.clock import SystemClock
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, TaskMessage, TaskRules
from tests.helpers.agents.launching import Folder, job
from tests.helpers.agents.merging import sure
from tests.helpers.agents.scripts import ScriptedTeam, until
from tests.helpers.standins.forge_servers.attachments import GitHubWithAttachments

READ_LOG = r"""cat "$(grep -o '/[^ ]*/1-error.log' "$SWOOSH_TASK_FILE" | head -1)" """
ISSUE = "https://forge.example/ada/atlas/issues/1"


class ListeningExecution(AgentProcessExecution):
    def send_person_message(self, text):
        (self._workspace.scratch_folder / "message").write_text(text)
        return True


@dataclass(frozen=True)
class RecordingLauncher(AgentProcessLauncher):
    """Keeps each job, and puts a message for the running command into the file `message` beside its prompt."""

    jobs: list = field(default_factory=list, compare=False)

    def prepare_agent_run(self, job, workspace):
        self.jobs.append(job)
        return ListeningExecution(self, job, workspace)


class IssueTeam(ScriptedTeam):
    def __init__(self, folder):
        super().__init__(folder)
        self.logs = folder / "logs"
        self.forge = GitHubWithAttachments()
        self.forge.open_issue("ada", "It crashes")
        self.jobs = []

    async def add_issue(self, **more):
        await self.add("other")
        sure(await self.board().drop("other", "not needed"))
        sure(await self.board().add([{"id": "issue-1", "title": "It crashes", "source": ISSUE, **more}]))

    def discuss(self):
        self.forge.comment("eve", 1, "Only at ZOOM17.")
        self.forge.comment("ada", 1, f"Thanks, @eve. See {self.forge.attach('error.log', b'ATLANTIS')}")

    async def attempt(self, signer, script, **how):
        launcher = RecordingLauncher(PlainCommandAdapter(("sh", "-c", script)), self.logs, SystemClock(), self.jobs)
        async with self.agent(signer, launcher, once=True, **how) as agent:
            agent.pool.find_forge = lambda _: self.forge and self.forge.client("grace")
            return await agent.run()


@pytest.fixture
def team(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return IssueTeam(tmp_path)


async def test_the_worker_and_the_reviewer_get_the_discussion_with_an_outsiders_permissions(team):
    await team.add_issue()
    team.discuss()
    assert await team.attempt("alice", f"{READ_LOG} | grep -q ATLANTIS && touch fixed && git add --all --force")
    assert await team.attempt("bob", f"{READ_LOG} | grep -q ATLANTIS && echo APPROVE", kind=Reviewer)
    assert [(each.is_untrusted, "> Only at ZOOM17." in each.prompt) for each in team.jobs] == [(True, True)] * 2
    task = await team.task("issue-1")
    assert task.state == "ACCEPTED" and team.files(task.commit) - team.files("main") == {"fixed"}
    assert "ZOOM17" not in str(team.world.solo.source.records)


@pytest.mark.slow
async def test_a_planner_gets_it(team):
    await team.add_issue(goal=True)
    team.discuss()
    plan = shlex.quote(json.dumps({"tasks": [{"id": "fix", "title": "Fix it", "acceptance": ["It works"]}]}))
    assert await team.attempt("alice", f'{READ_LOG} | grep -q ATLANTIS && echo {plan} > "$SWOOSH_PLAN_FILE"')
    assert [(each.is_untrusted, "> Only at ZOOM17." in each.prompt) for each in team.jobs] == [(True, True)]


@pytest.mark.slow
@pytest.mark.parametrize("has_material", [True, False])
async def test_a_comment_during_the_run_gets_another_run_only_if_it_brings_material(team, has_material):
    await team.add_issue()
    wait = 'until [ -e "$(dirname "$SWOOSH_TASK_FILE")/message" ]; do sleep 0.05; done; touch fixed'
    working = asyncio.ensure_future(team.attempt("alice", wait))
    await until(lambda: team.jobs or working.done())
    if has_material:
        team.discuss()
    team.forge.comment("ada", 1, "Hurry.")
    sure(await team.board().message("issue-1", "Hurry."))
    assert await working
    assert [each.is_untrusted for each in team.jobs] == ([False, True] if has_material else [False])
    assert ("new since your last run: a comment by eve on #1, an attachment" in team.jobs[-1].prompt) is has_material


@pytest.mark.slow
async def test_an_agent_without_a_token_is_told_what_it_lacks(team):
    await team.add_issue()
    team.forge = None
    assert await team.attempt("alice", "touch fixed")
    (work,) = team.jobs
    assert f"issue {ISSUE}. You do not get its discussion" in work.prompt and "has no token" in work.prompt
    assert not work.is_untrusted


def test_a_comment_that_is_also_a_message_is_quoted_once_and_with_its_author():
    messages = (TaskMessage(1, "Keep the legend.", "gitea:ada", 0), TaskMessage(2, "Hurry.", "gitea:grace", 0))
    board = BoardSnapshot(TaskRules(), {"a": BoardTask(number=1, title="Fix it", source=ISSUE, messages=messages)})
    discussion = DiscussionPrompt(["> Keep the legend."], quoted_comments={("ada", "Keep the legend.")})
    text = prompts.build_worker_prompt("a", board, None, ShellAccess.ANY, discussion=discussion).text
    assert text.count("Keep the legend.") == 1 and "The collaborator grace has sent this message" in text
    assert "You do not get its discussion" in prompts.build_mcp_prompt("a", board, None, Path("/work"))


async def test_the_files_replace_a_link_that_an_earlier_run_has_left(tmp_path):
    workspace = Folder(tmp_path)
    (tmp_path / "home").mkdir()
    (workspace.scratch_folder / "discussion").symlink_to(tmp_path / "home")
    launcher = AgentProcessLauncher(PlainCommandAdapter(("true",)), tmp_path / "logs", SystemClock())
    for name in ("1-old.log", "1-new.log"):
        await launcher.prepare_agent_run(job(discussion_files={name: b"text"}), workspace).run()
        assert [each.name for each in (workspace.scratch_folder / "discussion").iterdir()] == [name]
    assert not list((tmp_path / "home").iterdir())
