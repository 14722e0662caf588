"""A node with `http.hosts` tells nothing to a web page whose name was made to point to this machine."""

import json

import pytest

from cluster.config.file import HttpSection
from cluster.http.hosts import is_disallowed_host
from cluster.providers.issue_settings import IssueSettings
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.helpers.standins.issues import SECRET_KEYS, delivery
from tests.http.conftest import SPEC
from tests.http.raw_requests import Line, request

HOSTS = frozenset({"localhost", "pat.example"})
FOREIGN = {"Host": "site.example:8101"}


@pytest.fixture
def node():
    node = UnreplicatedNode(hosts=HOSTS, issues=IssueSettings(**SECRET_KEYS))
    node.begins("apollo", repository="git@github.example:Chorus/atlas.git")
    return node


def test_addresses_and_listed_names_are_admitted():
    for host in ("localhost", "LOCALHOST.:9", "pat.example:443", "127.0.0.1:8101", "10.1.2.3", "[::1]:8101", None):
        assert not is_disallowed_host(host, HOSTS), host
    for host in (
        "site.example",
        "localhost.site.example",
        "127.0.0.1.site.example",
        "a.pat.example",
        "",
        "[::1",
        "a:b",
    ):
        assert is_disallowed_host(host, HOSTS), host
    assert not is_disallowed_host("site.example", ())


def test_the_setting_takes_only_names():
    assert HttpSection(":1", hosts="Pat.example., localhost").parse_host_names() == ["pat.example", "localhost"]
    assert "without a port" in next(HttpSection(":1", hosts="pat.example:8101").faults())


async def test_every_read_is_refused_and_the_refusal_names_the_option(ask):
    paths = [path.replace("{", "").replace("}", "") for path, methods in SPEC["paths"].items() if "get" in methods]
    assert {"/", "/metrics", "/watch", "/state", "/health"} <= {*paths}
    for path in paths:
        reply = await ask.get(f"{path}?project=apollo", headers=FOREIGN, checked=False)
        assert reply.status == 403 and "`swoosh up --allow-host site.example`" in reply.body["error"], path
        assert reply.headers["X-Swoosh-State-Hash"] == ""
    assert (await ask.post("/admin/snapshot", {}, headers=FOREIGN, checked=False)).status == 403
    assert (await ask.get("/state?project=apollo", headers={"Host": "pat.example"})).status == 200


async def test_the_fast_path_checks_the_host(ask, monkeypatch):
    async with Line(ask, monkeypatch) as line:
        for host, status in ((b"site.example", "403"), (b"localhost:8101", "200")):
            headers, _ = await line.ask(b"GET /state?project=apollo HTTP/1.1\r\nHost: %b\r\n\r\n" % host)
            assert status in headers["status"]
        assert line.fast == 2


async def test_a_valid_token_is_enough(serve):
    ask = await serve(UnreplicatedNode(hosts=HOSTS, read_tokens=("sesame",)))
    for token, status in (("sesame", 200), ("barley", 403)):
        reply = await ask.get("/metrics", headers=FOREIGN | {"Authorization": f"Bearer {token}"}, checked=False)
        assert reply.status == status


async def test_signed_proposals_and_webhooks_pass(node, ask):
    assert (await ask.post("/transition", node.created("gemini"), headers=FOREIGN)).status == 200
    body, headers = delivery("github", {"zen": "hello"})
    assert (await ask.post("/webhooks/github", body, headers=headers | FOREIGN)).status < 300
    assert (await ask.post("/webhooks/github", body, headers=FOREIGN)).status == 401


async def test_a_proposal_of_a_stranger_does_not_learn_whether_a_project_exists(node, ask, monkeypatch):
    async def answers(project):
        signed = node.created(project, by="stranger")
        unsigned = {name: value for name, value in signed.items() if name != "signature"}
        headers = b"Host: site.example\r\nContent-Type: application/json\r\n"
        async with Line(ask, monkeypatch) as line:
            found = [await line.ask(request(each, headers)) for each in (signed, unsigned, signed | {"hlc": 1})]
        batch = await ask.post("/transitions", [signed, unsigned], headers=FOREIGN)
        return json.dumps([[(head, body.decode()) for head, body in found], batch.body]).replace(project, "NAME")

    assert await answers("apollo") == await answers("apollx")
