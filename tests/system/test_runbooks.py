"""The most needed runbooks of docs/troubleshooting.md, docs/recovery.md and docs/operations.md, on real nodes.

The fault is caused, `swoosh status` says what the page says, and the commands of the page repair it.
"""

import asyncio
import json
import re
import shlex
from collections.abc import AsyncIterator
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from chaos.live import LiveCluster, faults
from chaos.live.nemesis import HOUR_MS, Nemesis
from chaos.live.run import prepare_cluster
from cluster.chaos.faults import InjectedFault
from cluster.chaos.plan import FaultKind, FaultStep, FaultTarget, Plan, StoreFileKind
from tests.docs.pages import section
from tests.docs.sections import read_section_blocks

pytestmark = pytest.mark.extended


class Runbook:
    """One section of a page."""

    def __init__(
        self, title: str, cluster: LiveCluster, fault: InjectedFault, page: str = "troubleshooting.md"
    ) -> None:
        self._text = section(page, title)
        self._cluster = cluster
        endpoints = " --endpoint ".join(cluster.endpoints)
        (victim, *_) = fault.nodes
        self._names = {
            "URL": endpoints,
            "node-2": victim,
            "admin.pem": str(cluster.keys / "admin.pem"),
            "my-cluster": str(cluster.directory),
        }

    def quotes(self, *texts: str) -> None:
        """The page has these texts as code."""
        assert [text for text in texts if f"`{text}" not in self._text] == []

    async def run(self, command: str, answer: str = "") -> CompletedProcess[str]:
        """Run the command of the page that begins with this, with the names of this cluster."""
        written = max(re.findall(rf"{command}[^`]*", self._text), key=len)
        words = [word for each in shlex.split(written) for word in self._names.get(each, each).split()]
        done = await asyncio.to_thread(self._cluster.swoosh, *words[1:], answer=answer)
        assert done.returncode == 0, done.stderr
        return done


@pytest.fixture
async def nemesis(tmp_path: Path) -> AsyncIterator[Nemesis]:
    """What breaks three ready nodes."""
    plan = Plan(why="An operator mends it.", steps=(FaultStep(do=FaultKind.CLOCK),))
    async with prepare_cluster(plan, tmp_path) as made:
        made.cluster.start()
        await made.cluster.wait_until_ready()
        yield made


async def says(cluster: LiveCluster, *texts: str) -> str:
    """Wait until `swoosh status`, asked for all nodes, says all of this."""

    async def said() -> str | None:
        done = await asyncio.to_thread(cluster.run_cluster_command, "status", key="")
        shown = f"{done.stdout}{done.stderr}exit {done.returncode}"
        return shown if all(text in shown for text in texts) else None

    return await cluster.wait_for(f"the status to say {texts}", said)


def last_reason(cluster: LiveCluster, fault: InjectedFault) -> str:
    return str(json.loads(cluster.get_log_path(fault.nodes[0]).read_text().splitlines()[-1])["reason"])


async def test_no_leader_and_a_port_that_is_taken(nemesis: Nemesis) -> None:
    cluster = nemesis.cluster
    fault = await nemesis.begin_fault(FaultStep(do=FaultKind.KILL, to=FaultTarget.MAJORITY))
    shown = await says(cluster, "NO MAJORITY", "cannot be reached", "connection refused", "no leader", "exit 2")
    assert ", ".join(sorted(fault.nodes)) in shown and "clock" not in shown
    assert (await asyncio.to_thread(cluster.run_cluster_command, "health", key="")).returncode == 2
    Runbook("No leader", cluster, fault).quotes("NO MAJORITY", "cannot be reached")
    await nemesis.end_fault(fault)

    fault = await nemesis.begin_fault(
        FaultStep(do=FaultKind.TAKE_PORT, to=FaultTarget.FOLLOWER, ends_with=("UNAVAILABLE",))
    )
    reason = last_reason(cluster, fault)
    assert not fault.wrong and reason.startswith("cannot listen on ") and "address already in use" in reason
    Runbook("A node does not start", cluster, fault).quotes(
        '{"event": "fatal", "code": "UNAVAILABLE", "exit": 69, "reason": "cannot listen on '
    )


