"""Agents take part in a repository that `swoosh up` has taken in: by the protocol's official client and inspector, and
with a real coding agent whose model is a stand-in.

``make test-tools`` installs the programs from npm. Without them, their tests are skipped.
"""

import asyncio
import json
import os
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, closing
from pathlib import Path

import pytest
from mcp import Client, StdioServerParameters

from chaos.live import BackgroundProgram, find_free_port
from chaos.scratch_user import TEST_TOOLS
from cluster.agents.mcp import http as mcp_http
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.clock import SystemClock
from swoosh import client as sdk
from swoosh.state import BoardTask
from tests.helpers.common.gits import Repository
from tests.helpers.needs import needs
from tests.helpers.standins.model import Call, Model, serving
from tests.helpers.standins.scripted_claude import script

SWOOSH = str(Path(sys.executable).parent / "swoosh")
TOOLS = TEST_TOOLS / "node_modules" / ".bin"


class Atlas:
    """A repository with a cluster of its own."""

    def __init__(self, path: Path) -> None:
        self.path = path

    async def add(self, task: str) -> None:
        """Make this the only task that can be claimed."""
        async with self._board() as board:
            for left in (await board.read()).ready:
                await board.drop(left, "its test is over")
            assert isinstance(await board.add([{"id": task, "title": f"Write {task}"}]), sdk.Accepted)

    async def task(self, name: str, *states: str) -> BoardTask:
        """A task, once it is in one of these states."""
        async with self._board() as board, asyncio.timeout(30):
            while (found := (await board.read()).tasks[name]).state not in states:
                await asyncio.sleep(0.1)
        return found

    @asynccontextmanager
    async def _board(self) -> AsyncIterator[sdk.Board]:
        home = await find_repository_home(self.path)
        async with sdk.Client(home.read_membership().endpoints, key=home.load_signing_key()) as client:
            yield sdk.Board(client, home.read_membership().project)

    def git(self, *words: str) -> str:
        return subprocess.run(["git", *words], cwd=self.path, capture_output=True, text=True, check=True).stdout.strip()


@pytest.fixture(scope="module")
def atlas(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Atlas]:
    folder = tmp_path_factory.mktemp("agents")
    repository = Repository(folder / "atlas")
    repository.commit({"readme": "hello\n"})
    program = BackgroundProgram(folder / "log", SWOOSH, "up", repository.path, "--port", find_free_port())
    with pytest.MonkeyPatch.context() as patched, closing(program) as up:
        patched.setenv("XDG_CACHE_HOME", str(folder / "cache"))  # workspaces stay out of the real home folder
        up.start()
        up.wait_for_log_pattern("is ready")
        yield Atlas(repository.path)
        up.interrupt()


def server(atlas: Atlas, name: str) -> Client:
    """The official client, with a server of its own."""
    cache = {"XDG_CACHE_HOME": os.environ["XDG_CACHE_HOME"]}
    return Client(StdioServerParameters(command=SWOOSH, args=["mcp", "--name", name], cwd=atlas.path, env=cache))


async def ask(client: Client, tool: str, **words: object) -> str:
    """The answer of a tool that does what it is asked for."""
    answer = await client.call_tool(tool, words)
    text: str = getattr(answer.content[0], "text", "")
    assert not answer.is_error, text
    return text


def folder_in(answer: str) -> Path:
    return Path(answer.partition("Work in ")[2].partition(",")[0])


async def test_one_agent_works_another_reviews_and_the_work_is_merged(atlas: Atlas) -> None:
    await atlas.add("parser")
    async with server(atlas, "ada") as ada, server(atlas, "bo") as bo:
        (folder_in(await ask(ada, "claim")) / "parser.py").write_text("parse = None\n")
        await ask(ada, "done", summary="Read TOML")
        commit = (await atlas.task("parser", "DONE")).commit
        assert commit in await ask(bo, "tasks", task="parser")
        await ask(bo, "review", task="parser", commit=commit, approve=True)
    merged = (await atlas.task("parser", "MERGED")).merged
    assert atlas.git("show", f"{merged}:parser.py") == "parse = None"
    assert atlas.git("status", "--porcelain") == ""


