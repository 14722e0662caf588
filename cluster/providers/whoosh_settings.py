"""Defines the `[whoosh]` table of `swoosh.toml`, for callers and agents that speak WHOOSH's protocol and not SWOOSH's.

This module holds only the settings. http/access.py decides which callers are accepted, http/whoosh/ handles their
requests, and providers/agents.py asks agents to fill a council.
"""

import re
from collections.abc import Iterator, Mapping
from string import ascii_letters, digits
from types import MappingProxyType
from typing import Any
from urllib.parse import urlsplit

from msgspec.structs import asdict, replace

from cluster.common import lenient
from cluster.network.outbound import extract_host_and_port
from cluster.providers import role_profiles
from cluster.providers.role_profiles import RoleProfile
from cluster.providers.system import ConfigFileReader, is_http_url, parse_and_prefix_errors
from cluster.runtime.section import (
    ConfigSection,
    Live,
    NonNegativeInt,
    PositiveInt,
    SealedFile,
    resolve_file_references,
)
from cluster.security import bearer_tokens
from cluster.security.bearer_tokens import BearerAccessConfig
from swoosh.addresses import COMPONENT_CHARS, Address
from swoosh.errors import Malformed
from swoosh.hlc import HLC
from swoosh.inputs import is_printable
from swoosh.state import MetaRegion, ProjectRegions

WHOOSH_PRINCIPAL_PREFIX = "whoosh:"
"""Begins the principal of each caller or agent that has no key of its own, and for which the nodes sign."""
_HOST_CHARS = frozenset(ascii_letters + digits + ".-_:")


