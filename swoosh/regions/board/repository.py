"""Records which repository at a forge a project works on. Its id stays when it is renamed or transferred."""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import Meta
from msgspec.structs import replace

from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import signed_by_operator
from swoosh.inputs import Inputs, Word
from swoosh.regions.board.fields import Path
from swoosh.state import MetaRegion, RepositoryIdentity, TaskRules

FORMER_ADDRESSES_MAX = 64


@inputs
class RepositoryAtForge(Inputs, frozen=True):
    """Says how the forge knows the project's repository."""

    id: Word
    """The repository's id, copied from the forge."""
    address: Path
    """The address of the repository's web page, copied from the forge."""
    former: Annotated[tuple[Path, ...], Meta(max_length=FORMER_ADDRESSES_MAX)] = ()
    """Earlier addresses that you know to lead to the same repository."""
    replaces: bool = False
    """Whether it takes the place of a repository with another id and the same issues, as after a move to another
    server. Only an operator may set it."""


def get_repository_identity(meta: MetaRegion, rules: TaskRules) -> RepositoryIdentity | None:
    """Return what a project knows of its repository, from REPOSITORY_IDENTIFIED or else from its creation."""
    first = RepositoryIdentity(meta.repository_id, meta.repository.removesuffix(".git")) if meta.repository_id else None
    return rules.repository or first


@guard
def same_repository(c: Context[RepositoryAtForge]) -> Verdict:
    """Reads the project's repository; refuses another id than the recorded one, unless an operator replaces it."""
    known, sent = get_repository_identity(c.regions.meta, c.regions.tasks.rules), c.inputs
    if known and known.id != sent.id and not (sent.replaces and signed_by_operator(c)):
        return refused(
            f"the project's repository has the id {known.id}, and not {sent.id}; give the other repository a project "
            "of its own, or let an operator send replaces"
        )
    return passed(f"the repository has the id {sent.id}")


@effect
def record_repository(c: Context[RepositoryAtForge]) -> Mapping[str, Any]:
    """Store the id and the address, and keep the earlier addresses."""
    board, sent = c.regions.tasks, c.inputs
    known = get_repository_identity(c.regions.meta, board.rules)
    earlier = (*(known.addresses if known else ()), *sent.former)
    former = tuple(each for each in dict.fromkeys(earlier) if each != sent.address)[:FORMER_ADDRESSES_MAX]
    return {
        "tasks": replace(
            board, rules=replace(board.rules, repository=RepositoryIdentity(sent.id, sent.address, former))
        )
    }
