"""Opens connections to a NATS broker.

The library nats-py opens its own sockets, so this module restricts it. The restricted client never reconnects by
itself, never connects to a server that a broker recommends, and never sends credentials over a connection that should
be encrypted and is not. (By default, nats-py believes a broker that says it has no TLS, whatever the URL says.)

One file holds the credentials, in one of NATS's forms: ``user:password``, a token, the seed of an nkey (``SU…``), or a
``.creds`` file with a JWT and its seed. A token may contain a colon too, so credentials that the broker refuses as user
and password are sent once more as a token. Seeds are handled here, since nats-py would need another library for just
two calls.

This module uses private names of nats-py, so pyproject.toml excludes releases of nats-py in which those names may
differ.
"""

import asyncio
import base64
import binascii
import re
import ssl
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from nats.aio.client import Client, Srv
from nats.aio.msg import Msg
from nats.errors import Error, SecureConnWantedError

from cluster.common.addresses import format_address
from cluster.network.outbound import UnreachableError, extract_host_and_port
from cluster.providers.broker import BrokerConnection, BrokerCredentials, BrokerMessageCallback
from cluster.runtime.clock import SystemClock, wait_for_future_or_deadline
from cluster.security.tls import load_certificate_and_key
from swoosh.client import dns
from swoosh.client.tls import build_client_context, get_default_context

CONNECT_STEP_TIMEOUT_SECONDS = 2
"""Each step of connecting to a NATS broker may take this many seconds.

The steps are address, greeting, encryption, login and subscriptions.
"""
CLOSE_TIMEOUT_SECONDS = 1.0
PING_INTERVAL_SECONDS = 5
"""The client pings the NATS broker at this interval. After two pings without an answer, the connection counts as
lost.
"""
_SEED_BYTES = 36  # a prefix of 2, the seed, a checksum of 2
_USER_NKEY_PREFIX_BYTE = 20 << 3
_NKEY_SEED_PATTERN = re.compile(r"SU[A-Z2-7]{40,}")
"""Matches the seed of a NATS user's nkey. It also matches a damaged seed, so that such a seed is never sent as a
token.
"""
_CREDS_BLOCK_PATTERN = re.compile(r"-----BEGIN [A-Z ]+-----\s*(\S+)\s*-+END")


class NatsBroker:
    """Opens connections to a NATS server, or to the servers of one NATS cluster."""

    def __init__(self, access: BrokerCredentials) -> None:
        self._access = access

    async def connect(self, url: str, subjects: Sequence[str], on_message: BrokerMessageCallback) -> BrokerConnection:
        """Open a connection that receives all messages on the subjects.

        A ``tls://`` URL requires TLS. With ``nats://``, the broker decides.
        """
        try:
            return await self._connect_with_login_mode(url, subjects, on_message, as_token=False)
        except UnreachableError as error:
            if "authorization violation" not in str(error).lower() or not _is_ambiguous_login(self._access.login):
                raise
        return await self._connect_with_login_mode(url, subjects, on_message, as_token=True)

    async def _connect_with_login_mode(
        self, url: str, subjects: Sequence[str], on_message: BrokerMessageCallback, *, as_token: bool
    ) -> BrokerConnection:
        try:
            connection = _NatsConnection(url, self._access, as_token=as_token)
        except (OSError, ValueError) as error:
            raise UnreachableError(f"backbeat at {extract_host_and_port(url)}: {error}"[:300]) from None
        opening = asyncio.ensure_future(connection.open(subjects, on_message))
        try:
            await asyncio.wait([opening])
            await opening
        except (Error, OSError, ValueError, TimeoutError) as error:
            reason = connection.describe_error(error)
            await connection.close()
            raise UnreachableError(reason) from None
        except asyncio.CancelledError:
            await _cancel_until_done(opening)
            await connection.close()
            raise
        return connection


