"""Renews the cluster's license at KACHING, the license authority. Only the authority's signed responses are trusted.

There are three cases (Brief §6, §11). *Active*: a signed token says that the license is active, and the license fact
lives as long as the token. *Refused*: a signed token says suspended or denied, which takes effect at once. *No answer*:
the authority is unreachable or throttling, or its answer is not valid. In that case nothing is recorded, and the
current fact expires. The leader's automatic proposals then move projects to the grace period and, when that is over, to
EXPIRED. In all cases, the next valid token restores the license without manual steps.

No public document describes KACHING's requests and answers. So this module uses the simplest form, one JSON request and
a token in JWS compact form signed with Ed25519 (RFC 7515, RFC 8037), and the configuration names every path, header and
field. An empty name means that the item is not sent or not expected.

A token is accepted only if the authority's key signed it for this cluster and license, with the nonce of this request,
and at a time close to the node's time. The token is never stored: only its content and its fingerprint are recorded as
a fact, and a new leader continues from that fact.
"""

import base64
from collections.abc import Iterator, Mapping
from datetime import datetime
from math import isfinite
from typing import Any
from urllib.parse import quote

import msgspec
import structlog
from msgspec import field

from cluster.network.outbound import (
    OutboundBlocked,
    OutboundCall,
    OutboundGateway,
    RemoteSystemBusy,
    Reply,
    UnreachableError,
)
from cluster.providers.license import POLL_SECONDS, LicenseFileProvider
from cluster.providers.provider import LeaderTermContext, Provider
from cluster.providers.system import OutsideSystemSettings, ProviderContext, is_http_url
from cluster.runtime.backoff import ExponentialBackoff
from cluster.runtime.randomness import Entropy
from cluster.runtime.section import ConfigSection, SealedFile
from swoosh import canonical, facts, limits, signing
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, Malformed
from swoosh.facts import StoredFact
from swoosh.hashing import compute_raw_sha256, is_hex
from swoosh.hlc import format_timestamp
from swoosh.outcome import FactAccepted

RETRY_SECONDS = 1.0
RETRY_SECONDS_MAX = 30.0
RETRY_AFTER_REFUSAL_SECONDS = 5.0
PAUSE_JITTER_SHARE = 0.2
"""Pauses between requests to the license authority are shortened at random by up to this share, so that clusters do
not all ask at the same time.
"""
NONCE_BYTES = 16
TIMEOUT_SECONDS = 5.0
CLOCK_SKEW_MS_MAX = 5 * 60_000
"""A license token is refused if its issue time differs from this node's time by more than this many milliseconds,
because one of the clocks must then be wrong.
"""
TOKEN_CHARS_MAX = 16 * 1024
LICENSE_STATUSES = ("active", "grace", "suspended", "expired", "denied")
_log = structlog.get_logger(__name__)


class NoValidLicenseToken(Exception):
    """Signals that the license authority gave no valid token. This does not mean that the license is refused."""


# --- the tables of the configuration ----------------------------------------------------------------------------------


class LicenseRequestFieldNames(ConfigSection, frozen=True):
    """Names the fields of the JSON request for a license token."""

    cluster_id: str = "cluster_id"  # Field that holds the cluster's id.
    node_id: str = "node_id"  # Field that holds the node's id.
    nonce: str = "nonce"  # Field that holds a random number.


class LicenseClaimNames(ConfigSection, frozen=True):
    """Names the claims in a license token. Times are seconds since 1970 UTC (RFC 7519 §2) or RFC 3339 text."""

    license_id: str = "license_id"  # Claim that holds the license's id.
    cluster_id: str = "sub"  # Claim that holds the cluster's id.
    nonce: str = "nonce"  # Claim that repeats the random number of the request.
    issued_at: str = "iat"  # Claim that says when the token was issued.
    valid_until: str = "exp"  # Claim that says when the license expires.
    status: str = "status"  # Claim that holds the status of the license.
    grace_until: str = "grace_until"  # Claim that says when the grace period ends.
    features: str = "features"  # Claim that lists the licensed features.
    max_nodes: str = "max_nodes"  # Claim that holds the licensed number of nodes.


