"""KACHING, the license authority. It is asked before a license ends, and only its signed answers count.

There are three cases (Brief §6, §11). *Active*: a signed token says so, and the fact lives as long as the token.
*Refused*: a signed token says suspended or denied; that takes effect at once. *No answer*: the authority is unreachable
or throttling, or its answer is not valid. Then nothing is recorded, and the current fact expires. The leader's
automatic proposals then move projects to the grace period and, when that is over, to EXPIRED. In all cases, the next
valid token restores the license without manual steps.

No public document describes its requests and answers. So this module uses the simplest form, one JSON request and a
token in JWS compact form signed with Ed25519 (RFC 7515, RFC 8037), and the configuration names every path, header and
member. An empty name means that the item is not sent or not expected.

A token is accepted only if the authority's key signed it for this cluster and license, as the answer to this request
(its nonce), and at a time close to ours. It is never stored: only its content and its fingerprint are recorded, and a
new leader continues from that fact.
"""

from __future__ import annotations

import base64
from collections.abc import Iterator, Mapping
from datetime import datetime
from math import isfinite
from typing import Any
from urllib.parse import quote

import msgspec
import structlog
from msgspec import field

from cluster.network.outbound import Blocked, Busy, Call, Outside, Reply, Unreachable
from cluster.providers.license import LOOK_SECONDS, LicenseFile
from cluster.providers.provider import Leadership, Provider
from cluster.providers.system import Host, System, is_http_url
from cluster.runtime.backoff import Backoff
from cluster.runtime.randomness import Entropy
from cluster.runtime.section import SealedFile, Section
from swoosh import canonical, facts, limits, signing
from swoosh.errors import UNREADABLE, Malformed
from swoosh.facts import Known
from swoosh.hashing import digest_bytes, is_hex
from swoosh.hlc import time_text
from swoosh.outcome import FactAccepted

RETRY_SECONDS = 1.0
RETRY_SECONDS_MAX = 30.0
AFTER_A_NO_SECONDS = 5.0
JITTER = 0.2
"""Pauses are shortened at random by up to this share, so that clusters do not all ask at the same time."""
NONCE_BYTES = 16
TIMEOUT_SECONDS = 5.0
CLOCKS_APART_MS = 5 * 60_000
"""If a token's issue time differs from ours by more than this, one of the clocks must be wrong."""
TOKEN_CHARS_MAX = 16 * 1024
STATUSES = ("active", "grace", "suspended", "expired", "denied")
_log = structlog.get_logger(__name__)


class NoAnswer(Exception):
    """The authority gave no valid answer, for the reason given. This does not mean that the license is refused."""


# --- the tables of the configuration ----------------------------------------------------------------------------------


class RequestFields(Section, frozen=True):
    """Names of the fields in the JSON request for a token."""

    cluster_id: str = "cluster_id"  # Field that holds the cluster's id.
    node_id: str = "node_id"  # Field that holds the node's id.
    nonce: str = "nonce"  # Field that holds a random number.


class Claims(Section, frozen=True):
    """Names of the claims in a token. Times are seconds since 1970 UTC (RFC 7519 §2) or RFC 3339 text."""

    license_id: str = "license_id"  # Claim that holds the license's id.
    cluster_id: str = "sub"  # Claim that holds the cluster's id.
    nonce: str = "nonce"  # Claim that repeats the random number of the request.
    issued_at: str = "iat"  # Claim that says when the token was issued.
    valid_until: str = "exp"  # Claim that says when the license expires.
    status: str = "status"  # Claim that holds the status of the license.
    grace_until: str = "grace_until"  # Claim that says when the grace period ends.
    features: str = "features"  # Claim that lists the licensed features.
    max_nodes: str = "max_nodes"  # Claim that holds the licensed number of nodes.


