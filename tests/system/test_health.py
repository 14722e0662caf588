"""Health on real nodes behind HAProxy: a node at an address that the others do not know, and a forgotten token."""

import asyncio
import json
from itertools import count

import aiohttp
import pytest

from chaos.live.outside import Haproxy
from cluster import config
from cluster.chaos.programs import find_free_port
from tests.helpers.needs import needs
from tests.helpers.node.sealed import seal_for

pytestmark = [needs("haproxy"), pytest.mark.extended]

TOKEN = "k" * 32
KEPT = f"ci admin {TOKEN}\n"
REVOKED = f"former admin {'r' * 32}\n"
NUMBERS = count()


def with_tokens(cluster):
    cluster.append_config_section('[whoosh]\nrate_per_minute = 0\ntokens = "tokens.age"')
    cluster.write_encrypted_file_to_nodes("tokens.age", KEPT + REVOKED)
    return cluster


def move(cluster, node):
    """Let a node listen at an address that the others neither know nor see its calls come from."""
    file = cluster.get_node_directory(node) / "swoosh.toml"
    file.write_text(
        file.read_text().replace(f'127.0.0.1:{config.load_config(file).peer[1]}"', f'127.0.0.2:{find_free_port()}"')
    )


async def lead(cluster, node):
    """Hand leadership to a node. Returns the term in which it has led."""
    leader = await cluster.wait_until_ready()
    term = (await cluster.fetch_status_report(leader))["consensus"]["term"]
    if leader != node:
        await asyncio.to_thread(cluster.run_cluster_command, "leader", "transfer", "--to", node, via=[leader])
    return term + (leader != node)


async def ready_nodes(cluster, wanted):
    async def are_ready():
        return {
            node for node, report in (await cluster.fetch_all_status_reports()).reports.items() if not report["missing"]
        } == wanted

    await cluster.wait_for(f"only {wanted} to be ready", are_ready)


async def writes_work(cluster, balancer):
    """Wait until twelve writes in a row succeed, which the load balancer spreads over the nodes."""

    async def succeed():
        async with aiohttp.ClientSession(headers={"Authorization": f"Bearer {TOKEN}"}) as session:
            for _ in range(12):
                agent = {"agent_id": f"agent-{next(NUMBERS)}"}
                async with session.post(f"{balancer.url}/api/v1/agents/register", json=agent) as reply:
                    if reply.status != 201:
                        return False
        return True

    await cluster.wait_for("writes to succeed", succeed)


async def moved_cluster(cluster):
    """Start the nodes, and then restart node-3 at another address."""
    cluster.start()
    await cluster.wait_until_ready()
    assert await asyncio.to_thread(cluster.stop, "node-3") == 0
    move(cluster, "node-3")
    cluster.start("node-3")

    async def is_noticed():
        return "cannot reach node-3" in ((await cluster.fetch_status_report("node-1"))["reason"] or "")

    await cluster.wait_for("node-1 to notice", is_noticed)


async def handed_over(cluster, term):
    async def another_leads():
        said = (await cluster.fetch_status_report("node-1"))["consensus"]
        return said["term"] > term and said["leader"] not in (None, "node-3")

    await cluster.wait_for("node-3 to hand over", another_leads)
    assert "unreachable, handing over" in cluster.get_log_path("node-3").read_text()


async def test_a_moved_leader_hands_over_and_a_forgotten_token_is_named(found, start, tmp_path):
    cluster = with_tokens(found())
    await moved_cluster(cluster)
    balancer = start(Haproxy.of_nodes(tmp_path, cluster.endpoints))
    for node in ("node-1", "node-2"):
        seal_for(cluster.get_node_directory(node), "tokens.age", KEPT)
    await handed_over(cluster, await lead(cluster, "node-3"))
    await writes_work(cluster, balancer)

    async def differs():
        reports = [await cluster.fetch_status_report(node) for node in ("node-1", "node-2", "node-3")]
        others = [each["settings_differ"].get("whoosh.tokens") for each in reports]
        return others == [["node-3"], ["node-3"], ["node-1", "node-2"]]

    await cluster.wait_for("the difference to be noticed", differs)
    status, health = [
        await asyncio.to_thread(cluster.run_cluster_command, word, key="") for word in ("status", "health")
    ]
    print(status.stdout, status.stderr)
    assert "node-1 and node-2 cannot reach it" in status.stdout and "whoosh.tokens differs from node-3" in status.stdout
    assert "node-3 has another whoosh.tokens than node-1 and node-2" in status.stderr
    assert (health.returncode, health.stdout) == (1, "degraded\n") and "Settings differ" in health.stderr
    assert "r" * 32 not in cluster.format_log_tails(1_000) + json.dumps(
        (await cluster.fetch_all_status_reports()).reports
    )
    await ready_nodes(cluster, set(cluster.nodes))
