"""What the SDK sends through a real HAProxy with the committed configuration takes a node's fast path."""

from chaos.live.outside import Haproxy
from tests.helpers.needs import needs
from tests.helpers.node.fast_path import record_fast_requests, use_the_sdk
from tests.helpers.node.terminal import port_of
from tests.helpers.node.unreplicated_node import UnreplicatedNode

pytestmark = needs("haproxy")


async def test_the_requests_of_the_sdk_take_the_fast_path(start, tmp_path, monkeypatch):
    monkeypatch.setattr("cluster.http.listener.BODY_WAIT_SECONDS", 60.0)  # however busy this machine is
    node = UnreplicatedNode(read_tokens=("sesame",), trusted_proxies=("127.0.0.1",))
    async with port_of(node) as listener:
        fast = record_fast_requests(listener, monkeypatch)
        balancer = start(Haproxy.of_nodes(tmp_path, [f"http://127.0.0.1:{listener.port}"] * 3))
        sent = await use_the_sdk(node, balancer.url, "sesame")
    assert [(head.message.method, head.message.url.path) for head in fast] == sent
    assert all("X-Forwarded-For" in head.message.headers for head in fast)
    assert len({head.request_id for head in fast}) == len(sent)
