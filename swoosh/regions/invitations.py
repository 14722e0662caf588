"""Lets a colleague or another machine get a key of its own in ``@cluster``, and keys for its agents.

An invitation is a key pair that an admin registers and hands over. It can sign only one step, and only once: the step
that registers the key of the person or machine that joins. swoosh/delegation.py says which name, roles and projects
each key gets.

Each key that is registered here records in ``registered_by`` which key has registered it, and is revoked together with
that key, unless it is an invitation that has been used. Only an admin can give it the role admin.
"""

from collections.abc import Iterator, Mapping
from typing import Annotated, Any, Protocol

from msgspec import Meta
from msgspec.structs import replace

from swoosh import delegation, limits, principal, proposal
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.errors import Malformed
from swoosh.hlc import duration_text
from swoosh.inputs import Inputs, Principal, Word, check_distinct, check_names
from swoosh.merkle import MerkleMap
from swoosh.state import Identity

_NEW_INVITATION_HINT = "ask for a new one"


@inputs
class Invitation(Inputs, frozen=True):
    """Describes an invitation, and the rights of the person or machine that joins with it."""

    principal: Principal
    """The principal of a new key pair that you generate as the invitation: ``hmmm:pubkey:ed25519:`` and 64 hex digits.
    Its private key later signs ``INVITATION_ACCEPTED``."""
    name: Annotated[str, Meta(max_length=limits.INVITED_NAME_CHARS_MAX)]
    """A name of your choice for the person or machine that joins: 1 to 40 printable ASCII characters without spaces.
    Only revoked keys and invitations may have it already."""
    roles: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.IDENTITY_ROLES_MAX)]
    """The roles that you grant: ``operator``, ``registrar`` (which may register its own agents), or both."""
    project: str
    """The id of the project in which you grant the roles. It cannot be ``@cluster``."""
    valid_ms: Annotated[int, Meta(ge=1, le=limits.INVITATION_MS_MAX)]
    """How long you want the invitation to be usable, in milliseconds from now."""

    def __post_init__(self) -> None:
        check_names("name", self.name)
        check_distinct("roles", self.roles)
        if not all(role in delegation.GRANTABLE_ROLES for role in self.roles):
            raise ValueError(f"roles: an invitation can only give {', '.join(delegation.GRANTABLE_ROLES)}")
        try:
            if proposal.project_id(self.project) == proposal.CLUSTER:
                raise ValueError(f"project: an invitation is for one project, and {proposal.CLUSTER} is none")
        except Malformed as error:
            raise ValueError(error.reason) from None


@inputs
class InvitedKey(Inputs, frozen=True):
    """Gives the public key of the person or machine that joins."""

    principal: Principal
    """The principal of a new key that you generate for yourself: ``hmmm:pubkey:ed25519:`` and 64 hex digits. Sign this
    proposal with the invitation's key, not with the new one."""


@inputs
class AgentKey(Inputs, frozen=True):
    """Gives an agent's public key and its name."""

    principal: Principal
    """The principal of a new key that you generate for the agent: ``hmmm:pubkey:ed25519:`` and 64 hex digits."""
    name: Word
    """A name of your choice, in printable ASCII without spaces. A hyphen and the signer's name are appended, and the
    result may have at most 128 characters."""

    def __post_init__(self) -> None:
        check_names("name", self.name)


class _HasPrincipal(Protocol):
    """Stands for any inputs that name a key."""

    @property
    def principal(self) -> str: ...


@guard
def key_new(c: Context[_HasPrincipal]) -> Verdict:
    """Reads the identities; refuses a malformed key, a key that was registered before, and any key once the limit on
    identities is reached."""
    entries = _get_identities(c)
    if principal.parse_public_key(c.inputs.principal) is None:
        return refused(
            f"{c.inputs.principal!r} is not a public key; write it as {principal.CANONICAL_PREFIX}<64 hex digits>"
        )
    if held := entries.get(principal.normalise(c.inputs.principal)):
        return refused(f"this key was registered before, as {held.name}; use a new key")
    if len(entries) >= limits.IDENTITIES_MAX:
        return refused(f"{len(entries)} identities are registered, which is the limit")
    return passed("the key is new")


