"""For tests of the fast path: which requests take it, and the requests of a typical user of the SDK."""

from urllib.parse import urlsplit

from swoosh.client import Accepted, Board, Client, Key
from swoosh.client.transport import HttpTransport
from tests.helpers.node.unreplicated_node import KEYS


def record_fast_requests(listener, monkeypatch):
    """A list that gets the parsed head of each request that takes the listener's fast path."""
    heads = []
    answer = listener._fast_path.serve_request

    def recording(connection, address, head, data):
        work = answer(connection, address, head, data)
        if work is not None:
            heads.append(head)
        return work

    monkeypatch.setattr(listener._fast_path, "serve_request", recording)
    return heads


async def use_the_sdk(node, url, token):
    """Propose and read through the SDK. Returns method and path of every request that was sent."""
    sent = []

    def recording(request):
        def record(method, target, **options):
            sent.append((method, urlsplit(target).path))
            return request(method, target, **options)

        return record

    for project in ("apollo", "gemini"):
        transport = HttpTransport(bearer=token)
        node.begins(project)
        transport.request = recording(transport.request)
        key = Key(KEYS["operator"].private)
        async with Client(url, key=key, cluster_id=node.cluster_id, transport=transport) as client:
            board = Board(client, project)
            for number, options in enumerate(({}, {"dry_run": True}, {"on_stale": "resubmit"})):
                inputs = {"tasks": [{"id": f"task-{number}", "title": "Write it"}]}
                outcome = await client.propose("TASKS_ADDED", inputs=inputs, project=project, **options)
                assert isinstance(outcome, Accepted), outcome
                assert "task-0" in (await board.read()).tasks
            await board.excerpt("task-0", "task-2")
            assert await client.state(project) is not None
            assert await client.state(project, projection=["Tasks", "Boot"], consistency="local", min_index=2)
            assert await client.state("unknown") is None
    assert {path for _, path in sent} == {"/transition", "/state", "/board", "/board/excerpt"}
    return sent
