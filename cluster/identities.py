"""Reads and registers the cluster's identities, with the certificates that vouch for them in receipts.

A certificate is a signature on a key's name, roles and projects, made by the key that registers it. The certificate is
sent in the ``evidence`` field of the registering proposal, and read back from the WAL of ``@cluster``. That WAL is
never pruned and survives a restore, and nodes of every release store the field. The proposal's own signature cannot
serve as a certificate, because the WAL lacks it.
"""

import re
from collections.abc import Awaitable, Iterable, Mapping
from functools import partial
from typing import Any, Protocol

import msgspec

from swoosh import principal, statements
from swoosh.addresses import AddressGrammar
from swoosh.approvals import Approvals
from swoosh.client import Board, Client, ClientError, Outcome, Refused, Unavailable
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.state import Identity

_CERTIFICATE_ADDRESS_TEMPLATE = "ucxl://admin:admin@swoosh:certificate/{newest}/{key}/{signature}"
_CERTIFICATE_ADDRESS_PATTERN = re.compile(
    _CERTIFICATE_ADDRESS_TEMPLATE.format(newest="[^/]+", key="([0-9a-f]{64})", signature="([0-9a-f]{128})")
)


class ProposalSender(Protocol):
    """Sends a proposal, as ``Client.propose`` does."""

    def __call__(
        self, transition: str, /, *, inputs: dict[str, Any], project: str, evidence: list[str]
    ) -> Awaitable[Outcome]: ...


class CertifiedStep(Protocol):
    """Sends a prepared proposal with a certificate as its evidence."""

    def __call__(self, *, project: str, evidence: list[str]) -> Awaitable[Outcome]: ...


async def register_identity(client: Client, key: str, identity: Identity, propose: ProposalSender) -> Outcome:
    """Register ``key`` with ``identity`` in the cluster, attaching a certificate that ``client`` signs."""
    step = partial(propose, "IDENTITY_ADDED", inputs=_build_registration_inputs(key, identity))
    return await propose_with_certificate(client, key, identity, step)


async def register_admin_agent(client: Client, key: str, identity: Identity, propose: ProposalSender) -> Outcome:
    """Register ``key`` as the own agent of the admin ``client``."""
    step = partial(propose, "ADMIN_AGENT_REGISTERED", inputs=_build_registration_inputs(key, identity))
    return await propose_with_certificate(client, key, identity, step)


def build_agent_idem_key(key: str) -> str:
    """Build the idempotency key with which every release registers a person's own agent."""
    return f"agent:{key[-64:]}"


def list_certified_keys(evidence: Iterable[str]) -> list[str]:
    """List the principals for which a record's ``evidence`` holds a certificate."""
    matches = filter(None, map(_CERTIFICATE_ADDRESS_PATTERN.fullmatch, evidence))
    return [principal.CANONICAL_PREFIX + match[1] for match in matches]


def build_identity_registration(client: Client, key: str, identity: Identity) -> dict[str, Any]:
    """Build the ``inputs`` and ``evidence`` of the proposal that registers ``key``, IDENTITY_ADDED.

    The ``evidence`` holds a certificate that ``client`` signs.
    """
    return {"inputs": _build_registration_inputs(key, identity), "evidence": _sign_certificate(client, key, identity)}


def _build_registration_inputs(key: str, identity: Identity) -> dict[str, Any]:
    return {"principal": key, "name": identity.name, "roles": identity.roles, "projects": identity.projects}


async def propose_with_certificate(client: Client, key: str, identity: Identity, step: CertifiedStep) -> Outcome:
    """Propose a transition that gives ``key`` the ``identity``, and attach a certificate that ``client`` signs.

    ``step`` sends the proposal to ``@cluster``. The certificate is sent in its ``evidence`` field, which holds
    addresses. A cluster may require either of two address grammars there. Reading that setting could need a token, so
    both grammars are tried.
    """
    outcome = await step(project=CLUSTER, evidence=_sign_certificate(client, key, identity))
    if isinstance(outcome, Refused) and outcome.code == Code.MALFORMED:
        return await step(project=CLUSTER, evidence=_sign_certificate(client, key, identity, AddressGrammar.RUST))
    return outcome