@guard
def name_free(c: Context[Invitation]) -> Verdict:
    """Reads the identities; refuses a name that is in use. Revoked keys and invitations do not count."""
    name = c.inputs.name
    if any(held.name == name and not held.revoked and not held.expires_ms for _, held in _get_identities(c).entries()):
        return refused(f"{name} has a key already; choose another name, such as {name}-2, or revoke that key first")
    return passed(f"no key is named {name}")


@guard
def invitation_open(c: Context[object]) -> Verdict:
    """Reads the signer's identity and the time; refuses an invitation that was used or has expired."""
    held = _get_identities(c).get(c.signer)
    if held is None or not held.expires_ms:
        return refused(f"{c.signer} is no invitation")
    if held.used_by:
        return refused(
            f"the invitation for {held.name} has been used already, and works only once; {_NEW_INVITATION_HINT}"
        )
    if held.expires_ms <= c.now_ms:
        ago = duration_text(c.now_ms - held.expires_ms)
        return refused(f"the invitation for {held.name} expired {ago} ago; {_NEW_INVITATION_HINT}")
    return passed(f"the invitation for {held.name} is open")


@guard
def agent_fits(c: Context[AgentKey]) -> Verdict:
    """Reads the identities; refuses a name that is too long, and a signer that has reached its limit of agents."""
    held = _get_identities(c).get(c.signer)
    if held is None or not held.registered_by:
        return refused(f"{c.signer} did not join by an invitation")
    if len(delegation.build_agent_identity(held, c.inputs.name).name) > limits.NAME_CHARS_MAX:
        return refused(f"with -{held.name}, the name has more than {limits.NAME_CHARS_MAX} characters; shorten it")
    count = sum(1 for _ in _list_keys_registered_by(_get_identities(c), c.signer))
    if count >= limits.INVITED_AGENTS_MAX:
        return refused(f"{held.name} has registered {count} agents, which is the limit; use one of their names again")
    return passed(f"{held.name} has registered {count} agents")


@effect
def issue_invitation(c: Context[Invitation]) -> Mapping[str, Any]:
    """Register the invitation as the signer's, and revoke any unused invitations for the same name."""
    sent = c.inputs
    new = replace(
        delegation.build_invitation_identity(sent.name, sent.roles, sent.project),
        expires_ms=c.now_ms + sent.valid_ms,
        registered_by=c.signer,
    )
    replaced = {
        key: replace(held, revoked=True)
        for key, held in _get_identities(c).entries()
        if held.name == sent.name and held.expires_ms and not held.used_by and not held.revoked
    }
    return _store_identities(c, {**replaced, principal.normalise(sent.principal): new})


@effect
def accept_invitation(c: Context[InvitedKey]) -> Mapping[str, Any]:
    """Register the joining key with the name, roles and projects that the invitation grants, and mark the
    invitation as used.
    """
    held, key = _get_identities(c)[c.signer], principal.normalise(c.inputs.principal)
    joined = replace(delegation.build_invited_identity(held), registered_by=c.signer)
    return _store_identities(c, {c.signer: replace(held, used_by=key), key: joined})


@effect
def register_agent(c: Context[AgentKey]) -> Mapping[str, Any]:
    """Register the key as an agent of the signer, in the signer's project."""
    agent = delegation.build_agent_identity(_get_identities(c)[c.signer], c.inputs.name)
    return _store_identities(c, {principal.normalise(c.inputs.principal): replace(agent, registered_by=c.signer)})


@effect
def revoke_identity(c: Context[_HasPrincipal]) -> Mapping[str, Any]:
    """Mark the key as revoked, together with its own agents and its unused invitations.

    All revoked keys stay in the registry, so that their earlier signatures can still be attributed.
    """
    entries, named = _get_identities(c), principal.normalise(c.inputs.principal)
    keys = [named, *delegation.list_dependent_keys(entries, named)]
    return _store_identities(c, {key: replace(entries[key], revoked=True) for key in keys})


def _list_keys_registered_by(entries: MerkleMap[Identity], key: str) -> Iterator[str]:
    return (other for other, held in entries.entries() if held.registered_by == key)


def _get_identities(c: Context[object]) -> MerkleMap[Identity]:
    return c.registry.cluster.identities.entries


def _store_identities(c: Context[object], changed: Mapping[str, Identity]) -> Mapping[str, Any]:
    held = c.registry.cluster.identities
    return {"identities": replace(held, entries=held.entries.update(changed.items()))}
