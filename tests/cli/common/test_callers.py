"""What someone at a terminal meets: tokens, named clusters, unknown names, interruptions and completion."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from cluster.cli import main
from cluster.cli.common.output import print_table
from cluster.cli.common.submitting import submit_proposal
from cluster.git.command import run_git_in_folder
from cluster.local_cluster.home import ClusterMembershipFile, find_repository_home
from cluster.security.secret_files import SecretString
from swoosh.client import Client, Event, Key, Unknown
from swoosh.client.transport import HttpReply
from tests.cli.conftest import Operator, key_file
from tests.helpers.node.terminal import swoosh, typed
from tests.helpers.node.unreplicated_node import KEYS

TOKEN = "a-read-token"
READS = (
    ("projects",),
    ("state",),
    ("log",),
    ("status",),
    ("identity", "list"),
    ("member", "list"),
    ("quarantine", "show"),
    ("snapshot", "list"),
    ("outbox", "show"),
    ("chart", "--live", "--format", "dot"),
)


@pytest.fixture
def locked(operator: Operator) -> Operator:
    """A node whose reads need a token."""
    operator.node.config.read_tokens = (SecretString(TOKEN),)
    return operator


@pytest.mark.parametrize("command", READS, ids=" ".join)
async def test_every_read_takes_a_token(
    locked: Operator, command: tuple[str, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "token"
    file.write_bytes(f"{TOKEN}\r\n".encode("utf-16"))
    done = await locked.run(*command, "--token-file", str(file))
    assert done.exit_code == 0, done.output
    monkeypatch.setenv("SWOOSH_TOKEN", TOKEN)
    assert (await locked.run(*command)).exit_code == 0


async def test_a_missing_token_is_named_with_the_option(locked: Operator) -> None:
    done = await locked.run("projects")
    assert done.exit_code == 1 and "need Authorization: Bearer" in done.stderr and "--token-file" in done.stderr


async def test_a_wrong_token_is_not_called_missing(locked: Operator, tmp_path: Path) -> None:
    (tmp_path / "token").write_text("of another cluster")
    done = await locked.run("state", "--token-file", str(tmp_path / "token"))
    assert done.exit_code == 1 and "this node does not know the token that was sent" in done.stderr
    assert "need Authorization" not in done.stderr and "of another cluster" not in done.stderr


async def test_a_signer_that_is_unknown_learns_which_cluster_answered(operator: Operator, tmp_path: Path) -> None:
    key = str(key_file(tmp_path, "stranger"))
    done = await operator.run("propose", "PROJECT_CREATED", "--inputs", '{"brief": "b"}', "--key", key)
    assert done.exit_code == 1 and "UNKNOWN_SIGNER" in done.stderr
    assert f"the cluster that answered is {operator.node.cluster_id}" in done.stderr


async def test_a_named_cluster_keeps_endpoints_key_and_token(
    locked: Operator, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("SWOOSH_ENDPOINTS", "http://127.0.0.1:1")
    monkeypatch.setenv("SWOOSH_TOKEN", "that of another cluster")
    (tmp_path / "swoosh").mkdir()
    (tmp_path / "swoosh" / "token").write_text(TOKEN)
    file = tmp_path / "swoosh" / "lab.toml"
    file.write_text(f'endpoints = ["{locked.url}"]\nkey = "{locked.key}"\ntoken_file = "token"\n')

    paused = await typed("propose", "CONTROL_PAUSED", "--inputs", '{"reason": "audit"}', "--cluster", "lab")
    assert paused.exit_code == 0, paused.output
    other = await typed("projects", "--cluster", "nope")
    assert other.exit_code == 2 and "known clusters: lab" in other.stderr
    file.write_text('endpoints = ["http://127.0.0.1:88000"]')
    assert "endpoints in the cluster's file" in (await typed("projects", "--cluster", "lab")).stderr
    file.write_text("endpoint = 1")
    assert "unknown key endpoint;" in (await typed("projects", "--cluster", "lab")).stderr


async def test_a_typed_endpoint_gets_nothing_of_the_repository_s_cluster(
    locked: Operator, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    await run_git_in_folder(tmp_path, "init", "--quiet")
    home = await find_repository_home(tmp_path)
    (tmp_path / "token").write_text("that of the repository")
    joined = ClusterMembershipFile(("http://127.0.0.1:1",), "of-the-repository", token_file=str(tmp_path / "token"))
    home.store_cluster_membership(joined, Key.generate())
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SWOOSH_TOKEN", TOKEN)
    shown = await locked.run("state", "-o", "json")
    assert shown.exit_code == 0 and json.loads(shown.stdout)["project"] == "default", shown.output
    unsigned = await locked.run("propose", "CONTROL_PAUSED", "--inputs", '{"reason": "audit"}')
    assert unsigned.exit_code == 2 and "--key" in unsigned.stderr

    same = locked.url.replace("127.0.0.1", "localhost")
    home.store_cluster_membership(
        ClusterMembershipFile((same,), "of-the-repository", token_file=str(tmp_path / "token")), Key.generate()
    )
    assert "does not know the token" in (await locked.run("state")).stderr


@pytest.mark.slow
@pytest.mark.parametrize("command", ["state", "log", "health", "quarantine show", "chart --live --format dot"])
async def test_an_unknown_project_is_named(operator: Operator, command: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(operator.node.raft, "list_peer_statuses", list)  # it could not relay to its made-up peers
    operator.node.grant_license("default")
    done = await operator.run(*command.split(), "--project", "nope")
    assert done.exit_code == 1 and "no project" in done.stderr and "nope" in done.stderr


async def test_a_transition_of_the_cluster_is_not_one_of_a_project(operator: Operator) -> None:
    done = await operator.run("propose", "IDENTITY_REVOKED", "--key", str(operator.key))
    assert done.exit_code == 1
    assert "IDENTITY_REVOKED belongs to the project @cluster, not to default" in done.stderr


class Silence:
    """A cluster that takes requests and never answers."""

    def __init__(self) -> None:
        self.asked = asyncio.Event()

    async def request(self, *_: Any, **__: Any) -> HttpReply:
        self.asked.set()
        await asyncio.Event().wait()
        raise AssertionError

    async def close(self) -> None: ...


async def test_an_interrupted_proposal_is_unknown_and_has_a_key() -> None:
    silence = Silence()
    client = Client(["http://n1"], key=Key(KEYS["operator"].private), transport=silence)  # type: ignore[arg-type]
    task = asyncio.ensure_future(submit_proposal(client, "CONTROL_PAUSED", project="atlas"))
    await silence.asked.wait()
    task.cancel()
    outcome = await task
    assert isinstance(outcome, Unknown) and outcome.idem_key.startswith("atlas:-:CONTROL_PAUSED:")


def test_a_transition_is_described() -> None:
    done = swoosh("transitions", "council-role-claimed", "-o", "json")
    found = json.loads(done.stdout)
    assert (found["name"], found["project"]) == ("COUNCIL_ROLE_CLAIMED", "any other")
    assert "Council.PlannedRoles" in found["inputs"]["role"].pop("description") and "role" in found["example"]
    assert found["guards"] and found["signed_by"] and found["inputs"]["role"] == {"type": "text", "required": True}
    assert swoosh("transitions", "nope").exit_code == 1


async def test_completion_knows_transitions_projects_and_keys(
    operator: Operator, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "keys").mkdir()
    (tmp_path / "keys" / "me.pem").touch()
    monkeypatch.chdir(tmp_path)

    def completed(*words: str) -> list[str]:
        variables = {
            "_SWOOSH_COMPLETE": "bash_complete",
            "COMP_WORDS": " ".join(words),
            "COMP_CWORD": str(len(words) - 1),
        }
        return CliRunner().invoke(main, prog_name="swoosh", env=variables).stdout.split()

    there = operator.url
    assert await asyncio.to_thread(completed, "swoosh", "propose", "control_p") == ["plain,CONTROL_PAUSED"]
    assert await asyncio.to_thread(completed, "swoosh", "propose", "--key", "k") == ["plain,keys/me.pem"]
    assert await asyncio.to_thread(completed, "swoosh", "log", "--endpoint", there, "--project", "d") == [
        "plain,default"
    ]


async def test_a_followed_log_shows_a_step_between_history_and_stream(
    operator: Operator, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = operator.node
    loop = asyncio.get_running_loop()
    watch = Client.watch

    async def pause() -> None:
        node.does("apollo", "CONTROL_PAUSED", {"reason": "r"})

    async def first_event(client: Client, project: str, **how: str) -> AsyncIterator[Event]:
        await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(pause(), loop))
        async with asyncio.timeout(10):
            yield await anext(watch(client, project, **how))

    node.begins("apollo")
    monkeypatch.setattr(Client, "watch", first_event)
    done = await operator.run("log", "--project", "apollo", "--follow")
    assert done.exit_code == 0 and "CONTROL_PAUSED" in done.stdout.splitlines()[-1]


def test_the_key_alone_is_printed_into_a_pipe(tmp_path: Path) -> None:
    path = tmp_path / "me.pem"
    swoosh("keys", "new", path)
    assert swoosh("keys", "show", path).stdout == Key.load(path).principal + "\n"


def test_a_terminal_shows_texts_of_callers_and_does_not_obey_them(capsys: pytest.CaptureFixture[str]) -> None:
    print_table(("A",), [("[/b] \x1b[2J\u202e",)])
    assert capsys.readouterr().out.split() == ["A", "[/b]", "�[2J�"]
    ordinary = "می‌خواهم\u00a0👩‍💻\u3000全角"
    print_table(("A",), [(f"{ordinary}\tb",)])
    assert capsys.readouterr().out.splitlines()[1].rstrip() == f"{ordinary} b"


def test_a_row_is_one_line_in_a_pipe(capsys: pytest.CaptureFixture[str]) -> None:
    print_table(("A", "B"), [("a", "word " * 1_000 + "end")])
    assert capsys.readouterr().out.splitlines()[1].endswith("word end")


@pytest.mark.parametrize("width", [40, 80])
def test_a_terminal_shows_whole_what_one_types_next(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, width: int
) -> None:
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("COLUMNS", str(width))
    print_table(("TASK", "STATE", "WHAT"), [("add-" * 16, "CLAIMED", "word " * 30)])
    assert capsys.readouterr().out.splitlines()[1].startswith(f"{'add-' * 16}  CLAIMED  word")


def test_transitions_shows_the_fields_of_a_list_that_later_releases_added():
    assert "input tasks[].acceptance" in swoosh("transitions", "TASKS_ADDED").output