class _NatsConnection:
    def __init__(self, url: str, access: BrokerCredentials, *, as_token: bool) -> None:
        self._url = url
        self._context = _create_tls_context(access) if urlsplit(url).scheme == "tls" else None
        self._handshake_first = access.handshake_first and self._context is not None
        self._client = _RestrictedNatsClient(encrypted=self._context is not None and not self._handshake_first)
        login = access.login.strip()
        self._credentials = {"token": login} if as_token else self._client.parse_credentials(login)
        self._first_error: Exception | None = None

    @property
    def disconnect_reason(self) -> str | None:
        if not self._client.is_closed and not self._is_subject_forbidden:
            return None
        return self.describe_error(Error("the connection was lost"))

    @property
    def _is_subject_forbidden(self) -> bool:
        """Return whether the broker has refused permission for a subject.

        The connection then stays open, but no messages arrive.
        """
        return "permissions violation" in str(self._first_error).lower()

    def describe_error(self, error: Exception) -> str:
        """Describe a connection error. Prefer the first cause that nats-py reported, if there is one."""
        cause = self._first_error or error
        address = extract_host_and_port(self._url)
        message = f"backbeat at {address}: {type(cause).__name__} {cause}"
        return dns.add_lookup_problem(message, address.rpartition(":")[0])[:300]

    async def open(self, subjects: Sequence[str], on_message: BrokerMessageCallback) -> None:
        async def deliver(message: Msg) -> None:
            on_message(message.data)

        await self._client.connect(
            self._url,
            error_cb=self._remember_first_error,
            allow_reconnect=False,
            max_reconnect_attempts=1,
            reconnect_time_wait=0,
            connect_timeout=CONNECT_STEP_TIMEOUT_SECONDS,
            ping_interval=PING_INTERVAL_SECONDS,
            tls=self._context,
            tls_handshake_first=self._handshake_first,
            **self._credentials,
        )
        for subject in subjects:
            await self._client.subscribe(subject, cb=deliver)
        for _ in range(2):  # nats-py sends the first ping before the subscriptions, which it only queued
            await self._client.flush(CONNECT_STEP_TIMEOUT_SECONDS)
        if self._first_error is not None and self._is_subject_forbidden:
            raise self._first_error

    async def publish(self, subject: str, data: bytes, headers: Mapping[str, str]) -> None:
        try:
            await self._client.publish(subject, data, headers=dict(headers))
        except (Error, OSError) as error:
            raise UnreachableError(self.describe_error(error)) from None

    async def close(self) -> None:
        """Close the connection, but wait only briefly, because nats-py never finishes closing a connection whose
        TLS handshake has failed.
        """
        clock = SystemClock()
        closing = asyncio.ensure_future(self._client.close())
        await wait_for_future_or_deadline(clock, clock.monotonic() + CLOSE_TIMEOUT_SECONDS, closing)
        await _cancel_until_done(closing)

    async def _remember_first_error(self, error: Exception) -> None:
        self._first_error = self._first_error or error


class _RestrictedNatsClient(Client):
    def __init__(self, *, encrypted: bool) -> None:
        super().__init__()
        self._encrypted = encrypted

    @property
    def ssl_context(self) -> ssl.SSLContext:
        """Return the context for TLS, which a broker may also demand although its address begins with `nats://`."""
        return self.options.get("tls") or get_default_context()

    async def _connect_to_server(self, s: Srv) -> None:
        """Connect to the first of the server's addresses that responds. TLS still verifies the server's name."""
        assert s.uri.port is not None, "the library fills in the default port"
        *others, last = (
            replace(s, uri=s.uri._replace(netloc=format_address((ip, s.uri.port))))
            for ip in await dns.resolve_host(s.uri.hostname or "", CONNECT_STEP_TIMEOUT_SECONDS)
        )
        for server in others:
            with suppress(OSError):
                await super()._connect_to_server(server)
                return
        await super()._connect_to_server(last)

    def _connect_command(self) -> bytes:
        if self._encrypted and not self._server_info.get("tls_required"):
            raise SecureConnWantedError
        return super()._connect_command()

    def parse_credentials(self, login: str) -> dict[str, Any]:
        """Convert the content of the credentials file to keyword arguments for `connect`.

        Raises:
            ValueError: the seed is invalid.
        """
        blocks = _CREDS_BLOCK_PATTERN.findall(login)
        if len(blocks) == 2:
            jwt, seed = blocks
            return {
                "user_jwt_cb": lambda: bytearray(jwt.encode()),
                "signature_cb": _make_nonce_signer(_decode_nkey_seed(seed)),
            }
        if _NKEY_SEED_PATTERN.fullmatch(login):
            key = _decode_nkey_seed(login)
            self._public_nkey = _encode_public_nkey(key)
            return {"signature_cb": _make_nonce_signer(key)}
        user, colon, password = login.partition(":")
        if colon:
            return {"user": user, "password": password}
        return {"token": login} if login else {}


def _is_ambiguous_login(login: str) -> bool:
    """Return whether the credentials could be either `user:password` or a token that contains a colon."""
    return ":" in login and not _CREDS_BLOCK_PATTERN.search(login)


async def _cancel_until_done(task: asyncio.Future[None]) -> None:
    """Cancel ``task`` repeatedly until it is done.

    A single cancellation is not enough, because nats-py catches it in several places.
    """
    while not task.done():
        task.cancel()
        await SystemClock().sleep(0)
    if not task.cancelled():
        task.exception()  # read it, or asyncio logs it


def _decode_nkey_seed(seed: str) -> Ed25519PrivateKey:
    try:
        raw = base64.b32decode(seed + "=" * (-len(seed) % 8))
    except binascii.Error:
        raise ValueError("the nkey seed is not base32") from None
    if len(raw) != _SEED_BYTES or binascii.crc_hqx(raw[:-2], 0).to_bytes(2, "little") != raw[-2:]:
        raise ValueError("the nkey seed is damaged")
    return Ed25519PrivateKey.from_private_bytes(raw[2:-2])


def _encode_public_nkey(key: Ed25519PrivateKey) -> str:
    raw = bytes([_USER_NKEY_PREFIX_BYTE]) + key.public_key().public_bytes_raw()
    return base64.b32encode(raw + binascii.crc_hqx(raw, 0).to_bytes(2, "little")).rstrip(b"=").decode()


def _make_nonce_signer(key: Ed25519PrivateKey) -> Any:
    return lambda nonce: base64.b64encode(key.sign(nonce.encode()))


def _create_tls_context(access: BrokerCredentials) -> ssl.SSLContext:
    context = build_client_context(access.authorities or None)
    if access.certificate:
        load_certificate_and_key(context, Path(access.certificate).read_bytes(), access.certificate_key.encode())
    return context
