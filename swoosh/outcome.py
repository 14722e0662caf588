"""Defines the outcome of a proposal, which is either accepted, or refused with one code from a fixed list.

An outcome is a value. It contains everything that a response needs (Brief §5, §6: the reason and the failing guard), so
the HTTP layer and the SDK never compute a verdict again. HTTP statuses are defined elsewhere.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import Any

import msgspec


class Code(StrEnum):
    """Lists every reason to refuse a request, grouped by the component that decides."""

    # Decided by the reducer, from replicated state.
    IDEM_KEY_REUSED = "IDEM_KEY_REUSED"
    UNKNOWN_PROJECT = "UNKNOWN_PROJECT"
    UNKNOWN_TRANSITION = "UNKNOWN_TRANSITION"
    INPUTS_INVALID = "INPUTS_INVALID"
    STALE_STATE = "STALE_STATE"
    HLC_REGRESSION = "HLC_REGRESSION"
    HLC_TIE = "HLC_TIE"
    HLC_SKEW = "HLC_SKEW"
    TERMINATED = "TERMINATED"
    QUARANTINED = "QUARANTINED"
    PAUSED = "PAUSED"
    RECOVERING = "RECOVERING"
    NOT_LICENSED = "NOT_LICENSED"
    WRONG_PHASE = "WRONG_PHASE"
    GUARD_REJECTED = "GUARD_REJECTED"
    INTERNAL = "INTERNAL"
    CHART_MISMATCH = "CHART_MISMATCH"
    FACT_REFUSED = "FACT_REFUSED"

    # Decided before the log, from the request and its sender.
    MALFORMED = "MALFORMED"
    INPUTS_HASH_MISMATCH = "INPUTS_HASH_MISMATCH"
    IDEM_KEY_RESERVED = "IDEM_KEY_RESERVED"
    HEADER_MISMATCH = "HEADER_MISMATCH"
    UNKNOWN_PROJECTION = "UNKNOWN_PROJECTION"
    UNSIGNED = "UNSIGNED"
    UNKNOWN_SIGNER = "UNKNOWN_SIGNER"
    BAD_SIGNATURE = "BAD_SIGNATURE"
    NOT_AUTHORISED = "NOT_AUTHORISED"
    TOO_LARGE = "TOO_LARGE"
    TOO_SLOW = "TOO_SLOW"
    UNSUPPORTED_MEDIA = "UNSUPPORTED_MEDIA"
    RATE_LIMITED = "RATE_LIMITED"
    NOT_FOUND = "NOT_FOUND"
    NOT_KEPT = "NOT_KEPT"
    NOT_IMPLEMENTED = "NOT_IMPLEMENTED"

    # Decided by the leader when it builds an entry: a limit of the leader, not of the statechart.
    TOO_MANY_PROJECTS = "TOO_MANY_PROJECTS"

    # Caused by the condition of the cluster.
    NO_LEADER = "NO_LEADER"
    NO_QUORUM = "NO_QUORUM"
    COLD = "COLD"
    OVERLOADED = "OVERLOADED"
    CLOCK = "CLOCK"
    HALTED = "HALTED"
    DISK_SLOW = "DISK_SLOW"
    DISK_LOW = "DISK_LOW"
    STALE_READ = "STALE_READ"
    OUTCOME_UNKNOWN = "OUTCOME_UNKNOWN"


CLUSTER_CONDITION_CODES = frozenset(
    {
        *(Code.NO_LEADER, Code.NO_QUORUM, Code.COLD, Code.OVERLOADED, Code.CLOCK, Code.DISK_SLOW, Code.DISK_LOW),
        *(Code.HALTED, Code.STALE_READ, Code.OUTCOME_UNKNOWN),
    }
)
"""Lists the refusal codes that describe the condition of the cluster, and not a problem of the request."""


CONCLUSIVE_REFUSAL_CODES = frozenset({Code.STALE_STATE, Code.HLC_REGRESSION, Code.HLC_TIE, Code.IDEM_KEY_REUSED})
"""Lists the refusal codes which prove that no earlier attempt with the same idempotency key can still be applied.

