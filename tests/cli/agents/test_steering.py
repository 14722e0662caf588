"""The commands that steer the agents, and comments on lines in ``swoosh task reject``."""

import pytest

from cluster.common.refusals import OLD_STATECHART_MESSAGE
from cluster.local_cluster.home import ClusterMembershipFile, RepositoryHome
from swoosh.client import Key
from swoosh.state import LineComment
from tests.cli.conftest import Operator, key_file
from tests.helpers.common.gits import Repository
from tests.helpers.core.charts import released_chart
from tests.helpers.node.terminal import listening, typed
from tests.helpers.node.unreplicated_node import UnreplicatedNode

CHOICES = [
    {"id": "once", "label": "Allow once", "allows": True},
    {"id": "no", "label": "Deny"},
    {"id": "never", "label": "Deny"},
]


class Person:
    """Somebody at a terminal. The agent `ada` works on `parser`; `lexer` is open, and a stranger wrote it."""

    def __init__(self, operator):
        self.operator = operator
        self.node = operator.node
        self.node.begins("default")
        lexer = {"id": "lexer", "title": "Split it", "text": "Into *tokens*.", "outside": True}
        self.node.does("default", "TASKS_ADDED", {"tasks": [{"id": "parser", "title": "Write it"}, lexer]})
        self.agent_does("TASK_CLAIMED", agent="ada", lease_ms=60_000)

    def agent_does(self, transition, **inputs):
        self.node.does("default", transition, {"task": "parser", **inputs}, "agent")

    async def types(self, *words, **settings):
        return await typed(*words, "--endpoint", self.operator.url, "--key", self.operator.key, **settings)

    @property
    def board(self):
        return self.node.machine.project("default").regions.tasks


@pytest.fixture
def person(operator):
    return Person(operator)


async def test_a_stopped_task_waits_for_a_retry_and_a_released_one_does_not(person):
    stopped = await person.types("task", "stop", "parser", "wrong way")
    task = person.board.entries["parser"]
    assert (task.state, task.wait.reason) == ("STUCK", "wrong way") and "swoosh task retry parser" in stopped.stderr
    again = await person.types("task", "stop", "parser")
    assert again.exit_code == 1 and "only an open or claimed task" in again.stderr

    await person.types("task", "retry", "parser")
    person.agent_does("TASK_CLAIMED", agent="ada", lease_ms=60_000)
    await person.types("task", "release", "parser")
    assert person.board.entries["parser"].state == "OPEN"


async def test_a_message_says_who_gets_it(person):
    assert "Sent to ada" in (await person.types("task", "message", "parser", "Keep TOML")).stderr
    assert [each.text for each in person.board.entries["parser"].messages] == ["Keep TOML"]
    assert "its next attempt gets" in (await person.types("task", "message", "lexer", "Be quick")).stderr
    assert (await person.types("task", "message", "lexer", " ")).exit_code == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("choices", "text", "recorded"),
    [(CHOICES, "no", "no"), (CHOICES, "allow ONCE", "once"), (CHOICES, "Deny", None), ([], "Use TOML", "Use TOML")],
)
async def test_a_running_agent_is_answered_by_id_label_or_text(person, choices, text, recorded):
    person.agent_does("TASK_REQUEST_MADE", kind="permission", text="May I?", choices=choices)
    done = await person.types("task", "answer", "parser", text)
    task = person.board.entries["parser"]
    assert (task.state, task.request.answer) == ("CLAIMED", recorded)
    assert ("ada goes on" if recorded else "once (Allow once), no (Deny), never (Deny)") in done.stderr


async def test_an_edit_keeps_what_it_does_not_name(person):
    await person.types("task", "edit", "lexer", "--title", "Scan it")
    task = person.board.entries["lexer"]
    assert (task.title, task.text, task.outside) == ("Scan it", "Into *tokens*.", True)
    await person.types("task", "edit", "lexer", "--text", "-", input="From a pipe.\n")
    task = person.board.entries["lexer"]
    assert (task.title, task.text) == ("Scan it", "From a pipe.")
    assert "no task" in (await person.types("task", "edit", "nothing", "--text", "x")).stderr


