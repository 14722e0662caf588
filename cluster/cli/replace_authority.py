"""``swoosh certs replace-authority``: gives a cluster a new certificate authority while it serves.

There are three steps, and each begins only when every running node reports that it has taken the one before. So any two
nodes accept each other at all times. The only record of progress is the files themselves: a step that is done changes
nothing when it is repeated, so an interrupted command is simply run again. The old authority's key is not needed.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple

import click
import msgspec

from cluster import config
from cluster.cli.cluster_directory import NEXT_AUTHORITY, ClusterDirectory
from cluster.cli.connection import Connection, connected, is_given
from cluster.cli.errors import UNKNOWN_EXIT, in_one_line, run
from cluster.cli.init import AUTHORITY_LIFE, CERTIFICATE_LIFE, CLOCK_SLACK
from cluster.cli.keys import RECIPIENTS, replace
from cluster.cli.messages import fail, say
from cluster.cli.options import FOLDER, yes_option
from cluster.config import Misconfigured
from cluster.config.reader import read
from cluster.runtime.clock import SystemClock
from cluster.runtime.durable import sync_names
from cluster.security import certificates, secret_files
from cluster.security.certificates import AUTHORITY, NODE, KeyPair, Trust
from cluster.security.key_tokens import token_for
from cluster.security.secret_files import SecretError
from cluster.security.tls import Credentials, PeerName
from swoosh.client import Client, Key, Policy, Unavailable

LOOK_SECONDS, ASK_SECONDS = 0.5, 3.0
REPORT_SECONDS = 12.0
"""How long the command waits before it says for what. Nodes read their files every five seconds."""
AGAIN = "The cluster keeps serving. Run the same command again to go on"
FILES = (AUTHORITY, NODE, config.TLS_KEY)
"""No step changes all of them. But the operator can repeat one command, which also suits a node that missed a step."""
_KEY_BEGINS = b"-----BEGIN PRIVATE KEY-----"


class NodeFiles:
    """The certificates in one node's directory. Nothing here needs the node's identity, which may be elsewhere."""

    def __init__(self, directory: ClusterDirectory, node: str) -> None:
        if not directory.has(node):
            raise Misconfigured(f"{node} is a member, but {directory.path} lacks its directory; copy it here")
        self._name, self._home = PeerName(node, directory.cluster_id), directory.path / node
        self.folder = self._home / read(directory.config_of(node), {}).file.peer.certificates
        self._recipients = secret_files.recipients_in(self._home / RECIPIENTS)
        self._trust()  # fails before anything is changed

    def trust_too(self, authority: KeyPair) -> None:
        """Add an authority to those that the node trusts."""
        if certificates.authority_id(authority.certificate) not in self._trust().authorities:
            replace(self.folder / AUTHORITY, authority.certificate + (self.folder / AUTHORITY).read_bytes())

    def certify_by(self, authority: KeyPair) -> None:
        """Give the node a new key and certificate. The certificate comes last, and so shows that both are written."""
        if self._trust().issuer == certificates.authority_id(authority.certificate):
            return
        now = _now()
        until = min(now + CERTIFICATE_LIFE, certificates.not_after(authority.certificate))
        made = certificates.make_node(authority, self._name, not_before=now - CLOCK_SLACK, not_after=until)
        replace(self.folder / config.TLS_KEY, secret_files.seal(made.key, self._recipients))
        replace(self.folder / NODE, made.certificate, mode=0o644)

    def trust_only(self, authority: KeyPair) -> None:
        """Withdraw all other authorities."""
        replace(self.folder / AUTHORITY, authority.certificate)

    def _trust(self) -> Trust:
        trusted, own = ((self.folder / name).read_bytes() for name in (AUTHORITY, NODE))
        try:
            return certificates.trust_of(Credentials(self.folder, trusted, own, key=b""))
        except ValueError:
            raise Misconfigured(f"{AUTHORITY} or {NODE} in {self.folder} is damaged; copy both from the node") from None


class Step(NamedTuple):
    """``write`` changes the files of a node. ``is_taken`` gets what the node reports, and the new authority."""

    title: str
    write: Callable[[NodeFiles, KeyPair], None]
    is_taken: Callable[[Trust, str], bool]


STEPS = (
    Step("trust the new authority too", NodeFiles.trust_too, lambda has, new: new in has.authorities),
    Step("get certificates from it", NodeFiles.certify_by, lambda has, new: has.issuer == new),
    Step("refuse the old authority", NodeFiles.trust_only, lambda has, new: has.authorities == (new,)),
)


class Member(msgspec.Struct, frozen=True):
    """A row of `GET /members`, as far as it matters here."""

    id: str
    role: str
    trust: Trust | None = None
    trouble: str | None = None

    @property
    def answers(self) -> bool:
        return self.role != "unknown"


@click.command("replace-authority", epilog="Example: swoosh certs replace-authority my-cluster")
@click.argument("directory", type=FOLDER)
@click.option(
    "--stopped",
    multiple=True,
    metavar="NODE",
    help="Do not wait for this node, which is down. It needs its new files before it starts. May be repeated.",
)
@click.option(
    "--wait",
    type=click.FloatRange(min=0),
    default=1800,
    show_default=True,
    help="Seconds to wait for the nodes in each step. After that the command exits with 75, and can be run again.",
)
@yes_option
@connected
def replace_authority(
    connection: Connection, directory: Path, stopped: tuple[str, ...], wait: float, yes: bool
) -> None:
    """Give the cluster a new certificate authority while it serves.

    DIRECTORY is the one that `swoosh init` made; without --endpoint, the nodes that it lists are asked. In each of
    three steps, the command changes files in the nodes' directories, and waits until the nodes use them. Copy them to
    nodes that run elsewhere when it says so. If it is interrupted, run it again.
    """
    try:
        with in_one_line():
            files = ClusterDirectory(directory)
            endpoints = connection.endpoints if is_given("endpoints") else tuple(files.urls.values())
            token = connection.token if is_given("token") else _admin_token(files) or connection.token
            guide = Guide(files, endpoints, token, frozenset(stopped), wait)
            nodes = {node: NodeFiles(files, node) for node in run(guide.members())}
            if not (yes or (directory / NEXT_AUTHORITY).exists()) and sys.stdin.isatty():
                click.confirm(f"Replace the certificate authority of {', '.join(nodes)}?", abort=True, err=True)
            authority = _next_authority(files)
            run(guide.carry_out(nodes, authority))
            _make_current(directory, authority)
    except (Misconfigured, SecretError, ValueError) as error:
        fail(str(error))
    say(f"The old authority is refused. The new one is in {directory}: keep its ca.key safe, and delete older copies.")
    for node in stopped:
        say(f"Before you start {node}, give it {', '.join(FILES)} from {nodes[node].folder}.")
    new = certificates.authority_id(authority.certificate)
    connection.show({"authority": new, "nodes": list(nodes)}, ("NODE", "AUTHORITY"), [(node, new) for node in nodes])


@dataclass(frozen=True, slots=True)
class Guide:
    """One run of the command. ``wait`` is in seconds."""

    files: ClusterDirectory
    endpoints: tuple[str, ...]
    token: str | None
    stopped: frozenset[str]
    wait: float

    async def members(self) -> list[str]:
        """The names of all members, if their authority can be replaced now."""
        try:
            found = await self._ask()
        except Unavailable as error:
            if self.stopped != self.files.urls.keys():
                raise Unavailable(f"{error}. Start the nodes, or name their addresses with --endpoint") from None
            return sorted(self.stopped)
        for node in sorted(self.stopped):
            if node not in found or found[node].answers:
                fail(f"--stopped: {node} {'is running' if node in found else 'is not a member'}")
        if old := [node for node, member in found.items() if member.answers and member.trust is None]:
            fail(f"upgrade {', '.join(old)} first: an older release keeps trusting the old authority")
        return sorted(found)

    async def carry_out(self, nodes: Mapping[str, NodeFiles], authority: KeyPair) -> None:
        """Do whatever is left of the three steps."""
        new = certificates.authority_id(authority.certificate)
        try:
            for number, step in enumerate(STEPS, 1):
                say(f"Step {number} of {len(STEPS)}: the nodes {step.title}.")
                for each in nodes.values():
                    step.write(each, authority)
                await self._until_taken(step, new, {node: nodes[node] for node in nodes if node not in self.stopped})
        except asyncio.CancelledError:
            say(f"Interrupted. {AGAIN}.")
            raise

    async def _until_taken(self, step: Step, new: str, nodes: Mapping[str, NodeFiles]) -> None:
        clock, reported = SystemClock(), list[str]()
        deadline, report_at = clock.monotonic() + self.wait, clock.monotonic() + REPORT_SECONDS
        obstacles = await self._obstacles(step, new, nodes)
        if obstacles:
            say("If these nodes run elsewhere, copy the files into their directories there now:")
        for node in obstacles:
            say(f"  {node}: {' '.join(str(nodes[node].folder / name) for name in FILES)}")
        while obstacles:
            now, lines = clock.monotonic(), [f"Waiting: {node} {why}" for node, why in obstacles.items()]
            if lines != reported and now >= min(report_at, deadline):
                reported, report_at = lines, now + REPORT_SECONDS
                for line in lines:
                    say(line)
            if now >= deadline:
                fail(f"the old authority is still trusted. {AGAIN}", UNKNOWN_EXIT)
            await clock.sleep(LOOK_SECONDS)
            obstacles = await self._obstacles(step, new, nodes)

    async def _obstacles(self, step: Step, new: str, nodes: Collection[str]) -> dict[str, str]:
        """Why each node cannot go on to the next step."""
        try:
            found = await self._ask() if nodes else {}
        except Unavailable as error:
            return dict.fromkeys(nodes, f"cannot be asked: {error}")
        obstacles = {}
        for node in nodes:
            member = found.get(node, Member(node, "unknown"))
            trouble = f" ({member.trouble})" if member.trouble else ""
            if not member.answers:
                obstacles[node] = f"does not answer{trouble}. Start it, or run this again with --stopped {node}"
            elif member.trust is None or not step.is_taken(member.trust, new):
                obstacles[node] = f"does not use the new files yet{trouble}"
        return obstacles

    async def _ask(self) -> dict[str, Member]:
        """What the endpoints know of the members. Raises Unavailable if none answers."""
        answers = await asyncio.gather(*map(self._ask_one, self.endpoints))
        documents = [each for each in answers if not isinstance(each, Unavailable)]
        if not documents:
            raise Unavailable(str(answers[0]))
        for each in documents:
            if each["cluster_id"] != self.files.cluster_id:
                fail(f"{self.files.path} belongs to {self.files.cluster_id}, but {each['cluster_id']} has answered")
            if each.get("member_change"):
                fail("a change of members is in progress; finish or cancel it first, with `swoosh member change`")
        rows = [msgspec.convert(row, Member) for each in documents for row in each["members"]]
        return {row.id: row for row in sorted(rows, key=lambda row: (row.id, row.answers))}

    async def _ask_one(self, endpoint: str) -> dict[str, Any] | Unavailable:
        async with Client(endpoint, token=self.token, policy=Policy(ASK_SECONDS, ASK_SECONDS)) as client:
            try:
                return dict(await client.get("/members"))
            except Unavailable as error:
                return error


def _admin_token(files: ClusterDirectory) -> str | None:
    key = files.path / "keys" / "admin.pem"
    return token_for(Key.load(key), files.cluster_id) if key.exists() else None


def _next_authority(files: ClusterDirectory) -> KeyPair:
    """The authority that an interrupted run has made, or else a new one."""
    path, now = files.path / NEXT_AUTHORITY, _now()
    if not path.exists():
        made = certificates.make_authority(
            files.cluster_id, not_before=now - CLOCK_SLACK, not_after=now + AUTHORITY_LIFE
        )
        replace(path, made.certificate + made.key)
    certificate, begins, key = path.read_bytes().partition(_KEY_BEGINS)
    certificates.private_key(begins + key, f"the key in {path}")
    return KeyPair(certificate, begins + key)


def _make_current(directory: Path, authority: KeyPair) -> None:
    replace(directory / "ca.key", authority.key)
    replace(directory / AUTHORITY, authority.certificate, mode=0o644)
    (directory / NEXT_AUTHORITY).unlink()
    sync_names(directory)


def _now() -> datetime:
    return datetime.fromtimestamp(SystemClock().wall_us() // 1_000_000, UTC)
