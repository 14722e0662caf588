"""Quarantines a project after a breach of the secret scanner's policy, until a person or a new policy releases it
(Brief §4, §6).

A quarantine never ends by itself. If a scan of the content again finds a secret that a person has released, no new
quarantine begins. If a request contains the same secret again, a new quarantine does begin, because each request is a
separate event.

A finding is stored as its rule, its location and the hash of the value, so a secret never enters the state. A policy
update computes its target phase: it releases the project if the new policy forbids none of the recorded findings.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any, Protocol

import msgspec
from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, choice, effect, guard, inputs, passed, refused
from swoosh.guards import has_role, is_blocking_severity, is_finding_released_or_allowed
from swoosh.inputs import Address, Count, Inputs, Principal, Text, Word, check_hashes, check_names
from swoosh.state import PolicyFinding

CLEAR, QUARANTINED = "CLEAR", "QUARANTINED"


class ReportedFinding(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Describes a finding of a secret scanner, without the value that was found."""

    rule: str
    """Your scanner's name for the rule that matched: 1 to 128 printable ASCII characters without spaces."""
    severity: Word
    """Your scanner's severity, such as ``high``, ``critical`` or ``quarantine``. Ignoring case, every word quarantines
    except ``none``, ``info``, ``informational``, ``note``, ``negligible``, ``low``, ``minor``, ``warning``,
    ``moderate`` and ``medium``."""
    location: Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)] = ""
    """Where the value was found, in a form of your choice, such as a file's path. Empty means unknown."""
    value_hash: str = ""
    """A hash of the value, as ``sha256-`` and 64 lower-case hex digits; SWOOSH uses ``H("secret", value)``
    (docs/reference/hashes.md). If it is empty, ``rule`` and ``location`` identify the finding."""
    principal: Principal | None = None
    """The principal whose request contained the value, or null for a finding in content. ``POLICY_FINDINGS_ADDED`` and
    ``POLICY_FINDINGS_APPROVED`` ignore it."""

    def __post_init__(self) -> None:
        check_names("rule", self.rule)
        if self.value_hash:
            check_hashes("value_hash", self.value_hash)


@inputs
class Breach(Inputs, frozen=True):
    """Lists the secret scanner's findings that breach the policy, and names the version of that policy."""

    rationale: Text
    """Why the project is quarantined, as free text without the secret itself."""
    findings: Annotated[tuple[ReportedFinding, ...], Meta(min_length=1, max_length=limits.FINDINGS_MAX)]
    """Your scanner's findings. At least one must have a severity that quarantines and, unless it has a ``principal``,
    be in neither ``Policy.Released`` nor ``Policy.Allowed``."""
    policy_version: Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)] = ""
    """The version of the policy that your scanner applied. Empty keeps ``Policy.PolicyVersion``."""


class ReviewedFinding(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Names a finding that a person has reviewed, by its rule and place."""

    rule: str
    """The finding's ``Rule``, copied from ``Policy.Findings``."""
    location: Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)] = ""
    """The finding's ``Location``, copied from ``Policy.Findings``."""


@inputs
class QuarantineRelease(Inputs, frozen=True):
    """Says why a project may leave quarantine, and lists every finding that a person has reviewed."""

    reason: Text
    """Why the project may continue, as free text."""
    findings: Annotated[tuple[ReviewedFinding, ...], Meta(min_length=1, max_length=limits.FINDINGS_MAX)]
    """Exactly the findings in ``Policy.Findings``, in any order."""
    further: Count = 0
    """How many of ``Policy.FurtherFindings`` you have reviewed too, counted from the first. The others keep the
    project in quarantine, and become its findings."""


class _NamedFinding(Protocol):
    @property
    def rule(self) -> str: ...

    @property
    def location(self) -> str: ...


class _AnyRelease(Protocol):
    """Stands for every version of a release."""

    @property
    def findings(self) -> Sequence[_NamedFinding]: ...


@inputs
class ScanFindings(Inputs, frozen=True):
    """Lists findings of the secret scanner in the project's content."""

    findings: Annotated[tuple[ReportedFinding, ...], Meta(min_length=1, max_length=limits.FINDINGS_MAX)]
    """The findings from your scan of the content. If there are too many, send several proposals."""


