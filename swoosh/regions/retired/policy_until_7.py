"""Holds the rules for a quarantine that no statechart after version 7 names. Never edit them."""

from collections.abc import Mapping
from typing import Annotated, Any

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, retired
from swoosh.inputs import Inputs, Text


class ReviewedFinding(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Names a finding that a person has reviewed, by its rule and place."""

    rule: str
    location: Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)] = ""


@retired("inputs", until=7)
class Release(Inputs, frozen=True):
    """Says why a project may leave quarantine, and lists every finding that a person has reviewed."""

    reason: Text
    findings: Annotated[tuple[ReviewedFinding, ...], Meta(min_length=1, max_length=limits.FINDINGS_MAX)]


@retired("effect", until=7)
def release_findings(c: Context[Release]) -> Mapping[str, Any]:
    """End the quarantine: record the reason, and move the recorded findings to the list of released findings."""
    policy = c.regions.policy
    released = (*(policy.released or ()), *policy.findings)[-limits.RELEASES_KEPT :]
    return _replace_policy_fields(c, quarantined=False, rationale=c.inputs.reason, findings=(), released=released)


def _replace_policy_fields(c: Context[object], **changes: Any) -> Mapping[str, Any]:
    return {"policy": replace(c.regions.policy, **changes)}
