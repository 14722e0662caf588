"""Runs a repository's nodes for the commands that need its board while `swoosh up` is stopped.

This is a process of its own, which all such commands share. It ends with the last of them, or when `swoosh up` starts.
Locks tell it both, so that also holds if a command is killed:

    temporary.lock    this process holds it, and writes the nodes' endpoints into it
    commands.lock     each of the commands holds a shared lock on it

The nodes listen on loopback, and not on their usual ports. Agents and other machines may be waiting at those, and would
begin attempts that lose their cluster a second later.
"""

from __future__ import annotations

import os
import socket
from contextlib import ExitStack, suppress
from ipaddress import ip_address

from cluster.agents.home import Home
from cluster.agents.local import records
from cluster.agents.local.background import LOOK_SECONDS
from cluster.agents.local.files import commands_lock, listen_file
from cluster.agents.local.node_ports import ports_of, write_ports
from cluster.agents.local.nodes import LocalNodes
from cluster.agents.local.server import Server
from cluster.agents.local.supervisor import Restarts
from cluster.agents.names import has_shared_lock
from cluster.runtime.clock import Clock
from cluster.runtime.together import end_in_order


async def serve_commands(home: Home, lock: int, server: Server, clock: Clock) -> None:
    """Run the nodes for as long as commands need them. ``lock`` is the descriptor that holds ``home.temporary_lock``.

    Raises:
        ServiceFailed, OSError, ValueError: they cannot run; the text says why.
    """
    if not _are_needed(home):
        return
    summary = write_ports(home.nodes_folder, _free_ports(len(ports_of(home.nodes_folder))), "temporary-")
    listen = ip_address("127.0.0.1") if listen_file(home).exists() else None  # so that reads still need a token
    nodes = LocalNodes(summary, clock, lambda _: None, listen=listen, restarts=Restarts(waits_for_room=False))
    server.renew_license(home.nodes_folder, nodes.cluster_id)
    os.write(lock, " ".join(nodes.endpoints).encode())
    try:
        await end_in_order(_until_unneeded(home, clock), nodes.run())
    finally:
        os.ftruncate(lock, 0)


def _are_needed(home: Home) -> bool:
    return has_shared_lock(commands_lock(home)) and not home.is_up


async def _until_unneeded(home: Home, clock: Clock) -> None:
    """Wait, and then store the board, so that the report shows what the commands have changed."""
    while _are_needed(home):
        await clock.sleep(LOOK_SECONDS)
    with suppress(OSError):
        if (record := records.load(home)) and (board := await records.read_board(home)):
            records.RecordFile(home).store(records.updated(record, board, clock.wall_us() // 1000))


def _free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]
