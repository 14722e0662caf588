"""The read-only page of a node without a cluster, and boards to look at there."""

from contextlib import asynccontextmanager

from cluster.http.app import build_public_app
from cluster.http.listener import HttpListener
from cluster.http.request import ListenerLimits
from cluster.telemetry.metrics import Metrics
from tests.helpers.node.unreplicated_node import CHART, UnreplicatedNode

MARKUP = "<script>document.title='run'</script><img src=x onerror=\"document.title='run'\">"
COMMIT = "1" * 40

WITHOUT_POLLING = """{
  const start = setTimeout, held = [];
  window.setTimeout = (then, wait) => (wait < 2000 ? start(then, wait) : held.push(then));
  window.pollAgain = () => { window.setTimeout = start; held.forEach((then) => then()); };
}"""
"""Holds back all that the page does after two seconds or more. What it then still shows, a stream has told it."""

SET_HIDDEN = """(value) => {
  Object.defineProperty(document, "hidden", { value, configurable: true });
  document.dispatchEvent(new Event("visibilitychange"));
}"""


@asynccontextmanager
async def serving(node, context):
    """The address of the node's page. The tabs of ``context`` are closed before it stops."""
    listener = HttpListener(build_public_app(node, Metrics(CHART)), node.clock, ListenerLimits())
    await listener.start("127.0.0.1", 0)
    try:
        yield f"http://127.0.0.1:{listener.port}/"
    finally:
        for tab in context.pages:
            await tab.close()
        await listener.stop()


class BoardNode(UnreplicatedNode):
    """A node whose project `default` has open tasks `t0`, `t1` and so on, and whose project `atlas` has none."""

    @classmethod
    def with_tasks(cls, count):
        node = cls()
        node.begins("default")
        node.begins("atlas")
        for first in range(0, count, 250):
            node.add(*({"id": f"t{n}", "title": f"Task {n}"} for n in range(first, min(count, first + 250))))
        return node

    def add(self, *tasks):
        self.does("default", "TASKS_ADDED", {"tasks": list(tasks)})

    def step(self, transition, task, by="agent", **inputs):
        self.does("default", transition, {"task": task, **inputs}, by)

    def claim(self, task, agent="ada"):
        self.step("TASK_CLAIMED", task, agent=agent, lease_ms=600_000)

    def ask(self, task, question):
        self.claim(task)
        self.step("TASK_RETURNED", task, outcome="question", reason=question)

    def submit(self, task, **more):
        self.claim(task)
        self.step("TASK_DONE", task, commit=COMMIT, **more)

    def accept(self, task):
        self.submit(task)
        self.step("TASK_JUDGED", task, "operator", commit=COMMIT, verdict="approve")

    def merge(self, task):
        self.accept(task)
        self.step("TASK_MERGED", task, "operator", commit=COMMIT, merged="2" * 40)

    def break_target(self, output):
        self.does("default", "TARGET_MOVED", {"branch": "swoosh/merged", "commit": "3" * 40})
        check = {"purpose": "target", "tree": "4" * 40, "outcome": "failed", "failure": output}
        check["output"] = f"sha256-{'5' * 64}"
        self.does("default", "CHECK_FINISHED", check)
