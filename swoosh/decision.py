"""Derives the Decision Record (BUBBLE) of an accepted transition from its WAL record alone (Brief §9).

Every replica holds identical bytes, so any node can serve the record, and any leader can deliver it.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Any

import msgspec

from swoosh import canonical
from swoosh.addresses import COMPONENT_CHARS
from swoosh.hashing import HASH_PREFIX, compute_hex_digest
from swoosh.wal import WalRecord

DECISION_RECORD_SCHEMA = "swoosh.dr.v1"
REDACTED_PLACEHOLDER = "[REDACTED]"


class DecisionRecord(msgspec.Struct, frozen=True):
    """Records a decision: the signer, the transition, and the guards that allowed it.

    ``dr_id`` is the typed hash of the record without ``dr_id`` itself.
    """

    schema: str
    dr_id: str
    ucxl_address: str
    index: int
    term: int
    project: str
    transition: str
    region: str
    op_class: str
    state_pre_hash: str
    state_post_hash: str
    inputs_hash: str
    signer: str
    on_behalf_of: str
    idem_key: str
    hlc: str
    window_id: str
    guards: dict[str, dict[str, Any]]
    evidence: tuple[str, ...]
    justification: str
    record_hash: str
    prev_dr: str
    redactions: tuple[str, ...]


def derive_decision_record(
    record: WalRecord, record_hash: str, prev_dr: str, redactions: Sequence[str] = ()
) -> DecisionRecord:
    """Derive the Decision Record from a WAL record. ``derive_and_encode_record`` explains the arguments."""
    return derive_and_encode_record(record, record_hash, prev_dr, redactions)[0]


def derive_and_encode_record(
    record: WalRecord, record_hash: str, prev_dr: str, redactions: Sequence[str] = ()
) -> tuple[DecisionRecord, bytes]:
    """Derive the Decision Record from a WAL record, and return the Decision Record with its encoded bytes.

    ``prev_dr`` is the id of the project's previous Decision Record, or empty if there is none. ``redactions`` are the
    paths of texts to replace with a placeholder, where ``guards.*.reasons`` means the reasons of every guard. The
    justification is built from the guards' reasons, so redacted reasons are missing from the justification too.
    """
    fields: dict[str, Any] = {
        "schema": DECISION_RECORD_SCHEMA,
        "ucxl_address": format_ucxl_address(record.project, record.seq),
        "index": record.index,
        "term": record.term,
        "project": record.project,
        "transition": record.transition_name,
        "region": record.region,
        "op_class": extract_operation_class(record.idem_key),
        "state_pre_hash": record.state_pre_hash,
        "state_post_hash": record.state_post_hash,
        "inputs_hash": record.inputs_hash,
        "signer": record.signer,
        "on_behalf_of": record.on_behalf_of,
        "idem_key": record.idem_key,
        "hlc": record.hlc,
        "window_id": record.window_id,
        "guards": {g.name: {"ok": g.ok, "reasons": g.reasons, "facts": g.facts} for g in record.guard_outcomes},
        "evidence": record.evidence,
        "justification": "",
        "record_hash": record_hash,
        "prev_dr": prev_dr,
    }
    paths = [path for given in redactions for path in _expand_guard_wildcard(given, fields["guards"])]
    applied = {path for path in paths if path != "justification" and _redact_field(fields, path.split("."))}
    fields["justification"] = _build_justification(record.transition_name, fields["guards"])
    if "justification" in paths and _redact_field(fields, ["justification"]):
        applied.add("justification")
    fields["redactions"] = tuple(sorted(applied))
    body = canonical.encode(fields)
    dr_id = HASH_PREFIX + compute_hex_digest("dr", body)
    # Of the sorted names, dr_id is the first.
    return DecisionRecord(dr_id=dr_id, **fields), b'{"dr_id":"' + dr_id.encode() + b'",' + body[1:]


def encode(decision: DecisionRecord) -> bytes:
    """Encode a Decision Record as the canonical bytes that are stored and delivered."""
    return canonical.encode(decision)


def format_bubble_address(dr_id: str) -> str:
    """Format the id of a Decision Record as the address ``bubble://dr/<hex>``."""
    return "bubble://dr/" + dr_id.removeprefix(HASH_PREFIX)


def format_ucxl_address(project: str, seq: int) -> str:
    """Format the strict UCXL address of the project's Decision Record with the sequence number ``seq``."""
    return f"ucxl://swoosh:orchestrator@{to_ucxl_component(project)}:transition/*~{seq}/dr.json"


@lru_cache(maxsize=4_096)
def to_ucxl_component(project: str) -> str:
    """Convert a project id to a component of a strict UCXL address, replacing disallowed characters with ``-``."""
    return "".join(c if c in COMPONENT_CHARS else "-" for c in project)


def extract_operation_class(idem_key: str) -> str:
    """Return the part ``opClass`` of an idempotency key of the form ``goalId:beatIndex:opClass:uuid``, or an empty
    string for any other key.
    """
    parts = idem_key.split(":")
    return parts[2] if len(parts) >= 4 else ""


def _build_justification(transition: str, guards: Mapping[str, Any]) -> str:
    reasons = {name: said["reasons"] if isinstance(said, dict) else said for name, said in guards.items()}
    stated = [f"{name}: {'; '.join(texts)}." for name, texts in reasons.items() if texts]
    return " ".join([f"{transition} accepted.", *stated])


def _expand_guard_wildcard(path: str, guards: Iterable[str]) -> list[str]:
    first, star, rest = path.partition(".*")
    return [f"{first}.{name}{rest}" for name in guards] if star and first == "guards" else [path]


def _redact_field(fields: dict[str, Any], path: list[str]) -> bool:
    """Replace the text at ``path`` in a Decision Record's ``fields`` with a placeholder.

    Return whether the path named a field that may be redacted.

    The signer, the hashes and the chain links are never redacted, because the record exists to prove them.
    """
    *parents, last = path
    node: Any = fields
    for name in parents:
        if not isinstance(node, dict) or name not in node:
            return False
        node = node[name]
    if not isinstance(node, dict) or last not in node or (not parents and last not in _REDACTABLE_FIELDS):
        return False
    if isinstance(node[last], str):
        node[last] = REDACTED_PLACEHOLDER
    elif node[last]:
        node[last] = (REDACTED_PLACEHOLDER,)
    return True


_REDACTABLE_FIELDS = frozenset({"evidence", "justification", "on_behalf_of", "window_id", "idem_key"})
