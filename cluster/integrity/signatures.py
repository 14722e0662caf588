"""Verifies every signature in a log again.

Everything must have been signed for this cluster, and the recorded votes must be exactly the valid ones.
"""

from collections.abc import Iterable, Iterator

from cluster.integrity.stored import IntegrityFinding, StoreUnderCheck, decode_json_object
from cluster.storage.history import HistoryEntry
from swoosh import entry as log_entry
from swoosh import facts, principal, proposal, signing
from swoosh.entry import NOTE_TYPES, FactItem, Item, Note, ProposalItem, SignedBatchItem
from swoosh.errors import CorruptDataError, Malformed
from swoosh.quorum import extract_votes


def verify_signatures(entries: Iterable[HistoryEntry], subject: StoreUnderCheck) -> Iterator[IntegrityFinding]:
    """Verify every signature in the log ``entries`` again, and yield a finding for each error.

    The checks are the same that the items had to pass before they entered the log.
    """
    for index, _, data in entries:
        if data is None:
            continue
        try:
            entry = log_entry.decode_entry(data)
        except CorruptDataError as error:
            yield IntegrityFinding("signature", f"index {index}", str(error))
            continue
        with_entry_chart = subject._replace(chart=subject.chart.find_by_hash(entry.chart_hash) or subject.chart)
        for number, item in enumerate(entry.items):
            for reason in _find_signature_errors(item, with_entry_chart):
                yield IntegrityFinding("signature", f"index {index} item {number}", reason)


def _find_signature_errors(item: Item | Note, subject: StoreUnderCheck) -> Iterator[str]:
    if isinstance(item, NOTE_TYPES):
        return  # no proposal, so no signature
    try:
        match item:
            case ProposalItem():
                yield from _find_proposal_errors(item, subject)
            case SignedBatchItem(signer=signer, signature=signature, proposals=members):
                covered = signing.build_batch_bytes_to_sign(
                    [decode_json_object(member.sent) for member in members], subject.cluster_id
                )
                if not _is_valid_signature(signer, covered, signature):
                    yield f"the batch is not signed by {signer}"
                for member in members:
                    yield from _find_batch_member_errors(member, signer, subject)
            case FactItem(sent=sent):
                fact = facts.decode_fact(sent)
                covered = signing.build_fact_bytes_to_sign(decode_json_object(sent), subject.cluster_id)
                if not _is_valid_signature(fact.provider, covered, fact.signature or ""):
                    yield f"the fact is not signed by {fact.provider}"
    except (Malformed, CorruptDataError) as error:
        yield str(error)


def _find_proposal_errors(item: ProposalItem, subject: StoreUnderCheck) -> Iterator[str]:
    document = decode_json_object(item.sent)
    sent = proposal.decode_proposal(item.sent)
    if not item.trusted:
        if not _is_valid_signature(
            sent.signer, signing.proposal_preimage(document, subject.cluster_id), sent.signature or ""
        ):
            yield f"the proposal is not signed by {sent.signer}"
    elif not subject.genesis.insecure or sent.signature is not None:
        yield "the proposal was taken unsigned, which this cluster does not allow"
    yield from _find_vote_errors(item, subject)


def _find_batch_member_errors(item: ProposalItem, signer: str, subject: StoreUnderCheck) -> Iterator[str]:
    sent = proposal.decode_proposal(item.sent)
    if item.trusted or sent.signature is not None or principal.normalise(sent.signer) != signer:
        yield f"a proposal in the batch is not {signer}'s"
    yield from _find_vote_errors(item, subject)


def _find_vote_errors(item: ProposalItem, subject: StoreUnderCheck) -> Iterator[str]:
    form = proposal.parse_proposal(item.sent, item.trusted)
    transition = subject.chart.get_statechart(form.project).find_transition(form.transition)
    votes = extract_votes(transition.name if transition else "", form.inputs, subject.cluster_id, form.project)
    good = {
        principal.normalise(vote.voter)
        for vote in votes
        if _is_valid_signature(vote.voter, vote.preimage, vote.signature)
    }
    if item.voters != tuple(sorted(good)):
        yield f"recorded voters are {list(item.voters)}, good votes are from {sorted(good)}"


def _is_valid_signature(signer: str, covered: bytes, signature: str) -> bool:
    key = principal.parse_public_key(signer)
    return key is not None and signing.is_signature_valid(key, covered, signature)
