"""Admins and invited keys read with a token of their own, and only what belongs to their projects."""

import aiohttp
import pytest

from cluster.http import key_readers, parameters
from cluster.proposals.admission import AdmissionChecker
from cluster.security.key_tokens import create_read_token
from swoosh.client import Key
from tests.helpers.desk import KEYS, Desk
from tests.helpers.invited import ADMIN, step
from tests.http.conftest import SPEC

LETTER, GRACE = Key.generate(), Key.generate()


@pytest.fixture
def desk():
    desk = Desk(read_tokens=("sesame",), hosts=frozenset({"localhost"}))
    desk.begins("atlas")
    desk.begins("secret")
    return desk


@pytest.fixture
async def grace(ask, desk):
    """The headers of a key that has joined the project atlas."""
    offer = {"name": "grace", "roles": ["registrar"], "project": "atlas", "valid_ms": 600_000}
    await step(ask.base, ADMIN, "INVITATION_ISSUED", principal=LETTER.principal, **offer)
    await step(ask.base, LETTER, "INVITATION_ACCEPTED", principal=GRACE.principal)
    return bearer(create_read_token(GRACE, desk.cluster_id))


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


async def status(ask, path, headers):
    return (await ask.get(path, headers=headers, checked=False)).status


async def test_only_admins_and_invited_keys_read_with_their_tokens(ask, desk, grace):
    assert await status(ask, "/state?project=atlas", grace) == 200
    assert await status(ask, "/state?project=atlas", grace | {"Host": "tunnel.example"}) == 200
    assert await status(ask, "/state?project=secret", bearer(create_read_token(ADMIN, desk.cluster_id))) == 200
    token = create_read_token(GRACE, desk.cluster_id)
    refused = [
        create_read_token(key, desk.cluster_id) for key in (LETTER, Key(KEYS["operator"].private), Key.generate())
    ]
    refused += [create_read_token(GRACE, "another"), token[:-128] + refused[0][-128:], token[:-1], ""]
    for each in refused:
        reply = await ask.get("/state?project=atlas", headers=bearer(each))
        assert reply.status == 401 and "swoosh-read" not in reply.text


async def test_a_token_outlives_a_restore(ask, desk, grace):
    desk.admission = AdmissionChecker(desk.machine, insecure=False, earlier=["before"])
    assert await status(ask, "/state?project=atlas", bearer(create_read_token(GRACE, "before"))) == 200


async def test_no_route_shows_another_project(ask, grace):
    shown = {"/health", "/members", "/projects", "/openapi.json", "/view/session"}
    for template in (path for path, methods in SPEC["paths"].items() if "get" in methods):
        path = template.replace("{", "").replace("}", "")
        if path not in shown and await status(ask, f"{path}?project=secret", {}) == 401:
            for query in ("?project=secret", "?project=*", "?project=secret&project=atlas", ""):
                assert await status(ask, path + query, grace) in (401, 403), path + query
    assert "secret" not in (await ask.get("/metrics?project=atlas", headers=grace, checked=False)).text
    assert await status(ask, "/decisions/id?project=atlas", grace) == 403


def test_the_routes_of_one_project_take_its_name():
    for path in key_readers._SINGLE_PROJECT_PATHS:
        assert "project" in parameters._load_parameter_names_by_path()[path], path


async def test_a_revoked_key_reads_no_more_and_its_stream_ends(ask, desk, grace):
    async with (
        ask.session.get(f"{ask.base}/watch?project=atlas", headers=grace) as hers,
        ask.session.get(
            f"{ask.base}/watch?project=atlas", headers=bearer(create_read_token(ADMIN, desk.cluster_id))
        ) as other,
    ):
        await step(ask.base, ADMIN, "IDENTITY_REVOKED", principal=GRACE.principal)
        desk.does("atlas", "TASKS_ADDED", {"tasks": [{"id": "later", "title": "Later"}]}, "operator")
        while b"TASKS_ADDED" not in (line := await other.content.readline()):
            assert line
        with pytest.raises(aiohttp.ClientPayloadError):
            await hers.read()
    reply = await ask.get("/state?project=atlas", headers=grace)
    assert reply.status == 401 and "the key of grace was revoked" in reply.text
