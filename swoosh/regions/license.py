"""The license decides whether outbound traffic may flow (Brief §6, §11). KACHING reports it in a signed fact.

A license has one of three conditions. *Active*: an unexpired fact says so, and its ``valid_until`` is ahead. *Denied*:
the newest fact says denied or suspended; this stays in force until a newer fact arrives, even after it expires.
*Unavailable*: anything else; traffic continues until the grace period ends. A license never changes the phase of
another region.
"""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from swoosh import facts, limits
from swoosh.catalog import Context, Verdict, effect, guard, passed, refused
from swoosh.facts import StoredFact
from swoosh.guards import said
from swoosh.hlc import duration_text, format_timestamp

_DENIED_STATUSES = ("denied", "suspended")


@guard
def license_active(c: Context[object]) -> Verdict:
    """Reads the license fact; refuses unless it is fresh, says active, and its valid_until is in the future."""
    fact = _get_license_fact(c)
    if fact is None:
        return refused("the license authority has not answered yet; the leader's GET /health says why, in providers")
    if not is_license_active(fact, c.now_ms):
        return refused(
            f"{_describe_license_for_refusal(c, fact)}; wait for a new answer that says active", facts=(fact.digest,)
        )
    return passed(_describe_license_for_record(c, fact), facts=(fact.digest,))


@guard
def license_newer(c: Context[object]) -> Verdict:
    """Reads the license fact; refuses if the project already runs under this license."""
    fact = _get_license_fact(c)
    if fact is None or fact.digest == c.regions.license.fact_digest:
        return refused("this license fact is already in force; wait for a newer one")
    return passed("the license fact is newer than the one in force", facts=(fact.digest,))


@guard
def license_denied(c: Context[object]) -> Verdict:
    """Reads the license fact; refuses unless it says denied or suspended."""
    fact = _get_license_fact(c)
    if fact is None:
        return refused("the license authority has not answered yet; only a signed denial can end a project")
    if not _is_license_denial(fact):
        return refused(
            f"{_describe_license_for_refusal(c, fact)}; only a signed denial can end a project", facts=(fact.digest,)
        )
    return passed(_describe_license_for_record(c, fact), facts=(fact.digest,))


@guard
def license_unavailable(c: Context[object]) -> Verdict:
    """Reads the license fact; refuses while it is active, and after a denial, which has no grace period."""
    fact = _get_license_fact(c)
    if fact is None:
        return passed("no license fact is held")
    if is_license_active(fact, c.now_ms):
        return refused(
            f"{_describe_license_for_refusal(c, fact)}; the grace period begins when it ends", facts=(fact.digest,)
        )
    if _is_license_denial(fact):
        return refused(
            f"{_describe_license_for_refusal(c, fact)}; a denied license has no grace period, "
            "so propose LICENSE_EXPIRED",
            facts=(fact.digest,),
        )
    return passed(_describe_license_for_record(c, fact), facts=(fact.digest,))


@guard
def grace_over_or_denied(c: Context[object]) -> Verdict:
    """Reads the license fact and the time; refuses unless the grace period has ended or the license was denied."""
    fact, grace = _get_license_fact(c), c.regions.license
    if fact is not None and _is_license_denial(fact):
        return passed(_describe_license_for_record(c, fact), facts=(fact.digest,))
    if grace.phase != "GRACE":
        return refused("the license was not denied, and its grace period has not begun; propose LICENSE_GRACE first")
    if fact is not None and is_license_active(fact, c.now_ms):
        return refused(f"{_describe_license_for_refusal(c, fact)}; propose LICENSE_RENEWED", facts=(fact.digest,))
    if c.now_ms < grace.grace_until:
        left = duration_text(grace.grace_until - c.now_ms)
        return refused(f"the grace period lasts until {format_timestamp(grace.grace_until)}; wait another {left}")
    return passed(f"grace ended at {format_timestamp(grace.grace_until)}")


