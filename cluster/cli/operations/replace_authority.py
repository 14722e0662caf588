"""Implements ``swoosh certs replace-authority``, which gives a cluster a new certificate authority while it serves.

The nodes first trust the new authority too, then get certificates from it, and finally refuse the old authority. Each
step begins only when every running node reports that it has completed the previous step. So any two nodes accept each
other at all times. The certificate files are the only record of progress. Repeating a completed step changes nothing,
so an interrupted command is simply run again. The old authority's key is not needed.
"""

import asyncio
import sys
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import click
import msgspec

from cluster import config
from cluster.cli.common.connection import CommandConnection, add_connection_options, is_option_or_cluster_given
from cluster.cli.common.errors import UNKNOWN_OUTCOME_EXIT_CODE, run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FOLDER, yes_option
from cluster.cli.common.questions import confirm_or_abort
from cluster.cli.operations.directory_options import exit_on_directory_error, find_own_endpoints
from cluster.common.durations import SecondsRange
from cluster.directory.authority import NodeCertificateFiles, build_authority_files, load_or_create_next_authority
from cluster.directory.cluster_directory import ClusterDirectory
from cluster.directory.files import NEXT_AUTHORITY_FILE, write_files
from cluster.directory.opening import open_directory
from cluster.directory.platform_directory import PlatformDirectory
from cluster.directory.summary import ADMIN_KEY_FILE
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from cluster.security import certificates
from cluster.security.certificates import AUTHORITY, NODE, CertificateAndKey, TrustedAuthorities
from swoosh.client import Client, Key, Policy, Unavailable
from swoosh.client.tokens import (
    KeyTokens,
    ReadCredential,
)

LOOK_SECONDS = 0.5
ASK_SECONDS = 3.0
WAIT_NOTICE_SECONDS = 12.0
"""Is the time that the command waits for the nodes before it prints which nodes it is waiting for.

Nodes reread their certificate files only every five seconds.
"""
RERUN_ADVICE = "The cluster keeps serving. Run the same command again to go on"
CERTIFICATE_FILES = (AUTHORITY, NODE, config.TLS_KEY_FILE_NAME)
"""Lists the files that the operator must copy to each remote node in every step of replacing the certificate authority.

No step changes all these files. But copying them all lets the operator repeat one command, and also updates a node that
has missed a step.
"""


class AuthorityReplacementStep(NamedTuple):
    """Describes one step of replacing a cluster's certificate authority.

    ``write`` changes a node's certificate files for the step. ``is_taken`` returns whether a node has completed the
    step, given the node's report of its trusted authorities and the new authority's id.
    """

    title: str
    write: Callable[[NodeCertificateFiles, CertificateAndKey], None]
    is_taken: Callable[[TrustedAuthorities, str], bool]


REPLACEMENT_STEPS = (
    AuthorityReplacementStep(
        "trust the new authority too",
        NodeCertificateFiles.add_trusted_authority,
        lambda has, new: new in has.authorities,
    ),
    AuthorityReplacementStep(
        "get certificates from it",
        lambda files, authority: files.issue_certificate(authority, SystemClock()),
        lambda has, new: has.issuer == new,
    ),
    AuthorityReplacementStep(
        "refuse the old authority",
        NodeCertificateFiles.remove_other_authorities,
        lambda has, new: has.authorities == (new,),
    ),
)


class MemberTrustReport(msgspec.Struct, frozen=True):
    """Holds the certificate authorities that a member trusts, with its id, role and problem.

    The fields come from the member's row in `GET /members`.
    """

    id: str
    role: str
    trust: TrustedAuthorities | None = None
    trouble: str | None = None

    @property
    def is_responding(self) -> bool:
        return self.role != "unknown"


