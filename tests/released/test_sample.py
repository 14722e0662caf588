"""What a release stored opens in this build: it answers as it did, replays to the same hashes, and goes on.

Each `sample-<format>.tar.xz` holds the three stores, the genesis and the keys of a cluster that went through every
transition of its chart; `sample-<format>.json` says which commit made it and what its nodes answered. Certificates and
license of sample 1 hold until November 2126. Addresses are chosen anew for each test.
"""

import errno
import json
import os
import re
import tarfile
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from click.testing import CliRunner

from chaos.live import ExpectationFailed, LiveCluster, find_free_base_port
from cluster.cli import main
from cluster.config import packaged_chart
from cluster.integrity import stored, verify
from cluster.runtime import exits
from cluster.storage.store import Store
from swoosh import Machine, MemorySource, genesis, load_chart
from swoosh.client import Accepted
from swoosh.machine import Position
from swoosh.proposal import CLUSTER
from tests.helpers.common.archives import unpack
from tests.released.samples import SAMPLES, move, opened, restore

NODES = ("node-1", "node-2", "node-3")


class Sample(NamedTuple):
    """A stored cluster, unpacked for one test, and what its nodes answered."""

    home: Path
    answered: dict[str, Any]


@pytest.fixture(params=SAMPLES, ids=lambda path: path.stem)
def sample(request: pytest.FixtureRequest, tmp_path: Path) -> Sample:
    path: Path = request.param
    with tarfile.open(path.with_suffix(".tar.xz")) as archive:
        unpack(archive, tmp_path)
    return Sample(tmp_path / "cluster", json.loads(path.read_text(encoding="utf-8")))


def test_something_is_stored() -> None:
    assert SAMPLES


@pytest.mark.parametrize("node", NODES)
def test_a_store_verifies_whole(sample: Sample, node: str) -> None:
    with exits.raise_instead_of_exiting():
        done = CliRunner().invoke(main, ["verify", str(sample.home / node), "--replay", "-o", "json"])
    assert done.exit_code == 0, f"{done.output}{done.exception!r}"
    assert json.loads(done.stdout)[0]["index"] == sample.answered["verified"][node]


def test_the_log_replays_to_the_hashes_of_its_time(sample: Sample) -> None:
    """The whole state at each index that was noted, and every project at the last."""
    answered = sample.answered
    accepted = set[str]()
    with opened(sample.home / "node-1") as kv:
        found = stored.open_store_for_check(kv, packaged_chart())
        source = MemorySource(genesis.initial_projects(found.genesis, found.chart), Position(0, 0, 0))
        machine = Machine(found.chart, found.cluster_id, source)
        for index, term, data in stored.read_log(kv, 1, answered["index"]):
            applied = machine.apply(index, term, data)
            source.commit(applied)
            accepted.update(record.transition_name for record, _ in applied.records)
            noted = answered["hashes"].get(str(index), machine.cluster_hash)
            assert machine.cluster_hash == noted, f"another state than that of its time, from index {index} on"
    for name, told in answered["projects"].items():
        project = machine.project(name)
        assert project is not None, name
        reached = (project.state_hash, project.seq, project.wal_head, project.dr_head)
        assert reached == (told["state_hash"], told["seq"], told["last_record"], told["last_decision"]), name
    missing = set(answered["transitions"]) - accepted
    assert not missing, f"the sample was to hold every transition of its chart; it lacks {sorted(missing)}"


def test_a_stored_cluster_can_be_restored(sample: Sample, tmp_path: Path) -> None:
    restored = restore(tmp_path / "restored", "--from-store", sample.home / "node-1")
    with opened(restored) as kv:
        for name, told in sample.answered["projects"].items():
            head = Store(kv).read_project_head(name)
            assert head is not None, name
            if name != CLUSTER:  # it has other members now
                assert (head.state_hash, head.seq, head.wal_head) == (
                    told["state_hash"],
                    told["seq"],
                    told["last_record"],
                )


def test_a_chart_with_other_words_replays_the_log(sample: Sample) -> None:
    """What explains a transition decides nothing, so a reworded chart is still the one that the log names."""
    text = re.sub(
        r"why: .*",
        "why: Said in other words.",
        (Path(__file__).parents[2] / "swoosh/charts/1.yaml").read_text(encoding="utf-8"),
    )
    with opened(sample.home / "node-1") as kv:
        report = verify.verify_by_replay(kv, load_chart(text))
    assert (report.findings, report.unchecked) == ((), ())