@inputs
class ApprovedFindings(ScanFindings, frozen=True):
    """Lists findings that the work on ``task`` has added to the content."""

    task: Word
    """The id of the task that added the findings: a key of ``Tasks.Entries``. It must have ``Holds``, and an approval
    with ``ByOperator`` from a principal with the role ``policy``."""


@inputs
class PolicyUpdate(Inputs, frozen=True):
    """Gives a new policy's version and address, and the rules whose findings it quarantines."""

    policy_version: Word
    """Your name for the new policy's version."""
    policy: Address
    """The address of the new policy, in a form of your choice. This transition does not fetch it."""
    quarantines: Annotated[tuple[str, ...], Meta(max_length=limits.POLICY_RULES_MAX)]
    """The names of all rules whose findings the new policy quarantines, spelled like ``Rule`` in ``Policy.Findings``.
    Recorded findings of other rules are allowed, also in ``Policy.FurtherFindings``. So name other scanners' rules too;
    an empty list ends the quarantine."""

    def __post_init__(self) -> None:
        check_names("quarantines", *self.quarantines)


@guard
def breach_grave(c: Context[Breach]) -> Verdict:
    """Reads the findings in the inputs; refuses unless one has the severity high, critical or quarantine, and has not
    been released before. It also refuses more findings than a quarantine can keep."""
    grave = [finding for finding in c.inputs.findings if is_blocking_severity(finding.severity)]
    if not grave:
        words = ", ".join(sorted({finding.severity for finding in c.inputs.findings}))
        return refused(f"no finding is high, critical or quarantine, and policy allows the others: {words}")
    held = c.regions.policy
    counted = [
        each
        for each in grave
        if each.principal or not is_finding_released_or_allowed(held, each.rule, each.location, each.value_hash)
    ]
    if not counted:
        return refused("a policy signer has released these findings; go on without them")
    most = limits.FINDINGS_MAX + limits.FURTHER_FINDINGS_MAX
    if held.quarantined and len(_list_findings_after_breach(c)) > most:  # only since statechart 10
        return refused(f"a quarantine keeps at most {most} findings; report these again after its release")
    return passed(f"{counted[0].rule} at {counted[0].location or 'no place'}: {len(counted)} findings quarantine")


@guard
def findings_named(c: Context[_AnyRelease]) -> Verdict:
    """Reads the recorded findings; refuses a release that does not list exactly these findings."""
    recorded = {(finding.rule, finding.location) for finding in c.regions.policy.findings}
    named = {(finding.rule, finding.location) for finding in c.inputs.findings}
    faults = [f"the finding {rule}{f' at {place}' if place else ''} is on record; name it in findings too"
              for rule, place in sorted(recorded - named)]  # fmt: skip
    faults += [
        f"the finding {rule}{f' at {place}' if place else ''} is not on record"
        for rule, place in sorted(named - recorded)
    ]
    return refused(*faults) if faults else passed(f"all {len(recorded)} findings on record are named")


