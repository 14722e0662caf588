"""Implements ``swoosh debug bundle``, which collects diagnostic data in one file that can be sent to others.

The nodes' responses, the configuration and the ends of logs are all redacted before they are written. None of this data
should contain a secret, but the file leaves the organisation. So all passwords in a known format are removed, in
addition to the secrets that the secret policy forbids. If a node does not respond, the bundle says so.
"""

import io
import re
import tarfile
from collections.abc import Iterable
from pathlib import Path

import click

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.member_transport import direct_to_node
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FILE
from cluster.cli.common.output_files import OutputFile, OutputKind
from cluster.cli.operations.health_survey import fetch_health_of_members
from cluster.cli.projects.policy import fetch_policy_or_use_built_in, load_policy_or_exit
from cluster.shhh.scanner import Scanner
from cluster.shhh.tree import decode_for_scanning
from swoosh.client.tokens import (
    AuthorisedTransport,
)
from swoosh.client.transport import HttpTransport, RequestNotSent, ResponseLost, Transport

DIAGNOSTIC_ROUTES = {
    **{name: f"/{name}" for name in ("health", "members", "metrics", "outboxes", "rejections", "snapshots")},
    "events": "/members/events",
    "cluster": "/state?project=@cluster&consistency=local&max_staleness=1000000000",
}
"""Maps each file name in the debug bundle to the HTTP route that is fetched for it from every node.

The file ``cluster`` contains the cluster's settings, identities and flags.
"""
SECRET_NAME_PATTERN = (
    r"(?<![\w.-])[\w.-]*"
    r"(?:passw(?:or)?d|passphrase|pwd|secret|token|api[_-]?key|private[_-]?key|credentials?|otlp_headers)"
)
PASSWORD_REDACTIONS = (
    (re.compile(r"(://)[^/\s\"@]+@"), r"\1[REDACTED]@"),
    (re.compile(r"(https?://[^\s\"'?]*\?)[^\s\"'#]+"), r"\1[REDACTED]"),
    (re.compile(r"(\b(?:authorization|cookie)[\"']?\s*[:=]\s*[\"']?)[^\"']+", re.IGNORECASE), r"\1[REDACTED]"),
    (re.compile(r"\b(basic|bearer)\s+[\w+/=.~-]{4,}", re.IGNORECASE), r"\1 [REDACTED]"),
    (
        re.compile(
            rf"({SECRET_NAME_PATTERN}[\"']?\s*[:=]\s*|(?=--){SECRET_NAME_PATTERN}\s+)"
            r"(?:\"(?:\\.|[^\"\\])*\"?|'[^']*'?|[^\s,;}\"']+)",
            re.IGNORECASE,
        ),
        r"\1[REDACTED]",
    ),
)
"""These patterns redact passwords in URLs and their queries, in headers, and next to a name that suggests a secret."""
MULTILINE_SECRET_REDACTIONS = (
    (
        re.compile(
            r"(?:-----BEGIN [A-Z ]*PRIVATE KEY(?:(?!-----BEGIN )[\s\S]){0,20000}?|\A[\w+/=\s]*)"
            r"-----END [A-Z ]*PRIVATE KEY[A-Z ]*-----"
        ),
        "[REDACTED]",
    ),
    (
        re.compile(rf"({SECRET_NAME_PATTERN}[\"']?\s*[:=]\s*)(\"{{3}}|'{{3}})[\s\S]*?(?:\2|\Z)", re.IGNORECASE),
        r"\1[REDACTED]",
    ),
)
"""Lists the patterns that redact secrets which span several lines: multi-line TOML strings, and private keys, even
if a key is indented or its start is cut off.
"""
MAX_LOG_TAIL_BYTES = 8 << 20
"""Is the largest number of bytes from the end of each log file that the debug bundle includes."""


@click.group()
def debug() -> None:
    """Collect information about a problem."""


