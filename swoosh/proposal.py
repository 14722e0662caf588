"""Defines a transition proposal (Brief §5), both as it is sent and in the normalized form that the reducer uses.

The bytes that were sent are kept unchanged, so that their signature can be checked offline for as long as the log
exists. Normalizing creates a second value.
"""

from functools import lru_cache
from typing import Any, NamedTuple

import msgspec

from swoosh import addresses, canonical, limits, principal
from swoosh.errors import DECODE_ERRORS, Malformed
from swoosh.hashing import GENESIS_STATE_HASH, digest, normalise
from swoosh.hlc import HLC
from swoosh.outcome import Code

DEFAULT_PROJECT = "default"
CLUSTER = "@cluster"
PREVIOUS_STATE_REF = "@prev"
FIELD_HEADERS = {
    "idem_key": ("X-Swoosh-Idem-Key", "Idempotency-Key", "idem_key"),
    "hlc": ("X-Swoosh-HLC", "hlc"),
    "window_id": ("X-Swoosh-Window-Id", "window_id"),
}
"""Maps each field of a proposal that may be sent as an HTTP header to the accepted header names.

Clients send the first name (Brief §13).
"""
RESERVED_KEYS = STEWARD_KEY, BREACH_KEY, LEGACY_KEY = ("steward:", "breach:", "legacy:")
"""Lists the prefixes of idempotency keys that are reserved for the nodes' own proposals."""
_SMALL_PROPOSAL_BYTES_MAX = 16 * 1024
_IDEM_KEY_CHARS = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._:@/-")
_PROJECT_ID_FIRST_CHARS = frozenset("abcdefghijklmnopqrstuvwxyz0123456789")
_PROJECT_ID_CHARS = _PROJECT_ID_FIRST_CHARS | frozenset("._-")


