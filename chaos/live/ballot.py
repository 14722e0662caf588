"""Makes a council's certificate with the electors' votes, from the council as a node serves it."""

from collections.abc import Iterable, Mapping
from typing import Any

from swoosh import quorum
from swoosh.client import Key


def build_certificate_inputs(
    cluster_id: str, project: str, council: Mapping[str, Any], voters: Iterable[Key]
) -> dict[str, Any]:
    """Return the inputs of COUNCIL_QUORUM_CERT, in which each voter approves the claims of the region ``Council``."""
    claims = [(role, claim["Agent"], claim["Principal"]) for role, claim in council["Claims"].items()]
    held = quorum.member_set_hash(claims)
    election = council["Election"]
    votes = [
        {
            "voter": key.principal,
            "vote": quorum.APPROVE_MOTION,
            "signature": key.sign_vote(cluster_id, project, election, held),
        }
        for key in voters
    ]
    return {"election": election, "member_set_hash": held, "threshold": council["Threshold"], "votes": votes}