class KachingSettings(OutsideSystemSettings, frozen=True):
    """Configures KACHING, the license authority, and the details of its API."""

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
    request: LicenseRequestFieldNames = LicenseRequestFieldNames()
    claims: LicenseClaimNames = LicenseClaimNames()
    statuses: dict[str, str] = field(default_factory=dict)
    """Maps the authority's names for a license status to SWOOSH's, such as `REVOKED = "denied"`."""

    def faults(self) -> Iterator[str]:
        if self == KachingSettings():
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
            if status not in LICENSE_STATUSES:
                yield f"kaching.statuses: {word[:80]!r} must mean one of {', '.join(LICENSE_STATUSES)}"

    @property
    def token_url(self) -> str:
        """Return the URL at which the license token is requested."""
        return self.url.rstrip("/") + self.path.replace("{license_id}", quote(self.license_id, safe=""))

    def list_startup_warnings(self) -> Iterator[str]:
        if self.url.startswith("http:"):
            yield "kaching.url: the client secret is sent unencrypted; use https in production"

    def create_providers(self, host: ProviderContext) -> Iterator[Provider]:
        """Yield the provider that asks the license authority.

        If no URL is set, yield the provider that reads the license file instead.
        """
        yield (
            KachingProvider(self, host.node_id, host.outside, host.entropy)
            if self.url
            else LicenseFileProvider(host.license)
        )


# --- the provider -----------------------------------------------------------------------------------------------------


class KachingProvider:
    """Requests license tokens from KACHING, the license authority, and records their content as facts."""

    name = "kaching"

    def __init__(self, settings: KachingSettings, node_id: str, outside: OutboundGateway, entropy: Entropy) -> None:
        self._settings = settings
        self._node_id = node_id
        self._outside = outside
        self._entropy = entropy
        self.problem: str | None = None

    async def run(self, leadership: LeaderTermContext) -> None:
        """Request a new token whenever the license is due for renewal, until cancelled."""
        self.problem = None  # an old problem from an earlier term may be gone
        retry = ExponentialBackoff(RETRY_SECONDS, RETRY_SECONDS_MAX)
        while True:
            await self._wait_until_renewal(leadership)
            try:
                await self._refresh_license(leadership)
            except (OutboundBlocked, UnreachableError, NoValidLicenseToken) as error:
                current = _describe_recorded_license(self._get_recorded_license(leadership))
                self._set_problem(f"the authority gave no valid answer: {error}; {current}")
                retry_after = error.seconds if isinstance(error, RemoteSystemBusy) else 0.0
                pause = max(retry_after, self._apply_jitter(retry.advance_and_get_pause_seconds()))
            else:
                retry.reset()
                pause = self._apply_jitter(RETRY_SECONDS if self.problem is None else RETRY_AFTER_REFUSAL_SECONDS)
            await leadership.clock.sleep(pause)

    async def _wait_until_renewal(self, leadership: LeaderTermContext) -> None:
        """Wait until the recorded license fact is due for renewal.

        The method polls instead of sleeping once, because timers stand still while the machine is suspended, the clock
        may be changed, and the fact becomes invalid when the key that signed it is revoked.
        """
        share = self._apply_jitter(2 / 3)
        while (recorded := self._get_recorded_license(leadership)) is not None and recorded.body["status"] == "active":
            due_ms = recorded.observed_at + share * (recorded.expires_at - recorded.observed_at)
            if leadership.now_ms >= due_ms:
                break
            await leadership.clock.sleep(min((due_ms - leadership.now_ms) / 1000, POLL_SECONDS))

    async def _refresh_license(self, leadership: LeaderTermContext) -> None:
        """Request one token from the license authority. Record its license as a fact, unless nothing is new.

        Raise ``OutboundBlocked``, ``UnreachableError`` or ``NoValidLicenseToken`` if there was no valid token, or if
        the license could not be recorded.
        """
        cluster_id = leadership.registry.cluster_id
        nonce = self._entropy.generate_token_bytes(NONCE_BYTES).hex()
        request = build_token_request(self._settings, cluster_id=cluster_id, node_id=self._node_id, nonce=nonce)
        reply = await self._outside.send_request(request)
        reported = parse_token_response(
            self._settings, reply, cluster_id=cluster_id, nonce=nonce, now_ms=leadership.now_ms
        )
        await self._record_license(leadership, reported)
        if reported.status == "active":
            self._clear_problem()
        else:
            self._set_problem(f"license {reported.license_id} is {reported.status}, the authority says")

    async def _record_license(self, leadership: LeaderTermContext, reported: facts.LicenseFact) -> None:
        recorded = self._get_recorded_license(leadership)
        if reported.status == "active":
            if reported.valid_until <= leadership.now_ms:
                raise NoValidLicenseToken(
                    f"its token expired at {format_timestamp(reported.valid_until)}; is a clock wrong?"
                )
        elif recorded is None or (recorded.body["status"], recorded.body.get("grace_until", 0)) != (
            reported.status,
            reported.grace_until,
        ):
            reported = _set_inactive_license_end(reported, recorded, leadership.now_ms)
        else:
            return  # a refusal stays in force until the authority changes it, so it is recorded once
        body: dict[str, Any] = msgspec.to_builtins(reported)
        lives_ms = max(0, reported.valid_until - leadership.now_ms)
        (answer,) = await leadership.submit(
            [leadership.sign_fact("license", leadership.registry.cluster_id, body, lives_ms=lives_ms)]
        )
        if not isinstance(answer, FactAccepted):
            raise NoValidLicenseToken(f"its answer could not be recorded: {answer}"[:300])

    def _get_recorded_license(self, leadership: LeaderTermContext) -> StoredFact | None:
        """Return the recorded fact about the configured license, or None. A fact about another license is ignored."""
        recorded = leadership.registry.get_newest_fact("license", leadership.registry.cluster_id)
        return recorded if recorded is not None and recorded.body["license_id"] == self._settings.license_id else None

    def _apply_jitter(self, duration: float) -> float:
        return duration * (1 - PAUSE_JITTER_SHARE * self._entropy.random())

    def _set_problem(self, problem: str) -> None:
        if self.problem is None:  # log it once, not at every try
            _log.warning("the license authority gives no license", reason=problem)
        self.problem = problem

    def _clear_problem(self) -> None:
        if self.problem is not None:
            _log.info("the license authority gives a license again")
        self.problem = None