@effect
def renew_license(c: Context[object]) -> Mapping[str, Any]:
    """Record the new license fact."""
    fact = _get_license_fact(c)
    return {"license": replace(c.regions.license, fact_digest=fact.digest if fact else "", grace_until=0)}


@effect
def begin_grace(c: Context[object]) -> Mapping[str, Any]:
    """Record when the license's grace period ends.

    The period starts at the end of the last license, or now if that has passed. The license authority may grant a later
    end.
    """
    fact = _get_license_fact(c)
    body = said(fact, facts.LicenseFact) if fact else None
    ended = max(c.now_ms, body.valid_until if body else 0)
    until = max(ended + c.registry.setting("license_grace_ms"), body.grace_until if body else 0)
    return {"license": replace(c.regions.license, grace_until=min(until, limits.HLC_MS_MAX))}


@effect
def expire_license(c: Context[object]) -> Mapping[str, Any]:
    """Record that no license is in force."""
    return {"license": replace(c.regions.license, fact_digest="", grace_until=0)}


def _get_license_fact(c: Context[object]) -> StoredFact | None:
    return c.registry.get_newest_fact("license", c.registry.cluster_id)


def is_license_active(fact: StoredFact | None, now_ms: int) -> bool:
    """Return whether the license ``fact`` shows an active license at ``now_ms``: the fact has not expired, its
    status is active, and its ``valid_until`` is in the future.
    """
    if fact is None:
        return False
    body = said(fact, facts.LicenseFact)
    return body.status == "active" and min(fact.expires_at, body.valid_until) > now_ms


def compute_outbound_deadline_ms(fact: StoredFact | None, grace_ms: int) -> int:
    """Return the time in milliseconds at which the cluster must stop calling outside systems, which is the end of
    the license's grace period. Return 0 if the license was denied or is unknown.
    """
    if fact is None or _is_license_denial(fact):
        return 0
    body = said(fact, facts.LicenseFact)
    return max(body.valid_until + grace_ms, body.grace_until)


def explain_lapsed_license(fact: StoredFact | None, now_ms: int, grace_ms: int) -> str | None:
    """Return why the license forbids calls to outside systems at ``now_ms``.

    Return None if the license is still valid, or is in its grace period.
    """
    until = compute_outbound_deadline_ms(fact, grace_ms)
    if now_ms < until:
        return None
    if fact is None:
        return "the license authority has not answered yet"
    body = said(fact, facts.LicenseFact)
    if _is_license_denial(fact):
        return f"license {body.license_id[:80]} is {body.status}"
    return f"license {body.license_id[:80]} has ended, and its grace period ended at {_format_time(until)}"


def _is_license_denial(fact: StoredFact) -> bool:
    return said(fact, facts.LicenseFact).status in _DENIED_STATUSES


def _describe_license_for_refusal(c: Context[object], fact: StoredFact) -> str:
    """Describe the license's status according to ``fact``, as text for the reason of a guard's refusal."""
    body = said(fact, facts.LicenseFact)
    text = f"license {body.license_id[:80]} is {body.status[:40]}"
    if _is_license_denial(fact):
        text = f"the license authority said no: {text}"
    elif body.status == "active":
        text += f" until {_format_time(body.valid_until)}"
    late_ms = c.now_ms - fact.expires_at
    return f"{text} (this answer is {duration_text(late_ms)} out of date)" if late_ms > 0 else text


def _describe_license_for_record(c: Context[object], fact: StoredFact) -> str:
    """Describe the license for a guard that passes. Decision Records store this text, so it must not change."""
    body = said(fact, facts.LicenseFact)
    stale = f", itself stale for {c.now_ms - fact.expires_at} ms" if fact.expires_at <= c.now_ms else ""
    return f"license {body.license_id[:80]} is {body.status[:40]} until {_format_time(body.valid_until)}{stale}"


def _format_time(ms: int) -> str:
    return format_timestamp(max(0, min(ms, limits.HLC_MS_MAX)))
