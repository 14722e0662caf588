"""`swoosh events` on real nodes: after an outage, without a leader, and after damage."""

import json
import re
import tarfile
import time

from cluster.events.file import EVENTS_FILE_NAME
from cluster.runtime.exits import ExitCode


async def test_events_need_no_leader_and_survive_a_damaged_file(cluster, tmp_path):
    leader = await cluster.wait_until_ready()
    assert cluster.run_cluster_command("leader", "transfer").returncode == 0
    await cluster.wait_until_ready()
    cluster.stop(leader)
    cluster.kill(*cluster.running)
    [path] = cluster.get_node_directory(leader).rglob(EVENTS_FILE_NAME)
    path.write_bytes(bytes(50) + path.read_bytes()[50:] + b"\xff" * 50)
    cluster.start(leader)
    await cluster.wait_until_nodes_respond(leader)

    done = cluster.run_cluster_command("events", "--since", "8h", via=[leader])
    assert f"{leader} had handed over because an admin had asked for it" in done.stdout
    assert "its previous run had shut down on a stop signal" in done.stdout
    assert "[history_damaged]" in done.stdout
    for node in cluster.nodes:
        assert (f"The history of {node} is missing" in done.stderr) == (node != leader)
    assert "no events in this period" in cluster.run_cluster_command("events", "--until", "2d", via=[leader]).stderr

    out = tmp_path / "bundle.tar.gz"
    cluster.run_cluster_command("debug", "bundle", "--out", out, "--timeout", "2", via=[leader])
    with tarfile.open(out) as bundle:
        events = json.load(bundle.extractfile("swoosh-debug/nodes/1/events"))["events"]
    assert "handover" in [each["code"] for each in events]


async def test_an_outage_is_summarized_alike_by_each_node(cluster):
    await cluster.wait_until_ready()
    files = [next(cluster.get_node_directory(node).rglob(EVENTS_FILE_NAME)) for node in cluster.nodes]
    await cluster.wait_for(
        "the election in each file", lambda: all(b'"election"' in each.read_bytes() for each in files)
    )
    since = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(time.time() + 1))
    for node in cluster.nodes:
        cluster.pause_node(node)
    time.sleep(7)
    cluster.kill(*cluster.running)
    cluster.start()
    await cluster.wait_until_ready()
    await cluster.wait_for_equal_states()

    def summarize(node):
        return cluster.run_cluster_command("events", "--since", since, via=[node]).stdout.partition("\n")[0]

    summaries = await cluster.wait_for(
        "one summary", lambda: len(said := set(map(summarize, cluster.nodes))) == 1 and said
    )
    assert re.fullmatch(r"\d outages?\b.*; node-1 restarted once; node-2 restarted once; .*", summaries.pop())


async def test_the_history_has_failed_starts_and_the_cause_of_a_freeze(found):
    cluster = found(nodes=1)
    cluster.start()
    node = await cluster.wait_until_ready()
    cluster.stop(node)
    path = cluster.get_node_directory(node) / "swoosh.toml"
    original = path.read_text()
    path.write_text(f"{original}\n[http\n")
    for _ in range(2):
        cluster.start()
        assert await cluster.wait_for_exit(node) == ExitCode.MISCONFIGURED
    path.write_text(original)
    cluster.start()
    await cluster.wait_until_ready()
    cluster.pause_node(node)
    time.sleep(4)
    cluster.resume_node(node)

    def read_events():
        text = cluster.run_cluster_command("events").stdout
        return "was frozen: a signal had stopped its process" in text and text

    text = await cluster.wait_for("the event of the freeze", read_events)
    assert re.search(r"could not start.*swoosh.toml.*2 times", text), text