@click.command("replace-authority", epilog="Example: swoosh certs replace-authority my-cluster")
@click.argument("directory", type=EXISTING_FOLDER)
@click.option(
    "--stopped",
    multiple=True,
    metavar="NODE",
    help="Do not wait for this node, which is down. It needs its new files before it starts. May be repeated.",
)
@click.option(
    "--wait",
    type=SecondsRange(min=0),
    default=1800,
    show_default=True,
    help="Seconds to wait for the nodes in each step. After that the command exits with 75, and can be run again.",
)
@yes_option
@add_connection_options
def replace_authority(
    connection: CommandConnection, directory: Path, stopped: tuple[str, ...], wait: float, yes: bool
) -> None:
    """Replace the certificate authority without an outage.

    DIRECTORY is the directory that `swoosh init` made. Without --endpoint, the command contacts the nodes that
    DIRECTORY lists. In each of three steps, the command changes files in the nodes' directories, and waits until the
    nodes use them. When it says so, run DIRECTORY/apply, or copy the files to nodes that run elsewhere. If it is
    interrupted, run it again.
    """
    with exit_on_directory_error():
        files = open_directory(directory)
        endpoints = find_own_endpoints(connection, files)
        token = (
            connection.token
            if is_option_or_cluster_given("token") or is_option_or_cluster_given("reading_key")
            else _derive_admin_token(files) or connection.token
        )
        guide = AuthorityReplacementCommand(files, endpoints, token, frozenset(stopped), wait)
        nodes = {
            node: files.open_certificate_files(node)
            for node in run_async_command(guide.verify_replaceable_and_list_members())
        }
        for each in nodes.values():
            each.read_trusted_authorities()  # fails before anything is changed
        if not (yes or exists(directory / NEXT_AUTHORITY_FILE)) and sys.stdin.isatty():
            confirm_or_abort(f"Replace the certificate authority of {', '.join(nodes)}?")
        authority = load_or_create_next_authority(directory, files.cluster_id, SystemClock())
        run_async_command(guide.complete_replacement_steps(nodes, authority))
        write_files(directory, build_authority_files(authority))
    print_message(
        f"The old authority is refused. The new one is in {directory}: keep its ca.key safe, and delete older copies."
    )
    for node in stopped:
        if isinstance(files, PlatformDirectory):
            print_message(f"{node} gets its new files from {files.apply_command}")
        else:
            print_message(f"Before you start {node}, give it {', '.join(CERTIFICATE_FILES)} from {nodes[node].folder}.")
    new = certificates.compute_authority_id(authority.certificate)
    connection.show({"authority": new, "nodes": list(nodes)}, ("NODE", "AUTHORITY"), [(node, new) for node in nodes])


