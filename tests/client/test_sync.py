"""Programs without asyncio, programs that start several loops, and what a wrong call raises."""

import asyncio
import json
import socket
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import ClassVar

import pytest

from swoosh.client import Client, ClientError, Invalid, Key, Policy, Rejected, SyncClient, Unavailable
from swoosh.client.transport import HttpReply, StreamRefused
from swoosh.proposal import DEFAULT_PROJECT
from tests.helpers.standins.scripted_transport import KEY, Script, accepted, client, reply


class Node(BaseHTTPRequestHandler):
    """Says which token it got, or which connections it has seen."""

    protocol_version = "HTTP/1.1"
    connections: ClassVar[set[int]] = set()

    def do_GET(self) -> None:
        self.connections.add(self.client_address[1])
        said = {"token": self.headers["Authorization"]}
        body = json.dumps([*self.connections] if self.path == "/connections" else said).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None: ...


def test_a_client_without_asyncio_has_every_method() -> None:
    offered = {name for name in vars(Client) if not name.startswith("_")}
    assert offered <= {*vars(SyncClient)}


@pytest.fixture
def url() -> Iterator[str]:
    Node.connections.clear()
    with ThreadingHTTPServer(("127.0.0.1", 0), Node) as server:
        server.daemon_threads = True
        server.block_on_close = False
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.slow
def test_a_client_serves_one_asyncio_run_after_another(url: str) -> None:
    made = Client(url, token="t")
    for _ in range(2):
        assert asyncio.run(made.get("/x")) == {"token": "Bearer t"}


@pytest.mark.slow
def test_the_client_that_waits_works_beside_a_running_loop(url: str) -> None:
    async def notebook() -> object:
        with SyncClient(url, token="t") as made:
            return made.get("/x")

    assert asyncio.run(notebook()) == {"token": "Bearer t"}


def test_the_client_that_waits_iterates_and_raises() -> None:
    script = Script(streams=[["id: 5.1", 'data: {"transition_name": "A", "project": "p"}', ""]])
    with SyncClient("http://n1", transport=script, key=KEY) as made:
        event = next(iter(made.watch("p")))
        assert (event.id, event.transition, event.project) == ("5.1", "A", "p")
        with pytest.raises(Invalid, match="float"):
            made.propose("T", inputs={"share": 0.5})


FORKED = """
import asyncio, os, sys
from swoosh.client import Client, Policy, SyncClient

url, loop = sys.argv[1], asyncio.new_event_loop()
policy = Policy(budget=5)
waiting, other, plain = SyncClient(url, policy=policy), SyncClient(url, policy=policy), Client(url, policy=policy)


def ask(loop):
    return waiting.get("/x")["token"], other.get("/x")["token"], loop.run_until_complete(plain.get("/x"))["token"]


assert ask(loop) == (None, None, None)
if os.fork() == 0:
    assert ask(asyncio.new_event_loop()) == (None, None, None)
    if os.fork() == 0:
        waiting.close()
        sys.exit()
    sys.exit(os.wait()[1])
assert os.wait()[1] == 0
assert ask(loop) == (None, None, None)
print(len(set(waiting.get("/connections"))))
"""


@pytest.mark.extended
def test_a_client_answers_on_both_sides_of_a_fork(url: str) -> None:
    """Prefork servers make their clients first. The connections stay the parent's: answers would get mixed up."""
    command = [sys.executable, "-W", "ignore", "-c", FORKED, url]
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=30)
    assert (done.returncode, done.stdout) == (0, "6\n"), done.stderr
    assert "Traceback" not in done.stderr


def test_a_call_ends_when_another_thread_closes_the_client() -> None:
    made = SyncClient("http://n1", transport=Script())
    raised = list[Exception]()

    def wait() -> None:
        try:
            made.wait(asyncio.sleep(3_600))
        except ClientError as error:
            raised.append(error)

    caller = threading.Thread(target=wait, daemon=True)
    caller.start()
    while not made.wait(_others()):
        pass
    made.close()
    caller.join(10)
    assert [str(each) for each in raised] == ["the client was closed before the response arrived"]


def test_an_interruption_ends_watching_while_the_stream_still_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    class Slow(Script):
        async def lines(self, *_: object, **__: object) -> AsyncIterator[bytes]:
            try:
                for line in (b"id: 5.1", b"data: {}", b""):
                    yield line
                reached.set()
                await asyncio.Event().wait()
            finally:
                await asyncio.Event().wait()

    def interrupted(*_: object) -> None:
        monkeypatch.undo()
        reached.wait(10)
        raise KeyboardInterrupt

    reached = threading.Event()
    with SyncClient("http://n1", transport=Slow(), key=KEY) as made:
        events = made.watch("p")
        next(events)
        monkeypatch.setattr("swoosh.client.sync.futures.wait", interrupted)
        with pytest.raises(KeyboardInterrupt):
            next(events)


def test_a_closed_client_says_so() -> None:
    made = SyncClient("http://n1", transport=Script(streams=[["id: 5.1", "data: {}", ""]] * 2), key=KEY)
    left = made.watch("p")
    followed = made.watch("p")
    assert [next(events).id for events in (left, followed)] == ["5.1", "5.1"]
    made.close()
    left.close()  # type: ignore[attr-defined]  # as when the program ends within its loop
    for late in (lambda: next(followed), lambda: made.get("/x")):
        with pytest.raises(ClientError, match="closed"):
            late()


