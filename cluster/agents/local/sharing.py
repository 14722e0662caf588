"""Opens a repository's own cluster to other machines, for `swoosh up --listen`.

While the nodes listen for other machines, every read needs a token, even a read from this machine, because a request
through a tunnel looks like a local request. Commands in the repository make theirs from the person's key.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from ipaddress import IPv4Address, IPv6Address, ip_address
from urllib.parse import urlsplit

from cluster.agents.git.branches import SharedBranches
from cluster.agents.git.command import GitError, does_git_command_succeed, run_git_in_folder
from cluster.agents.git.push_guard import guard_pushes
from cluster.agents.git.remote import RefUpdate
from cluster.agents.home import RepositoryHome
from cluster.agents.interfaces import ALL_PATHS_PATTERNS
from cluster.agents.local.files import get_listen_address_path
from cluster.agents.policy.submissions.pushes import PushScanOptions
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.paths import exists
from swoosh.client import Board

IpAddress = IPv4Address | IPv6Address
_SWOOSH_BRANCH_PREFIX = "refs/heads/swoosh/"
_UNACCEPTED_WORK_PREFIXES = (f"{_SWOOSH_BRANCH_PREFIX}tasks/", f"{_SWOOSH_BRANCH_PREFIX}kept/")
"""Lists the prefixes of the branches that may hold unaccepted work.

All other branches have only the user's commits and accepted work.
"""
LISTEN_INSTRUCTIONS = (
    "Stop `swoosh up`, and start it with --listen ADDRESS: this machine's IP address in your network or VPN, 0.0.0.0 "
    "for all of them, or 127.0.0.1 behind a tunnel"
)


def read_listen_address(home: RepositoryHome) -> IpAddress | None:
    """Return the address at which the repository's nodes listen for other machines, or None if they do not.

    Raises:
        ValueError: the file is damaged.
    """
    return (
        ip_address(get_listen_address_path(home).read_text().strip()) if exists(get_listen_address_path(home)) else None
    )


def choose_listen_address(home: RepositoryHome, wanted: str | None) -> IpAddress | None:
    """Return the address at which the nodes listen for other machines in this run.

    ``wanted`` is an IP address, or is empty to stop listening. It is remembered for later runs.

    Raises:
        OSError: this machine does not have the address.
    """
    if wanted == "":
        get_listen_address_path(home).unlink(missing_ok=True)
    address = ip_address(wanted) if wanted else read_listen_address(home)
    if address is not None and not _is_address_of_this_machine(address):
        raise OSError(f"this machine has no address {address}; name another with --listen, or none: --listen ''")
    if wanted:
        with replace_file_atomically(get_listen_address_path(home)) as draft:
            draft.write_text(f"{address}\n")
    return address


def build_listen_variables(endpoint: str, listen: IpAddress | None) -> dict[str, str]:
    """Return the environment variables that make the node with this endpoint listen for other machines."""
    return (
        {"SWOOSH_HTTP_LISTEN": _format_host_and_port(endpoint, listen), "SWOOSH_HTTP_READERS": "keys"} if listen else {}
    )


def resolve_local_endpoint(endpoint: str, listen: IpAddress | None) -> str:
    """Return the URL at which this machine reaches one of its own nodes.

    ``endpoint`` is the node's configured endpoint. ``listen`` is the address at which it listens for other machines.
    """
    if listen is not None and listen.is_unspecified:
        listen = ip_address("127.0.0.1" if listen.version == 4 else "::1")
    return f"http://{_format_host_and_port(endpoint, listen)}" if listen else endpoint


def _format_host_and_port(endpoint: str, address: IpAddress) -> str:
    host = str(address) if address.version == 4 else f"[{address}]"
    return f"{host}:{urlsplit(endpoint).port}"


def list_external_endpoints(home: RepositoryHome, endpoints: Sequence[str]) -> tuple[str, ...]:
    """Return the addresses at which other machines probably reach the cluster.

    ``endpoints`` are the addresses that this machine uses.

    Raises:
        ValueError: the repository's own nodes do not listen for other machines.
    """
    address = read_listen_address(home)
    if address is None and exists(home.nodes_folder):
        raise ValueError(f"no other machine can reach this cluster yet. {LISTEN_INSTRUCTIONS}. Then invite again")
    if address is not None and address.is_unspecified:
        return tuple(f"http://{socket.gethostname()}:{urlsplit(each).port}" for each in endpoints)
    return tuple(endpoints)


async def start_sharing_branches_on_remote(
    home: RepositoryHome, board: Board, say: Callable[[str], None], remote: str
) -> RepositoryHome:
    """Make ``remote`` the remote where machines share their branches, and push the existing work.

    Change nothing if one is shared already, or if the repository lacks this remote.

    Raises:
        GitError: the work cannot be pushed. The setting then stays unchanged.
    """
    if home.remote or not await does_git_command_succeed(home.top, "remote", "get-url", remote):
        return home
    listed = await run_git_in_folder(home.top, "for-each-ref", "--format=%(refname) %(objectname)", "refs/heads")
    tips = dict(line.split() for line in listed.splitlines())
    if updates := [RefUpdate(ref, commit) for ref, commit in tips.items() if ref.startswith(_SWOOSH_BRANCH_PREFIX)]:
        is_new = await board.client.state(board.project, projection=["Meta"]) is None
        protected = ALL_PATHS_PATTERNS if is_new else (await board.excerpt()).board.rules.protected or ()
        decided = [commit for ref, commit in tips.items() if not ref.startswith(_UNACCEPTED_WORK_PREFIXES)]
        scan = PushScanOptions(protected, decided)
        try:
            with nullcontext() if is_new else guard_pushes(board):
                await SharedBranches(home.git_folder, remote).shared.push(updates, scan, "--atomic")
        except GitError as error:
            raise GitError(
                f"the branches swoosh/* cannot be pushed to {remote}, where machines share them. {error}"
            ) from None
    await run_git_in_folder(home.top, "config", "swoosh.remote", remote)
    say(f"The branches swoosh/* are on {remote} from now on. Agents see only those of your commits that you push.")
    return home._replace(remote=remote)


def _is_address_of_this_machine(address: IpAddress) -> bool:
    try:
        with socket.socket(socket.AF_INET if address.version == 4 else socket.AF_INET6) as probe:
            probe.bind((str(address), 0))
    except OSError as error:
        return error.errno not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)
    return True
