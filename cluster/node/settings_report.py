"""Describes the settings with which a node runs, so that `swoosh convert` can compare them with a directory's.

The report has the values of `swoosh.toml`, which holds no secrets. What the named files hold appears only as digests.
Their key is derived from the node's signing key, so nobody without that key can test a guessed secret against them.
"""

import hmac
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from cluster.config import NodeConfig
from cluster.node.shared_settings import SettingDigests
from cluster.security import certificates

SETTINGS_ORDER = "report-settings"


class SettingsReport(msgspec.Struct, frozen=True):
    """Holds a node's settings, and the digests of what its files hold, by their keys in `swoosh.toml`."""

    values: dict[str, Any]
    digests: dict[str, str]


def build_settings_report(config: NodeConfig) -> SettingsReport:
    """Describe ``config``. Raise Misconfigured, SecretError or OSError if one of the node's files cannot be read."""
    key = hmac.digest(config.vault.decrypt_file(config.key_path), SETTINGS_ORDER.encode(), "sha256")
    tables = {type(getattr(config.file, name)): name for name in config.file.__struct_fields__}
    systems = _flatten({tables[type(system)]: system for system in config.systems})
    contents = {name: str(value).encode() for name, value in systems.items() if name in config.secret_keys}
    contents["whoosh.legacy_token"] = config.whoosh.legacy_token.encode()
    contents["http.tls_certificate"] = config.caller_tls[0].read_bytes() if config.caller_tls else b""
    trust = certificates.list_trusted_authorities(config.load_peer_credentials())
    contents["peer.certificates"] = msgspec.json.encode(trust)
    digests = SettingDigests(config).compute_digests(key)
    digests |= {name: hmac.digest(key, content, "sha256") for name, content in contents.items()}
    return SettingsReport(_flatten(config.file), {name: digest.hex() for name, digest in digests.items()})


def _flatten(tables: object) -> dict[str, Any]:
    return dict(_iter_values(msgspec.json.decode(msgspec.json.encode(tables, enc_hook=str))))


def _iter_values(table: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    for name, value in table.items():
        yield from _iter_values(value, f"{prefix}{name}.") if isinstance(value, dict) else [(prefix + name, value)]
