"""Two clusters behind one address: HAProxy leads each caller to the cluster that has the project."""

import asyncio
import shutil
from pathlib import Path

import aiohttp
import pytest
from yarl import URL

from chaos.live.outside import CLUSTERS, Haproxy
from swoosh.client import Accepted, Client, Refused
from tests.helpers.needs import needs
from tests.system.conftest import Found, Start

BRIEF = {"brief": "x", "repository": "https://example.org/x.git", "planned_roles": ["lead"]}


@pytest.mark.extended
@needs("haproxy")
async def test_each_project_is_in_the_cluster_that_the_map_names(found: Found, start: Start, tmp_path: Path) -> None:
    clusters = [found("--windows", "always_open", nodes=1) for _ in range(2)]
    for cluster in clusters:
        cluster.start()
    await asyncio.gather(*(cluster.wait_until_ready() for cluster in clusters))
    front = start(Haproxy.of_clusters(tmp_path, *(cluster.endpoints[0] for cluster in clusters)))
    for project, cluster in zip(("apollo", "second-apollo"), clusters, strict=True):
        async with Client(f"{front.url}/{project}", key=cluster.load_key("proposer")) as client:
            accepted = await client.propose("PROJECT_CREATED", inputs=BRIEF, project=project)
            assert isinstance(accepted, Accepted), accepted
    async with aiohttp.ClientSession(headers={"Accept": "text/html"}) as browser:
        async with browser.get(f"{front.url}/apollo") as page:
            assert '"page/main.js"' in await page.text()
        async with browser.get(page.url.join(URL("page/main.js"))) as script:
            assert script.status == 200
    for cluster, own in zip(clusters, ("apollo", "second-apollo"), strict=True):
        async with cluster.open_client() as client:
            named = {each["project"] for each in (await client.get("/projects"))["projects"]}
        assert named & {"apollo", "second-apollo"} == {own}


@pytest.mark.extended
@needs("haproxy")
@pytest.mark.parametrize("more_lines", [0, 500], ids=["short map", "map too long for the header"])
async def test_a_project_is_created_in_one_cluster_only(found, start, tmp_path, monkeypatch, more_lines):
    folder = shutil.copytree(CLUSTERS.parent, tmp_path / "haproxy")
    with (folder / "clusters.map").open("a") as lines:
        lines.write("/second-not/ first\n" + "".join(f"/project-{n}/ second\n" for n in range(more_lines)))
    monkeypatch.setattr("chaos.live.outside.CLUSTERS", folder / CLUSTERS.name)
    clusters = [found(nodes=1) for _ in range(2)]
    for cluster in clusters:
        cluster.append_config_section('[whoosh]\nanonymous = ["admin"]')
        cluster.start()
    await asyncio.gather(*(cluster.wait_until_ready() for cluster in clusters))
    front = start(Haproxy.of_clusters(tmp_path, *(cluster.endpoints[0] for cluster in clusters)))

    async def create(prefix, name, route="projects"):
        url = f"{front.url}/{prefix}/api/v1/{route}"
        body = {"name": name, "core_roles": ["lead"]}
        async with aiohttp.request("POST", url, json=body) as response:
            assert response.ok or "the endpoint that ends in /" in (await response.json())["error"]
            return response.status

    assert [await create("apollo", "second-x"), await create("second-x", "second-x")] == [400, 201]
    assert [await create("second-x", "second-not"), await create("second-not", "second-not")] == [400, 201]
    assert await create("apollo", "Second Y", "opportunities/council") == 400, "its id begins with second-"
    assert await create("second-x", "zeus") == 400
    neighbours = {await create("apollo", "zeus"), await create("second-x", "Second Y")}
    assert neighbours == {400 if more_lines else 201}
    async with Client(f"{front.url}/apollo", key=clusters[0].load_key("proposer")) as client:
        refused = await client.propose("PROJECT_CREATED", inputs=BRIEF, project="second-x")
    assert isinstance(refused, Refused) and refused.reasons[0].endswith("/second-x")