@guard
def approved_by_policy_signer(c: Context[ApprovedFindings]) -> Verdict:
    """Reads the task's verdicts; refuses unless its work was held, and a person with the role policy approved it."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    verdicts = task.verdicts.items() if task and task.holds else ()
    if not any(each.verdict == "approve" and each.by_operator and has_role(c, by, "policy") for by, each in verdicts):
        return refused(f"nobody with the role policy has approved held work of task {name}; propose INGESTION_REJECTED")
    return passed(f"a person with the role policy has approved the held work of task {name}")


@choice
def policy_verdict(c: Context[PolicyUpdate]) -> str:
    """Return the phase after a policy update: QUARANTINED if the new policy still quarantines a recorded finding,
    and otherwise CLEAR.
    """
    return QUARANTINED if _list_still_forbidden_findings(c) else CLEAR


@choice
def release_verdict(c: Context[QuarantineRelease]) -> str:
    """Return the phase after a release: QUARANTINED if it leaves out further findings, and otherwise CLEAR."""
    return QUARANTINED if len(c.regions.policy.further_findings or ()) > c.inputs.further else CLEAR


@effect
def quarantine(c: Context[Breach]) -> Mapping[str, Any]:
    """Record the findings that put the project on hold, after any for which it is quarantined already."""
    policy, sent = c.regions.policy, c.inputs
    return _store_findings(
        c,
        _list_findings_after_breach(c),
        rationale=policy.rationale if policy.quarantined else sent.rationale,
        policy_version=sent.policy_version or policy.policy_version,
    )


@effect
def add_further_findings(c: Context[ScanFindings]) -> Mapping[str, Any]:
    """Add findings to the quarantine. Those for which it has no room cause the next one."""
    further = dict.fromkeys((*(c.regions.policy.further_findings or ()), *_convert_findings(c)))
    return _replace_policy_fields(c, further_findings=tuple(further)[: limits.FURTHER_FINDINGS_MAX])


@effect
def release_findings(c: Context[QuarantineRelease]) -> Mapping[str, Any]:
    """Move the reviewed findings to the list of released findings. If none remains, record why the quarantine ends."""
    policy, recorded = c.regions.policy, _list_recorded_findings(c)
    count = len(policy.findings) + c.inputs.further
    rationale = policy.rationale if recorded[count:] else c.inputs.reason
    return _store_findings(c, recorded[count:], rationale=rationale, released=_extend_released(c, recorded[:count]))


@effect
def release_approved_findings(c: Context[ApprovedFindings]) -> Mapping[str, Any]:
    """Add the findings to the list of released findings."""
    return _replace_policy_fields(c, released=_extend_released(c, _convert_findings(c)))


@effect
def apply_policy(c: Context[PolicyUpdate]) -> Mapping[str, Any]:
    """Keep only the recorded findings that the new policy still quarantines.

    The other findings are allowed until a later policy forbids them. Findings that a person has released stay released.
    """
    policy, sent, remaining = c.regions.policy, c.inputs, _list_still_forbidden_findings(c)
    known = (*(policy.allowed or ()), *_list_recorded_findings(c))
    allowed = tuple(each for each in known if each.rule not in sent.quarantines)[-limits.RELEASES_KEPT :]
    return _store_findings(
        c,
        remaining,
        rationale=policy.rationale if remaining else f"policy {sent.policy_version}: {sent.policy}",
        allowed=allowed or UNSET,
        policy_version=sent.policy_version,
    )


def _convert_findings(c: Context[ScanFindings]) -> list[PolicyFinding]:
    sent = c.inputs.findings
    return [PolicyFinding(each.rule, each.severity, each.location, each.value_hash, c.principal) for each in sent]


def _extend_released(c: Context[object], findings: Iterable[PolicyFinding]) -> tuple[PolicyFinding, ...]:
    return (*(c.regions.policy.released or ()), *findings)[-limits.RELEASED_FINDINGS_KEPT :]


def _list_still_forbidden_findings(c: Context[PolicyUpdate]) -> tuple[PolicyFinding, ...]:
    return tuple(finding for finding in _list_recorded_findings(c) if finding.rule in c.inputs.quarantines)


def _list_recorded_findings(c: Context[object]) -> tuple[PolicyFinding, ...]:
    return (*c.regions.policy.findings, *(c.regions.policy.further_findings or ()))


def _list_findings_after_breach(c: Context[Breach]) -> tuple[PolicyFinding, ...]:
    reported = (
        PolicyFinding(each.rule, each.severity, each.location, each.value_hash, each.principal or c.principal)
        for each in c.inputs.findings
    )
    return tuple(dict.fromkeys((*_list_recorded_findings(c), *reported)))


def _store_findings(c: Context[object], findings: tuple[PolicyFinding, ...], **changes: Any) -> Mapping[str, Any]:
    """Make these the findings of the quarantine, which lasts while there are any."""
    first, further = findings[: limits.FINDINGS_MAX], findings[limits.FINDINGS_MAX :]
    return _replace_policy_fields(
        c, quarantined=bool(findings), findings=first, further_findings=further or UNSET, **changes
    )


def _replace_policy_fields(c: Context[object], **changes: Any) -> Mapping[str, Any]:
    return {"policy": replace(c.regions.policy, **changes)}