With these codes, the project's state hash or last HLC has moved past all earlier attempts, or the key belongs to
another operation. Any other refusal depends on facts and time, so a delayed earlier attempt may still be accepted.
"""


class RefusalAdvice(msgspec.Struct, frozen=True):
    """Tells a caller what to do about a refusal code. ``retryable`` means that the same operation may succeed later."""

    retryable: bool
    do: str


ADVICE: dict[Code, RefusalAdvice] = {
    Code.IDEM_KEY_REUSED: RefusalAdvice(False, "Use a new idem_key: this one belongs to another operation."),
    Code.UNKNOWN_PROJECT: RefusalAdvice(
        False, "Check the spelling: `swoosh projects` lists the projects. To create a new one, propose PROJECT_CREATED."
    ),
    Code.UNKNOWN_TRANSITION: RefusalAdvice(False, "Check the spelling: `swoosh transitions` lists the transitions."),
    Code.INPUTS_INVALID: RefusalAdvice(
        False, "Correct the inputs: `swoosh transitions NAME` lists those of a transition."
    ),
    Code.STALE_STATE: RefusalAdvice(
        True,
        "Read GET /state, decide again and send the proposal with the new state_hash. "
        "If you sent `genesis`, the project exists already.",
    ),
    Code.HLC_REGRESSION: RefusalAdvice(
        True, "Set your HLC later than this response's hlc_last and send the proposal again."
    ),
    Code.HLC_TIE: RefusalAdvice(
        True, "Raise your HLC's counter above this response's hlc_last and send the proposal again."
    ),
    Code.HLC_SKEW: RefusalAdvice(
        True, "Correct your clock, or take the time from this response's Date, and send it again."
    ),
    Code.TERMINATED: RefusalAdvice(False, "Create a new project: this one has ended."),
    Code.QUARANTINED: RefusalAdvice(
        False,
        "If the findings are in your request, send it without them. Ask a policy signer to release a project on hold.",
    ),
    Code.PAUSED: RefusalAdvice(
        True, "Resume it with CONTROL_RESUMED. If its license has ended, GET /health says why (outbound, providers)."
    ),
    Code.RECOVERING: RefusalAdvice(
        True, "Let a majority of the council report the fact `agent`, or replace the absent members."
    ),
    Code.NOT_LICENSED: RefusalAdvice(
        True, "Wait for the license. The leader's GET /health says in providers what is missing."
    ),
    Code.WRONG_PHASE: RefusalAdvice(False, "Propose a transition that GET /next-steps lists for the current phases."),
    Code.GUARD_REJECTED: RefusalAdvice(True, "Fix the listed problems and try again."),
    Code.INTERNAL: RefusalAdvice(False, "Nothing was applied. Report this bug with the idem_key and the node's log."),
    Code.CHART_MISMATCH: RefusalAdvice(
        True, "Send the proposal again: the statechart changed while it was on its way."
    ),
    Code.FACT_REFUSED: RefusalAdvice(False, "Send a newer fact, signed by an identity with the role provider:<kind>."),
    Code.MALFORMED: RefusalAdvice(False, "Correct the field that the reason names."),
    Code.INPUTS_HASH_MISMATCH: RefusalAdvice(
        False, "Set inputs_hash to the SHA-256 of `swoosh/inputs/v1`, a line feed and the canonical JSON of inputs."
    ),
    Code.IDEM_KEY_RESERVED: RefusalAdvice(
        False, "Choose an idem_key that does not begin with steward:, breach: or legacy:."
    ),
    Code.HEADER_MISMATCH: RefusalAdvice(False, "Give the header the same value as the body, or leave it out."),
    Code.UNKNOWN_PROJECTION: RefusalAdvice(False, "Choose regions from the list in the reasons."),
    Code.UNSIGNED: RefusalAdvice(False, "Sign the proposal with a registered Ed25519 key."),
    Code.UNKNOWN_SIGNER: RefusalAdvice(
        False, "A signer's name begins with `hmmm:pubkey:`. An admin registers it with `swoosh identity add`."
    ),
    Code.BAD_SIGNATURE: RefusalAdvice(
        False, "Sign the canonical bytes of exactly the object you send, with the cluster_id from GET /health."
    ),
    Code.NOT_AUTHORISED: RefusalAdvice(False, "Use an identity that has one of the roles in the reasons."),
    Code.TOO_LARGE: RefusalAdvice(False, "Keep to the limit that the reason states."),
    Code.TOO_SLOW: RefusalAdvice(True, "Send the whole request within the time limit."),
    Code.UNSUPPORTED_MEDIA: RefusalAdvice(
        False, "Send uncompressed JSON in UTF-8, with Content-Type: application/json."
    ),
    Code.RATE_LIMITED: RefusalAdvice(True, "Wait for as long as Retry-After says, then try again."),
    Code.NOT_FOUND: RefusalAdvice(
        False, "Check the spelling of what the reason names. GET /openapi.json lists the routes."
    ),
    Code.NOT_KEPT: RefusalAdvice(False, "Choose a later index or record, or ask another node."),
    Code.NOT_IMPLEMENTED: RefusalAdvice(False, "Use what the reason names instead."),
    Code.TOO_MANY_PROJECTS: RefusalAdvice(
        False, "Use a project you have, create this one as another identity, or have projects_per_signer raised."
    ),
    Code.NO_LEADER: RefusalAdvice(
        True, "Wait for as long as Retry-After says, then try again: a leader is being elected."
    ),
    Code.NO_QUORUM: RefusalAdvice(True, "Try again once a majority of the nodes can reach each other."),
    Code.COLD: RefusalAdvice(
        True, "Ask another node, or try again after Retry-After: this one is catching up, or is not a member."
    ),
    Code.OVERLOADED: RefusalAdvice(True, "Wait for as long as Retry-After says, then send fewer requests at a time."),
    Code.CLOCK: RefusalAdvice(
        True, "Correct the nodes' clocks. If they are right, an admin runs `swoosh clock accept`."
    ),
    Code.HALTED: RefusalAdvice(True, "Call an operator: the nodes computed different states, and no majority agrees."),
    Code.DISK_SLOW: RefusalAdvice(
        True, "Wait for as long as Retry-After says, then try again: the leader's disk is slow."
    ),
    Code.DISK_LOW: RefusalAdvice(
        True, "Wait for as long as Retry-After says, then try again. An operator must free disk space on the nodes."
    ),
    Code.STALE_READ: RefusalAdvice(
        True, "Ask another node, use consistency=linearizable, or allow older data with max_staleness (in seconds)."
    ),
    Code.OUTCOME_UNKNOWN: RefusalAdvice(
        True,
        "Send the same request again with the same idem_key: it is applied at most once, "
        "unless a WHOOSH behind the nodes answers it.",
    ),
}

CLOSED_GATE_REASONS = {
    ("lifecycle", "TERMINATED"): "the project has ended",
    ("policy", "QUARANTINED"): "the project is quarantined: policy found something it forbids",
    ("pause", "PAUSED"): "the project is on hold: an operator paused it",
    ("license", "EXPIRED"): "the project is on hold: its license was denied or has expired",
    ("recovery", "RECOVERY"): "execution is on hold: no majority of the council is present",
    ("lifecycle", "BOOT"): "the project has no license yet",
}
"""Maps the region and phase that close a gate of the chart to an explanation for people."""


class GuardOutcome(msgspec.Struct, frozen=True):
    """Holds one guard's verdict (Brief §6: ``{ok, reasons[]}``) and the digests of the facts that it used."""

    name: str
    ok: bool
    reasons: tuple[str, ...] = ()
    facts: tuple[str, ...] = ()


