"""``make bench NAME=waiting``: what idle workers on WHOOSH's routes cost three nodes, and how soon one claims a task.

The workers first poll once a second, and then wait with `Prefer: wait`. All of them want the same tasks. A last
round with a single worker shows what the machine allows at best.
"""

import argparse
import asyncio
import os
import random
import statistics
import tempfile
import time
from contextlib import AsyncExitStack
from pathlib import Path

import aiohttp

from chaos.bench.load import cpu
from chaos.live import LiveCluster

PROJECT = {"project_id": "atlas", "project_brief": "An atlas", "core_roles": ["lead"]}
REGISTERED_AT_ONCE = 50
OPEN_TASKS = "tasks?status=open&project=atlas&label=maps"


class Workers:
    """Looks for tasks at the nodes, and claims them."""

    def __init__(self, session, endpoints):
        self._session = session
        self._endpoints = endpoints
        self._claims = asyncio.Queue()
        self._issues = 0
        self.claims_sent = 0

    async def call(self, number, path, body=None, **headers):
        url = f"{self._endpoints[number % len(self._endpoints)]}/api/v1/{path}"
        async with self._session.request("POST" if body else "GET", url, json=body, headers=headers) as reply:
            return reply.status, await reply.json()

    async def register(self, number):
        status, reply = await self.call(number, "agents/register", {"agent_id": f"worker-{number}"})
        assert status < 300, reply

    async def work(self, number, *, waits):
        await asyncio.sleep(random.random())
        while True:
            status, page = await self.call(number, OPEN_TASKS, **({"Prefer": "wait"} if waits else {}))
            assert status == 200, page
            for task in page["tasks"][:1]:
                status, _ = await self.call(number, f"tasks/{task['id']}/claim", {"agent_id": f"worker-{number}"})
                self.claims_sent += 1
                if status == 200:
                    self._claims.put_nowait(time.monotonic())
            if not waits:
                await asyncio.sleep(1)

    async def measure_claim_ms(self):
        """Return the time from sending a new issue until a worker has the response to its claim."""
        self._issues += 1
        issue = {"number": self._issues, "title": "A map", "labels": ["maps"]}
        began = time.monotonic()
        status, reply = await self.call(self._issues, "tasks/ingest", {"project_id": "atlas", "issue": issue})
        assert status == 200, reply
        return (await self._claims.get() - began) * 1000


async def measure(cluster, workers, options, count, *, waits):
    workers.claims_sent = 0
    async with asyncio.TaskGroup() as group:
        jobs = [group.create_task(workers.work(number, waits=waits)) for number in range(count)]
        await asyncio.sleep(options.seconds / 2)
        before = cpu(cluster.pids).servers
        await asyncio.sleep(options.seconds)
        share = (cpu(cluster.pids).servers - before) / options.seconds
        times = []
        for _ in range(options.tasks):
            times.append(await workers.measure_claim_ms())
            await asyncio.sleep(0.3)
        for job in jobs:
            job.cancel()
    claims = f"a claim after {statistics.median(times):.0f} ms (median), {max(times):.0f} ms at most"
    print(
        f"{count} {'waiting' if waits else 'polling'}: the idle nodes take {share:.1%} of a core; {claims}; "
        f"{workers.claims_sent / options.tasks:.1f} claims for each task; load {os.getloadavg()[0]:.1f}",
        flush=True,
    )


async def run(options):
    async with AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-waiting-")))
        cluster = LiveCluster.create_on_free_ports(folder / "cluster", "--windows", "always_open", nodes=3)
        stack.callback(cluster.close)
        cluster.append_config_section('[whoosh]\nanonymous = ["admin"]\nrate_per_minute = 0\n')
        cluster.start()
        await cluster.wait_until_ready()
        session = await stack.enter_async_context(aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0)))
        workers = Workers(session, cluster.endpoints)
        status, reply = await workers.call(0, "projects", PROJECT)
        assert status < 300, reply
        for first in range(0, options.workers, REGISTERED_AT_ONCE):
            await asyncio.gather(*map(workers.register, range(options.workers)[first : first + REGISTERED_AT_ONCE]))
        await measure(cluster, workers, options, options.workers, waits=False)
        await measure(cluster, workers, options, options.workers, waits=True)
        await measure(cluster, workers, options, 1, waits=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for name, default in {"seconds": 20, "workers": 300, "tasks": 20}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    parser.add_argument("ignored", nargs="*", help=argparse.SUPPRESS)  # the test of all benchmarks passes its own
    asyncio.run(run(parser.parse_args()))


if __name__ == "__main__":
    main()