def _set_inactive_license_end(
    reported: facts.LicenseFact, recorded: StoredFact | None, now_ms: int
) -> facts.LicenseFact:
    """Return the inactive license ``reported`` with `valid_until` set to the time at which the license ended.

    The license's token may be valid for longer than that.
    """
    ended = now_ms if recorded is None else min(now_ms, recorded.body["valid_until"])
    return msgspec.structs.replace(reported, valid_until=min(reported.valid_until, ended))


def _describe_recorded_license(recorded: StoredFact | None) -> str:
    if recorded is None:
        return "the cluster has no license"
    if recorded.body["status"] != "active":
        return f"the license remains {recorded.body['status']}"
    return (
        f"the current license is active until {format_timestamp(recorded.body['valid_until'])}, "
        "then its grace period begins"
    )


# --- requests and answers ---------------------------------------------------------------------------------------------


def build_token_request(settings: KachingSettings, *, cluster_id: str, node_id: str, nonce: str) -> OutboundCall:
    """Build the HTTP request that asks the license authority for a token."""
    values = {"cluster_id": cluster_id, "node_id": node_id, "nonce": nonce}
    body = {name: values[field] for field, name in _list_field_name_pairs(settings.request)}
    headers = {"Content-Type": "application/json"}
    if settings.secret_header:
        headers[settings.secret_header] = settings.secret_prefix + settings.secret
    return OutboundCall(
        "kaching", "POST", settings.token_url, msgspec.json.encode(body), headers, timeout=TIMEOUT_SECONDS
    )