class Terms(System, frozen=True):
    """KACHING, the license authority, and the details of its API."""

    url: str = ""
    """URL of the license authority; without it, the license file is read."""
    license_id: str = ""
    """Id of this cluster's license."""
    secret: SealedFile = ""
    """Sealed file with the client secret."""
    public_key: str = ""
    """The authority's Ed25519 key, as 64 lower-case hexadecimal digits."""
    path: str = "/v1/licenses/{license_id}/token"
    """Path that is appended to `url` to ask for a token."""
    secret_header: str = "Authorization"
    """Header that carries the client secret; empty to send no secret."""
    secret_prefix: str = "Bearer "
    """Text in that header before the client secret."""
    reply_token: str = "token"
    """Field of the JSON response that holds the token; empty if the whole response is the token."""
    request: RequestFields = RequestFields()
    claims: Claims = Claims()
    statuses: dict[str, str] = field(default_factory=dict)
    """Maps the authority's names for a license status to SWOOSH's, such as `REVOKED = "denied"`."""

    def faults(self) -> Iterator[str]:
        if self == Terms():
            return
        if not is_http_url(self.url):
            yield "kaching.url: expected http(s)://host[:port], without a password"
        if not self.path.startswith("/"):
            yield f"kaching.path: must begin with /, got {self.path[:80]!r}"
        if not self.license_id:
            yield "kaching.license_id: missing; set the id of this cluster's license"
        if self.secret_header and not self.secret:
            yield "kaching.secret: name the file that holds the client secret, or set secret_header to nothing"
        if not is_hex(self.public_key, 64):
            yield "kaching.public_key: expected the authority's Ed25519 key, 64 lower-case hex digits"
        if not (self.claims.status and self.claims.valid_until):
            yield "kaching.claims: status and valid_until must be named; a token needs both"
        for word, status in self.statuses.items():
            if status not in STATUSES:
                yield f"kaching.statuses: {word[:80]!r} must mean one of {', '.join(STATUSES)}"

    @property
    def address(self) -> str:
        """Where to ask for a token."""
        return self.url.rstrip("/") + self.path.replace("{license_id}", quote(self.license_id, safe=""))

    def notices(self) -> Iterator[str]:
        if self.url.startswith("http:"):
            yield "kaching.url: the client secret is sent unencrypted; use https in production"

    def providers(self, host: Host) -> Iterator[Provider]:
        """The license comes from its authority if there is one, else from the file."""
        yield Kaching(self, host.node_id, host.outside, host.entropy) if self.url else LicenseFile(host.license)


# --- the provider -----------------------------------------------------------------------------------------------------


