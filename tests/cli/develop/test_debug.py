"""`swoosh debug bundle`: its content, and the removal of secrets."""

import io
import json
import tarfile
from importlib.metadata import version
from pathlib import Path

import aiohttp
import pytest
from click.testing import CliRunner

from cluster.cli.develop import debug
from cluster.cli.develop.debug import redact_secrets
from cluster.shhh.policy import BUILT_IN
from cluster.shhh.scanner import Scanner
from swoosh.client import Key
from tests.cli.conftest import Operator

TOKEN = "sk-" + "proj-" + "a1B2" * 10
NOBODY = "http://127.0.0.1:1"


def unpacked(data: bytes) -> dict[str, bytes]:
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        files = ((member.name, archive.extractfile(member)) for member in archive)
        return {name.removeprefix("swoosh-debug/"): file.read() for name, file in files if file is not None}


def test_a_bundle_contains_no_secrets_that_the_policy_finds() -> None:
    line = json.dumps({"event": "ready", "index": 7})
    text = f"{line}\nexport OPENAI_API_KEY={TOKEN}\nnext\n".encode()
    clean = redact_secrets(Scanner(BUILT_IN), text).decode()
    assert TOKEN not in clean and clean.startswith(f"{line}\n") and clean.endswith("\nnext\n")
    assert redact_secrets(Scanner(BUILT_IN), b"\xff\x00 no text") == "\xff\x00 no text".encode()


@pytest.mark.parametrize("lead", ["", " " * 12, "node-1 | "])
def test_a_bundle_contains_no_private_key(lead: str) -> None:
    body = Key.generate().pem().decode().splitlines()
    text = "\n".join(f"{lead}{line}" for line in ("before", *body, "after"))
    clean = redact_secrets(Scanner(BUILT_IN), text.encode()).decode()
    assert clean == f"{lead}before\n{lead}[REDACTED]\n{lead}after"
    cut = redact_secrets(Scanner(BUILT_IN), "\n".join((*body[1:], "after")).encode()).decode()
    assert cut == "[REDACTED]\nafter", "the end of a log may begin within a key"


@pytest.mark.parametrize("quotes", ['"""', "'''"])
def test_a_bundle_contains_no_password_of_several_lines(quotes: str) -> None:
    text = f"password = {quotes}\nCANARY\n{quotes}\nport = 1"
    assert redact_secrets(Scanner(BUILT_IN), text.encode()).decode() == "password = [REDACTED]\nport = 1"


def test_half_a_line_is_left_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(debug, "MAX_LOG_TAIL_BYTES", 12)
    (tmp_path / "log").write_text("password = CANARY\nlast\n")
    assert debug._read_log_tail(tmp_path / "log") == b"last\n"


@pytest.mark.parametrize(
    "line",
    [
        'url = "https://user:CANARY@host/x"',
        "postgres://:CANARY@db/x",
        "Authorization: Basic CANARYdXNl",
        '{"authorization": "Basic CANARYdXNl", "index": 7}',
        "password = 'CANARY with spaces'",
        '"db_password": "CANARY"',
        "client_secret=CANARY&x",
        "api_key: CANARY",
        '[traces] url = "http://user:CAN\'ARY@collector:4318/v1/traces"',
        '[whoosh] legacy_url = "https://CANARY@whoosh.example"',
        '[bubble] url = "https://sink.example/{project}?sig=CANARY&x=1"',
        "Authorization: Digest user, response=CANARY",
        "Cookie: session=CANARY",
        'X-Api-Key: "a\\"CANARY"',
        'OTEL_EXPORTER_OTLP_HEADERS="x-team=CANARY"',
        "swoosh propose --token CANARY",
    ],
)
def test_a_bundle_contains_no_password(line: str) -> None:
    clean = redact_secrets(Scanner(BUILT_IN), line.encode()).decode()
    assert "CANARY" not in clean and "CAN'ARY" not in clean and "[REDACTED]" in clean


def test_a_long_word_is_read_once() -> None:
    word = "a." * 50_000
    assert redact_secrets(Scanner(BUILT_IN), word.encode()).decode() == word


def test_a_bundle_keeps_what_is_no_password() -> None:
    line = '{"node": "node-1", "http": "http://127.0.0.1:8101/health", "steps_last_pass": 3, "roles": ["provider:*"]}'
    assert redact_secrets(Scanner(BUILT_IN), line.encode()).decode() == line


@pytest.mark.slow
async def test_a_bundle_says_who_is_in_the_cluster_what_is_set_and_what_was_refused(
    operator: Operator, tmp_path: Path
) -> None:
    refused = operator.node.created("apollo", current_state_hash="sha256-" + "0" * 64)
    async with aiohttp.ClientSession(operator.url) as session:
        await session.post("/transition", json=refused)
    for _ in range(2):  # the second run replaces the file of the first
        done = await operator.run("debug", "bundle", "--out", str(tmp_path / "b.tar.gz"))
    assert done.exit_code == 0, done.output
    held = unpacked((tmp_path / "b.tar.gz").read_bytes())
    found = {name: json.loads(held[f"nodes/1/{name}"]) for name in ("members", "cluster", "rejections", "health")}
    first, *others = found["members"]["members"]
    assert (first["id"], first["version"]) == ("n1", version("swoosh")) and len(others) == 2
    assert {"Identities", "Settings", "Flags", "Members", "Chart"} <= found["cluster"]["projection"].keys()
    assert "admin" in [each["Name"] for each in found["cluster"]["projection"]["Identities"]["Entries"].values()]
    assert [each["code"] for each in found["rejections"]["rejections"]] == ["STALE_STATE"]
    assert found["health"]["chart_hash"] == operator.node.chart.hash


def test_a_bundle_also_lists_nodes_that_do_not_answer(tmp_path: Path) -> None:
    log = tmp_path / "node-1.log"
    out = tmp_path / "b.tar.gz"
    log.write_text(f"Authorization: Bearer {'aZ9' * 12}\n" + "x" * 100)
    command = ["bundle", "--endpoint", NOBODY, "--timeout", "2", "--file", str(log), "--out", str(out)]
    done = CliRunner().invoke(debug.debug, command)
    assert done.exit_code == 0, done.output
    found = unpacked(out.read_bytes())
    assert found["nodes/1/url"].decode() == NOBODY
    assert found["nodes/1/health"].startswith(b"no answer: ")
    assert b"aZ9aZ9" not in found["files/1-node-1.log"] and found["files/1-node-1.log"].endswith(b"x" * 100)
