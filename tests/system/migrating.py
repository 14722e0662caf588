"""A migration that goes on during an upgrade: the simulated WHOOSH, its callers, and the operator's commands for it.

During the upgrade, SWOOSH answers the part `council`, and WHOOSH answers the other parts in the mode `shadow`.
"""

import asyncio
import json
import secrets
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count
from random import Random
from threading import Event
from typing import NamedTuple
from urllib.request import Request, urlopen

from cluster.chaos.migration.callers import INGEST_PATH, MigrationCallers
from cluster.chaos.migration.checker import DUPLICATE_SENT, SENT_TWICE, check_arrivals
from cluster.chaos.migration.story import FIRST_BUSY_TASKS, ROLLOUT_PLAN, SMALL_WHOOSH, fill_whoosh
from cluster.chaos.programs import LOOPBACK, find_free_port
from cluster.runtime.clock import SystemClock
from swoosh.client.tokens import add_token
from swoosh.client.transport import HttpTransport, RequestNotSent, ResponseLost
from tests.helpers.system.machines import until

PAUSE_SECONDS = 1.0
"""A caller waits so long before each write, which leaves processor time for the brief."""


def call(url, token, body=None):
    headers = add_token({"Content-Type": "application/json"}, token)
    data = json.dumps(body).encode() if body else None
    with urlopen(Request(url, data, headers), timeout=60) as response:
        return json.load(response)


def list_rows(url, token, name):
    rows = []
    while page := call(f"{url}/api/v1/{name}?limit=500&offset={len(rows)}", token)[name]:
        rows += page
    return rows


class Whoosh:
    """The simulated WHOOSH, with the data that it had before the migration."""

    def __init__(self, start):
        port = find_free_port()
        self.url = f"http://{LOOPBACK}:{port}"
        self.token = secrets.token_hex(16)
        program = start("simulate", "whoosh", "--port", str(port))
        program.wait_for_log_pattern("WHOOSH at")
        asyncio.run(fill_whoosh(self._post, SMALL_WHOOSH))

    async def _post(self, path, body):
        return call(self.url + path, self.token, self.localize(body))

    def localize(self, body):
        """Return a request's body without an address of another host, which the helper would try to clone."""
        text = json.dumps({name: value for name, value in body.items() if name != "repository"})
        return json.loads(text.replace("https://git.example", self.url))

    def list_arrivals(self):
        return call(f"{self.url}/control/requests", self.token)["requests"]


class Balancer:
    """Is the part of a `MigrationSite` that its callers use."""

    def __init__(self, url, token):
        self.clock = SystemClock()
        self.http = None
        self._url = url
        self._token = token

    async def send(self, call):
        headers = add_token(call.headers, self._token)
        url = self._url + call.path
        try:
            return await self.http.request(call.method, url, headers=headers, body=call.body or None, timeout=60)
        except RequestNotSent, ResponseLost:
            return None


class AcknowledgedWrite(NamedTuple):
    tag: str
    path: str
    body: dict
    is_from_whoosh: bool


class Callers(MigrationCallers):
    """The callers of `swoosh chaos --migration`. Each result is unique, and each acknowledged write is recorded."""

    def __init__(self, url, whoosh):
        seed = secrets.randbits(32)
        print(f"seed of WHOOSH's callers: {seed}")
        self._balancer = Balancer(url, whoosh.token)
        super().__init__(self._balancer, Random(seed), FIRST_BUSY_TASKS + 1)
        self._whoosh = whoosh
        self._results = count(1)
        self.acknowledged = []

    async def write_until_decided(self, caller, path, body, headers=None):
        await asyncio.sleep(PAUSE_SECONDS)
        body = self._whoosh.localize(body)
        if body.get("status") == "completed":
            body["result"] = f"Result {next(self._results)}"
        reply = await super().write_until_decided(caller, path, body, headers)
        if reply:
            tag = next(each.tag for each in reversed(self.writes) if each.caller == caller)
            is_from_whoosh = "x-swoosh-node" not in reply.headers
            self.acknowledged.append(AcknowledgedWrite(tag, path, body, is_from_whoosh))
        return reply

    @contextmanager
    def calling(self):
        stopped = Event()
        with ThreadPoolExecutor() as threads:
            done = threads.submit(asyncio.run, self._call_until(stopped))
            try:
                yield
            finally:
                stopped.set()
            done.result()

    async def _call_until(self, stopped):
        self._balancer.http = HttpTransport()
        try:
            async with self.run():
                await asyncio.to_thread(stopped.wait)
        finally:
            await self._balancer.http.close()

    def wait_for_each_part(self):
        """Wait until a further write of each part is acknowledged."""
        before = len(self.acknowledged)
        endings = {"claims", "ingest", "complete"}
        until("writes", lambda: endings <= {each.path.rpartition("/")[2] for each in self.acknowledged[before:]})


