"""A planted text leaves every file and every answer of three real nodes."""

import asyncio
import itertools
import json
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from chaos.live import LiveCluster, swoosh
from chaos.live.disk import wipe_store
from cluster.cli.common.errors import UNKNOWN_OUTCOME_EXIT_CODE
from cluster.http.parameters import OPENAPI_FILE
from cluster.node.project_states import STEPS_BETWEEN_STATES
from swoosh.client import Accepted, Board, Client, Draft, Refused, Rejected
from swoosh.client.answers import FactAccepted
from tests.helpers.common.planted import PLANTED, files_with_it, is_in
from tests.helpers.node.cleanup import FAILPOINTS
from tests.system.conftest import Found, create
from tests.system.rejoining import REJOIN, replaced

PROJECT = "atlas"
OTHER = "borealis"
TASK = "parser"
STREAM_SECONDS = 0.3


async def started(found: Found, *options: str) -> LiveCluster:
    cluster = found(*options)
    cluster.append_config_section('[whoosh]\nanonymous = ["developer"]')
    cluster.start()
    await cluster.wait_until_ready()
    return cluster


async def plant(cluster: LiveCluster) -> dict[str, list[str]]:
    """Put the text everywhere in a project, which stays open. Returns values for parameters that lead to it."""
    await create(cluster, OTHER)
    async with cluster.open_client("operator") as operator, cluster.open_client("agent-1") as agent:
        outcomes = [await operator.propose("PROJECT_CREATED", inputs={"brief": PLANTED}, project=PROJECT)]
        await operator.ready(PROJECT)
        board = Board(operator, PROJECT)
        work = Board(agent, PROJECT)
        tasks = [{"id": TASK, "title": PLANTED, "text": PLANTED}, {"id": PLANTED, "title": "t"}]
        outcomes += [await board.add(tasks, idem_key=PLANTED)]
        versions = [(await operator.get("/board", project=PROJECT))["version"]]
        outcomes += [
            await work.claim(TASK, agent=PLANTED, seconds=600),
            await work.done(TASK, evidence=f"https://example.com/{PLANTED}", note=PLANTED),
            await board.message(PLANTED, PLANTED),
        ]
    accepted = [each for each in outcomes if isinstance(each, Accepted)]
    assert accepted == outcomes
    async with cluster.open_client("provider") as provider:
        assert isinstance(await provider.fact("health", PROJECT, {"status": "red", "detail": PLANTED}), FactAccepted)
    for node in cluster.nodes:
        async with cluster.open_client("operator", via=[node]) as client:
            assert isinstance(await Board(client, PROJECT).drop("unknown", "r", idem_key=f"{PLANTED}-2"), Refused)
    indexes = [str(each.index) for each in accepted[:2]]
    decisions = [each.decision.rpartition("/")[2] for each in accepted]
    return {
        "project": [PROJECT],
        "task": [TASK],
        "tasks": [TASK],
        "each": ["9"],
        "since": versions,
        "at": indexes[1:],
        "from": ["1"],
        "newest": ["50"],
        "everywhere": ["true"],
        "skip_removed": ["true"],
        "id": [PROJECT, f"{PROJECT}.{TASK}", *decisions],
        "key": [accepted[0].idem_key],
    }