@debug.command(epilog="Example: swoosh debug bundle --out problem.tar.gz")
@click.option(
    "--out",
    type=OutputFile(OutputKind("debug bundle", rb"\x1f\x8b.{8}swoosh-debug")),
    default=Path("swoosh-debug.tar.gz"),
    help="The archive to write. Default: swoosh-debug.tar.gz.",
)
@click.option("--file", "files", type=EXISTING_FILE, multiple=True, help="A log or a swoosh.toml to add; repeatable.")
@click.option(
    "--policy", type=EXISTING_FILE, help="The policy that says which secrets to remove. Default: the cluster's."
)
@add_connection_options
def bundle(connection: CommandConnection, out: Path, files: tuple[Path, ...], policy: Path | None) -> None:
    """Collect the nodes' reports in an archive for a bug report.

    It asks every node, adds the files named with --file, and removes secrets.
    """
    scanner = Scanner(load_policy_or_exit(policy) if policy else fetch_policy_or_use_built_in(connection))
    found = {
        **run_async_command(_fetch_node_diagnostics(connection)),
        **{f"files/{n}-{path.name}": _read_log_tail(path) for n, path in enumerate(files, 1)},
    }
    try:
        out.write_bytes(build_tar_archive({name: redact_secrets(scanner, data) for name, data in found.items()}))
    except OSError as error:
        exit_with_error(str(error))
    print_message(f"{len(found)} files are in {out}. Check the archive before you send it.")


def redact_secrets(scanner: Scanner, data: bytes) -> bytes:
    """Return ``data`` without passwords in known formats, and without any value that the policy of ``scanner``
    redacts or quarantines.
    """
    text = scanner.redact_text(_apply_redactions(MULTILINE_SECRET_REDACTIONS, decode_for_scanning(data)))
    return "\n".join(_apply_redactions(PASSWORD_REDACTIONS, line) for line in text.split("\n")).encode()


def _apply_redactions(forms: Iterable[tuple[re.Pattern[str], str]], text: str) -> str:
    for form, hidden in forms:
        text = form.sub(hidden, text)
    return text


def build_tar_archive(files: dict[str, bytes]) -> bytes:
    """Build a compressed tar archive of these files."""
    target = io.BytesIO()
    with tarfile.open("swoosh-debug.tar.gz", "w:gz", target) as archive:
        for name, data in sorted(files.items()):
            entry = tarfile.TarInfo(f"swoosh-debug/{name}")
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return target.getvalue()


async def _fetch_node_diagnostics(connection: CommandConnection) -> dict[str, bytes]:
    transport = AuthorisedTransport(HttpTransport(), connection.token)
    found = dict[str, bytes]()
    survey = await fetch_health_of_members(connection, with_joining=True)
    targets: list[tuple[str | None, str]] = []
    for url in connection.endpoints:
        targets += [(node, url) for node in survey.endpoints if survey.endpoints[node] == url] or [(None, url)]
    for node, reason in survey.silent.items():
        if node not in connection.endpoints:
            found[f"nodes/{node}/health"] = f"no answer: {reason}".encode()
            print_message(f"{node} is unavailable: {reason}")
    try:
        for number, (target, url) in enumerate(targets, 1):
            found[f"nodes/{number}/url"] = url.encode()
            for name, path in DIAGNOSTIC_ROUTES.items():
                found[f"nodes/{number}/{name}"] = await _fetch_body_or_error(
                    direct_to_node(transport, target), url.rstrip("/") + path, connection.timeout
                )
    finally:
        await transport.close()
    return found


async def _fetch_body_or_error(transport: Transport, url: str, timeout: float) -> bytes:
    try:
        return (await transport.request("GET", url, headers={}, body=None, timeout=timeout)).body
    except (RequestNotSent, ResponseLost) as error:
        return f"no answer: {error}".encode()


def _read_log_tail(path: Path) -> bytes:
    with path.open("rb") as file:
        if file.seek(max(0, path.stat().st_size - MAX_LOG_TAIL_BYTES)):
            file.readline()  # half a password has no known form
        return file.read()
