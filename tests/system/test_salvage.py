"""`swoosh salvage` lets a damaged single node start again, keeps its files, and says truly what is lost."""

import asyncio
import re
import sys
from contextlib import closing

import aiohttp

from chaos.live import LiveCluster
from cluster.runtime import exits
from tests.helpers.node.terminal import run_command


def read_files(folder):
    return {file.name: file.read_bytes() for file in folder.iterdir()}


async def test_the_node_has_exactly_the_steps_that_the_report_calls_saved(tmp_path):
    with closing(LiveCluster.create_on_free_ports(tmp_path / "c", nodes=1)) as cluster:
        home = cluster.get_node_directory("node-1")
        salvage = ("salvage", "--config", home / "swoosh.toml")
        assert "the store is healthy" in run_command(*salvage, code=1)
        cluster.start()
        await cluster.wait_until_ready()
        old_witness = (home / "witness").read_bytes()
        async with cluster.open_client("operator") as client:
            steps = [await client.propose("PROJECT_CREATED", project=f"p{n}", inputs={"brief": "b"}) for n in range(20)]
        assert "another process has the store open" in run_command(*salvage, code=1)
        cluster.kill("node-1")
        (home / "witness").write_bytes(old_witness)  # as after a power cut
        log = max(home.glob("store/*.log"))
        content = bytearray(log.read_bytes())
        content[content.index(steps[10].idem_key.encode())] ^= 1
        log.write_bytes(content)
        damaged = read_files(home / "store")
        assert "swoosh salvage" in run_command("verify", home, code=exits.ExitCode.DAMAGED)
        serve = [sys.executable, "-m", "cluster", "serve", "--config", home / "swoosh.toml"]
        process = await asyncio.create_subprocess_exec(*serve)
        assert await process.wait() == exits.ExitCode.DAMAGED

        report = run_command(*salvage)

        assert read_files(home / "store.damaged-1") == damaged
        assert f"up to log entry {steps[10].index - 1}," in report
        assert int(re.search(r"in (\d+) or more log entries", report)[1]) >= 10
        cluster.start()
        await cluster.wait_until_ready()
        async with cluster.open_client("operator") as client:
            kept = [await client.recorded(step.idem_key, step.project) is not None for step in steps]
            assert kept == [True] * 10 + [False] * 10
            again = await client.propose("PROJECT_CREATED", project="p15", inputs={"brief": "another"})
            assert again.index > steps[-1].index and again.seq == steps[15].seq
        resumed = {"Last-Event-ID": f"{steps[15].index}.{steps[15].seq}"}
        async with (
            aiohttp.ClientSession() as session,
            session.get(f"{cluster.nodes['node-1']}/watch?project=p15", headers=resumed) as stream,
        ):
            assert await stream.content.readline() == b"event: gap\n"
        events = cluster.run_cluster_command("events").stdout
        assert "could not start, and exited with code 71 (DAMAGED): the write-ahead log" in events
        assert f"was salvaged, and has lost any changes after log entry {steps[10].index - 1}" in events
        cluster.kill("node-1")
        assert "verified" in run_command("verify", home, "--replay")


def test_a_member_of_a_larger_cluster_is_never_salvaged(tmp_path):
    run_command("init", tmp_path / "c")
    home = tmp_path / "c" / "node-1"
    (home / "witness").unlink()
    assert "--rejoin" in run_command("salvage", "--config", home / "swoosh.toml", code=1)
    assert not list(home.glob("witness*"))
