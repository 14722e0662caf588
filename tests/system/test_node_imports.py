"""A node loads only what a node needs: no git, no client of a forge, and no driver of the agent layer."""

import asyncio
import re
import sys

import aiohttp

from cluster.chaos.programs import BackgroundProgram
from swoosh.client import Accepted
from tests.helpers.standins.issues import SECRETS, Issue, delivery

LISTS_MODULES = """
import atexit, pathlib, sys
atexit.register(lambda: pathlib.Path("modules").write_text(" ".join(sys.modules)))
from cluster.cli import main
main(prog_name="swoosh")
"""
NOT_FOR_NODES = re.compile(r"cluster\.(?:agents|worker|standins|chaos)\b.*")
ALLOWED = re.compile(
    r"cluster\.agents(?:\.(?:forges|issues|plans))?"  # their __init__.py has only a docstring
    r"|cluster\.agents\.(?:\w+\.)?policy\b.*"
    r"|cluster\.agents\.forges\.(?:documents|webhooks)"
    r"|cluster\.agents\.plans\.(?:brief|first_notation|markdown)"
)
STREAMS = {"/watch"}


async def test_a_node_that_has_served_requests_has_loaded_only_pure_parts_of_the_agent_layer(found, start, tmp_path):
    cluster = found("--windows", "always_open", nodes=1)
    cluster.append_config_section("\n".join(["[issues]", *(f'{forge}_secret = "{forge}.age"' for forge in SECRETS)]))
    for forge, secret in SECRETS.items():
        cluster.write_encrypted_file_to_nodes(f"{forge}.age", secret)
    serve = ("serve", "--config", cluster.get_node_directory("node-1") / "swoosh.toml")
    node = start(BackgroundProgram(tmp_path / "node.log", sys.executable, "-c", LISTS_MODULES, *serve, cwd=tmp_path))
    await asyncio.to_thread(node.wait_for_log_pattern, '"serving"')

    async with cluster.open_client("proposer") as client:
        inputs = {"brief": "An atlas", "repository": "git@gitea.example:Chorus/atlas.git"}
        assert isinstance(await client.propose("PROJECT_CREATED", project="atlas", inputs=inputs), Accepted)
        await client.ready("atlas")
    async with aiohttp.ClientSession(cluster.endpoints[0], raise_for_status=True) as http:
        for forge in SECRETS:
            body, headers = delivery(forge, Issue(forge).labelled("max"))
            await (await http.post(f"/webhooks/{forge}", data=body, headers=headers)).read()
        query = {"project": "atlas", "task": "issue-12"}
        assert "Mend the index" in await (await http.get("/view/task", params=query)).text()
        paths = (await (await http.get("/openapi.json")).json())["paths"]
        for path in {path for path, methods in paths.items() if "get" in methods} - STREAMS:
            await (await http.get(re.sub(r"\{\w+\}", "atlas", path), params=query, raise_for_status=False)).read()

    assert await asyncio.to_thread(node.signal_and_wait) == 0
    modules = (tmp_path / "modules").read_text().split()
    assert "cluster.agents.forges.webhooks" in modules
    unwanted = sorted(name for name in modules if NOT_FOR_NODES.fullmatch(name) and not ALLOWED.fullmatch(name))
    assert not unwanted, "move what the node needs into a policy module; `python -X importtime` shows who loads these"
