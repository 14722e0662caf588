"""`GET /wal` searches a range of records, so that a rare step is found without sending all others."""

import pytest

from cluster.http.bodies import records
from swoosh.client import Key
from swoosh.client.tokens import create_read_token
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode


def summarize(reply):
    return [each["seq"] for each in reply.body["records"]], reply.body["next"]


@pytest.fixture
def paused(node):
    """Steps 4, 6 and 8 of `atlas` are pauses."""
    node.begins("atlas")
    for name in ("CONTROL_PAUSED", "CONTROL_RESUMED") * 3:
        node.does("atlas", name, {"reason": "so"})


@pytest.mark.usefixtures("paused")
async def test_only_the_records_with_one_of_the_texts_are_sent(ask, monkeypatch):
    for query, expected in {
        "from=2&to=3": ([2, 3], None),
        "from=3&to=2": ([], None),
        "search=_PAUSED": ([4, 6, 8], None),
        "search=_PAUSED,PROJECT_CREATED&to=6": ([1, 4, 6], None),
        "search=_PAUSED&from=5&limit=1": ([6], 7),
    }.items():
        assert summarize(await ask.get(f"/wal?project=atlas&{query}")) == expected, query
    monkeypatch.setattr(records, "SEARCHED_BYTES_MAX", 1)
    assert summarize(await ask.get("/wal?project=atlas&search=_PAUSED")) == ([], 2)
    assert (await ask.get(f"/wal?project=atlas&search={'a,' * 9}")).status == 400


async def test_a_search_tells_nothing_about_hidden_records(serve):
    node = UnreplicatedNode(read_tokens=("sesame",))
    for name, key, project in (("eve", Key.generate(), "takeover"), ("ada", KEYS["stranger"], "hub")):
        identity = {"name": name, "principal": key.principal, "roles": ["reader"], "projects": [project]}
        node.does("@cluster", "IDENTITY_ADDED", identity, "admin")
    token = create_read_token(Key.from_seed(KEYS["stranger"].private.private_bytes_raw()), node.cluster_id)
    ask = await serve(node)
    for text in ("eve", "nobody"):
        path = f"/wal?project=@cluster&limit=1&search={text}"
        assert summarize(await ask.get(path, headers={"Authorization": f"Bearer {token}"})) == ([], 2)
