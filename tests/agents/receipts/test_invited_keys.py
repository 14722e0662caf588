"""An audit follows the chain from an admin through an invitation, and believes no link that gives too much."""

import pytest
from msgspec.structs import replace

from chaos.workload.receipts import KEYS, NAMES, PROJECT
from cluster.agents.receipts.format import ReceiptCertificate, ReceiptIdentity
from swoosh import delegation, principal, statements
from swoosh.client import Key
from swoosh.proposal import CLUSTER
from tests.agents.receipts.commits import WORK, audited, faults, having, merge

LETTER = Key.from_seed(b"letter".ljust(32))
INVITATION = delegation.build_invitation_identity("grace", ["operator", "registrar"], PROJECT)
GRACE = delegation.build_invited_identity(INVITATION)
ADA, BO = (delegation.build_agent_identity(GRACE, name) for name in ("ada", "bo"))


def entry(key, identity, issuer, place):
    statement = statements.build_identity_statement(key.principal, identity.name, identity.roles, identity.projects)
    certificate = ReceiptCertificate(NAMES.index(place), bytes.fromhex(issuer.sign_statement(statement)))
    return ReceiptIdentity(
        principal.parse_public_key(key.principal), identity.name, identity.roles, identity.projects, (certificate,)
    )


def chain(invitation=INVITATION, grace=GRACE, bo=BO, merger="helper", inviter=KEYS["admin"]):
    """A receipt whose merger has joined with an invitation, and has registered its author and its reviewer."""
    return having(
        olga=entry(LETTER, invitation, inviter, "admin"),
        helper=entry(KEYS[merger], grace, LETTER, "olga"),
        ada=entry(KEYS["ada"], ADA, KEYS[merger], "helper"),
        bo=entry(KEYS["bo"], bo, KEYS[merger], "helper"),
    )


def test_the_admins_key_is_enough():
    (found,) = audited(merge(chain()), strict=True, approvals=1).merges
    assert found.verified and [each.name for each in found.participants] == ["ada-grace", "bo-grace", "grace"]
    assert found.invited == {KEYS["helper"].principal: LETTER.principal}


@pytest.mark.parametrize(
    "changes",
    [
        {"inviter": KEYS["stranger"]},
        {"invitation": delegation.build_invitation_identity("grace", ["registrar"], PROJECT)},
        {"invitation": delegation.build_invitation_identity("grace", ["operator", "registrar"], "other")},
        {"grace": replace(GRACE, roles=("admin", *GRACE.roles))},
        {"grace": replace(GRACE, projects=())},
        {"grace": replace(GRACE, name="admin")},
        {"bo": replace(BO, roles=("operator",))},
        {"bo": replace(BO, roles=("agent", "registrar"))},
        {"bo": replace(BO, projects=())},
        {"bo": replace(BO, projects=(CLUSTER, PROJECT))},
        {"bo": replace(BO, name="olga")},
    ],
)
def test_a_link_that_gives_too_much_is_not_believed(changes):
    assert faults(merge(chain(**changes))) == ["unknown_key"]


def test_a_machine_that_only_runs_agents_cannot_merge():
    invitation = delegation.build_invitation_identity("grace", ["registrar"], PROJECT)
    assert faults(merge(chain(invitation, delegation.build_invited_identity(invitation)))) == ["not_a_merger"]


def test_a_key_that_is_trusted_with_fewer_roles_vouches_for_nobody():
    assert faults(merge(chain()), trust=[f"{KEYS['helper'].principal}=operator"]) == ["unknown_key"] * 2


def test_a_second_key_of_one_invitation_is_noticed():
    first = merge(chain())
    second = merge(chain(merger="stranger"), parents=(first.id, WORK), signer="stranger")
    assert faults(second, first) == ["invitation_reused"] * 2
    assert faults(merge(chain(), parents=(first.id, WORK)), first) == []