async def test_text_from_the_editor_is_saved_or_else_printed(person, monkeypatch):
    monkeypatch.setattr("click.edit", lambda text, extension: text.replace("Split", "Scan") + "\nAnd more.\n")
    await person.types("task", "edit", "lexer")
    task = person.board.entries["lexer"]
    assert (task.title, task.text) == ("Scan it", "Into *tokens*.\n\nAnd more.")
    assert "only an open or stuck task" in (await person.types("task", "edit", "parser")).stderr

    def claimed_meanwhile(text, extension):
        person.agent_does("TASK_CLAIMED", task="lexer", agent="ada", lease_ms=60_000)
        return "New\n\nAn hour of writing"

    monkeypatch.setattr("click.edit", claimed_meanwhile)
    refused = await person.types("task", "edit", "lexer")
    assert refused.exit_code == 1 and "CLAIMED" in refused.stderr and "An hour of writing" in refused.stderr


async def test_pause_and_resume(person):
    assert "finish first" in (await person.types("pause")).stderr and not person.board.rules.paused.now
    assert "are stopped" in (await person.types("pause", "--now")).stderr and person.board.rules.paused.now
    for words in (["tasks"], ["task", "show", "lexer"]):
        assert "agents are paused" in (await person.operator.run(*words)).output
    assert (await person.types("resume")).exit_code == 0 and not person.board.rules.paused


def submit_in_repository(person, tmp_path, monkeypatch):
    """The agent submits a change of line 2 of `parser.py`. Commands run in its repository."""
    repository = Repository(tmp_path / "atlas")
    base = repository.commit({"parser.py": "one\ntwo\n"})
    repository.git("branch", "swoosh/merged", base)
    person.node.does("default", "TASKS_CONFIGURED", {"base": "main", "target": "swoosh/merged"})
    repository.git("switch", "--quiet", "--create", "work")
    person.agent_does("TASK_DONE", commit=repository.commit({"parser.py": "one\nthree\n"}))
    home = RepositoryHome(repository.path, repository.path / ".git" / "swoosh")
    home.store_cluster_membership(
        ClusterMembershipFile((person.operator.url,), "default"), Key.load(person.operator.key)
    )
    monkeypatch.chdir(repository.path)


async def test_a_rejection_carries_comments_with_their_code(person, tmp_path, monkeypatch):
    submit_in_repository(person, tmp_path, monkeypatch)
    reject = ("task", "reject", "parser", "Not yet")
    assert "FILE:LINE:TEXT" in (await person.types(*reject, "--comment", "parser.py: no line")).stderr
    beyond = await person.types(*reject, "--comment", "parser.py:3:Here")
    assert (beyond.exit_code, person.board.entries["parser"].state) == (1, "DONE") and "parser.py" in beyond.stderr

    done = await person.types(*reject, "--comment", "parser.py:2: See a:1:b", "--comment", "parser.py:-2:Keep it")
    assert done.exit_code == 0, done.output
    assert person.board.entries["parser"].past_verdicts[0].comments == (
        LineComment("parser.py", 2, "See a:1:b", "three"),
        LineComment("parser.py", 2, "Keep it", "two", removed=True),
    )


@pytest.mark.slow
async def test_with_an_older_statechart_each_command_says_what_to_do(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.helpers.node.unreplicated_node.CHART", released_chart(4))
    node = UnreplicatedNode()
    async with listening(node) as url:
        person = Person(Operator(node, url, key_file(tmp_path, "operator")))
        for words in (["task", "stop", "parser"], ["task", "message", "parser", "Hello"], ["pause"], ["resume"]):
            done = await person.types(*words)
            assert done.exit_code == 1 and OLD_STATECHART_MESSAGE in done.stderr, done.output
        assert (await person.types("task", "edit", "lexer", "--title", "Scan it")).exit_code == 0
        submit_in_repository(person, tmp_path, monkeypatch)
        done = await person.types("task", "reject", "parser", "Not yet", "--comment", "parser.py:2:Why?")
        assert done.exit_code == 1 and OLD_STATECHART_MESSAGE in done.stderr, done.output
