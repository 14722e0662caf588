"""A real tool server and real nodes: a council is ready only while its pinned tools answer."""

import sys
from pathlib import Path

import pytest

from chaos.live import BackgroundProgram, find_free_port
from chaos.live.scripted import CONTENT, PROJECT, ScriptedProject, boot, ingest, seat
from swoosh.client import Accepted, Refused
from tests.helpers.node.sealed import seal_for
from tests.system.conftest import Found, Start

ROOT = Path(__file__).resolve().parents[2]
TOKEN = "open sesame"


@pytest.mark.extended
async def test_a_council_is_ready_while_its_tools_match_their_pins(found: Found, start: Start, tmp_path: Path) -> None:
    cluster = found("--windows", "always_open")
    port = find_free_port()
    for node in cluster.nodes:
        seal_for(cluster.get_node_directory(node), "search.token.age", TOKEN)
        with (cluster.get_node_directory(node) / "swoosh.toml").open("a") as config:
            config.write(
                "\n[mcp]\ninterval_ms = 1000\n\n[mcp.servers.search]\n"
                f'url = "http://127.0.0.1:{port}/mcp"\ntoken = "search.token.age"\n'
            )
    command = (sys.executable, "-m", "tests.helpers.standins.toolserver", "--port", port, "--token", TOKEN)
    server = start(BackgroundProgram(tmp_path / "server.log", *command, ports=[port], cwd=ROOT))
    cluster.start()
    project = ScriptedProject(cluster)
    try:
        await project.connect_to_followers()
        async with cluster.open_client("admin") as admin:
            await admin.propose("SETTING_SET", inputs={"name": "tool_dwell_ms", "value": 2_000}, project="@cluster")
        await boot(project)
        await ingest(project)
        await seat(project)
        async with cluster.open_client("proposer") as proposer:

            async def hears(verdict: str, pins: dict[str, str]) -> None:
                """Wait until the guard lets these pins pass, or refuses them with a sentence that has these words."""

                async def heard() -> bool:
                    inputs = {"content_hash": CONTENT, "pins": pins}
                    outcome = await proposer.propose(
                        "COUNCIL_TOOLING_SYNCED", inputs=inputs, project=PROJECT, dry_run=True
                    )
                    if isinstance(outcome, Accepted):
                        return verdict == "green"
                    return isinstance(outcome, Refused) and verdict in "; ".join(outcome.reasons)

                await cluster.wait_for(f"{pins} to be {verdict}", heard)

            await hears("green", {"search": ">=1.4,<2"})
            await hears("has version 1.4.2, but >=2 is pinned", {"search": ">=2"})
            server.close()
            await hears("tool search does not work: mcp at 127.0.0.1", {"search": "1.4.2"})
    finally:
        await project.close()
    assert not any(TOKEN in cluster.get_log_path(node).read_text() for node in cluster.nodes)
