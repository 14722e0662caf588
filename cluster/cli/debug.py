"""``swoosh debug bundle``: collects what is needed to analyse a problem in one file that can be sent to others.

Everything is redacted before it is written: the nodes' answers, the configuration and the ends of logs.
None of them should contain a secret, but the file leaves the organisation. So besides what the policy forbids, all
passwords are removed that have a known form. If a node does not answer, the bundle says so.
"""

from __future__ import annotations

import io
import re
import tarfile
from collections.abc import Iterable
from pathlib import Path

import click

from cluster.cli.connection import Connection, connected
from cluster.cli.errors import run
from cluster.cli.messages import fail, say
from cluster.cli.options import FILE
from cluster.cli.policy import load
from cluster.shhh.scanner import Scanner
from cluster.shhh.tree import text_of
from swoosh.client.transport import HttpTransport, Lost, NotSent

PAGES = {
    **{name: f"/{name}" for name in ("health", "members", "metrics", "outboxes", "rejections", "snapshots")},
    "cluster": "/state?project=@cluster&consistency=local&max_staleness=1000000000",
}
"""What is asked of each node. ``cluster`` has the settings, identities and flags."""
SECRET_NAME = (
    r"(?<![\w.-])[\w.-]*"
    r"(?:passw(?:or)?d|passphrase|pwd|secret|token|api[_-]?key|private[_-]?key|credentials?|otlp_headers)"
)
PASSWORDS = (
    (re.compile(r"(://)[^/\s\"@]+@"), r"\1[REDACTED]@"),
    (re.compile(r"(https?://[^\s\"'?]*\?)[^\s\"'#]+"), r"\1[REDACTED]"),
    (re.compile(r"(\b(?:authorization|cookie)[\"']?\s*[:=]\s*[\"']?)[^\"']+", re.IGNORECASE), r"\1[REDACTED]"),
    (re.compile(r"\b(basic|bearer)\s+[\w+/=.~-]{4,}", re.IGNORECASE), r"\1 [REDACTED]"),
    (
        re.compile(
            rf"({SECRET_NAME}[\"']?\s*[:=]\s*|(?=--){SECRET_NAME}\s+)"
            r"(?:\"(?:\\.|[^\"\\])*\"?|'[^']*'?|[^\s,;}\"']+)",
            re.IGNORECASE,
        ),
        r"\1[REDACTED]",
    ),
)
"""In addresses and their queries, in headers, and beside a name that says so."""
LONG_SECRETS = (
    (
        re.compile(
            r"(?:-----BEGIN [A-Z ]*PRIVATE KEY(?:(?!-----BEGIN )[\s\S]){0,20000}?|\A[\w+/=\s]*)"
            r"-----END [A-Z ]*PRIVATE KEY[A-Z ]*-----"
        ),
        "[REDACTED]",
    ),
    (
        re.compile(rf"({SECRET_NAME}[\"']?\s*[:=]\s*)(\"{{3}}|'{{3}})[\s\S]*?(?:\2|\Z)", re.IGNORECASE),
        r"\1[REDACTED]",
    ),
)
"""Those of several lines: private keys, also indented or with their beginning cut off, and texts of TOML."""
LOG_BYTES_MAX = 8 << 20
"""How much of the end of each log is included."""


@click.group()
def debug() -> None:
    """Collect information about a problem."""


@debug.command(epilog="Example: swoosh debug bundle --out problem.tar.gz")
@click.option(
    "--out",
    type=click.Path(dir_okay=False, path_type=Path),
    default=Path("swoosh-debug.tar.gz"),
    help="The archive to write. Default: swoosh-debug.tar.gz.",
)
@click.option("--file", "files", type=FILE, multiple=True, help="A log or a swoosh.toml to add; repeatable.")
@click.option("--policy", type=FILE, help="The policy that says which secrets to remove. Default: the built-in one.")
@connected
def bundle(connection: Connection, out: Path, files: tuple[Path, ...], policy: Path | None) -> None:
    """Collect the nodes' reports in an archive for a bug report.

    It asks every endpoint, adds the files named with --file, and removes secrets.
    """
    scanner = Scanner(load(policy))
    found = {**run(_said(connection)), **{f"files/{n}-{path.name}": _end(path) for n, path in enumerate(files, 1)}}
    try:
        out.write_bytes(packed({name: cleaned(scanner, data) for name, data in found.items()}))
    except OSError as error:
        fail(str(error))
    say(f"{len(found)} files are in {out}. Check the archive before you send it.")


def cleaned(scanner: Scanner, data: bytes) -> bytes:
    """Text with everything removed that policy redacts or quarantines, and all passwords."""
    text = scanner.redact_text(_without(LONG_SECRETS, text_of(data)))
    return "\n".join(_without(PASSWORDS, line) for line in text.split("\n")).encode()


def _without(forms: Iterable[tuple[re.Pattern[str], str]], text: str) -> str:
    for form, hidden in forms:
        text = form.sub(hidden, text)
    return text


def packed(files: dict[str, bytes]) -> bytes:
    """A compressed tar of these files."""
    target = io.BytesIO()
    with tarfile.open(fileobj=target, mode="w:gz") as archive:
        for name, data in sorted(files.items()):
            entry = tarfile.TarInfo(f"swoosh-debug/{name}")
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return target.getvalue()


async def _said(connection: Connection) -> dict[str, bytes]:
    transport, found = HttpTransport(bearer=connection.token), dict[str, bytes]()
    try:
        for number, url in enumerate(connection.endpoints, 1):
            found[f"nodes/{number}/url"] = url.encode()
            for name, path in PAGES.items():
                found[f"nodes/{number}/{name}"] = await _page(transport, url.rstrip("/") + path, connection.timeout)
    finally:
        await transport.close()
    return found


async def _page(transport: HttpTransport, url: str, timeout: float) -> bytes:
    try:
        return (await transport.request("GET", url, headers={}, body=None, timeout=timeout)).body
    except (NotSent, Lost) as error:
        return f"no answer: {error}".encode()


def _end(path: Path) -> bytes:
    with path.open("rb") as file:
        if file.seek(max(0, path.stat().st_size - LOG_BYTES_MAX)):
            file.readline()  # half a password has no known form
        return file.read()
