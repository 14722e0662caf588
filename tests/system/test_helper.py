"""`swoosh helper` serves all projects of a cluster, in repositories here and elsewhere, and may be killed."""

import signal
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from chaos.live import BackgroundProgram, LiveCluster, find_free_port
from cluster.runtime.clock import SystemClock
from swoosh.client import Accepted, Board, Client, Outcome
from swoosh.state import TaskRules
from tests.helpers.common.gits import Repository
from tests.helpers.standins.forge_servers.github import GitHubServer
from tests.helpers.system.signals import handles
from tests.system.conftest import Start
from tests.system.task_states import all_are


def sure(outcome: Outcome) -> None:
    assert isinstance(outcome, Accepted), outcome


class Place:
    """A cluster, a git server that takes pushes, and helpers, each as if on a machine of its own."""

    def __init__(
        self, cluster: LiveCluster, start: Start, folder: Path, address: str, operator: Client, agent: Client
    ) -> None:
        self.cluster = cluster
        self.start = start
        self.folder = folder
        self.address = address
        self._operator = operator
        self._agent = agent
        self.projects: tuple[str, ...] = ()

    async def project(self, name: str, repository: Repository, address: str, check: str = "") -> Board:
        """A project with two tasks that were done and approved."""
        base = repository.commit({"readme": "hello\n"})
        board = Board(self._operator, name)
        about = {"brief": name, "repository": address}
        sure(await self._operator.propose("PROJECT_CREATED", project=name, inputs=about))
        await self._operator.ready(name)
        sure(await board.configure(TaskRules("main", check=check)))
        sure(await board.add([{"id": task, "title": task} for task in ("one", "two")]))
        for task in ("one", "two"):
            repository.git("switch", "--quiet", "--create", f"swoosh/tasks/{task}", base)
            commit = repository.commit({task: "text"})
            repository.git("switch", "--quiet", "main")
            sure(await Board(self._agent, name).claim(task, agent="ada", seconds=60))
            sure(await Board(self._agent, name).done(task, commit=commit, branch=f"swoosh/tasks/{task}"))
            sure(await board.judge(task, commit, "approve"))
        return board

    def help(self, name: str, *options: str) -> BackgroundProgram:
        projects = (word for project in self.projects for word in ("--project", project))
        words = ("helper", *self.cluster.build_client_options("proposer", ["node-1"]), *projects, *options)
        return self.start(*words, XDG_CACHE_HOME=str(self.folder / name))


def daemon(folder: Path, port: int) -> BackgroundProgram:
    """Git, which serves the repositories of a folder."""
    options = ("--listen=127.0.0.1", f"--port={port}", f"--base-path={folder}", "--export-all", "--enable=receive-pack")
    return BackgroundProgram(folder / "git.log", "git", "daemon", "--reuseaddr", *options, ports=[port])


@pytest.fixture
async def place(shared: LiveCluster, start: Start, tmp_path: Path) -> AsyncIterator[Place]:
    port = find_free_port()
    start(daemon(tmp_path, port))
    async with shared.open_client("operator") as operator, shared.open_client("agent-1") as agent:
        yield Place(shared, start, tmp_path, f"git://127.0.0.1:{port}", operator, agent)


@pytest.mark.extended
async def test_several_helpers_merge_for_all_projects_and_may_be_killed(place: Place) -> None:
    log = place.folder / "checks"
    wait = place.folder / "wait"
    wait.touch()
    check = f"echo run >> {log}; while test -e {wait}; do sleep 0.05; done"
    place.projects = ("here", "there")
    killed = place.help("first")
    here = Repository(place.folder / "here")
    there = Repository(place.folder / "there")
    boards = [
        await place.project("here", here, here.path.as_uri(), check),
        await place.project("there", there, f"{place.address}/there", check),
    ]
    both = "a check in each project"
    await place.cluster.wait_for(both, lambda: log.exists() and len(log.read_text().split()) >= 2)
    killed.send_signal(signal.SIGKILL)
    helpers = [place.help("first"), place.help("second")]
    await place.cluster.wait_for("both helpers", lambda: all(handles(each.pid, signal.SIGTERM) for each in helpers))
    wait.unlink()
    await place.cluster.wait_for("all merges", all_are("MERGED", *boards))
    for each in helpers:
        assert each.signal_and_wait() == 0, each.read_log()
    for repository in (here, there):
        merges = repository.git("log", "--merges", "--format=%(trailers:key=Task,valueonly)", "swoosh/merged")
        assert sorted(merges.split()) == ["one", "two"]


@pytest.mark.extended
async def test_a_helper_opens_pull_requests(place: Place) -> None:
    atlas = Repository(place.folder / "ada" / "atlas")
    token = place.folder / "token"
    forge = GitHubServer(SystemClock(), atlas.path)
    token.write_text(f"{forge.tokens['ada']}\n")
    place.projects = ("asked",)
    board = await place.project("asked", atlas, f"{place.address}/ada/atlas")
    async with forge.served():
        options = ("--forge", "--forge-token-file", str(token), "--forge-api", forge.api)
        helper = place.help("first", *options)
        await place.cluster.wait_for("two requests", lambda: len(forge.pulls()) == 2)
        for request in forge.pulls():
            forge.merge("grace", request.number)
        helper.close()
        place.help("first", *options)  # it would look again within a minute; a new one does so at once
        tasks = await place.cluster.wait_for("both merges", all_are("MERGED", board))
    assert (await board.read()).rules.repository.address == forge.url
    assert {task.merged for task in tasks.values()} <= set(atlas.git("rev-list", "main").split())
