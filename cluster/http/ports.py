"""Opens a node's two ports and its connections to the other members, first without a store and then with one."""

import asyncio
from collections.abc import AsyncIterator, Awaitable
from contextlib import asynccontextmanager
from dataclasses import dataclass

from aiohttp import web

from cluster.common.addresses import format_address
from cluster.config import Address, NodeConfig
from cluster.http.connections import build_connection_handler_factory
from cluster.http.listener import HttpListener
from cluster.http.request import LIMITS_APP_KEY
from cluster.network.outbound import PeerHttpClient
from cluster.network.peer_port import PeerPortListener, ProtocolFactory
from cluster.node.address_book import PeerAddressBook
from cluster.runtime import exits
from cluster.runtime.clock import Clock
from cluster.runtime.exits import ExitCode
from cluster.security import tls
from cluster.security.caller_certificate import CallerCertificateReloader
from cluster.security.tls import NodeTlsCredentials
from cluster.storage.bootstrap import Bootstrap


class ClosingProtocol(asyncio.Protocol):
    """Closes each connection at once."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport.close()


@dataclass(frozen=True, slots=True)
class NodePorts:
    """Holds the addresses and certificates of a node's ports. A port that cannot be bound ends the process."""

    settings: NodeConfig
    credentials: NodeTlsCredentials
    caller_certificate: CallerCertificateReloader | None
    addresses: PeerAddressBook
    clock: Clock

    @asynccontextmanager
    async def connect_to_peers(self, bootstrap: Bootstrap | None) -> AsyncIterator[PeerHttpClient]:
        """Yield the client for calls to the members that have the same ``bootstrap``."""
        peers = PeerHttpClient(
            *(self.credentials, self.settings.cluster_id, self.addresses, self.addresses.seen),
            own_port=self.settings.peer[1],
            bootstrap_hash=bootstrap.hash if bootstrap else None,
        )
        try:
            yield peers
        finally:
            await peers.close()

    @asynccontextmanager
    async def serve_callers(self, app: web.Application) -> AsyncIterator[HttpListener]:
        """Open the port for callers. It opens before the node is ready, so that they learn what it waits for."""
        listener = HttpListener(app, self.clock, app[LIMITS_APP_KEY])
        await _bind_or_exit(listener.start(*self.settings.http, self.caller_certificate), self.settings.http)
        try:
            yield listener
        finally:
            await listener.stop()

    @asynccontextmanager
    async def serve_members(
        self, app: web.Application, listener: HttpListener, raft: ProtocolFactory
    ) -> AsyncIterator[None]:
        """Open the port for members, which carries the consensus stream, their calls, and operators' requests."""
        runner = web.AppRunner(app, handle_signals=False)
        await runner.setup()
        port = PeerPortListener(
            context=tls.create_server_context(self.credentials),
            cluster_id=self.settings.cluster_id,
            members=self.addresses.names,
            protocols={
                tls.RAFT_ALPN_PROTOCOL: raft,
                tls.RELAY_ALPN_PROTOCOL: listener.create_relayed_connection,
                tls.HTTP_ALPN_PROTOCOL: build_connection_handler_factory(runner, access_log=None),
            },
        )
        await _bind_or_exit(port.start(*self.settings.peer), self.settings.peer)
        try:
            yield
        finally:
            port.stop()
            await runner.cleanup()


async def _bind_or_exit(listening: Awaitable[None], address: Address) -> None:
    try:
        await listening
    except OSError as error:
        exits.exit_fatally(
            ExitCode.UNAVAILABLE, f"cannot listen on {format_address(address)}: {error.strerror or error}"
        )
