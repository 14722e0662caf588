"""``make bench NAME=idle``: what an idle runner with a council and a standby costs, in a young and in an aged project.

Real runners use a real node and the tests' Gitea, behind relays that count. The last release serves a second young
project meanwhile, and the aged one at the end. A finished brief is represented by five merged tasks. No agent runs.
"""

import argparse
import asyncio
import json
import os
import re
import sqlite3
import subprocess
import sys
import tempfile
import time
from contextlib import AsyncExitStack, closing, suppress
from pathlib import Path

from chaos.live import LiveCluster
from chaos.live.tools import LAST_RELEASE, unpack_version
from cluster.chaos.programs import find_free_port
from swoosh.client import Accepted, Board
from tests.helpers.common.source_tree import ROOT
from tests.helpers.standins.scripted_claude import script
from tests.helpers.system import gitea

TASKS_PER_BRIEF = 5
TEXT = "Describe the rivers of the atlas, and test that. " * 60
SETTLE_SECONDS = 60


class Relay:
    """Passes connections on to Gitea, and counts the downloaded bytes and git's requests."""

    def __init__(self, port):
        self._port = port
        self.downloaded = 0
        self.git_requests = 0

    async def handle(self, reader, writer):
        forge_reader, forge_writer = await asyncio.open_connection("127.0.0.1", self._port)
        await asyncio.gather(self._copy(reader, forge_writer, False), self._copy(forge_reader, writer, True))

    async def _copy(self, reader, writer, is_response):
        with suppress(OSError):
            while data := await reader.read(1 << 16):
                if is_response:
                    self.downloaded += len(data)
                else:
                    self.git_requests += len(re.findall(rb"git-(?:upload|receive)-pack HTTP/", data))
                writer.write(data)
                await writer.drain()
        writer.close()