class WhooshConfigTable(ConfigSection, frozen=True):
    """Configures the WHOOSH-compatible API: who may call it, and how agents are invited to councils."""

    anonymous: Live[tuple[str, ...]] = ()
    """Roles of callers without a token: any of `admin`, `developer`, `service`, `agent`."""
    tokens: Live[SealedFile] = ""
    """Sealed file of service tokens, one `NAME ROLE[,ROLE] TOKEN` per line."""
    jwks: Live[str] = ""
    """File with the public keys of an identity provider, as a JSON Web Key Set."""
    jwt_secret: Live[SealedFile] = ""
    """Sealed file with the shared secret for JWTs signed with HS256."""
    issuer: Live[str] = ""
    """Issuer (`iss`) that a JWT must name."""
    audience: Live[str] = ""
    """Audience (`aud`) that a JWT must name."""
    gitea_secret: Live[SealedFile] = ""
    """Sealed file with the secret of Gitea's webhooks; `issues.gitea_secret` does the same."""
    origins: tuple[str, ...] = ()
    """Web origins (`https://host`) whose pages may call these routes."""
    rate_per_minute: NonNegativeInt = 100
    """Requests per minute from one caller at one address; 0 means unlimited."""
    agents: tuple[str, ...] = ()
    """Addresses (`host:port`, `*` as wildcard) where registered agents may be reached."""
    discover: Live[tuple[str, ...]] = ()
    """Agents that get offers without registering: `host:port` (one agent for each address of the host) or a URL."""
    bootstrap_peers: Live[str] = ""
    """JSON file with a response for `GET /api/v1/bootstrap-peers`, such as WHOOSH's. Registered agents are added."""
    roles: Live[str] = ""
    """File that describes the roles of a council."""
    formation_seconds: PositiveInt = 1_800
    """How long agents are asked to join a council, if the request does not say."""
    rebroadcast_seconds: PositiveInt = 30
    """Time after which agents are asked again to join a council."""
    agent_seconds: PositiveInt = 900
    """How long an agent counts as present after its last message."""
    legacy_url: str = ""
    """URL of the WHOOSH that this cluster is to replace."""
    legacy_token: Live[SealedFile] = ""
    """Sealed file with a bearer token that may read from that WHOOSH."""
    task_statuses: Live[tuple[str, ...]] = ()
    """WHOOSH's own task statuses, as in `pending=open`; each means `open`, `claimed`, `completed` or `cancelled`."""
    result_statuses: Live[tuple[str, ...]] = ()
    """Further statuses of results, as in `shipped=completed`; each means `completed`, `failed` or `released`."""

    @property
    def status_meanings(self) -> dict[str, str]:
        """Map each of WHOOSH's own statuses of tasks to SWOOSH's."""
        return _parse_meanings(self.task_statuses)

    @property
    def result_meanings(self) -> dict[str, str]:
        """Map each further status of a result to SWOOSH's."""
        return _parse_meanings(self.result_statuses)

    def faults(self) -> Iterator[str]:
        if self.legacy_url and not is_http_url(self.legacy_url):
            yield "whoosh.legacy_url: expected http(s)://host[:port], without a password"
        for entry in self.task_statuses:
            if not re.fullmatch(r".*=(open|claimed|completed|cancelled)", entry):
                yield f"whoosh.task_statuses: expected STATUS=open, claimed, completed or cancelled, got {entry[:80]!r}"
        for entry in self.result_statuses:
            if not re.fullmatch(r".+=(completed|failed|released)", entry):
                yield f"whoosh.result_statuses: expected STATUS=completed, failed or released, got {entry[:80]!r}"
        for role in self.anonymous:
            if role not in bearer_tokens.WHOOSH_ROLES:
                yield f"whoosh.anonymous: expected some of {', '.join(bearer_tokens.WHOOSH_ROLES)}, got {role[:80]!r}"
        if (self.issuer or self.audience) and not (self.jwks or self.jwt_secret):
            yield "whoosh: issuer and audience need jwks or jwt_secret; without a key, every JWT is refused"
        for origin in self.origins:
            if not _is_web_origin(origin):
                yield f"whoosh.origins: expected http(s)://host[:port] as a browser sends it, got {origin[:80]!r}"
        for pattern in self.agents:
            if not re.fullmatch(r"(?:[\w.*-]+|\[[0-9A-Fa-f:.*]+\]):(?:\d{1,5}|\*)", pattern, re.ASCII):
                yield f"whoosh.agents: expected host:port, * allowed in both, got {pattern[:80]!r}"
        for number, entry in enumerate(self.discover, 1):  # not quoted, since a URL may have a password
            if not parse_base_url(entry) and not _is_host_and_port_only(entry):
                yield f"whoosh.discover: entry {number} must be host:port or http(s)://host[:port][/path], without *"

    def load(self, files: ConfigFileReader) -> WhooshSettings:
        """Open and parse the files that the keys of the `[whoosh]` table name, and return the resulting settings.

        Raise ``Malformed`` if a file has invalid content. The message begins with the key that names the file.
        """
        table = replace(
            resolve_file_references(self, "whoosh", files.folder, files.decrypt_secret_file),
            legacy_url=self.legacy_url.rstrip("/"),
        )
        tokens = parse_and_prefix_errors(
            f"whoosh.tokens: {self.tokens}", bearer_tokens.parse_service_tokens, table.tokens
        )
        keys: tuple[bearer_tokens.JwtKey, ...] = ()
        if self.jwks:
            keys += parse_and_prefix_errors(
                f"whoosh.jwks: {self.jwks}", bearer_tokens.parse_json_web_key_set, files.read("whoosh.jwks", self.jwks)
            )
        if self.jwt_secret:
            keys += (
                parse_and_prefix_errors(
                    f"whoosh.jwt_secret: {self.jwt_secret}",
                    bearer_tokens.build_jwt_key_from_shared_secret,
                    table.jwt_secret,
                ),
            )
        profiles: Mapping[str, RoleProfile] = {}
        if self.roles:
            profiles = parse_and_prefix_errors(
                f"whoosh.roles: {self.roles}", role_profiles.parse_role_profiles, files.read("whoosh.roles", self.roles)
            )
        mesh: Mapping[str, Any] = {}
        if self.bootstrap_peers:
            content = files.read("whoosh.bootstrap_peers", self.bootstrap_peers)
            mesh = parse_and_prefix_errors(
                f"whoosh.bootstrap_peers: {self.bootstrap_peers}", _parse_peers_file, content
            )
        provider = bearer_tokens.JwtProvider(keys, self.issuer, self.audience)
        access = BearerAccessConfig(tokens=tokens, anonymous=frozenset(self.anonymous), provider=provider)
        return WhooshSettings(**asdict(table), access=access, profiles=profiles, mesh=mesh)


