"""Lists the settings that must be equal on all nodes, and computes keyed digests of them.

A load balancer sends a caller to any node, so a withdrawn token that one node still accepts works for some of the
requests. Nodes compare digests to notice such differences (peer_checks.py). The digests cover secrets, so they go only
to other members, under a random key, and are never logged or shown. People see only the names of the settings that
differ.

Only a setting's meaning is compared, and not the name of its file, the order of its lines, or its comments.
"""

import hmac
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any

import msgspec

from cluster.config import NodeConfig
from cluster.providers.system import OutsideSystemSettings
from cluster.runtime.randomness import Entropy
from swoosh.hashing import compute_raw_sha256

DIGEST_KEY_BYTES = 32


def collect_shared_settings(config: NodeConfig) -> dict[str, Any]:
    """Return the settings that must be equal on all nodes, by their names in `swoosh.toml`.

    Nodes with different releases compare the settings whose names both know. So a setting's value must keep its format
    for as long as the setting keeps its name.
    """
    file = config.file
    whoosh = config.whoosh
    issues = config.issues
    access = whoosh.access
    keys = [(key.algorithm_name, key.key_id or "", key.Algorithm.to_jwk(key.key)) for key in access.provider.keys]
    tables = {name: getattr(file, name) for name in file.__struct_fields__}
    return {
        "projects_per_signer": file.projects_per_signer,
        "policy": config.policy.hash,
        "http.readers": config.readers,
        "http.read_tokens": sorted(set(map(str, config.read_tokens))) if file.http.read_tokens else None,
        "whoosh.anonymous": sorted(access.anonymous),
        "whoosh.tokens": {str(token): (who.name, sorted(who.roles), who.agent) for token, who in access.tokens.items()},
        "whoosh.jwks": sorted(key for key in keys if not key[0].startswith("HS")),
        "whoosh.jwt_secret": str(whoosh.jwt_secret),
        "whoosh.issuer": whoosh.issuer,
        "whoosh.audience": whoosh.audience,
        "whoosh.gitea_secret": str(whoosh.gitea_secret),
        "whoosh.origins": sorted(set(whoosh.origins)),
        "whoosh.agents": sorted(set(whoosh.agents)),
        "whoosh.discover": sorted(set(whoosh.discover)),
        "whoosh.roles": list(whoosh.profiles.values()),  # a council's roles keep this order
        "whoosh.task_statuses": whoosh.status_meanings,
        "whoosh.result_statuses": whoosh.result_meanings,
        "whoosh.bootstrap_peers": dict(whoosh.mesh),
        "issues.label": issues.label,
        "issues.authors": sorted(set(issues.authors)),
        **{f"issues.{forge}_secret": str(secret) for forge, secret in issues.secrets_by_forge.items()},
        # Addresses and credentials of outside systems may differ. But whichever node leads must use the same systems.
        **{name: table != type(table)() for name, table in tables.items() if isinstance(table, OutsideSystemSettings)},
    }


def collect_settings_required_to_join(config: NodeConfig) -> dict[str, Any]:
    """Return the settings in which a joining node must equal the members.

    These are the settings that all nodes share, and those that say how callers may connect.
    """
    http = config.file.http
    own = {"http.tls_certificate": bool(http.tls_certificate), "http.plain_http": http.plain_http}
    return collect_shared_settings(config) | own | {"http.hosts": bool(config.hosts)}


class SettingDigests:
    """Computes keyed digests of one configuration's settings, and compares them with those of other nodes."""

    def __init__(self, config: NodeConfig) -> None:
        values = collect_settings_required_to_join(config).items()
        self._hashes = {
            name: compute_raw_sha256(msgspec.json.encode((name, value), order="sorted")) for name, value in values
        }
        self.compute_digests = lru_cache(maxsize=16)(self._compute_digests)
        """Is cached, because each member uses one key for as long as it runs."""

    def _compute_digests(self, key: bytes) -> dict[str, bytes]:
        """Return the HMAC of each setting's value under ``key``, by the setting's name."""
        return {name: hmac.digest(key, hashed, "sha256") for name, hashed in self._hashes.items()}

    def find_differing_settings(self, key: bytes, theirs: Mapping[str, bytes]) -> tuple[str, ...]:
        """Compare this node's settings with another node's digests ``theirs``, and return the names of the settings
        that differ.

        ``key`` is the key with which the other node made its digests.
        """
        return tuple(
            name
            for name, own in self.compute_digests(key).items()
            if not hmac.compare_digest(theirs.get(name, own), own)
        )


class MemberSettingDigests(msgspec.Struct, frozen=True):
    """Describes a member's settings to joining nodes.

    It holds the keyed digests of the settings, and the names of the settings that hold secrets.
    """

    key: bytes
    digests: dict[str, bytes]
    secrets: tuple[str, ...]


class JoiningSettingsComparer:
    """Lets a joining node compare its settings with the members' settings, before it has a Raft link to the members."""

    def __init__(self, config: NodeConfig, entropy: Entropy) -> None:
        self._entropy = entropy
        self.set_config(config)

    def set_config(self, config: NodeConfig) -> None:
        """Use the settings of ``config`` for all comparisons from now on."""
        self._digests = SettingDigests(config)
        self._secrets = tuple(sorted(config.secret_keys))
        self._own: MemberSettingDigests | None = None

    def build_setting_digests(self) -> MemberSettingDigests:
        """Return the keyed digests of this node's settings and the names of its secrets, for a greeting to a
        joining node.
        """
        if self._own is None:
            key = self._entropy.generate_token_bytes(DIGEST_KEY_BYTES)
            self._own = MemberSettingDigests(key, self._digests.compute_digests(key), self._secrets)
        return self._own

    def find_differing_settings(self, members: Iterable[MemberSettingDigests]) -> tuple[str, ...]:
        """Return the names of the settings in which this node differs from any of these members."""
        return tuple(
            sorted({name for each in members for name in self._digests.find_differing_settings(each.key, each.digests)})
        )