@dataclass(frozen=True, slots=True)
class AuthorityReplacementCommand:
    """Carries out one run of ``swoosh certs replace-authority``.

    ``wait`` is the time in seconds to wait for the nodes in each step, and ``stopped`` names the nodes that are not
    waited for.
    """

    files: ClusterDirectory
    endpoints: tuple[str, ...]
    token: ReadCredential
    stopped: frozenset[str]
    wait: float

    async def verify_replaceable_and_list_members(self) -> list[str]:
        """Return the names of the cluster's members.

        End the command if their certificate authority cannot be replaced now.
        """
        try:
            found = await self._fetch_member_trust_reports()
        except Unavailable as error:
            if self.stopped != self.files.urls.keys():
                raise Unavailable(f"{error}. Start the nodes, or name their addresses with --endpoint") from None
            return sorted(self.stopped)
        for node in sorted(self.stopped):
            if node not in found or found[node].is_responding:
                exit_with_error(f"--stopped: {node} {'is running' if node in found else 'is not a member'}")
        return sorted(found)

    async def complete_replacement_steps(
        self, nodes: Mapping[str, NodeCertificateFiles], authority: CertificateAndKey
    ) -> None:
        """Carry out the remaining steps of replacing the certificate authority of ``nodes`` with ``authority``.

        After each step, wait until all running nodes use the new files.
        """
        new = certificates.compute_authority_id(authority.certificate)
        try:
            for number, step in enumerate(REPLACEMENT_STEPS, 1):
                print_message(f"Step {number} of {len(REPLACEMENT_STEPS)}: the nodes {step.title}.")
                for each in nodes.values():
                    step.write(each, authority)
                await self._wait_until_nodes_complete_step(
                    step, new, {node: nodes[node] for node in nodes if node not in self.stopped}
                )
        except asyncio.CancelledError:
            print_message(f"Interrupted. {RERUN_ADVICE}.")
            raise

    async def _wait_until_nodes_complete_step(
        self, step: AuthorityReplacementStep, new: str, nodes: Mapping[str, NodeCertificateFiles]
    ) -> None:
        clock = SystemClock()
        reported = list[str]()
        deadline = clock.monotonic() + self.wait
        report_at = clock.monotonic() + WAIT_NOTICE_SECONDS
        obstacles = await self._explain_nodes_not_done_with_step(step, new, nodes)
        if obstacles and isinstance(self.files, PlatformDirectory):
            print_message(f"Run {self.files.apply_command} now, in another terminal.")
        elif obstacles:
            print_message("If these nodes run elsewhere, copy the files into their directories there now:")
            for node in obstacles:
                print_message(f"  {node}: {' '.join(str(nodes[node].folder / name) for name in CERTIFICATE_FILES)}")
        while obstacles:
            now = clock.monotonic()
            lines = [f"Waiting: {node} {why}" for node, why in obstacles.items()]
            if lines != reported and now >= min(report_at, deadline):
                reported = lines
                report_at = now + WAIT_NOTICE_SECONDS
                for line in lines:
                    print_message(line)
            if now >= deadline:
                exit_with_error(f"the old authority is still trusted. {RERUN_ADVICE}", UNKNOWN_OUTCOME_EXIT_CODE)
            await clock.sleep(LOOK_SECONDS)
            obstacles = await self._explain_nodes_not_done_with_step(step, new, nodes)

    async def _explain_nodes_not_done_with_step(
        self, step: AuthorityReplacementStep, new: str, nodes: Collection[str]
    ) -> dict[str, str]:
        """Return, for each of ``nodes`` that has not completed ``step``, the reason why.

        ``new`` is the id of the new certificate authority.
        """
        try:
            found = await self._fetch_member_trust_reports() if nodes else {}
        except Unavailable as error:
            return dict.fromkeys(nodes, f"cannot be asked: {error}")
        obstacles = {}
        for node in nodes:
            member = found.get(node, MemberTrustReport(node, "unknown"))
            trouble = f" ({member.trouble})" if member.trouble else ""
            if not member.is_responding:
                obstacles[node] = f"does not answer{trouble}. Start it, or run this again with --stopped {node}"
            elif member.trust is None or not step.is_taken(member.trust, new):
                obstacles[node] = f"does not use the new files yet{trouble}"
        return obstacles

    async def _fetch_member_trust_reports(self) -> dict[str, MemberTrustReport]:
        """Fetch `GET /members` from all endpoints, and return each member's report of the authorities that it trusts.

        Raise Unavailable if no endpoint responds.
        """
        answers = await asyncio.gather(*map(self._fetch_members_from, self.endpoints))
        documents = [each for each in answers if not isinstance(each, Unavailable)]
        if not documents:
            raise Unavailable(str(answers[0]))
        for each in documents:
            self.files.check_cluster_id(each["cluster_id"])
            if each.get("member_change"):
                exit_with_error(
                    "a change of members is in progress; finish or cancel it first, with `swoosh member change`"
                )
        rows = [msgspec.convert(row, MemberTrustReport) for each in documents for row in each["members"]]
        return {row.id: row for row in sorted(rows, key=lambda row: (row.id, row.is_responding))}

    async def _fetch_members_from(self, endpoint: str) -> dict[str, Any] | Unavailable:
        async with Client(endpoint, token=self.token, policy=Policy(ASK_SECONDS, ASK_SECONDS)) as client:
            try:
                return dict(await client.get("/members"))
            except Unavailable as error:
                return error


def _derive_admin_token(files: ClusterDirectory) -> KeyTokens | None:
    key = files.path / ADMIN_KEY_FILE
    return KeyTokens(lambda: Key.load(key)) if exists(key) else None