class Kaching:
    """Asks for tokens and records what they say, while its node leads."""

    name = "kaching"

    def __init__(self, terms: Terms, node_id: str, outside: Outside, entropy: Entropy) -> None:
        self._terms, self._node_id, self._outside, self._entropy = terms, node_id, outside, entropy
        self.trouble: str | None = None

    async def run(self, leadership: Leadership) -> None:
        """Ask whenever it is due, until cancelled."""
        self.trouble = None  # an old problem from an earlier term may be gone
        retry = Backoff(RETRY_SECONDS, RETRY_SECONDS_MAX)
        while True:
            await self._until_due(leadership)
            try:
                await self._refresh(leadership)
            except (Blocked, Unreachable, NoAnswer) as error:
                self._complain(f"the authority gave no valid answer: {error}; {_what_holds(self._held(leadership))}")
                asked_for = error.seconds if isinstance(error, Busy) else 0.0
                pause = max(asked_for, self._jittered(retry.failed()))
            else:
                retry.succeeded()
                pause = self._jittered(RETRY_SECONDS if self.trouble is None else AFTER_A_NO_SECONDS)
            await leadership.clock.sleep(pause)

    async def _until_due(self, leadership: Leadership) -> None:
        """Wait until the authority must be asked again, by the recorded fact. Look again and again: timers stand
        still while the machine sleeps, its clock may be set, and the fact is void once the key that signed it is
        revoked."""
        share = self._jittered(2 / 3)
        while (held := self._held(leadership)) is not None and held.body["status"] == "active":
            due_ms = held.observed_at + share * (held.expires_at - held.observed_at)
            if leadership.now_ms >= due_ms:
                break
            await leadership.clock.sleep(min((due_ms - leadership.now_ms) / 1000, LOOK_SECONDS))

    async def _refresh(self, leadership: Leadership) -> None:
        """Ask once, and record the answer if it is new.

        Raises:
            Blocked, Unreachable, NoAnswer: there was no valid answer, or it could not be recorded.
        """
        cluster_id, nonce = leadership.registry.cluster_id, self._entropy.token(NONCE_BYTES).hex()
        asked = question(self._terms, cluster_id=cluster_id, node_id=self._node_id, nonce=nonce)
        reply = await self._outside.request(asked)
        said = answer(self._terms, reply, cluster_id=cluster_id, nonce=nonce, now_ms=leadership.now_ms)
        await self._put_on_record(leadership, said)
        if said.status == "active":
            self._recover()
        else:
            self._complain(f"license {said.license_id} is {said.status}, the authority says")

    async def _put_on_record(self, leadership: Leadership, said: facts.License) -> None:
        held = self._held(leadership)
        if said.status == "active":
            if said.valid_until <= leadership.now_ms:
                raise NoAnswer(f"its token ran out at {time_text(said.valid_until)}; is a clock wrong?")
        elif held is None or (held.body["status"], held.body.get("grace_until", 0)) != (said.status, said.grace_until):
            said = _ended(said, held, leadership.now_ms)
        else:
            return  # a refusal stands until the answer changes, so it is recorded once
        body: dict[str, Any] = msgspec.to_builtins(said)
        lives_ms = max(0, said.valid_until - leadership.now_ms)
        (recorded,) = await leadership.submit(
            [leadership.fact("license", leadership.registry.cluster_id, body, lives_ms=lives_ms)]
        )
        if not isinstance(recorded, FactAccepted):
            raise NoAnswer(f"its answer could not be recorded: {recorded}"[:300])

    def _held(self, leadership: Leadership) -> Known | None:
        """The recorded fact about this license. A fact about another license, from an earlier source, does not
        count."""
        held = leadership.registry.fact("license", leadership.registry.cluster_id)
        return held if held is not None and held.body["license_id"] == self._terms.license_id else None

    def _jittered(self, length: float) -> float:
        return length * (1 - JITTER * self._entropy.random())

    def _complain(self, trouble: str) -> None:
        if self.trouble is None:  # log it once, not at every try
            _log.warning("the license authority gives no license", reason=trouble)
        self.trouble = trouble

    def _recover(self) -> None:
        if self.trouble is not None:
            _log.info("the license authority gives a license again")
        self.trouble = None


def _ended(said: facts.License, held: Known | None, now_ms: int) -> facts.License:
    """Set the end of a license that is not active to when it ended, even if the token itself is valid for longer."""
    ended = now_ms if held is None else min(now_ms, held.body["valid_until"])
    return msgspec.structs.replace(said, valid_until=min(said.valid_until, ended))


def _what_holds(held: Known | None) -> str:
    if held is None:
        return "no license is held"
    if held.body["status"] != "active":
        return f"the license remains {held.body['status']}"
    return f"the license held is active until {time_text(held.body['valid_until'])}, then its grace period begins"


# --- requests and answers ---------------------------------------------------------------------------------------------


def question(terms: Terms, *, cluster_id: str, node_id: str, nonce: str) -> Call:
    """The request for a token."""
    values = {"cluster_id": cluster_id, "node_id": node_id, "nonce": nonce}
    body = {name: values[field] for field, name in _named(terms.request)}
    headers = {"Content-Type": "application/json"}
    if terms.secret_header:
        headers[terms.secret_header] = terms.secret_prefix + terms.secret
    return Call("kaching", "POST", terms.address, msgspec.json.encode(body), headers, timeout=TIMEOUT_SECONDS)


