"""The life of a node: when it does not start, and how it gives up leadership."""

import asyncio
import json
import resource

import pytest

from chaos.live import LiveCluster
from cluster.http.request import ListenerLimits
from cluster.runtime.exits import ExitCode
from cluster.storage import layout
from cluster.storage.kv import KeyValueBatch, RocksKeyValue
from tests.system.conftest import Found

VICTIM = "node-2"


async def refusal(cluster: LiveCluster) -> tuple[int, str]:
    """Start a node that must fail. Returns its exit code and its last reason."""
    cluster.start(VICTIM)
    code = await cluster.wait_for_exit(VICTIM)
    said = json.loads(cluster.get_log_path(VICTIM).read_text().splitlines()[-1])
    assert (said["event"], said["exit"]) == ("fatal", code)
    return code, said["reason"]


@pytest.mark.extended
async def test_a_node_whose_state_differs_from_its_hashes_is_damaged(found: Found) -> None:
    """A row that the head row covers is missing. No checksum of the store can detect that."""
    made = found()
    kv = RocksKeyValue.open(made.get_node_directory(VICTIM) / "store")
    batch = KeyValueBatch()
    batch.delete(*layout.build_row_key(("@cluster", "settings")))
    kv.write(batch, sync=True)
    kv.close()
    code, reason = await refusal(made)
    assert code == ExitCode.DAMAGED and "@cluster hashes to" in reason


async def test_callers_cannot_use_up_the_file_descriptors_of_a_node(found: Found) -> None:
    """Even with 1,024 silent connections, the store must be able to open its next file."""
    made = found()
    made.commands[VICTIM] = ["prlimit", "--nofile=256:1024"]
    code, reason = await refusal(made)
    assert code == ExitCode.MISCONFIGURED and "open files" in reason
    made.commands[VICTIM] = ["prlimit", "--nofile=1024:4096"]
    made.start(VICTIM)
    await made.wait_until_nodes_respond(VICTIM)
    soft, _ = resource.prlimit(made.pid(VICTIM), resource.RLIMIT_NOFILE)
    assert soft > ListenerLimits().connections + 512


@pytest.mark.extended
async def test_leadership_is_handed_over_by_order_and_before_a_stop(cluster: LiveCluster) -> None:
    before = await cluster.wait_until_ready()
    successor = next(node for node in cluster.nodes if node != before)
    transfer = ("leader", "transfer", "--to", successor, "-o", "json")
    moved = await asyncio.to_thread(cluster.run_cluster_command, *transfer, via=[successor])  # through a follower
    assert json.loads(moved.stdout) == {"from": before, "leader": successor}, moved.stderr
    assert await cluster.wait_until_ready() == successor
    for options, whom, reason in (
        (("--to", successor), {}, "is already the leader"),
        ((), {"key": "operator"}, "NOT_AUTHORISED"),
    ):
        refused = await asyncio.to_thread(cluster.run_cluster_command, "leader", "transfer", *options, **whom)
        assert refused.returncode == 1 and reason in refused.stderr

    term = (await cluster.fetch_status_report(successor))["consensus"]["term"]
    assert cluster.stop(successor) == 0
    said = [json.loads(line) for line in cluster.get_log_path(successor).read_text().splitlines()]
    roles = [(line["event"], line.get("role"), line.get("term")) for line in said]
    last_words = roles[[event for event, _, _ in roles].index("stopping") :]
    assert ("role", "FOLLOWER", term + 1) in last_words, "it went without having seen a successor"
