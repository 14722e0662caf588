"""Holds the inputs of a council's submissions up to statechart 12, which list at most 64 artifacts. Never edit them."""

from typing import Annotated

from msgspec import Meta

from swoosh import limits
from swoosh.catalog import retired
from swoosh.inputs import Address, Inputs, OptionalText, check_distinct, check_hashes


@retired("inputs", until=12)
class Artifacts(Inputs, frozen=True):
    """Lists the hashes of the artifacts that were made under the plan."""

    plan_hash: str
    artifacts: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.EVIDENCE_MAX)]

    def __post_init__(self) -> None:
        check_hashes("plan_hash", self.plan_hash)
        check_hashes("artifacts", *self.artifacts)
        check_distinct("artifacts", self.artifacts)


@retired("inputs", until=12)
class MemberResult(Inputs, frozen=True):
    """Lists the hashes of a member's artifacts, and gives the address and the text that reviewers see."""

    artifacts: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.EVIDENCE_MAX)]
    evidence: Address
    result: OptionalText = ""

    def __post_init__(self) -> None:
        check_hashes("artifacts", *self.artifacts)
        check_distinct("artifacts", self.artifacts)