def answer(terms: Terms, reply: Reply, *, cluster_id: str, nonce: str, now_ms: int) -> facts.License:
    """What the authority says about the license. A signed refusal counts, whatever the HTTP status.

    Raises:
        NoAnswer: its answer holds no valid token.
    """
    token = _token(terms, reply)
    if len(token) > TOKEN_CHARS_MAX:
        raise NoAnswer(f"its token has {len(token)} characters; up to {TOKEN_CHARS_MAX} are read")
    said = _verified(terms, token)
    claims = {field: said.get(name) for field, name in _named(terms.claims)}
    expected = {"license_id": terms.license_id, "cluster_id": cluster_id, "nonce": nonce}
    for member, value in expected.items():
        if claims.get(member, value) != value:
            raise NoAnswer(f"its token is about another {member}: {str(claims[member])[:80]!r}")
    if "issued_at" in claims and abs(_moment(claims["issued_at"], "issued_at") - now_ms) > CLOCKS_APART_MS:
        raise NoAnswer(f"its token was issued at {claims['issued_at']}, far from now; is a clock wrong?")
    return _license(terms, claims, token)


def _license(terms: Terms, claims: Mapping[str, Any], token: str) -> facts.License:
    status = terms.statuses.get(str(claims["status"]), claims["status"])
    if status not in STATUSES:
        raise NoAnswer(f"its token has an unknown status: {str(status)[:80]!r}; see kaching.statuses")
    grace = claims.get("grace_until")
    body = {
        "license_id": terms.license_id,
        "status": status,
        "valid_until": _moment(claims["valid_until"], "valid_until"),
        "grace_until": 0 if grace is None else _moment(grace, "grace_until"),
        "features": claims.get("features") or [],
        "max_nodes": claims.get("max_nodes"),
        "token_fingerprint": digest_bytes(token.encode()).hex(),
    }
    try:
        canonical.check(body, "token")
        return msgspec.convert(body, facts.License)
    except (msgspec.ValidationError, Malformed) as error:
        raise NoAnswer(f"its token cannot be read: {error}"[:300]) from None


# --- the token --------------------------------------------------------------------------------------------------------


def _token(terms: Terms, reply: Reply) -> str:
    try:
        if not terms.reply_token:
            return reply.body.decode("ascii").strip()
        return msgspec.convert(msgspec.json.decode(reply.body, type=dict[str, Any]).get(terms.reply_token), str)
    except UNREADABLE:
        raise NoAnswer(f"status {reply.status} without a token, which is not a signed refusal") from None


def _verified(terms: Terms, token: str) -> dict[str, Any]:
    """The claims of a token, if the authority signed it."""
    signed, _, signature = token.rpartition(".")
    header, _, payload = signed.partition(".")
    if not token.isascii() or not signing.verify(bytes.fromhex(terms.public_key), signed.encode(), signature):
        raise NoAnswer("its token is not signed by the authority's key; see kaching.public_key")
    if _part(header).get("alg") not in ("EdDSA", "Ed25519"):
        raise NoAnswer("its token names another algorithm than EdDSA")
    return _part(payload)


def _part(text: str) -> dict[str, Any]:
    try:
        return msgspec.json.decode(base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)), type=dict[str, Any])
    except (ValueError, *UNREADABLE):
        raise NoAnswer("its token is not in JWS compact form") from None


def _moment(value: Any, name: str) -> int:
    """Milliseconds since 1970."""
    try:
        if isinstance(value, str) and (moment := datetime.fromisoformat(value)).tzinfo:
            value = moment.timestamp()
        if isinstance(value, int | float) and not isinstance(value, bool) and isfinite(value):
            return max(0, min(round(value * 1000), limits.HLC_MS_MAX))
    except (ValueError, OverflowError):
        pass
    raise NoAnswer(f"the {name} of its token is not a time: {str(value)[:80]!r}")


def _named(names: RequestFields | Claims) -> list[tuple[str, str]]:
    """(our name, the authority's name) for each member that the authority has."""
    return [(field, name) for field, name in msgspec.structs.asdict(names).items() if name]