async def keep_the_other_project_busy(cluster: LiveCluster) -> None:
    """Each node then saves that project's state, and with it the fact that has the text."""
    drafts = [Draft(name, {"reason": "r"}, OTHER) for name in ("CONTROL_PAUSED", "CONTROL_RESUMED")]
    async with cluster.open_client("operator") as operator:
        await operator.ready(OTHER)
        assert isinstance((await operator.batch(drafts * (STEPS_BETWEEN_STATES // 2)))[-1], Accepted)
    await cluster.wait_for(
        "a saved state on each node",
        lambda: all(any(map(is_saved_state, history_with_it(cluster, node))) for node in cluster.nodes),
    )


def history_with_it(cluster: LiveCluster, node: str) -> list[str]:
    return files_with_it(cluster.get_node_directory(node) / "history")


def is_saved_state(name: str) -> bool:
    return "/projects/" in name


def close(cluster: LiveCluster) -> None:
    done = cluster.run_cluster_command("close-project", PROJECT, "--reason", PLANTED, "--yes", key="operator")
    assert done.returncode == 0, done.stderr


def reads(values: dict[str, list[str]]) -> Iterator[tuple[str, str, dict[str, str]]]:
    """Every GET route of the API's description, with and without each of its parameters for which there is a value."""
    described = json.loads(OPENAPI_FILE.read_bytes())
    shared = described["components"]["parameters"]
    for route, item in described["paths"].items():
        if "get" not in item:
            continue
        listed = [shared[each["$ref"].split("/")[-1]] if "$ref" in each else each for each in _parameters(item)]
        names = [each["name"] for each in listed if each["in"] == "query" and each["name"] in values]
        inside = re.search(r"\{(\w+)\}", route)
        paths = [re.sub(r"\{\w+\}", value, route) for value in values.get(inside[1], ["x"])] if inside else [route]
        choices = (values[name] if name == "project" else [None, *values[name]] for name in names)
        for path, chosen in itertools.product(paths, itertools.product(*choices)):
            yield route, path, {name: value for name, value in zip(names, chosen, strict=True) if value}
    yield "/watch", "/watch", {"project": "*", "newest": "50"}
    yield "/rejections", "/rejections", {}


def _parameters(item: dict[str, Any]) -> list[dict[str, Any]]:
    return [*item.get("parameters", ()), *item["get"].get("parameters", ())]


async def routes_with_it(url: str, values: dict[str, list[str]]) -> set[str]:
    """The routes of a node that answer with the text. Readers accept cached answers, as the page does."""
    found = set()
    async with aiohttp.ClientSession(url, headers={"Cache-Control": "max-age=2"}) as session:
        for route, path, query in reads(values):
            async with session.get(path, params=query) as answer:
                body = b"" if answer.content_type == "text/event-stream" else await answer.read()
                with suppress(TimeoutError):
                    async with asyncio.timeout(STREAM_SECONDS):
                        async for piece in answer.content.iter_any():
                            body += piece
                assert answer.status not in (429, 500), (path, query, body)
            if is_in(body):
                found.add(route)
    return found


def copies(cluster: LiveCluster) -> dict[str, list[str]]:
    """The files with the text, of each node that has any."""
    return {node: found for node in cluster.nodes if (found := files_with_it(cluster.get_node_directory(node)))}


async def erased_everywhere(cluster: LiveCluster) -> None:
    """Wait, as an operator does, until the command says that all nodes are done; then look at their files."""
    await cluster.wait_until_ready()
    await cluster.wait_for(
        "every node to be done", lambda: cluster.run_cluster_command("erase", PROJECT, key="").returncode == 0
    )
    assert copies(cluster) == {}
    await cluster.wait_for_equal_states()


async def test_a_planted_text_is_in_no_file_and_no_answer_after_an_erasure(found: Found) -> None:
    cluster = await started(found)
    values = await plant(cluster)
    await keep_the_other_project_busy(cluster)
    in_use = cluster.run_cluster_command("erase", PROJECT, "--yes")
    assert in_use.returncode == 1
    assert f"swoosh close-project {PROJECT}" in in_use.stderr
    close(cluster)

    def with_history() -> list[str]:
        return [node for node in cluster.nodes if not all(map(is_saved_state, history_with_it(cluster, node)))]

    await cluster.wait_for("two nodes to have a checked snapshot", lambda: len(with_history()) >= 2, 120)
    leader = await cluster.wait_until_ready()
    away = next(node for node in with_history() if node != leader)
    assert {name.split("/")[0] for name in copies(cluster)[away]} == {"store", "snapshots", "history"}
    assert copies(cluster).keys() == cluster.nodes.keys()
    assert await routes_with_it(cluster.nodes[leader], values) >= {
        *("/state", "/board", "/view/task", "/wal", "/decisions", "/changes", "/rejections", "/watch"),
        *("/api/v1/projects", "/api/v1/tasks"),
    }
    cluster.kill(away)

    done = cluster.run_cluster_command("erase", PROJECT, answer="y\n", via=cluster.running)
    assert done.returncode == UNKNOWN_OUTCOME_EXIT_CODE, done.stderr
    assert all(words in done.stderr for words in ("ALL projects lose", "backups", "must still change it"))
    assert {f"{node}: done" for node in cluster.running} <= set(done.stdout.splitlines())
    assert f"{away}: cannot be reached; it cleans up by itself when it returns" in done.stdout
    assert copies(cluster).keys() == {away}

    cluster.start(away)
    await erased_everywhere(cluster)
    for url in cluster.endpoints:
        assert await routes_with_it(url, values) == set()
    async with cluster.open_client("operator") as client:
        await _readers_are_told(client, values["at"][0])
    assert (
        f"{PROJECT} was erased by admin at" in cluster.run_cluster_command("state", "--project", PROJECT, key="").stderr
    )

    await create(cluster, "later")
    await cluster.wait_for("earlier states to begin again", lambda: _shows_the_past(cluster, leader), 120)
    cluster.stop(leader)
    verified = swoosh("verify", cluster.get_node_directory(leader), "--replay")
    assert verified.returncode == 0, verified.stdout
    assert "The replay starts after index" in verified.stderr
    assert "signatures, replay of" in verified.stdout
    assert copies(cluster) == {}


async def _shows_the_past(cluster: LiveCluster, node: str) -> bool:
    if not any(cluster.get_node_directory(node).glob("history/*/state.gz")):
        return False
    async with cluster.open_client(via=[node]) as client:
        now = await client.get("/state", project="later")
        return bool((await client.get("/state", project="later", at=str(now["index"])))["state_hash"])


async def _readers_are_told(client: Client, before: str) -> None:
    assert (await client.get(f"/api/v1/projects/{PROJECT}"))["erased"]["name"] == "admin"
    assert isinstance(await client.propose("PROJECT_CREATED", inputs={"brief": "b"}, project=PROJECT), Refused)
    assert (await anext(client.wal(OTHER)))["transition_name"] == "PROJECT_CREATED"
    with pytest.raises(Rejected, match="has erased a project, and with it all earlier states"):
        await client.get("/state", project=OTHER, at=before)


@pytest.mark.extended
@pytest.mark.timeout(400)
async def test_a_cleanup_goes_on_after_a_kill_at_each_of_its_steps(found: Found) -> None:
    cluster = await started(found)
    await plant(cluster)
    close(cluster)
    victims = list(cluster.nodes)
    for node in victims:
        cluster.kill(node)
        cluster.start(node, environment={"SWOOSH_FAILPOINT": "cleanup.snapshot:1"})
    await cluster.wait_until_ready()
    async with cluster.open_client("admin") as client:
        assert isinstance(await client.propose("PROJECT_ERASED", project=PROJECT), Accepted)
    first = await cluster.wait_for("a kill", lambda: _killed(cluster))
    for failpoint in (*(f"cleanup.{name}" for name in FAILPOINTS), "snapshot.checkpoint"):
        for node in cluster.running:
            if cluster.get_node_exit_code(node) is not None and node != first:
                await cluster.wait_for_exit(node)
                cluster.start(node)
        await cluster.wait_for_exit(first)
        cluster.start(first, environment={"SWOOSH_FAILPOINT": f"{failpoint}:1"})
    await cluster.wait_for_exit(first)
    cluster.kill(*cluster.running)
    cluster.start()
    await erased_everywhere(cluster)


async def _killed(cluster: LiveCluster) -> str | None:
    return next((node for node in cluster.running if cluster.get_node_exit_code(node) is not None), None)


@pytest.mark.extended
@pytest.mark.timeout(400)
async def test_an_erasure_is_repeated_after_a_restore(found: Found, tmp_path: Path) -> None:
    cluster = await started(found)
    await plant(cluster)
    close(cluster)
    before, after = tmp_path / "before.snap", tmp_path / "after" / "backup.snap"
    after.parent.mkdir()
    assert cluster.run_cluster_command("snapshot", "save", before, via=["node-1"]).returncode == 0
    assert cluster.run_cluster_command("erase", PROJECT, "--yes").returncode == 0
    assert cluster.run_cluster_command("snapshot", "save", after, via=["node-1"]).returncode == 0
    cluster.close()

    restored = found("--from-snapshot", str(before))
    restored.start()
    await restored.wait_until_ready()
    assert copies(restored).keys() == restored.nodes.keys()
    assert restored.run_cluster_command("erase", PROJECT, "--yes").returncode == 0
    await erased_everywhere(restored)
    restored.close()

    clean = found("--from-snapshot", str(after))
    assert copies(clean) == {}
    clean.start()
    await erased_everywhere(clean)


@pytest.mark.extended
@pytest.mark.timeout(400)
async def test_a_cluster_that_is_restored_before_the_cleanup_has_ended_cleans_up(found: Found) -> None:
    cluster = found(nodes=1)
    cluster.start(environment={"SWOOSH_FAILPOINT": "cleanup.log:1"})
    await cluster.wait_until_ready()
    await plant(cluster)
    close(cluster)
    async with cluster.open_client("admin") as client:
        await client.propose("PROJECT_ERASED", project=PROJECT)
    await cluster.wait_for_exit("node-1")
    restored = found("--from-store", str(cluster.get_node_directory("node-1")))
    assert copies(restored).keys() == restored.nodes.keys()
    restored.start()
    await erased_everywhere(restored)


@pytest.mark.extended
@pytest.mark.timeout(400)
async def test_a_store_that_was_set_aside_is_deleted_and_a_new_node_is_clean(found: Found) -> None:
    cluster = await started(found)
    await plant(cluster)
    close(cluster)
    cluster.kill("node-2")
    await cluster.wait_until_ready()
    assert cluster.run_cluster_command("erase", PROJECT, "--yes").returncode == UNKNOWN_OUTCOME_EXIT_CODE
    cluster.start("node-2", options=(*REJOIN, "--yes"))
    await _accepted_after_its_install(cluster, "node-2")
    await erased_everywhere(cluster)
    assert not list(cluster.get_node_directory("node-2").glob("store*.damaged-*"))

    cluster.kill("node-3")
    wipe_store(cluster.get_node_directory("node-3"))
    cluster.start("node-3", options=REJOIN)
    await _accepted_after_its_install(cluster, "node-3")
    await erased_everywhere(cluster)


async def _accepted_after_its_install(cluster: LiveCluster, node: str) -> None:
    """The log is cut, so a new store installs a snapshot. Its node restarts for that, and is away for a moment."""
    await cluster.wait_for(f"{node} to clean up", lambda: any(cluster.get_node_directory(node).glob("store-*/CLEANED")))
    await replaced(cluster, node)


@pytest.mark.extended
async def test_the_command_erases_nothing_unless_it_is_meant_and_allowed(found: Found) -> None:
    cluster = found(nodes=1)
    cluster.start()
    await cluster.wait_until_ready()
    await plant(cluster)
    close(cluster)
    for words, key, reason in (
        (("@cluster", "--yes"), "admin", "neither closed nor erased"),
        (("unknown", "--yes"), "admin", "no project unknown exists"),
        ((PROJECT, "--yes"), "", "needs an admin's key"),
        ((PROJECT, "--yes"), "operator", "NOT_AUTHORISED"),
        ((PROJECT,), "admin", "Aborted"),
    ):
        refused = cluster.run_cluster_command("erase", *words, key=key, answer="n\n")
        assert refused.returncode in (1, 2)
        assert reason in refused.stdout + refused.stderr
    async with cluster.open_client() as client:
        assert is_in(json.dumps(await client.get("/state", project=PROJECT)).encode())

    first, shown, again = (
        json.loads(cluster.run_cluster_command("erase", PROJECT, "--yes", "-o", "json", *more).stdout)
        for more in ((), (), ("--again",))
    )
    assert first == shown
    assert (first["done"], again["done"], again["index"] > first["index"]) == (True, True, True)
    assert re.search(rf"{PROJECT} +ERASED", cluster.run_cluster_command("projects", key="").stdout)
    assert "admin erased the project" in cluster.run_cluster_command("log", "--project", PROJECT, key="").stdout
    assert "was erased by admin" in cluster.run_cluster_command("tasks", "--project", PROJECT, key="").stderr
    assert copies(cluster) == {}
