"""Ingestion turns sources into one pinned, indexed content version (Brief §4, §11).

A version is pinned by its hash. It stays readable while the next one, the ``candidate``, is built, so the index of a
running plan never changes.
"""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import facts, limits
from swoosh.catalog import Context, SharedRegistry, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import is_blocking_severity, is_finding_released_or_allowed, said
from swoosh.inputs import Address, Content, Inputs, Reason, Text, Word, check_names
from swoosh.state import ContentVersion, IngestionRegion

SourceList = Annotated[tuple[Address, ...], Meta(max_length=limits.SOURCES_MAX)]


@inputs
class Sources(Inputs, frozen=True):
    """Lists the addresses that the content comes from, in any order."""

    sources: Annotated[tuple[Address, ...], Meta(min_length=1, max_length=limits.SOURCES_MAX)]
    """The addresses of the content, in a form of your choice; duplicates are removed. SWOOSH's worker uses
    ``git+REPOSITORY@COMMIT``."""


@inputs
class Reindex(Inputs, frozen=True):
    """Asks for a new version of the project's content."""

    reason: Text
    """Why a new version is wanted, as free text."""
    sources: SourceList = ()
    """All addresses of the new version, in a form of your choice, such as ``git+REPOSITORY@COMMIT``. Empty keeps
    ``Ingestion.SourceSet``."""


@inputs
class Validation(Inputs, frozen=True):
    """Gives the result of each check of the fetched content, as {check: outcome}."""

    outcomes: Annotated[dict[str, Word], Meta(min_length=1, max_length=limits.VALIDATIONS_MAX)]
    """Maps each check's name (1 to 128 printable ASCII characters without spaces) to its outcome, such as ``ok``. You
    choose both, and no guard reads them."""

    def __post_init__(self) -> None:
        check_names("outcomes", *self.outcomes)


@guard
def content_clear(c: Context[object]) -> Verdict:
    """Reads the policy findings about the fetched content; refuses if one is severe enough for a quarantine, unless a
    person has released it."""
    candidate = c.regions.ingestion.candidate
    verdicts = [_judge_finding(c, fact) for fact in _list_valid_findings(c.registry, candidate, c.now_ms)]
    return min(verdicts, key=lambda each: each.ok, default=passed(f"no finding stands against {candidate}"))


def list_findings_to_keep(registry: SharedRegistry, new: facts.StoredFact, now_ms: int) -> tuple[facts.StoredFact, ...]:
    """List the blocking findings that stay beside a ``new`` one. A scanner can correct only its own finding."""
    return tuple(
        each
        for each in _list_valid_findings(registry, new.subject, now_ms)
        if is_blocking_severity(said(each, facts.Finding).severity)
        and _identify_finding(each) != _identify_finding(new)
    )


def _identify_finding(fact: facts.StoredFact) -> tuple[str, ...]:
    finding = said(fact, facts.Finding)
    return fact.provider, finding.rule, finding.location, finding.value_hash


def _list_valid_findings(registry: SharedRegistry, content: str, now_ms: int) -> list[facts.StoredFact]:
    newest = registry.facts.get("finding", content)
    reports = newest.list_with_earlier() if newest else ()
    return [each for each in reports if each.expires_at > now_ms and registry.is_provider_trusted(each)]


def _judge_finding(c: Context[object], fact: facts.StoredFact) -> Verdict:
    candidate, finding = fact.subject, said(fact, facts.Finding)
    seen = f"{finding.rule[:80]} found {finding.severity[:40]} in {candidate} at {finding.location[:80] or 'no place'}"
    if not is_blocking_severity(finding.severity):
        return passed(f"{seen}, which policy lets through", facts=(fact.digest,))
    if is_finding_released_or_allowed(c.regions.policy, finding.rule, finding.location, finding.value_hash):
        return passed(f"{seen}, which a policy signer released", facts=(fact.digest,))
    return refused(f"{seen}; propose INGESTION_REJECTED, then fetch other content", facts=(fact.digest,))


@guard
def content_hash_matches(c: Context[Content]) -> Verdict:
    """Reads the candidate and the inputs; refuses an index of any content except the fetched one."""
    fetched, indexed = c.regions.ingestion.candidate, c.inputs.content_hash
    if indexed != fetched:
        return refused(f"the index was built from {indexed}, but the validated content is {fetched}")
    return passed(f"the index is of {fetched}, which was fetched and validated")


