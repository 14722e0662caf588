"""Holds, revocations and a policy of its own, for a cluster in one process."""

from cluster.shhh.policy import decode_policy
from swoosh.outcome import Accepted

OWN_SECRET = "acme_live_" + "q7Zk2Rw9" * 3
OWN_RULE = {"name": "acme-key", "severity": "high", "tags": ["secret"], "patterns": ["acme_live_[A-Za-z0-9]{24,64}"]}
OWN_POLICY = decode_policy({"version": "own", "rules": [OWN_RULE]})
_FINDING = {"rule": "cloud-key", "location": "deploy.env"}


def _take(solo, transition, **inputs):
    outcome = solo.propose(transition, inputs)
    assert isinstance(outcome, Accepted), outcome


def quarantine(solo):
    """Returns the function that ends the hold, as ``pause`` does."""
    _take(solo, "POLICY_BREACHED", rationale="a key has leaked", findings=[_FINDING | {"severity": "high"}])
    return lambda: _take(solo, "POLICY_QUARANTINE_RELEASED", reason="it is replaced", findings=[_FINDING])


def pause(solo):
    _take(solo, "CONTROL_PAUSED", reason="a break")
    return lambda: _take(solo, "CONTROL_RESUMED", reason="it is over")


def revoke(solo, name):
    _take(solo, "IDENTITY_REVOKED", principal=solo.principals[name], reason="the key has leaked")
