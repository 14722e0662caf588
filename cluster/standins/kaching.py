"""``swoosh simulate kaching``: a simulated license authority, to try a cluster without a real one.

It answers as the adapter expects by default (cluster/providers/kaching.py): one license, one client secret,
and tokens in JWS compact form signed with its own Ed25519 key. `PATCH /control` changes its answers and faults while it
runs. Nodes cannot tell it from a real authority.

It must never protect a real license: anyone who can reach its port can change its answers.
"""

from __future__ import annotations

from base64 import urlsafe_b64encode
from hmac import compare_digest
from pathlib import Path
from typing import Any, Literal

import click
import msgspec
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from cluster.network.outbound import Reply
from cluster.runtime.clock import Clock, SystemClock
from cluster.runtime.randomness import SystemEntropy
from cluster.security.node_key import NodeKey
from cluster.security.secret_files import write_private
from cluster.standins.serving import add_control, changed, listen_on, serve
from swoosh import signing
from swoosh.client import Key
from swoosh.errors import UNREADABLE
from swoosh.principal import CANONICAL

SILENCE_SECONDS = 60.0
SEALED = "kaching.secret.age"
"""The file name of a node's encrypted copy of the client secret."""


class Behaviour(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The answers and faults of the authority. Times in milliseconds.

    Attributes:
        status: the license's status in the next token.
        life_ms: how long a token is valid.
        grace_ms: the grace period that the token grants after its end; None leaves that to the cluster's settings.
        latency_ms: the delay before each answer.
        retry_after_s: answer 429 with this Retry-After; 0 turns this off.
        outage: `error` answers 500, `reset` drops the connection, `silence` answers nothing.
        clock_ms: the error of its clock.
        forged: sign with a wrong key.
    """

    status: Literal["active", "grace", "suspended", "expired", "denied"] = "active"
    life_ms: int = 3_600_000
    grace_ms: int | None = None
    latency_ms: int = 0
    retry_after_s: int = 0
    outage: Literal["none", "error", "reset", "silence"] = "none"
    clock_ms: int = 0
    forged: bool = False


class Authority:
    """One license, and the key that signs its tokens. Does not handle connections."""

    def __init__(self, key: NodeKey, license_id: str, secret: str, clock: Clock) -> None:
        self.behaviour = Behaviour()
        self.asked = 0
        """The number of requests received."""
        self._key, self._license_id, self._secret, self._clock = key, license_id, secret, clock
        self._other = Ed25519PrivateKey.from_private_bytes(bytes(32))

    @property
    def public_key(self) -> str:
        """The public key, 64 hex digits."""
        return self._key.principal.removeprefix(CANONICAL)

    def change(self, members: dict[str, Any]) -> None:
        """Change the behaviour.

        Raises:
            msgspec.ValidationError: a field or value is not valid.
        """
        self.behaviour = changed(self.behaviour, members)

    def answer(self, license_id: str, authorization: str, body: bytes) -> Reply:
        """A token, or an error. An unknown license gets a signed token with the status `denied`."""
        says = self.behaviour
        if says.outage == "error":
            return _reply(500, error="an outage, as ordered")
        if says.retry_after_s:
            refused = _reply(429, error="too many questions")
            return refused._replace(headers={"retry-after": str(says.retry_after_s)})
        if not compare_digest(authorization.encode(errors="replace"), f"Bearer {self._secret}".encode()):
            return _reply(401, error="the client secret is wrong")
        try:
            question = msgspec.json.decode(body, type=dict[str, Any])
        except UNREADABLE as error:
            return _reply(400, error=str(error))
        status = says.status if license_id == self._license_id else "denied"
        return _reply(200, token=self._token(license_id, status, question))

    def _token(self, license_id: str, status: str, question: dict[str, Any]) -> str:
        says = self.behaviour
        now_ms = self._clock.wall_us() // 1000 + says.clock_ms
        claims: dict[str, Any] = {
            "license_id": license_id,
            "sub": question.get("cluster_id"),
            "nonce": question.get("nonce"),
            "iat": now_ms / 1000,
            "exp": (now_ms + says.life_ms) / 1000,
            "status": status,
            "features": [],
        }
        if says.grace_ms is not None:
            claims["grace_until"] = (now_ms + says.life_ms + says.grace_ms) / 1000
        signed = f"{_part({'alg': 'EdDSA', 'typ': 'JWT'})}.{_part(claims)}"
        return f"{signed}.{signing.sign(self._other if says.forged else self._key.private, signed.encode())}"


def application(authority: Authority, clock: Clock) -> web.Application:
    """The routes."""

    async def post_token(request: web.Request) -> web.StreamResponse:
        authority.asked += 1
        await clock.sleep(authority.behaviour.latency_ms / 1000)
        if authority.behaviour.outage == "silence":
            await clock.sleep(SILENCE_SECONDS)
        if authority.behaviour.outage in ("reset", "silence") and request.transport is not None:
            request.transport.abort()
        authorization = request.headers.get("Authorization", "")
        said = authority.answer(request.match_info["license_id"], authorization, await request.read())
        return web.Response(status=said.status, headers=said.headers, body=said.body)

    app = web.Application()
    app.router.add_post("/v1/licenses/{license_id}/token", post_token)
    add_control(app, authority)
    return app


@click.command(
    context_settings={"help_option_names": ["-h", "--help"]}, epilog="Example: swoosh simulate kaching licenses"
)
@click.option("--host", default="127.0.0.1", show_default=True, help="The address to listen on.")
@click.option("--port", type=click.IntRange(0, 65_535), default=9440, show_default=True, help="0 picks a free port.")
@click.option("--license", "license_id", default="development", show_default=True, help="The id of the license.")
@click.argument("directory", type=click.Path(exists=True, file_okay=False, path_type=Path))
def main(host: str, port: int, license_id: str, directory: Path) -> None:
    """Run a simulated KACHING license authority.

    Its key and client secret are in DIRECTORY; missing files are created.

    Prints the [kaching] section for a node's swoosh.toml. Add it there, and encrypt the client secret for the node:
    swoosh keys seal DIRECTORY/kaching.secret --into NODE'S-DIRECTORY.
    """
    clock = SystemClock()
    authority = Authority(_key(directory / "kaching.pem"), license_id, _secret(directory / "kaching.secret"), clock)
    listening = listen_on(host, port)
    url = f"http://{host}:{listening.getsockname()[1]}"
    named = {"url": url, "license_id": license_id, "secret": SEALED, "public_key": authority.public_key}
    section = "\n".join(["[kaching]", *(f'{name} = "{value}"' for name, value in named.items())])
    serve(application(authority, clock), listening, section)


def _key(path: Path) -> NodeKey:
    if not path.exists():
        write_private(path, Key.generate().pem())
    return NodeKey.of(load_pem_private_key(path.read_bytes(), password=None))


def _secret(path: Path) -> str:
    if not path.exists():
        write_private(path, SystemEntropy().token(32).hex().encode())
    return path.read_text("ascii").strip()


def _reply(status: int, **members: str) -> Reply:
    return Reply(status, {}, msgspec.json.encode(members))


def _part(claims: dict[str, Any]) -> str:
    return urlsafe_b64encode(msgspec.json.encode(claims)).rstrip(b"=").decode()
