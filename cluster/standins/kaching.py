"""Implements ``swoosh simulate kaching``, a simulated license authority for trying a cluster without a real one.

It responds as the adapter expects by default (cluster/providers/kaching.py). It has one license and one client secret,
and signs tokens in JWS compact form with its own Ed25519 key. `PATCH /control` changes its responses and faults while
it runs. Nodes cannot tell it from a real authority.

It must never protect a real license, because anyone who can reach its port can change its responses.
"""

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
from cluster.runtime.paths import exists
from cluster.runtime.randomness import SystemEntropy
from cluster.security.node_key import NodeKey
from cluster.security.secret_files import write_private_file
from cluster.standins.serving import (
    add_control_routes,
    copy_behaviour_with_fields,
    open_listening_socket,
    serve_until_stopped,
)
from swoosh import signing
from swoosh.client import Key
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.principal import CANONICAL_PREFIX

SILENT_OUTAGE_SECONDS = 60.0
SEALED_SECRET_FILE_NAME = "kaching.secret.age"
"""Names the file that holds a node's encrypted copy of the KACHING client secret."""


class AuthorityBehaviour(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Configures the responses and faults of the authority. Times are in milliseconds.

    Attributes:
        status: The next token gives the license this status.
        life_ms: A token is valid for this long.
        grace_ms: The token grants this grace period after its end. None leaves that to the cluster's settings.
        latency_ms: Each response is delayed by this much.
        retry_after_s: The authority responds with 429 and this Retry-After. 0 turns this off.
        outage: `error` responds with 500, `reset` drops the connection, and `silence` sends no response.
        clock_ms: The authority's clock is off by this much.
        forged: The authority signs with a wrong key.
    """

    status: Literal["active", "grace", "suspended", "expired", "denied"] = "active"
    life_ms: int = 3_600_000
    grace_ms: int | None = None
    latency_ms: int = 0
    retry_after_s: int = 0
    outage: Literal["none", "error", "reset", "silence"] = "none"
    clock_ms: int = 0
    forged: bool = False


class SimulatedLicenseAuthority:
    """Simulates the KACHING license authority by issuing signed tokens for one license.

    The HTTP handling is outside this class.
    """

    def __init__(self, key: NodeKey, license_id: str, secret: str, clock: Clock) -> None:
        self.behaviour = AuthorityBehaviour()
        self.asked = 0
        """The number of requests received."""
        self._key = key
        self._license_id = license_id
        self._secret = secret
        self._clock = clock
        self._other = Ed25519PrivateKey.from_private_bytes(bytes(32))

    @property
    def public_key(self) -> str:
        """Return the public key as 64 hex digits."""
        return self._key.principal.removeprefix(CANONICAL_PREFIX)

    def update_behaviour(self, members: dict[str, Any]) -> None:
        """Change how the simulated authority responds.

        ``members`` maps fields of ``AuthorityBehaviour`` to their new values.

        Raises:
            msgspec.ValidationError: A field or value is not valid.
        """
        self.behaviour = copy_behaviour_with_fields(self.behaviour, members)

    def handle_token_request(self, license_id: str, authorization: str, body: bytes) -> Reply:
        """Reply with a token or an error. An unknown license gets a signed token with the status `denied`."""
        behaviour = self.behaviour
        if behaviour.outage == "error":
            return _build_json_reply(500, error="an outage, as ordered")
        if behaviour.retry_after_s:
            refused = _build_json_reply(429, error="too many questions")
            return refused._replace(headers={"retry-after": str(behaviour.retry_after_s)})
        if not compare_digest(authorization.encode(errors="replace"), f"Bearer {self._secret}".encode()):
            return _build_json_reply(401, error="the client secret is wrong")
        try:
            question = msgspec.json.decode(body, type=dict[str, Any])
        except DECODE_OR_DEPTH_ERRORS as error:
            return _build_json_reply(400, error=str(error))
        status = behaviour.status if license_id == self._license_id else "denied"
        return _build_json_reply(200, token=self._sign_token(license_id, status, question))

    def _sign_token(self, license_id: str, status: str, question: dict[str, Any]) -> str:
        behaviour = self.behaviour
        now_ms = self._clock.wall_us() // 1000 + behaviour.clock_ms
        claims: dict[str, Any] = {
            "license_id": license_id,
            "sub": question.get("cluster_id"),
            "nonce": question.get("nonce"),
            "iat": now_ms / 1000,
            "exp": (now_ms + behaviour.life_ms) / 1000,
            "status": status,
            "features": [],
        }
        if behaviour.grace_ms is not None:
            claims["grace_until"] = (now_ms + behaviour.life_ms + behaviour.grace_ms) / 1000
        signed = f"{_encode_jws_segment({'alg': 'EdDSA', 'typ': 'JWT'})}.{_encode_jws_segment(claims)}"
        key = self._other if behaviour.forged else self._key.private
        return f"{signed}.{signing.sign_to_base64url(key, signed.encode())}"


def build_authority_app(authority: SimulatedLicenseAuthority, clock: Clock) -> web.Application:
    """Build the web application with the authority's routes."""

    async def post_token(request: web.Request) -> web.StreamResponse:
        authority.asked += 1
        await clock.sleep(authority.behaviour.latency_ms / 1000)
        if authority.behaviour.outage == "silence":
            await clock.sleep(SILENT_OUTAGE_SECONDS)
        if authority.behaviour.outage in ("reset", "silence") and request.transport is not None:
            request.transport.abort()
        authorization = request.headers.get("Authorization", "")
        said = authority.handle_token_request(request.match_info["license_id"], authorization, await request.read())
        return web.Response(status=said.status, headers=said.headers, body=said.body)

    app = web.Application()
    app.router.add_post("/v1/licenses/{license_id}/token", post_token)
    add_control_routes(app, authority)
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
    authority = SimulatedLicenseAuthority(
        _load_or_create_key(directory / "kaching.pem"),
        license_id,
        _load_or_create_secret(directory / "kaching.secret"),
        clock,
    )
    listening = open_listening_socket(host, port)
    url = f"http://{host}:{listening.getsockname()[1]}"
    named = {
        "url": url,
        "license_id": license_id,
        "secret": SEALED_SECRET_FILE_NAME,
        "public_key": authority.public_key,
    }
    section = "\n".join(["[kaching]", *(f'{name} = "{value}"' for name, value in named.items())])
    serve_until_stopped(build_authority_app(authority, clock), listening, section)


def _load_or_create_key(path: Path) -> NodeKey:
    if not exists(path):
        write_private_file(path, Key.generate().pem())
    return NodeKey.from_private_key(load_pem_private_key(path.read_bytes(), password=None))


def _load_or_create_secret(path: Path) -> str:
    if not exists(path):
        write_private_file(path, SystemEntropy().generate_token_bytes(32).hex().encode())
    return path.read_text("ascii").strip()


def _build_json_reply(status: int, **members: str) -> Reply:
    return Reply(status, {}, msgspec.json.encode(members))


def _encode_jws_segment(claims: dict[str, Any]) -> str:
    return urlsafe_b64encode(msgspec.json.encode(claims)).rstrip(b"=").decode()
