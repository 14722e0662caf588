"""Holds the rules of ``@cluster`` that no statechart after version 9 names. Never edit them."""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import Meta
from msgspec.structs import replace

from swoosh import limits, principal, proposal
from swoosh.catalog import Context, retired
from swoosh.errors import Malformed
from swoosh.inputs import Inputs, Principal, Word, check_distinct
from swoosh.state import ClusterRegions, Identity


@retired("inputs", until=9)
class NewIdentity(Inputs, frozen=True):
    """Gives a public key, its name, and its roles."""

    principal: Principal
    """The principal of the key, from its owner: ``hmmm:pubkey:ed25519:`` and 64 hex digits. ``IDENTITY_ADDED`` replaces
    an existing identity unless it is revoked, and ``ADMIN_AGENT_REGISTERED`` needs a new key."""
    name: Word
    """A name of your choice for the key's owner."""
    roles: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.IDENTITY_ROLES_MAX)]
    """The distinct roles that you grant: ``admin``, ``operator``, ``policy``, ``agent``, ``elector``, ``node``,
    ``proposer:REGION`` or ``provider:KIND``, but not ``policy`` with ``node`` or a provider role. KIND is ``*`` or a
    kind of fact (docs/reference/facts.md), and REGION is ``*`` or a project's region in lower case, except ``tasks``,
    ``results`` and ``retention``. ``reader`` only reads, and ``backup`` only makes backups and takes no ``projects``.
    ``ADMIN_AGENT_REGISTERED`` allows only ``agent`` and ``provider:agent``."""
    projects: Annotated[tuple[str, ...], Meta(max_length=limits.IDENTITY_PROJECTS_MAX)] = ()
    """The distinct ids of the projects in which you grant the roles, which may include ``@cluster``. Empty means all
    projects."""

    def __post_init__(self) -> None:
        check_distinct("roles", self.roles)
        check_distinct("projects", self.projects)
        for project in self.projects:
            _check_project_id(project)


@retired("effect", until=9)
def add_identity(c: Context) -> Mapping[str, Any]:
    """Register the key. If it is registered already, replace its name, roles and projects."""
    held = _get_cluster_regions(c).identities
    entries = held.entries.set(principal.normalise(c.inputs.principal), _build_identity(c.inputs))
    return {"identities": replace(held, entries=entries)}


def _check_project_id(text: str) -> None:
    try:
        proposal.project_id(text)
    except Malformed as error:
        raise ValueError(error.reason) from None


def _get_cluster_regions(c: Context) -> ClusterRegions:
    return c.registry.cluster


def _build_identity(sent: Any) -> Identity:
    return Identity(sent.name, tuple(sorted(sent.roles)), tuple(sorted(sent.projects)))