class FieldChange(msgspec.Struct, frozen=True):
    """Describes the change that a transition makes to one field of the state.

    ``path`` names the field as ``GET /state`` does. A ``before`` or ``after`` of None stands for a missing value.
    """

    path: str
    before: Any
    after: Any


class Accepted(msgspec.Struct, frozen=True, tag=True):
    """Reports that a proposal's transition was applied, or in a dry run that it would be applied.

    ``duplicate`` says that an earlier proposal with the same idempotency key and intent was applied, and that the other
    fields describe that proposal. ``changes`` is set only for dry runs, and lists the fields that the transition would
    change.
    """

    project: str
    transition: str
    idem_key: str
    hlc: str
    index: int
    seq: int
    state_pre_hash: str
    state_post_hash: str
    record_hash: str
    decision: str
    guard_outcomes: tuple[GuardOutcome, ...] = ()
    quarantined: bool = False
    duplicate: bool = False
    changes: tuple[FieldChange, ...] | None = None


class Refused(msgspec.Struct, frozen=True, tag=True):
    """Reports that the proposal was refused and nothing changed.

    ``head`` and ``hlc_last`` identify the state on which it was evaluated, and are empty if no state was read.

    ``part_hash`` comes with STALE_STATE. A new proposal may name it instead of ``head``, and then stays valid until the
    part of the project that it affects changes. It is empty if the active chart does not allow that.

    ``findings`` are the policy's findings in the request, each with its rule, severity, location and the hash of the
    value.

    ``opens_in_ms`` says when the transition's window opens, if it is closed. ``window_id`` is the window that the
    proposal must name, and ``advice`` replaces the code's usual advice. The responding node adds these three.
    """

    code: Code
    reasons: tuple[str, ...]
    project: str = ""
    transition: str = ""
    idem_key: str = ""
    failing_guard: str | None = None
    guard_outcomes: tuple[GuardOutcome, ...] = ()
    head: str = ""
    hlc_last: str = ""
    quarantined: bool = False
    record: dict[str, Any] | None = None
    findings: tuple[dict[str, str], ...] = ()
    part_hash: str = ""
    opens_in_ms: int | msgspec.UnsetType = msgspec.UNSET
    window_id: str | msgspec.UnsetType = msgspec.UNSET
    advice: str | msgspec.UnsetType = msgspec.UNSET