def test_a_silent_name_server_does_not_hold_up_the_end(monkeypatch: pytest.MonkeyPatch) -> None:
    """`asyncio.run` waits for the threads of its loop, whatever time limit the call had."""
    over = threading.Event()
    answered = list[str]()

    def silent(*_: object, **__: object) -> object:
        over.wait(30)
        answered.append("at last")
        raise socket.gaierror

    monkeypatch.setattr(socket, "getaddrinfo", silent)
    with pytest.raises(Unavailable, match="the DNS lookup of node"):
        asyncio.run(Client("http://node.example", policy=Policy(budget=0.1)).get("/x"))
    assert not answered
    over.set()


async def _others() -> int:
    return len(asyncio.all_tasks()) - 1


@pytest.mark.parametrize("text", ["n1:8101", "http//n1", "http://n1:99999", "http://", "http://n1/?a=b", "http://n 1"])
def test_a_wrong_endpoint_is_refused_at_once(text: str) -> None:
    with pytest.raises(Invalid, match="expected http://HOST:PORT"):
        Client([text])


def test_wrong_calls_are_client_errors_and_value_errors() -> None:
    for wrong in (lambda: Client([]), lambda: Client("http://n1").principal, lambda: Key.from_pem(b"hello")):
        with pytest.raises(ClientError) as raised:
            wrong()
        assert isinstance(raised.value, ValueError)


async def test_decomposed_text_is_sent_composed() -> None:
    script = Script([accepted])
    await client(script).propose("T", inputs={"roles": ["e\u0301"]}, evidence=["ucxl://caf\u0065\u0301"])
    sent = script.posts[0].document
    assert (sent["inputs"], sent["evidence"]) == ({"roles": ["\u00e9"]}, ["ucxl://caf\u00e9"])


# --- watching and waiting ---------------------------------------------------------------------------------------------


async def test_a_gap_is_an_event_without_a_transition() -> None:
    script = Script(
        streams=[["event: gap", 'data: {"do": "read /state again"}', "", "id: 7.3", 'data: {"seq": 3}', ""]]
    )
    events = client(script).watch("*", after="5.1")
    first, second = await anext(events), await anext(events)
    assert (first.id, first.data["transition_name"], first.transition) == ("", "", "")
    assert second.id == "7.3"


async def test_watching_says_that_a_project_does_not_exist(caplog: pytest.LogCaptureFixture) -> None:
    script = Script(streams=[[": there is no project p yet", "", ": still here", "", "id: 1.1", "data: {}", ""]])
    await anext(client(script).watch("p"))
    assert [record.message for record in caplog.records] == ["there is no project p yet"]


async def test_watching_raises_if_it_is_refused() -> None:
    refused = HttpReply(401, {}, b'{"code": "UNSIGNED", "reasons": ["reads need a token"]}')
    script = Script(streams=[StreamRefused("http://n1", refused)])
    with pytest.raises(Rejected, match="UNSIGNED"):
        await anext(client(script).watch("p"))


@pytest.mark.parametrize(("phases", "ready"), [(["BOOT", "BOOT", "EXECUTION"], True), (["BOOT"], False)])
async def test_ready_waits_until_a_project_takes_steps(
    phases: list[str], ready: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    script = Script()

    def state(_: object) -> HttpReply:
        phase = phases.pop(0) if len(phases) > 1 else phases[0]
        projection = {"Lifecycle": {"Phase": phase}, "Boot": {"Phase": "LICENSE_CHECK"}}
        about = {"index": 1, "node": "n", "leader": "n", "consistency": "linearizable", "hlc_last": ""}
        return reply(200, state_hash="h", projection=projection, **about)

    monkeypatch.setattr(script, "_state", state)
    if ready:
        assert (await client(script).ready(DEFAULT_PROJECT)).projection["Lifecycle"]["Phase"] == "EXECUTION"
    else:
        with pytest.raises(Unavailable, match="LICENSE_CHECK"):
            await client(script).ready(DEFAULT_PROJECT)


DATES = {"retry-after": "Fri, 09 Oct 2026 10:00:07 GMT", "date": "Fri, 09 Oct 2026 10:00:00 GMT"}


@pytest.mark.parametrize("headers", [{"retry-after": "7"}, {"retry-after": "7.25"}, DATES])
async def test_a_gateway_that_asks_for_a_pause_gets_it(headers: dict[str, str]) -> None:
    script = Script([HttpReply(429, headers, b"slow down"), reply(400, code="WRONG_PHASE")])
    made = client(script)
    await made.propose("T")
    assert max(made._clock.naps) >= 7  # type: ignore[attr-defined]


async def test_a_gateway_may_ask_a_reader_of_events_for_a_pause() -> None:
    busy = StreamRefused("http://n1", HttpReply(429, {"retry-after": "7"}, b"slow down"))
    made = client(Script(streams=[busy, ["id: 1.1", "data: {}", ""]]))
    assert (await anext(made.watch("p"))).id == "1.1"
    assert max(made._clock.naps) >= 7  # type: ignore[attr-defined]