class TransitionProposal(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Holds the JSON body of ``POST /transition``: the fields that the design brief specifies, and those that were
    added later.
    """

    current_state_hash: str
    transition: str
    inputs_hash: str
    signer: str
    idem_key: str
    hlc: str
    window_id: str = ""
    evidence: tuple[str, ...] = ()
    project: str = DEFAULT_PROJECT
    inputs: dict[str, Any] | None = None
    on_behalf_of: str | None = None
    signature: str | None = None


class NormalizedProposal(NamedTuple):
    """Holds a proposal with every field in canonical form. ``head`` is a hash, ``genesis`` or ``@prev``."""

    project: str
    transition: str
    head: str
    inputs: dict[str, Any]
    inputs_hash: str
    signer: str
    principal: str
    idem_key: str
    hlc: HLC
    window_id: str
    evidence: tuple[str, ...]


_decoder = msgspec.json.Decoder(TransitionProposal)


def decode_proposal(sent: bytes) -> TransitionProposal:
    """Decode a proposal from the canonical bytes that were sent.

    Raises:
        Malformed: a field is unknown, missing or of the wrong type. The reason names the field.
    """
    try:
        return _decoder.decode(sent)
    except msgspec.ValidationError as error:
        raise Malformed(f"proposal: {error}") from None
    except DECODE_ERRORS as error:
        raise Malformed(f"proposal: not valid JSON: {error}") from None


def inputs_hash(inputs: dict[str, Any]) -> str:
    """Compute the ``sha256-…`` hash of the inputs, which a proposal must carry in ``inputs_hash``."""
    return digest("inputs", inputs)


def normalize_proposal(proposal: TransitionProposal, *, trusting: bool = False) -> NormalizedProposal:
    """Check every field of a proposal, and convert it to canonical form.

    ``trusting`` is for clusters created with ``--insecure-signers``: if a proposal has no inputs, their hash may be any
    text.

    Raises:
        Malformed: with the code MALFORMED or INPUTS_HASH_MISMATCH, and a reason that names the field.
    """
    signer = _validate_text_length(proposal.signer, "signer", limits.SIGNER_CHARS_MAX)
    behalf = proposal.on_behalf_of
    return NormalizedProposal(
        project=project_id(proposal.project),
        transition=_validate_text_length(proposal.transition, "transition", limits.NAME_CHARS_MAX),
        head=_normalize_state_hash(proposal.current_state_hash),
        inputs=proposal.inputs or {},
        inputs_hash=_verify_inputs_hash(proposal, trusting),
        signer=principal.normalise(signer),
        principal=principal.normalise(
            signer if behalf is None else _validate_text_length(behalf, "on_behalf_of", limits.SIGNER_CHARS_MAX)
        ),
        idem_key=validate_idem_key(proposal.idem_key),
        hlc=HLC.parse(proposal.hlc),
        window_id=_normalize_window_id(proposal.window_id),
        evidence=_validate_evidence_addresses(proposal.evidence),
    )


def parse_proposal(sent: bytes, trusting: bool) -> NormalizedProposal:
    """Decode and normalize a proposal.

    The result is cached, because a node reads each proposal several times: to admit, evaluate and apply it. Few
    large proposals are cached, so that they cannot fill the memory.

    Raises:
        Malformed: the proposal cannot be decoded or normalized.
    """
    parse = _parse_small_proposal if len(sent) <= _SMALL_PROPOSAL_BYTES_MAX else _parse_large_proposal
    return parse(sent, trusting)


def _decode_and_normalize(sent: bytes, trusting: bool) -> NormalizedProposal:
    return normalize_proposal(decode_proposal(sent), trusting=trusting)


_parse_small_proposal = lru_cache(maxsize=512)(_decode_and_normalize)
_parse_large_proposal = lru_cache(maxsize=16)(_decode_and_normalize)


def project_id(text: str) -> str:
    """Return ``text`` if it is a valid project id, which is ``[a-z0-9][a-z0-9._-]{0,63}`` or ``@cluster``.

    Raises:
        Malformed: the text is not a valid project id.
    """
    fits = (
        0 < len(text) <= limits.PROJECT_ID_CHARS_MAX
        and text[0] in _PROJECT_ID_FIRST_CHARS
        and _PROJECT_ID_CHARS.issuperset(text)
    )
    if not fits and text != CLUSTER:
        raise Malformed(f"project: expected [a-z0-9][a-z0-9._-]{{0,63}}, got {text[:80]!r}")
    return text


def validate_idem_key(text: str) -> str:
    """Return ``text`` if it is a valid idempotency key, which has 1 to 200 characters from ``[A-Za-z0-9._:@/-]``.

    Raises:
        Malformed: the text is not a valid idempotency key.
    """
    if not (0 < len(text) <= limits.IDEM_KEY_CHARS_MAX and _IDEM_KEY_CHARS.issuperset(text)):
        raise Malformed(f"idem_key: expected 1 to 200 of A-Z a-z 0-9 . _ : @ / -, got {text[:80]!r}")
    return text


def _normalize_state_hash(text: str) -> str:
    return text if text in (GENESIS_STATE_HASH, PREVIOUS_STATE_REF) else normalise(text, "current_state_hash")


def _verify_inputs_hash(proposal: TransitionProposal, trusting: bool) -> str:
    if proposal.inputs is None:
        if trusting:
            return _validate_text_length(proposal.inputs_hash, "inputs_hash", limits.NAME_CHARS_MAX)
        return normalise(proposal.inputs_hash, "inputs_hash")
    actual = inputs_hash(proposal.inputs)
    if proposal.inputs_hash != actual:  # in another spelling, at best
        claimed = normalise(proposal.inputs_hash, "inputs_hash")
        if claimed != actual:
            raise Malformed(f"inputs_hash is {claimed}, but these inputs hash to {actual}", Code.INPUTS_HASH_MISMATCH)
    return actual


def _normalize_window_id(text: str) -> str:
    bare = text.removeprefix("backbeat:")
    if len(bare) > limits.WINDOW_ID_CHARS_MAX or not addresses.PRINTABLE_ASCII_CHARS.issuperset(bare):
        raise Malformed(f"window_id: expected at most {limits.WINDOW_ID_CHARS_MAX} printable ASCII characters")
    return bare


def _validate_evidence_addresses(sent: tuple[str, ...]) -> tuple[str, ...]:
    if len(sent) > limits.EVIDENCE_MAX:
        raise Malformed(f"evidence: more than {limits.EVIDENCE_MAX} addresses")
    for position, text in enumerate(sent):
        addresses.check(text, f"evidence[{position}]")
    return sent


def _validate_text_length(text: str, what: str, longest: int) -> str:
    if not 0 < len(text) <= longest:
        raise Malformed(f"{what}: expected 1 to {longest} characters")
    return text


def encode_for_log(proposal: dict[str, Any]) -> bytes:
    """Encode an object that was sent, including its signature, as the canonical bytes that the log stores."""
    return canonical.encode(proposal)