class WhooshSettings(WhooshConfigTable, frozen=True):
    """Holds the `[whoosh]` table with its sealed files opened, and with the tokens, keys and roles parsed from its
    files.
    """

    access: BearerAccessConfig = BearerAccessConfig()
    """Says which callers of WHOOSH's routes are accepted."""
    profiles: Mapping[str, RoleProfile] = MappingProxyType({})
    """Holds the profiles of the council roles in this node's role file, by name."""
    mesh: Mapping[str, Any] = MappingProxyType({})
    """Holds the content of the file `bootstrap_peers`, whose fields are served as they are."""


DISABLED_WHOOSH_SETTINGS = WhooshSettings()
"""With these default settings, no caller of WHOOSH's routes is accepted and no agent is invited to a council."""


def _parse_peers_file(content: bytes) -> dict[str, Any]:
    document = lenient.parse_json_object(content)
    has_peers = any(isinstance(each, list) and each for each in document.values())
    if not has_peers or not isinstance(document.get("bootstrap_peers", []), list):
        raise Malformed('it lists no peers; expected a list as in {"bootstrap_peers": [{"multiaddrs": ["/ip4/…"]}]}')
    return document


def parse_base_url(endpoint: str) -> str | None:
    """Return an agent's base URL, rebuilt from the parts of ``endpoint``.

    Return None unless ``endpoint`` is a plain http(s)://host:port/path.

    Rebuilding ensures that the address that was checked is also the address that is used, even if another parser would
    read the text differently.
    """
    try:
        parts = urlsplit(endpoint)
        host, port = parts.hostname or "", parts.port
    except ValueError:
        return None
    is_plain = is_printable(endpoint) and host and _HOST_CHARS.issuperset(host) and port != 0
    has_more = "@" in parts.netloc or parts.query or parts.fragment
    if parts.scheme not in ("http", "https") or not is_plain or has_more:
        return None
    return f"{parts.scheme}://{extract_host_and_port(endpoint)}{parts.path.rstrip('/')}"


def get_project_name(project_id: str, regions: ProjectRegions) -> str:
    """Return the project's name from the newest request for its council.

    If that request gave no name, return the name given at the project's creation, or else ``project_id``.
    """
    formations = (regions.council.formation, regions.meta.formation)
    return next((each.project_name for each in formations if each is not None and each.project_name), project_id)


def was_council_formed_by_whoosh(meta: MetaRegion) -> bool:
    """Return whether a project was imported after WHOOSH had formed its council, and so had handed out its brief.

    The deadline for forming such a council is earlier than the project, which WHOOSH's routes allow only in an import.
    """
    return meta.formation is not None and 0 < meta.formation.until_ms < HLC.parse(meta.created_hlc).ms


def format_council_address(project_id: str, agent_id: str = "any", role: str = "any", task: str = "council") -> str:
    """Return the UCXL address of a council's data. Characters that an address may not contain become hyphens."""
    agent, part, project, what = (_sanitize_address_component(each) for each in (agent_id, role, project_id, task))
    return str(Address(agent, part, project, what, "*^", ""))


def _sanitize_address_component(text: str) -> str:
    return "".join(each if each in COMPONENT_CHARS else "-" for each in text)


def _is_host_and_port_only(text: str) -> bool:
    return "/" not in text and parse_base_url(f"http://{text}") == f"http://{text.lower()}"


def _parse_meanings(entries: tuple[str, ...]) -> dict[str, str]:
    return {theirs: ours for theirs, _, ours in (each.lower().rpartition("=") for each in entries)}


def _is_web_origin(text: str) -> bool:
    """Return whether a text is a web origin as browsers send it: lower case, and no path, wildcard or default port."""
    if not is_http_url(text):
        return False
    parts = urlsplit(text)
    host = parts.hostname or ""
    usual = {"http": 80, "https": 443}[parts.scheme]
    port = f":{parts.port}" if parts.port not in (None, usual) else ""
    spelled = f"[{host}]" if ":" in host else host
    return "*" not in text and text == f"{parts.scheme}://{spelled}{port}"
