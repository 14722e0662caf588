"""Runs a repository's nodes for the commands that need them while `swoosh up` is stopped.

This is a process of its own, which all such commands share. It ends with the last of them, or when `swoosh up` starts.
Locks tell it both, so that also holds if a command is killed:

    temporary.lock    this process holds it, and writes the nodes' endpoints into it;
                      a command that only reads holds it while it opens the store
    commands.lock     each of the commands holds a shared lock on it

The nodes listen on loopback, and not on their usual ports. Agents and other machines may be waiting at those, and would
begin attempts that lose their cluster a second later.

If a person starts a node that gets the store first, this process ends, and the commands use that node.
"""

import os
import socket
from contextlib import ExitStack, suppress
from ipaddress import ip_address

from cluster.agents.forges.registry import TOKEN_VARIABLES
from cluster.agents.local import records
from cluster.agents.local.server import ServerOperations
from cluster.local_cluster.background import STOP_POLL_SECONDS
from cluster.local_cluster.files import get_commands_lock_path, get_listen_address_path
from cluster.local_cluster.home import RepositoryHome
from cluster.local_cluster.node_ports import read_node_ports, write_node_ports
from cluster.local_cluster.nodes import LocalNodeSupervisor
from cluster.local_cluster.supervisor import RestartPolicy
from cluster.runtime.clock import Clock
from cluster.runtime.file_locks import has_shared_lock
from cluster.runtime.paths import exists
from cluster.runtime.together import run_until_first_ends_then_cancel_in_order


async def run_nodes_while_commands_need_them(
    home: RepositoryHome, lock: int, server: ServerOperations, clock: Clock
) -> None:
    """Run the nodes for as long as commands need them.

    ``lock`` is the descriptor that holds the lock on ``home.temporary_nodes_lock_path``.

    Raises:
        ServiceFailed, OSError, ValueError: they cannot run; the text says why.
    """
    if not _are_nodes_needed(home):
        return
    summary = write_node_ports(
        home.nodes_folder, _find_free_ports(len(read_node_ports(home.nodes_folder))), "temporary-"
    )
    # With a listen address, reads still need a token.
    listen = ip_address("127.0.0.1") if exists(get_listen_address_path(home)) else None
    nodes = LocalNodeSupervisor(
        summary,
        clock,
        lambda _: None,
        listen=listen,
        restarts=RestartPolicy(waits_for_room=False, waits_for_store=False),
        hidden_variables=TOKEN_VARIABLES,
    )
    server.renew_license(home.nodes_folder, nodes.cluster_id)
    os.write(lock, " ".join(nodes.endpoints).encode())
    try:
        await run_until_first_ends_then_cancel_in_order(_wait_until_nodes_unneeded(home, clock), nodes.run())
    finally:
        os.ftruncate(lock, 0)


def _are_nodes_needed(home: RepositoryHome) -> bool:
    return has_shared_lock(get_commands_lock_path(home)) and not home.is_swoosh_up_running


async def _wait_until_nodes_unneeded(home: RepositoryHome, clock: Clock) -> None:
    """Wait until no command needs the temporary nodes any more.

    Then store the board in the run record, so that `swoosh report` shows what the commands have changed.
    """
    while _are_nodes_needed(home):
        await clock.sleep(STOP_POLL_SECONDS)
    with suppress(OSError):
        if (record := records.load_run_record(home)) and (board := await records.try_read_board(home)):
            records.RunRecordFile(home).write_record(
                records.apply_board_snapshot(record, board, clock.wall_us() // 1000)
            )


def _find_free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]
