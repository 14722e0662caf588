"""A real `swoosh up` on a scratch repository, and a browser tab on its page. tests/system/page has them as fixtures."""

import asyncio
import json
import os
import tempfile
from contextlib import asynccontextmanager
from pathlib import Path

import aiohttp
import pytest

from chaos.live import BackgroundProgram, find_free_port, swoosh
from chaos.scratch_user import TEST_TOOLS
from cluster.agents.agent_keys import register_agent
from cluster.agents.page.address import build_page_url, load_or_create_token, read_stored_port
from cluster.chaos.programs import SWOOSH_COMMAND
from cluster.directory.summary import ClusterSummary
from cluster.local_cluster.home import RepositoryHome
from swoosh.client import Accepted, Board
from swoosh.read_tokens import create_read_token
from tests.helpers.common.gits import Repository
from tests.helpers.standins import scripted_claude

AXE = TEST_TOOLS / "node_modules" / "axe-core" / "axe.min.js"
SECONDS = 60


def accepted(outcome):
    assert isinstance(outcome, Accepted), outcome
    return outcome


class Up:
    """The repository `atlas` and its `swoosh up`. `claude` on its PATH is a script: see ``scripted_claude``."""

    project = "atlas"

    def __init__(self, folder, files=None):
        self.folder, self.repository, self.bin = folder, Repository(folder / self.project), folder / "bin"
        self.top = self.repository.path
        self.home = RepositoryHome(self.top, self.top / ".git" / "swoosh")
        self.repository.commit(files or {"README.md": "# Atlas\n"})
        scripted_claude.install(self.bin)
        (folder / "home").mkdir()
        self.variables = {
            "HOME": str(folder / "home"),
            "XDG_CACHE_HOME": str(folder / "home" / ".cache"),
            "PATH": f"{self.bin}:{os.environ['PATH']}",
        }
        self.program = None
        self._starts = 0

    def start(self, *words, **variables):
        """Run `swoosh up` with these options, and wait until it is ready. After ``stop`` it can be started again."""
        self._starts += 1
        port = () if self.home.cluster_file.exists() or "--join" in words else ("--port", find_free_port())
        log = self.folder / f"up-{self._starts}.log"
        self.program = BackgroundProgram(
            log, *SWOOSH_COMMAND, "up", *port, *words, cwd=self.top, variables=self.variables | variables
        )
        self.program.start()
        self.program.wait_for_log_pattern("Take work:")
        return self

    def stop(self):
        if self.program:
            self.program.stop()

    def types(self, *words, **variables):
        """Run a `swoosh` command in the repository."""
        return swoosh(*words, cwd=self.top, **self.variables | variables)

    @property
    def url(self):
        """The address of the page server, with a slash at its end and without the token."""
        return build_page_url(read_stored_port(self.home))

    @property
    def node_url(self):
        """The address of the read-only page."""
        return f"{self.home.read_membership().endpoints[0]}/"

    def build_node_link(self, route):
        """The address of a route on the read-only page, with a token of the person's key."""
        cluster_id = ClusterSummary.read(self.home.nodes_folder).cluster_id
        return f"{self.node_url}#token={create_read_token(self.home.load_signing_key(), cluster_id)}&to={route}"

    @property
    def token(self):
        return load_or_create_token(self.home)

    # --- the board ----------------------------------------------------------------------------------------------------

    @asynccontextmanager
    async def board(self, agent=None):
        """The board, signing as the user or as an agent of this name."""
        membership = self.home.read_membership()
        async with membership.open_client(self.home.load_signing_key()) as client:
            if agent is None:
                yield Board(client, self.project)
                return
            key, _ = await register_agent(self.home, agent, client, self.project)
        async with membership.open_client(key) as client:
            yield Board(client, self.project)

    async def add(self, name, title=None, text="", after=()):
        async with self.board() as board:
            accepted(await board.add([{"id": name, "title": title or name, "text": text, "after": list(after)}]))

    async def task(self, name):
        async with self.board() as board:
            return (await board.read()).tasks.get(name)

    async def until(self, name, state):
        """Wait until a task is in this state, and return it."""
        async with asyncio.timeout(SECONDS), self.board() as board:
            while not (task := (await board.read()).tasks.get(name)) or task.state != state:
                await asyncio.sleep(0.05)
        return task

    async def claim(self, name, agent="ada"):
        """Let an agent claim a task, which is added if it is new."""
        if await self.task(name) is None:
            await self.add(name)
        async with self.board(agent) as board:
            accepted(await board.claim(name, agent=agent, seconds=600))

    async def submit(self, name, files=None, *, gone=(), agent="ada", parent="main", **more):
        """Claim a task and submit a commit with these files. Returns the commit. ``more`` goes to ``Board.done``."""
        await self.claim(name, agent)
        branch = f"swoosh/tasks/{name}"
        commit = self.commit(branch, {f"{name}.txt": f"{name}\n"} if files is None else files, gone, parent)
        async with self.board(agent) as board:
            accepted(await board.done(name, commit=commit, branch=branch, **more))
        return commit

    def commit(self, branch, files, gone=(), parent="main"):
        """Make a commit on a branch, without touching the checkout."""
        with tempfile.TemporaryDirectory(dir=self.folder) as folder:
            clone = Repository(Path(folder, "clone"))
            clone.git("fetch", "--quiet", str(self.top), self.repository.git("rev-parse", parent))
            clone.git("reset", "--quiet", "--hard", "FETCH_HEAD")
            commit = clone.commit(files, gone=gone)
            clone.git("push", "--quiet", "--force", str(self.top), f"HEAD:refs/heads/{branch}")
        return commit

    # --- the page server, without a browser ---------------------------------------------------------------------------

    def http(self):
        """A session whose requests go to the page server, with the token."""
        return aiohttp.ClientSession(self.url, headers={"Authorization": f"Bearer {self.token}"})

    async def get(self, path, **query):
        """The status and the JSON of an answer."""
        async with self.http() as http, http.get(path, params=query) as answer:
            return answer.status, await answer.json()

    async def act(self, action, **body):
        """The status and the JSON with which an action is answered."""
        async with self.http() as http, http.post(f"local/actions/{action}", json=body) as answer:
            return answer.status, await answer.json()