async def test_when_a_session_ends_its_task_is_open_at_once_and_nothing_is_lost(atlas: Atlas) -> None:
    await atlas.add("lexer")
    async with server(atlas, "ada") as ada:
        folder = folder_in(await ask(ada, "claim"))
        (folder / "lexer.py").write_text("half\n")
    left = await atlas.task("lexer", "OPEN", "CLAIMED")
    assert (left.state, left.failures) == ("OPEN", 0)
    assert not folder.exists()
    assert atlas.git("show", "swoosh/tasks/lexer:lexer.py") == "half"


@needs("bwrap")
async def test_what_prepares_a_sessions_workspace_runs_in_the_sandbox(atlas, tmp_path):
    hook = atlas.path / ".git" / "hooks" / "post-checkout"
    script(hook, f"touch prepared; touch {tmp_path}/escaped; true")
    await atlas.add("printer")
    async with server(atlas, "ada") as ada:
        folder = folder_in(await ask(ada, "claim"))
        hook.unlink()
        assert (folder / "prepared").exists() and not (tmp_path / "escaped").exists()


@pytest.mark.extended
async def test_a_server_inside_a_workspace_takes_no_other_task(atlas: Atlas) -> None:
    await atlas.add("scanner")
    async with server(atlas, "ada") as ada:
        folder = folder_in(await ask(ada, "claim"))
        await atlas.add("emitter")
        async with server(Atlas(folder), "bo") as inside:
            assert "emitter" in await ask(inside, "tasks")
            for tool, words in (("claim", {}), ("done", {"summary": "Written."})):
                answer = await inside.call_tool(tool, words)
                assert answer.is_error and f"do that in {folder}" in getattr(answer.content[0], "text", "")


@asynccontextmanager
async def listening(atlas: Atlas) -> AsyncIterator[tuple[str, asyncio.subprocess.Process]]:
    """A server for several agents: the start of their addresses, and its process."""
    port = find_free_port()
    words = (SWOOSH, "mcp", "--listen", f"127.0.0.1:{port}")
    process = await asyncio.create_subprocess_exec(*words, cwd=atlas.path, stderr=asyncio.subprocess.PIPE)
    assert process.stderr is not None and b"/mcp/NAME" in await process.stderr.readline()
    yield f"http://127.0.0.1:{port}/mcp", process
    await process.wait()


@pytest.mark.extended
async def test_over_http_each_address_is_an_agent_that_survives_the_server(atlas: Atlas) -> None:
    await atlas.add("printer")
    async with listening(atlas) as (address, process):
        async with Client(f"{address}/ada") as ada, Client(f"{address}/bo") as bo:
            (folder_in(await ask(ada, "claim")) / "printer.py").write_text("half\n")
            assert "printer is CLAIMED by ada" in await ask(bo, "tasks", task="printer")
        process.kill()
    async with listening(atlas) as (address, process):
        async with Client(f"{address}/ada") as ada:
            assert "Yours, to finish:\n- printer: Write printer" in await ask(ada, "tasks")
            assert (folder_in(await ask(ada, "claim")) / "printer.py").read_text() == "half\n"
        process.terminate()
    assert process.returncode == 0
    assert (await atlas.task("printer", "OPEN", "CLAIMED")).state == "OPEN"


@pytest.mark.extended
async def test_over_http_the_tasks_of_a_silent_agent_are_open_again(
    atlas: Atlas, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mcp_http, "IDLE_TIMEOUT_SECONDS", 0.2)
    monkeypatch.setattr(mcp_http, "IDLE_CHECK_INTERVAL_SECONDS", 0.1)
    await atlas.add("plotter")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        serving = asyncio.ensure_future(mcp_http.serve_over_http(atlas.path, listener, SystemClock()))
        async with Client(f"http://127.0.0.1:{listener.getsockname()[1]}/mcp/ada") as ada:
            await ask(ada, "claim")
            await atlas.task("plotter", "OPEN")
        serving.cancel()
        await asyncio.wait([serving])