def _sign_certificate(
    client: Client, key: str, identity: Identity, grammar: AddressGrammar = AddressGrammar.GO
) -> list[str]:
    """Sign a certificate for ``key`` and its ``identity``, and return the certificate in the form of a proposal's
    ``evidence`` field.
    """
    raw = principal.parse_public_key(key)
    if raw is None:
        return []  # the cluster refuses the step, and says why
    signature = client.sign_statement(_build_statement_for_identity(principal.format_principal(raw), identity))
    return [
        _CERTIFICATE_ADDRESS_TEMPLATE.format(
            newest="^^" if grammar is AddressGrammar.RUST else "*^", key=raw.hex(), signature=signature
        )
    ]


async def read_identities(client: Client) -> dict[str, Identity]:
    """Read all identities that are registered in the cluster, including revoked identities, keyed by principal."""
    state = await client.state(CLUSTER, projection=["Identities"])
    return msgspec.convert(state.projection["Identities"]["Entries"] if state else {}, dict[str, Identity])


async def read_approvals(board: Board) -> Approvals:
    """Read whose approvals count in the board's project now."""
    return Approvals(board.project, await read_identities(board.client))


class IdentityCache:
    """Keeps a local copy of the cluster's identities and their certificates.

    While ``@cluster`` is unchanged, a refresh takes one small read.

    Attributes:
        identities: It maps each principal to its identity, including revoked identities.
        state_hash: It is the state hash of ``@cluster`` when the identities were read.
    """

    def __init__(self, client: Client) -> None:
        self._client = client
        self.identities: Mapping[str, Identity] = {}
        self.state_hash = ""
        self._signatures: dict[str, dict[tuple[str, str], None]] = {}
        """The issuer and signature of every certificate that each key has ever received, oldest first."""
        self._valid: dict[str, dict[str, str]] = {}
        self._cluster_id = ""
        self._next_record = 1

    async def refresh_if_changed(self) -> None:
        """Read the identities and certificates again if they have changed.

        Raises:
            Unavailable: no node responded in time.
        """
        head = await self._client.state(CLUSTER, projection=["HLCLast"]) if self.state_hash else None
        if head is not None and head.state_hash == self.state_hash:
            return
        state = await self._client.state(CLUSTER, projection=["Identities", "Epoch"])
        if state is not None:
            if "Identities" in state.projection["Epoch"]:  # else there are only the keys of the genesis
                await self._read_certificates()
            self.identities = msgspec.convert(state.projection["Identities"]["Entries"], dict[str, Identity])
            self.state_hash = state.state_hash
            self._valid = {}

    def name(self, key: str) -> str:
        """Return the name under which a key is registered, or the key itself if it is not registered."""
        return self.identities[key].name if key in self.identities else key

    def get_valid_certificates(self, key: str) -> Mapping[str, str]:
        """Return the valid certificates for the current identity of ``key``.

        The result maps each other key that has signed a certificate to its signature.
        """
        if key not in self._valid and key in self.identities:
            statement = _build_statement_for_identity(key, self.identities[key])
            self._valid[key] = {
                issuer: signature
                for issuer, signature in self._signatures.get(key, ())
                if issuer != key and statements.is_statement_signed_by(issuer, statement, signature)
            }
        return self._valid.get(key, {})

    async def _read_certificates(self) -> None:
        """Read the certificates from the new WAL records of ``@cluster``.

        Start again from the first record if the cluster was restored meanwhile, since the same sequence numbers may
        then belong to other records.
        """
        cluster_id = (await self._client.health())["cluster_id"]
        if cluster_id != self._cluster_id:
            self._cluster_id = cluster_id
            self._next_record = 1
        try:
            async for record in self._client.wal(CLUSTER, start=self._next_record):
                self._next_record = record["seq"] + 1
                for match in filter(None, map(_CERTIFICATE_ADDRESS_PATTERN.fullmatch, record["evidence"])):
                    self._signatures.setdefault(principal.CANONICAL_PREFIX + match[1], {})[
                        record["signer"], match[2]
                    ] = None
        except Unavailable:
            raise
        except ClientError:
            return  # a proxy may block this route; merging must continue without certificates


def _build_statement_for_identity(key: str, identity: Identity) -> bytes:
    return statements.build_identity_statement(key, identity.name, identity.roles, identity.projects)