@guard
def previous_version_exists(c: Context[object]) -> Verdict:
    """Reads the versions of the content; refuses if there is no earlier version to return to."""
    ingestion = c.regions.ingestion
    target = _find_rollback_version(ingestion)
    if target is None:
        lacking = "earlier version" if ingestion.phase == "READY" else "indexed version"
        return refused(f"there is no {lacking} of the content to return to")
    return passed(f"back to version {target.version}, {target.content_hash}")


@effect
def resolve_sources(c: Context[Sources]) -> Mapping[str, Any]:
    """Record the source set, sorted and without duplicates."""
    return _replace_ingestion_fields(c, source_set=_sort_distinct(c.inputs.sources), last_error="")


@effect
def record_candidate(c: Context[Content]) -> Mapping[str, Any]:
    """Record the hash of the fetched content as the candidate for the next content version."""
    return _replace_ingestion_fields(c, candidate=c.inputs.content_hash, validation={})


@effect
def record_validation(c: Context[Validation]) -> Mapping[str, Any]:
    """Record the result of each check of the fetched content."""
    return _replace_ingestion_fields(c, validation=c.inputs.outcomes)


@effect
def pin_version(c: Context[object]) -> Mapping[str, Any]:
    """Make the fetched and indexed content the project's pinned version, under a new version number that is never
    used again.
    """
    held = c.regions.ingestion
    number = held.latest_version + 1
    replaced = (replace(each, source_set=held.pinned_source_set) for each in _get_pinned_version_as_tuple(held))
    return _replace_ingestion_fields(
        c,
        content_hash=held.candidate,
        content_version=number,
        latest_version=number,
        previous=(*held.previous, *replaced)[-limits.VERSIONS_KEPT :],
        pinned_source_set=UNSET,
        rolled_back_sources=UNSET,
        candidate="",
    )


@effect
def record_failure(c: Context[Reason]) -> Mapping[str, Any]:
    """Record why the ingestion failed, and discard the content that it had fetched. The pinned content version
    stays.
    """
    return _replace_ingestion_fields(c, candidate="", last_error=c.inputs.reason)


@effect
def request_reindex(c: Context[Reindex]) -> Mapping[str, Any]:
    """Begin the ingestion of a new content version. Replace the project's sources if the inputs name any."""
    pinned = c.regions.ingestion.source_set
    sources = _sort_distinct(c.inputs.sources) or pinned
    return _replace_ingestion_fields(
        c, source_set=sources, pinned_source_set=pinned, candidate="", validation={}, last_error=""
    )


@effect
def roll_back_index(c: Context[Reason]) -> Mapping[str, Any]:
    """Pin the earlier content version again with its sources, and discard content that was not pinned yet."""
    held = c.regions.ingestion
    target = _find_rollback_version(held)
    assert target is not None, "previous_version_exists saw it"
    sources = target.source_set if held.phase == "READY" else held.pinned_source_set
    rolled_back = dict.fromkeys((*held.source_set, *(held.rolled_back_sources or ())))
    return _replace_ingestion_fields(
        c,
        source_set=sources or held.source_set,  # earlier statecharts did not record a version's sources
        pinned_source_set=UNSET,
        rolled_back_sources=tuple(rolled_back)[: limits.SOURCES_MAX],
        content_hash=target.content_hash,
        content_version=target.version,
        previous=held.previous[:-1] if held.phase == "READY" else held.previous,
        candidate="",
        last_error=c.inputs.reason,
    )


def _find_rollback_version(held: IngestionRegion) -> ContentVersion | None:
    """Return the content version that a rollback restores, or None if there is none.

    That is the version before the pinned version, or the pinned version itself while a new version is being ingested.
    """
    choices = held.previous if held.phase == "READY" else _get_pinned_version_as_tuple(held)
    return choices[-1] if choices else None


def _get_pinned_version_as_tuple(held: IngestionRegion) -> tuple[ContentVersion, ...]:
    """Return a tuple with the project's pinned content version, or an empty tuple if no version is pinned."""
    return (ContentVersion(held.content_version, held.content_hash),) if held.content_hash else ()


def _sort_distinct(addresses: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(sorted(set(addresses)))


def _replace_ingestion_fields(c: Context[object], **changes: Any) -> Mapping[str, Any]:
    return {"ingestion": replace(c.regions.ingestion, **changes)}