class Project:
    """A repository, its project and its runners."""

    def __init__(self, name, forge, cluster, stack):
        self.name = name
        self._forge = forge
        self._cluster = cluster
        self._stack = stack
        self._repository = forge.new_repository(name, private=True)
        self._relay = Relay(forge.port)
        self._port = find_free_port()
        self.runners = []

    def add_pulls_and_refs(self, pulls, refs):
        """Open one pull request, and copy it with its branch in Gitea's database. The API takes seconds for each."""
        tip = self._repository.commit("grace", "change-1", "map.txt")
        self._repository.call("grace", "POST", "/pulls", head="change-1", base="main", title="A change")
        numbers = range(2, pulls + 1)
        names = [f"refs/pull/{number}/head" for number in range(2, pulls + refs + 1)]
        names += [f"refs/heads/change-{number}" for number in numbers]
        packed = next(self._forge.folder.rglob(f"{self.name}.git")) / "packed-refs"
        packed.write_text("".join(f"{tip} {name}\n" for name in sorted(names)))
        with closing(sqlite3.connect(self._forge.folder / "data/gitea.db", timeout=60)) as database, database:
            database.row_factory = sqlite3.Row
            for number in numbers:
                branch = f"change-{number}"
                issue = copy_last_row(database, "issue", index=number)
                copy_last_row(database, "pull_request", index=number, issue_id=issue, head_branch=branch)
                copy_last_row(database, "branch", name=branch)
        assert self._repository.call("ada", "GET", f"/pulls?state=open&limit=1&page={pulls}")

    async def create(self, briefs):
        server = await asyncio.start_server(self._relay.handle, "127.0.0.1", self._port)
        self._stack.callback(server.close)
        await self._invite(f"{self.name}-unused")
        client = await self._stack.enter_async_context(self._cluster.open_client("operator"))
        self._board = Board(client, self.name)
        await client.ready(self.name)
        commit = self._repository.tip("main")
        await self._propose("TASKS_CONFIGURED", approvals=0)
        for first in range(0, briefs * TASKS_PER_BRIEF, 10):
            names = [f"task-{number}" for number in range(first, first + 10)]
            await self._propose("TASKS_ADDED", tasks=[{"id": each, "title": each, "text": TEXT} for each in names])
            await asyncio.gather(*(self._merge(each, commit) for each in names))
        await self._propose("TASKS_CONFIGURED", approvals=1)

    async def _merge(self, task, commit):
        await self._propose("TASK_CLAIMED", task=task, agent="ada", lease_ms=600_000)
        await self._propose("TASK_DONE", task=task, commit=commit)
        await self._propose("TASK_MERGED", task=task, commit=commit, merged=commit)

    async def _propose(self, transition, **inputs):
        outcome = await self._board.client.propose(transition, project=self.name, inputs=inputs, on_stale="resubmit")
        assert isinstance(outcome, Accepted), outcome

    async def _invite(self, name):
        words = ("invite", name, "--repository", f"http://127.0.0.1:{self._port}/ada/{self.name}")
        done = await asyncio.to_thread(self._cluster.run_cluster_command, *words, key="admin")
        assert done.returncode == 0, done.stderr
        return re.search(r"swoosh-invite-\S+", done.stdout)[0]

    async def start_runner(self, source, awaited):
        """Start a runner with the code in ``source``, and wait until it prints ``awaited``."""
        home = self._cluster.directory.with_name(f"{self.name}-{len(self.runners)}")
        script(home / "bin/claude", """echo '{"loggedIn": true}'""")
        script(home / "bin/systemd-inhibit", "exec cat")
        (home / "token").write_text(self._forge.tokens["ada"])
        options = f"--forge --forge-token-file {home}/token --council --check true --agent claude --sandbox off"
        command = [sys.executable, "-m", "cluster", "join", await self._invite(home.name), *options.split()]
        variables = {"HOME": str(home), "PATH": f"{home}/bin:{os.environ['PATH']}", "PYTHONPATH": str(source)}
        with (home / "log").open("w") as log:
            runner = subprocess.Popen(
                command, cwd=home, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        self._stack.callback(runner.wait)
        self._stack.callback(runner.kill)
        self.runners.append(runner)
        async with asyncio.timeout(600):
            while awaited not in (output := (home / "log").read_text()):
                assert runner.poll() is None, output
                await asyncio.sleep(1)

    async def start_pair(self, source):
        await self.start_runner(source, "council is elected")
        await self.start_runner(source, "stands by")
        print(f"The runners of the {self.name} project have started.", file=sys.stderr)

    async def _count_records(self):
        state = await self._board.client.state(self.name, projection=["Epoch"])
        return sum(state.projection["Epoch"].values())

    async def measure(self, seconds):
        records = await self._count_records()
        self._relay.downloaded = 0
        self._relay.git_requests = 0
        await asyncio.sleep(seconds)
        return {
            "records a day": round((await self._count_records() - records) * 86_400 / seconds),
            "MB an hour": round(self._relay.downloaded * 3_600 / seconds / 1e6, 2),
            "git requests an hour": round(self._relay.git_requests * 3_600 / seconds),
            "MB of memory": read_memory_mb(self.runners[0]),
        }

    async def measure_takeover_seconds(self):
        first = (await self._board.excerpt()).queue.runners.active
        began = time.monotonic()
        self.runners[0].kill()
        async with asyncio.timeout(600):
            while (await self._board.excerpt()).queue.runners.active == first:
                await asyncio.sleep(1)
        return round(time.monotonic() - began)

    async def measure_memory_of(self, source):
        for runner in reversed(self.runners):
            runner.terminate()
            await asyncio.to_thread(runner.wait)
        await self.start_runner(source, "is ready")
        await asyncio.sleep(SETTLE_SECONDS)
        return read_memory_mb(self.runners[-1])


def copy_last_row(database, table, **changes):
    last = database.execute(f"SELECT * FROM {table} ORDER BY id DESC").fetchone()
    values = [*{**dict(last), **changes, "id": None}.values()]
    return database.execute(f"INSERT INTO {table} VALUES ({','.join('?' for _ in values)})", values).lastrowid


def read_memory_mb(process):
    kibibytes = re.search(r"VmRSS:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]
    return round(int(kibibytes) * 1024 / 1e6)


async def run(options):
    async with AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-idle-")))
        gitea.PAGE_SIZE = 50  # Gitea's default
        forge = gitea.Gitea()
        stack.callback(forge.stop)
        forge.start()
        cluster = LiveCluster.create_on_free_ports(folder / "cluster", "--windows", "always_open", nodes=1)
        stack.callback(cluster.close)
        cluster.start()
        await cluster.wait_until_ready()
        projects = [Project(name, forge, cluster, stack) for name in ("young", "aged", "released")]
        young, aged, released = projects
        aged.add_pulls_and_refs(options.pulls, options.refs)
        await asyncio.gather(young.create(options.briefs // 10), released.create(options.briefs // 10))
        release = unpack_version(LAST_RELEASE, folder / "release")
        await asyncio.gather(
            young.start_pair(ROOT),
            released.start_pair(release),
            aged.create(options.briefs),
        )
        await aged.start_pair(ROOT)
        await asyncio.sleep(SETTLE_SECONDS)
        rows = await asyncio.gather(*(each.measure(options.seconds) for each in projects))
        for project, row in zip(projects, rows, strict=True):
            print(f"{project.name}: {json.dumps(row)}", flush=True)
        seconds, memory = await asyncio.gather(young.measure_takeover_seconds(), aged.measure_memory_of(release))
        print(f"The standby took over after {seconds} s. In the aged project, the last release needs {memory} MB.")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for name, default in {"seconds": 300, "briefs": 500, "pulls": 300, "refs": 60_000}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    parser.add_argument("ignored", nargs="*", help=argparse.SUPPRESS)  # the test of all benchmarks passes its own
    if not gitea.PROGRAM:
        sys.exit("Gitea is not installed; run `make test-tools`.")
    asyncio.run(run(parser.parse_args()))


if __name__ == "__main__":
    main()
