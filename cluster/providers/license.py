"""Implements the built-in license provider, which reads a license file instead of asking an authority.

``license.json`` holds one license fact, signed by a provider identity. This provider checks that signature, and records
the license as a fact under the node's own key. It renews the fact at two thirds of its lifetime, so that a cluster that
was stopped for a week still gets a fresh fact. A missing file, or a file for another cluster, gives no fact.

The file's signature shows who granted the license. The node's signature shows which node read the file, and when. If
the signer of the file is revoked, no new facts are made, and the last fact expires within the hour.
"""

from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

import structlog

from cluster.providers.provider import LeaderTermContext, describe_fact_refusal
from cluster.runtime.clock import compute_seconds_to_next_multiple
from cluster.security.renewal import DAY_SECONDS, EXPIRY_WARNING_DAYS
from swoosh import facts, principal, signing
from swoosh import text as text_file
from swoosh.canonical import parse
from swoosh.errors import Malformed
from swoosh.facts import SubmittedFact
from swoosh.proposal import encode_for_log

POLL_SECONDS = 2.0
FACT_LIFETIME_MS = 3_600_000
LICENSE_SIGNER_ROLES = frozenset({"provider:license", "provider:*"})
"""An identity with one of these roles may sign a license."""
_log = structlog.get_logger(__name__)


class LicenseFileProvider:
    """Reads the license file regularly, and keeps the cluster's license fact fresh."""

    name = "license"

    def __init__(self, path: Path) -> None:
        self._path = path
        self.problem: str | None = None

    async def run(self, leadership: LeaderTermContext) -> None:
        """Read the license file regularly and renew the license fact, until cancelled."""
        while True:
            try:
                self.problem = await self._renew_license_fact_if_due(leadership)
            except (OSError, Malformed) as error:
                if str(error) != self.problem:  # log it once, not every two seconds
                    _log.warning("license file gives no fact", path=str(self._path), reason=str(error))
                self.problem = str(error)
            await leadership.clock.sleep(compute_seconds_to_next_multiple(leadership.clock, POLL_SECONDS))

    async def _renew_license_fact_if_due(self, leadership: LeaderTermContext) -> str | None:
        """Read the license file and renew the fact if that is due. Return a warning if the license ends soon.

        Raises:
            OSError, Malformed: the file has no usable license, or the fact cannot be recorded.
        """
        fact = self._read_license(leadership)
        left_ms = fact.expires_at - leadership.now_ms
        if left_ms <= 0:
            raise Malformed("the license has expired")
        recorded = leadership.registry.get_newest_fact("license", fact.subject)
        if recorded is not None and (status := recorded.body["status"]) != "active":
            raise Malformed(f"the license authority said {status}, and only it can change that: name it in [kaching]")
        answer = await leadership.record_fact_if_changed_or_due(
            "license", fact.subject, fact.body, lives_ms=min(FACT_LIFETIME_MS, left_ms)
        )
        if (problem := describe_fact_refusal("license", answer)) is not None:
            raise Malformed(problem)
        days = left_ms // (DAY_SECONDS * 1000)
        return f"the license ends in {days} days: swoosh license new" if days <= EXPIRY_WARNING_DAYS else None

    def _read_license(self, leadership: LeaderTermContext) -> SubmittedFact:
        """Read the license file, verify its signature, and return the fact in it.

        Raises:
            OSError: the file cannot be read.
            Malformed: the file is not a license fact for this cluster, signed by a provider of licenses.
        """
        registry = leadership.registry
        fact, signer, is_signature_valid = _parse_license(self._path.read_bytes(), registry.cluster_id)
        identity = registry.get_active_identity(signer)
        key = principal.parse_public_key(signer)
        if fact.kind != "license" or fact.subject != registry.cluster_id:
            raise Malformed(f"it is a {fact.kind} fact about {fact.subject}, not this cluster's license")
        if identity is None or key is None or LICENSE_SIGNER_ROLES.isdisjoint(identity.roles):
            raise Malformed(f"{signer} is not a provider of licenses here")
        if not is_signature_valid:
            raise Malformed("its signature does not verify")
        return fact


class _ParsedLicense(NamedTuple):
    fact: SubmittedFact
    signer: str
    is_signature_valid: bool


@lru_cache(maxsize=1)  # the file is read every two seconds, and rarely changes
def _parse_license(content: bytes, cluster_id: str) -> _ParsedLicense:
    """Parse the content of a license file, and check its signature. Raise Malformed if it holds no fact."""
    try:
        document = parse(text_file.decode_text_file(content).encode(), "license file")
    except ValueError as error:
        raise Malformed(str(error)) from None
    fact = facts.decode_fact(encode_for_log(document))
    signer = principal.normalise(fact.provider)
    key = principal.parse_public_key(signer)
    preimage = signing.build_fact_bytes_to_sign(document, cluster_id)
    is_valid = key is not None and signing.is_signature_valid(key, preimage, fact.signature or "")
    return _ParsedLicense(fact, signer, is_valid)
