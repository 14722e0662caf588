"""Registers the key of each agent with the cluster, and gives a workspace that key and no other."""

import platform
from functools import partial
from pathlib import Path

from cluster.agents.interfaces import AgentIdentity
from cluster.agents.names import to_agent_name
from cluster.identities import (
    build_agent_idem_key,
    propose_with_certificate,
    read_identities,
    register_admin_agent,
)
from cluster.local_cluster.home import (
    TOKEN_FILE,
    WORKSPACE_MARKER_FILE,
    ClusterMembershipFile,
    RepositoryHome,
    load_or_create_key,
)
from cluster.runtime.paths import exists
from cluster.security.secret_files import write_private_file
from swoosh import delegation, state
from swoosh.client import Accepted, Client, Key, Refused, Unavailable
from swoosh.outcome import Code
from swoosh.read_tokens import parse_key_token

AGENT_ROLES = ("agent", "provider:agent")


async def register_agent(home: RepositoryHome, name: str, client: Client, project: str) -> tuple[Key, str]:
    """Return the key of a local agent and its name in the cluster. Register the agent first if it is new.

    A new agent gets a key, which ``client`` registers for the project. If the client's key was invited, its name is
    appended to the agent's name. If it is an admin's key, and an agent elsewhere has the same name, the name of
    this machine is appended.

    Raises:
        PermissionError: the cluster refused to register the agent. The message says why.
        Unavailable: no node responded in time.
    """
    path = home.get_agent_key_path(name)
    key = load_or_create_key(path)
    identities = await read_identities(client)
    if (known := identities.get(key.principal)) is not None:
        if not known.revoked:
            return key, known.name
        if not known.registered_by or known.registered_by == client.principal:
            raise PermissionError(f"the key of the agent {name} was revoked. To register a new one, delete {path}")
        path.unlink()  # it has ended together with the person's earlier key
        key = load_or_create_key(path)
    propose = partial(client.propose, idem_key=build_agent_idem_key(key.principal), on_stale="resubmit")
    person = identities.get(client.principal)
    if person is not None and delegation.REGISTRAR in person.roles:
        agent = delegation.build_agent_identity(person, name)
        step = partial(propose, "AGENT_REGISTERED", inputs={"principal": key.principal, "name": name})
        name = agent.name
        outcome = await propose_with_certificate(client, key.principal, agent, step)
    else:
        if any(each.name == name and not each.revoked for each in identities.values()):
            name = f"{name}-{to_agent_name(platform.node())}"
        outcome = await register_admin_agent(
            client, key.principal, state.Identity(name, AGENT_ROLES, (project,)), propose
        )
    if isinstance(outcome, Refused) and outcome.code != Code.IDEM_KEY_REUSED:
        roles = " ".join(f"--role {role}" for role in AGENT_ROLES)
        command = f"swoosh identity add {name} {key.principal} {roles} --project {project} --key admin.pem"
        raise PermissionError(
            f"the agent {name} is not registered: {outcome}. To register it, an admin runs: {command}"
        )
    if not isinstance(outcome, Accepted | Refused):
        raise Unavailable(str(outcome.reason))
    return key, name


def configure_workspace(home: RepositoryHome, workspace: Path, agent: AgentIdentity | None) -> None:
    """Configure a new workspace so that `swoosh` commands there use the cluster of ``home``.

    The workspace gets the agent's key and no other, and no token of a person's key, which may open more projects.

    Raises:
        OSError: the key or the token cannot be copied.
        ValueError: ``cluster.toml`` is damaged.
    """
    workspace_home = RepositoryHome(workspace, workspace / ".git" / "swoosh")
    workspace_home.folder.mkdir(mode=0o700)
    (workspace_home.folder / WORKSPACE_MARKER_FILE).write_text(agent.public_name if agent else "")
    if not exists(home.cluster_file):
        return
    membership = home.read_membership()
    key = ""
    token = ""
    if agent and agent.key_file:
        key = "key.pem"
        write_private_file(workspace_home.folder / key, agent.key_file.read_bytes())
    if membership.token_file and parse_key_token(membership.read_token() or "") is None:
        token = TOKEN_FILE
        write_private_file(workspace_home.folder / token, Path(membership.token_file).read_bytes())
    workspace_home.cluster_file.write_bytes(
        ClusterMembershipFile(membership.endpoints, membership.project, key, token).to_toml()
    )