async def test_a_damaged_store_is_replaced_as_that_of_a_lost_machine(nemesis: Nemesis) -> None:
    cluster = nemesis.cluster
    fault = await nemesis.begin_fault(
        FaultStep(do=FaultKind.FLIP, to=FaultTarget.FOLLOWER, file=StoreFileKind.CURRENT, ends_with=("DAMAGED",))
    )
    damaged = Runbook("A store is damaged or too old", cluster, fault)
    lost = Runbook("One node is lost", cluster, fault, "recovery.md")
    (victim,) = fault.nodes
    assert not fault.wrong and last_reason(cluster, fault) == "the store cannot be opened"
    damaged.quotes("the store cannot be opened")
    cluster.start(victim, options=["--rejoin"])
    await says(cluster, "its new store is not accepted yet")
    lost.quotes("its new store is not accepted yet", "swoosh serve --config my-cluster/node-2/swoosh.toml --rejoin")
    replaced = await lost.run("swoosh member replace", answer="y\n")
    assert "in its place? [y/N]" in replaced.stderr
    await says(cluster, "fault tolerance: 1")


async def test_a_certificate_expires(nemesis: Nemesis) -> None:
    fault = await nemesis.begin_fault(FaultStep(do=FaultKind.CERTIFICATE, to=FaultTarget.FOLLOWER, days=21))
    book = Runbook("A certificate expires", nemesis.cluster, fault)
    await says(nemesis.cluster, "its certificate expires in 20 days: swoosh certs renew")
    book.quotes("its certificate expires in 20 days: swoosh certs renew", "certificate has expired")
    await nemesis.end_fault(fault)
    fault = await nemesis.begin_fault(FaultStep(do=FaultKind.CERTIFICATE, to=FaultTarget.FOLLOWER, days=-2))
    await says(nemesis.cluster, "cannot be reached", "certificate has expired")
    await Runbook("A certificate expires", nemesis.cluster, fault).run("swoosh certs renew")
    await says(nemesis.cluster, "fault tolerance: 1")


async def test_a_clock_is_wrong(nemesis: Nemesis) -> None:
    """An admin accepts clocks that jumped together, and again when they are set back."""
    fault = await nemesis.begin_fault(FaultStep(do=FaultKind.CLOCK, to=FaultTarget.ALL, offset_ms=HOUR_MS))
    book = Runbook("A clock is wrong", nemesis.cluster, fault)
    await says(nemesis.cluster, "all clocks jumped 1 h ahead")
    book.quotes("all clocks jumped 1 h ahead")
    asked = await book.run("swoosh clock accept", answer="y\n")
    assert "show the right time?" in asked.stderr
    await says(nemesis.cluster, "fault tolerance: 1")
    await nemesis.end_fault(fault)
    await book.run("swoosh clock accept", answer="y\n")
    await says(nemesis.cluster, "fault tolerance: 1")


async def test_a_fault_becomes_a_line_of_the_table(nemesis: Nemesis) -> None:
    (row,) = (each for each in faults.ROWS if each.name == "a follower freezes")
    line = await faults.measure_fault(nemesis, row)
    assert line.startswith("| a follower freezes | does not answer: it is down, frozen or cut off | ")


async def test_a_project_is_erased_in_a_cluster_that_was_made_without_a_platform(cluster: LiveCluster) -> None:
    """The admin of such a cluster is no operator, so the page names another key for closing."""

    async def run(command: str) -> CompletedProcess[str]:
        words = [word.replace("my-cluster", str(cluster.directory)) for word in shlex.split(command)]
        return await asyncio.to_thread(cluster.swoosh, *words[1:], answer="y\n")

    close_as_admin, close_as_operator, erase = read_section_blocks("operations.md", "Erase a project")
    created = await run(
        """swoosh propose PROJECT_CREATED --project atlas --inputs '{"brief": "b"}' --cluster my-cluster"""
    )
    assert created.returncode == 0, created.stderr
    refused = await run(close_as_admin)
    assert refused.returncode == 1 and "needs the role operator" in refused.stdout + refused.stderr
    closed = await run(close_as_operator)
    assert closed.returncode == 0, closed.stderr
    erased = await run(erase)
    assert erased.returncode == 0 and "All nodes are done" in erased.stdout + erased.stderr