class FactAccepted(msgspec.Struct, frozen=True, tag=True):
    """Reports that a fact was stored as the newest of its kind and subject. Guards cite the fact by ``digest``."""

    kind: str
    subject: str
    digest: str
    index: int
    warning: str | msgspec.UnsetType = msgspec.UNSET
    """Says why the fact can have no effect. The responding node adds it."""


Outcome = Accepted | Refused
ItemOutcome = Accepted | Refused | FactAccepted


# --- what a node answers when the cluster could not decide -----------------------------------------------------------

RETRY_AFTER_SECONDS = 1


class Unavailable(msgspec.Struct, frozen=True, tag=True):
    """Reports that the cluster could not decide on a proposal.

    ``admitted`` is true if the proposal may still be applied. ``retry_after_s`` suggests how many seconds to wait
    before a retry.
    """

    code: Code
    admitted: bool
    reason: str
    retry_after_s: int = RETRY_AFTER_SECONDS


Answer = Accepted | Refused | FactAccepted | Unavailable


def build_not_admitted_response(code: Code, reason: str) -> Unavailable:
    """Build the response for a proposal that was not applied and never will be."""
    return Unavailable(code, False, reason)


def build_unknown_outcome_response(reason: str) -> Unavailable:
    """Build the response for a proposal that may have been applied, or may be applied later."""
    return Unavailable(Code.OUTCOME_UNKNOWN, True, reason)


def convert_inconclusive_refusals_to_unknown(answers: Sequence[Answer]) -> list[Answer]:
    """Adjust the ``answers`` to a repeated request whose earlier attempt has an unknown outcome.

    Keep the refusals only if each of them proves that the earlier attempt can no longer be applied. Otherwise replace
    all refusals with unknown outcomes.
    """
    open_ones = [each for each in answers if isinstance(each, Refused | Unavailable)]
    if all(each.code in CONCLUSIVE_REFUSAL_CODES for each in open_ones):
        return list(answers)
    return [_convert_to_unknown_outcome(each) if isinstance(each, Refused | Unavailable) else each for each in answers]


def _convert_to_unknown_outcome(answer: Refused | Unavailable) -> Unavailable:
    return build_unknown_outcome_response(
        f"an earlier attempt may still be applied; the last one ended with {answer.code}"
    )