class Migration:
    """Does what docs/whoosh.md says, with the release that the operator's workstation has."""

    def __init__(self, whoosh, workstation, url):
        self.callers = Callers(url, whoosh)
        self._whoosh = whoosh
        self._workstation = workstation
        self._url = url
        self._plans = count(1)
        self._old_balancer_ended_ms = None
        self._old_nodes_ended_ms = None

    def set_up_tokens(self, platform):
        (self._workstation.top / "admin-token").write_text(self._whoosh.token)
        self._workstation.sh('echo "me admin $(cat admin-token)" > whoosh-tokens')
        self._workstation.sh("swoosh keys seal whoosh-tokens --into my-cluster")
        config = platform.path / "config/swoosh.toml"
        settings = '[whoosh]\ntokens = "whoosh-tokens.age"\nrate_per_minute = 0'
        config.write_text(config.read_text().replace("[whoosh]", settings))

    def begin(self):
        self._run("rollout switch all shadow")
        self._resume(stop={})
        with self.callers.calling():
            self.callers.wait_for_each_part()
        self._import_and_switch("council")
        self._resume(stop=ROLLOUT_PLAN["stop"])

    def note_end_of_old_balancer(self):
        self._old_balancer_ended_ms = time.time_ns() // 1_000_000

    def note_end_of_old_nodes(self):
        self._old_nodes_ended_ms = time.time_ns() // 1_000_000

    def finish(self):
        """Switch while the callers rest. Otherwise each system may let another agent complete the same task."""
        print(self._run("shadow report"))
        if "Halted:" in self._workstation.tries("swoosh rollout status --cluster my-cluster").stdout:
            print("The rollout has halted")  # a leader of 0.14.0 may report a difference that does not exist
            self._resume(stop=ROLLOUT_PLAN["stop"])
        self._import_and_switch("ingestion")
        self._import_and_switch("execution")
        with self.callers.calling():
            self.callers.wait_for_each_part()

    def _run(self, command):
        return self._workstation.sh(f"swoosh {command} --cluster my-cluster")

    def _resume(self, stop):
        plan = ROLLOUT_PLAN | {"number": next(self._plans), "stop": stop}
        (self._workstation.top / "rollout.yaml").write_text(json.dumps(plan))
        self._run("rollout resume rollout.yaml")

    def _import_and_switch(self, part):
        self._run(f"whoosh import {self._whoosh.url} --token-file admin-token")
        check = f"swoosh rollout check {part} --cluster my-cluster"
        until(f"that {part} may be switched", lambda: self._workstation.tries(check).returncode == 0)
        self._run(f"rollout switch {part} swoosh")

    def assert_whoosh_got_each_write_once(self):
        """Check the arrivals at WHOOSH, except for the known faults of 0.14.0.

        Its HAProxy may repeat a write, and its nodes may send on a write that they have called a duplicate.
        """
        writes = self.callers.writes
        arrivals = self._whoosh.list_arrivals()
        for kind, since_ms in {
            SENT_TWICE: self._old_balancer_ended_ms,
            DUPLICATE_SENT: self._old_nodes_ended_ms,
        }.items():
            later = [each for each in writes if each.sent_ms > since_ms]
            assert [each for each in check_arrivals(later, arrivals, ()) if each.kind == kind] == []
        answered = {each.tag for each in self.callers.acknowledged if each.is_from_whoosh}
        assert answered
        assert answered - dict(arrivals).keys() == set()
        excused = [each.text for each in check_arrivals(writes, arrivals, ())]
        print(f"{len(writes)} writes of WHOOSH's callers; calls: {dict(self.callers.calls)}")
        print(f"late, or doubled by 0.14.0: {excused}")

    def assert_cluster_has_each_write_once(self):
        token = self._whoosh.token
        projects = Counter(each["id"] for each in list_rows(self._url, token, "projects"))
        tasks = list_rows(self._url, token, "tasks")
        issues = Counter(each["issue_url"] for each in tasks)
        results = Counter((each.get("result"), each["claimed_by"]) for each in tasks if each["status"] == "completed")
        for write in self.callers.acknowledged:
            body = write.body
            if write.path == "/api/v1/projects":
                assert projects[body["project_id"]] == 1, write
            elif write.path == INGEST_PATH:
                assert issues[body["issue"]["html_url"]] == 1, write
            elif "role_name" in body:
                members = call(self._url + write.path.removesuffix("/claims"), token)["members"]
                assert [each["agent_id"] for each in members] == [body["agent_id"]], write
            elif body.get("status") == "completed":
                assert results[body["result"], body["agent_id"]] == 1, write