def parse_token_response(
    settings: KachingSettings, reply: Reply, *, cluster_id: str, nonce: str, now_ms: int
) -> facts.LicenseFact:
    """Verify the token in the license authority's response, and return the license that the token describes.

    A signed refusal is returned as a license too, whatever the HTTP status is. Raise ``NoValidLicenseToken`` if the
    response holds no valid token.
    """
    token = _extract_token(settings, reply)
    if len(token) > TOKEN_CHARS_MAX:
        raise NoValidLicenseToken(f"its token has {len(token)} characters; up to {TOKEN_CHARS_MAX} are read")
    payload = _verify_token(settings, token)
    claims = {field: payload.get(name) for field, name in _list_field_name_pairs(settings.claims)}
    expected = {"license_id": settings.license_id, "cluster_id": cluster_id, "nonce": nonce}
    for member, value in expected.items():
        if claims.get(member, value) != value:
            raise NoValidLicenseToken(f"its token is about another {member}: {str(claims[member])[:80]!r}")
    if "issued_at" in claims and abs(_parse_time_ms(claims["issued_at"], "issued_at") - now_ms) > CLOCK_SKEW_MS_MAX:
        raise NoValidLicenseToken(f"its token was issued at {claims['issued_at']}, far from now; is a clock wrong?")
    return _build_license_from_claims(settings, claims, token)


def _build_license_from_claims(settings: KachingSettings, claims: Mapping[str, Any], token: str) -> facts.LicenseFact:
    status = settings.statuses.get(str(claims["status"]), claims["status"])
    if status not in LICENSE_STATUSES:
        raise NoValidLicenseToken(f"its token has an unknown status: {str(status)[:80]!r}; see kaching.statuses")
    grace = claims.get("grace_until")
    body = {
        "license_id": settings.license_id,
        "status": status,
        "valid_until": _parse_time_ms(claims["valid_until"], "valid_until"),
        "grace_until": 0 if grace is None else _parse_time_ms(grace, "grace_until"),
        "features": claims.get("features") or [],
        "max_nodes": claims.get("max_nodes"),
        "token_fingerprint": compute_raw_sha256(token.encode()).hex(),
    }
    try:
        canonical.check(body, "token")
        return msgspec.convert(body, facts.LicenseFact)
    except (msgspec.ValidationError, Malformed) as error:
        raise NoValidLicenseToken(f"its token cannot be read: {error}"[:300]) from None


# --- the token --------------------------------------------------------------------------------------------------------


def _extract_token(settings: KachingSettings, reply: Reply) -> str:
    try:
        if not settings.reply_token:
            return reply.body.decode("ascii").strip()
        return msgspec.convert(msgspec.json.decode(reply.body, type=dict[str, Any]).get(settings.reply_token), str)
    except DECODE_OR_DEPTH_ERRORS:
        raise NoValidLicenseToken(f"status {reply.status} without a token, which is not a signed refusal") from None


def _verify_token(settings: KachingSettings, token: str) -> dict[str, Any]:
    """Verify that the license authority signed a token, and return the token's claims."""
    signed, _, signature = token.rpartition(".")
    header, _, payload = signed.partition(".")
    if not token.isascii() or not signing.is_signature_valid(
        bytes.fromhex(settings.public_key), signed.encode(), signature
    ):
        raise NoValidLicenseToken("its token is not signed by the authority's key; see kaching.public_key")
    if _decode_token_segment(header).get("alg") not in ("EdDSA", "Ed25519"):
        raise NoValidLicenseToken("its token names another algorithm than EdDSA")
    return _decode_token_segment(payload)


def _decode_token_segment(text: str) -> dict[str, Any]:
    try:
        return msgspec.json.decode(base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)), type=dict[str, Any])
    except (ValueError, *DECODE_OR_DEPTH_ERRORS):
        raise NoValidLicenseToken("its token is not in JWS compact form") from None


def _parse_time_ms(value: Any, name: str) -> int:
    """Convert a claim with seconds since 1970 or an RFC 3339 time to milliseconds since 1970."""
    try:
        if isinstance(value, str) and (moment := datetime.fromisoformat(value)).tzinfo:
            value = moment.timestamp()
        if isinstance(value, int | float) and not isinstance(value, bool) and isfinite(value):
            return max(0, min(round(value * 1000), limits.HLC_MS_MAX))
    except ValueError, OverflowError:
        pass
    raise NoValidLicenseToken(f"the {name} of its token is not a time: {str(value)[:80]!r}")


def _list_field_name_pairs(names: LicenseRequestFieldNames | LicenseClaimNames) -> list[tuple[str, str]]:
    """Return pairs of SWOOSH's name and the authority's name for each field. Skip fields whose name is empty."""
    return [(field, name) for field, name in msgspec.structs.asdict(names).items() if name]