class Watch:
    """Collects the errors of a browser context, and its requests to other hosts."""

    def __init__(self, context):
        self.problems = []
        self._expected = []
        context.on("console", self._on_console)
        context.on("weberror", lambda error: self.problems.append(f"{error.error.message}\n{error.error.stack}"))
        context.on("request", self._on_request)

    def expect(self, *texts):
        """Allow console errors that contain one of these, such as "409" or "ERR_CONNECTION_REFUSED"."""
        self._expected += texts

    def check(self):
        unexpected = [each for each in self.problems if not any(text in each for text in self._expected)]
        assert not unexpected, "\n".join(unexpected)

    def _on_console(self, message):
        if message.type == "error":
            self.problems.append(f"{message.text} {message.location['url']}")

    def _on_request(self, request):
        if not request.url.startswith(("http://127.0.0.1:", "data:", "blob:", "file:")):
            self.problems.append(f"a request to another host: {request.url}")


async def visit(page, up, route=""):
    """Open the page of `swoosh up` with its token. ``route`` follows the project, such as "/tasks/parser"."""
    await page.goto(build_page_url(read_stored_port(up.home), up.token, f"/{up.project}{route}"))


async def assert_accessible(page):
    """Fail if axe-core finds a fault in what the page shows now."""
    if not AXE.exists():
        pytest.skip("axe-core is not installed: make test-tools")
    await page.evaluate(AXE.read_text() + "; null")
    found = await page.evaluate("axe.run({ preload: false, resultTypes: ['violations'] }).then((r) => r.violations)")
    faults = {each["id"]: [(node["html"], node["failureSummary"]) for node in each["nodes"][:5]] for each in found}
    assert not faults, json.dumps(faults, indent=1)