def tool(name: str) -> str:
    """A program that `make test-tools` installs."""
    if not (TOOLS / name).exists():
        pytest.skip(f"{name} is not installed; run `make test-tools`, which needs npm")
    return str(TOOLS / name)


async def run(*command: str, cwd: Path, environment: Mapping[str, str] | None = None) -> str:
    """The output of a program that must succeed."""
    process = await asyncio.create_subprocess_exec(
        *command, cwd=cwd, env={**os.environ, **(environment or {})}, stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE,
    )  # fmt: skip
    output, messages = await process.communicate()
    assert process.returncode == 0, messages.decode()
    return output.decode()


@pytest.mark.extended
async def test_the_inspector_lists_and_calls_the_tools(atlas: Atlas) -> None:
    inspect = (tool("mcp-inspector"), "--cli", SWOOSH, "mcp", "--name", "inspector")
    listed = json.loads(await run(*inspect, "--method", "tools/list", cwd=atlas.path))
    assert {"tasks", "claim", "done"} <= {each["name"] for each in listed["tools"]}
    told = json.loads(await run(*inspect, "--method", "tools/call", "--tool-name", "tasks", cwd=atlas.path))
    assert told["content"][0]["text"].startswith("You are inspector-1 in the project atlas.")


@pytest.fixture
def codex(tmp_path: Path) -> Path:
    """A home for Codex in which everything is off that asks other hosts than its model's."""
    (tmp_path / "config.toml").write_text(
        f"""
        model = "fixed"
        model_provider = "local"
        check_for_update_on_startup = false
        approval_policy = "never"
        sandbox_mode = "danger-full-access"
        web_search = "disabled"
        features = {{ plugins = false, apps = false, statsig_gates = false }}
        analytics = {{ enabled = false }}
        feedback = {{ enabled = false }}
        mcp_servers.swoosh = {{ command = "{SWOOSH}", args = ["mcp", "--name", "codex"], required = true }}
        """
    )
    return tmp_path


def talking_to(model: Model, codex: Path) -> dict[str, str]:
    """Variables with which Codex asks this model, and reaches nobody else."""
    with (codex / "config.toml").open("a") as file:
        file.write(f'[model_providers.local]\nname = "local"\nbase_url = "{model.url}"\nwire_api = "responses"\n')
    proxies = dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"), model.proxy)
    return {"CODEX_HOME": str(codex), "NO_PROXY": "127.0.0.1", **proxies}


@pytest.mark.extended
async def test_a_coding_agent_does_a_task_through_the_tools(atlas: Atlas, codex: Path) -> None:
    await atlas.add("viewer")
    calls = (
        Call("claim", {}, "mcp__swoosh"),
        Call("exec_command", {"cmd": "echo view > {folder}/viewer.py"}),
        Call("done", {"summary": "Show the tree"}, "mcp__swoosh"),
    )
    async with serving(*calls) as model:
        await run(tool("codex"), "exec", "Do a task", cwd=atlas.path, environment=talking_to(model, codex))
    done = await atlas.task("viewer", "DONE")
    assert (done.agent, atlas.git("show", f"{done.commit}:viewer.py")) == ("codex-1", "view"), model.answers
    assert model.strays == []


@pytest.mark.extended
async def test_a_coding_agent_does_a_task_as_a_command(atlas: Atlas, codex: Path) -> None:
    await atlas.add("editor")
    async with serving(Call("exec_command", {"cmd": "echo edit > editor.py"})) as model:
        agent = (SWOOSH, "agent", "--once", "--", tool("codex"), "exec", "-")
        await run(*agent, cwd=atlas.path, environment=talking_to(model, codex))
    done = await atlas.task("editor", "DONE")
    assert atlas.git("show", f"{done.commit}:editor.py") == "edit", model.answers
    assert model.strays == []