# --- three nodes of today ---------------------------------------------------------------------------------------------


async def started(home: Path) -> LiveCluster:
    """The cluster at addresses that are free. One that is taken after all is no reason to fail: others are tried."""
    while True:
        move(home, find_free_base_port(len(NODES)))
        cluster = LiveCluster(home)
        try:
            cluster.start()
            await cluster.wait_until_ready()
            return cluster
        except ExpectationFailed as trouble:
            cluster.close()
            if os.strerror(errno.EADDRINUSE) not in str(trouble):
                raise
        except BaseException:
            cluster.close()
            raise


async def answers_as_then(cluster: LiveCluster, answered: dict[str, Any]) -> None:
    """Reads give what they gave, and a key that was used gives its outcome."""
    async with cluster.open_client(via=["node-1"]) as client:
        for path, then in answered["reads"].items():
            now = await client.get(path)
            assert {name: now.get(name) for name in then} == then, path
    for repeat in answered["repeats"]:
        async with cluster.open_client(repeat["signer"]) as client:
            outcome = await client.propose(repeat["transition"], **repeat["sent"])
        assert isinstance(outcome, Accepted) and outcome.duplicate, outcome
        assert {name: getattr(outcome, name) for name in repeat["answer"]} == repeat["answer"], repeat["sent"]


async def do(cluster: LiveCluster, signer: str, project: str, transition: str, **inputs: Any) -> None:
    async with cluster.open_client(signer) as client:
        outcome = await client.propose(
            transition, inputs=inputs, project=project, window_id="bar-2", on_stale="resubmit"
        )
    assert isinstance(outcome, Accepted), outcome


async def goes_on(cluster: LiveCluster) -> None:
    """A task that an agent had claimed is done, an effect that was asked for is confirmed, a new project begins."""
    async with cluster.open_client("provider") as client:
        await client.fact("agent", cluster.load_key("agent-1").principal, {"name": "ada"})

        async def steady() -> bool | None:
            state = await client.state("atlas", projection=["Recovery"])
            return (state is not None and state.projection["Recovery"]["Phase"] == "STEADY") or None

        await cluster.wait_for("the council of atlas to be present", steady)
    await do(cluster, "agent-1", "atlas", "EXECUTION_TASK_COMPLETED", task="t1", evidence="ucxl://evidence")
    receipt = "sha256-" + "ab" * 32
    await do(cluster, "proposer", "vega", "ENVIRONMENT_EFFECT_CONFIRMED", asset="vm", effect="up-1", receipt=receipt)
    await do(cluster, "proposer", "later", "PROJECT_CREATED", brief="begun by another release")
    await do(cluster, "admin", "@cluster", "FLAG_SET", name="route.council", value="legacy")


def delivered(home: Path, project: str) -> int:
    """How many Decision Records of a project were handed out, by all nodes together."""
    lines = [line for path in home.glob("*/decisions.jsonl") for line in path.read_text().splitlines()]
    return sum(json.loads(line)["project"] == project for line in lines)


@pytest.mark.system
async def test_three_nodes_take_over_a_stored_cluster(sample: Sample) -> None:
    before = delivered(sample.home, "orion")
    cluster = await started(sample.home)
    try:
        await answers_as_then(cluster, sample.answered)
        await goes_on(cluster)
        await cluster.wait_for_equal_states()

        async def handed_out() -> bool | None:
            return delivered(sample.home, "later") > 0 or None

        await cluster.wait_for("the new project's record to be handed out", handed_out)
        assert delivered(sample.home, "orion") == before, "what was delivered then is delivered again"
        saved = sample.home.parent / "backup"
        admin = str(cluster.keys / "admin.pem")
        done = cluster.swoosh("snapshot", "save", str(saved), "--key", admin, "--endpoint", cluster.endpoints[1])
        assert done.returncode == 0, done.stderr
        assert [cluster.stop(node) for node in NODES] == [0, 0, 0]
        done = cluster.swoosh("verify", str(cluster.get_node_directory("node-3")), "--replay")
        assert done.returncode == 0, done.stdout + done.stderr
        done = cluster.swoosh("verify", str(saved), "--replay")
        assert done.returncode == 0 and "replay" in done.stdout, done.stdout + done.stderr
        restore(sample.home.parent / "restored", "--from-snapshot", saved)
    finally:
        cluster.close()
