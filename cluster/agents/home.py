"""What SWOOSH keeps about a repository: which cluster it belongs to, as which project, and the keys.

It lies in the repository's own git folder, so every worktree finds it, no file of the project changes, and a second
``swoosh up`` goes on where the first one stopped:

    .git/swoosh/cluster.toml    endpoints, project, key: what commands need that run inside the repository
    .git/swoosh/key.pem         the person's key
    .git/swoosh/token           that key's read token, if the nodes ask for one
    .git/swoosh/keys/*.pem      the key that was made for each invitation, and the person's earlier keys
    .git/swoosh/admins          the public keys of the admins of a cluster that was joined, which `swoosh audit` trusts
    .git/swoosh/agents/*.pem    one key per agent, made when it first comes
    .git/swoosh/cluster/        the nodes, if `swoosh up` runs them
    .git/swoosh/identity        where this folder belongs, which tells it from a copy
    .git/swoosh/outside-keys/   links to keys and cluster directories elsewhere, which sandboxes hide
    .git/swoosh/workspaces/     a record of each workspace; the workspaces themselves are elsewhere

A workspace is a repository with a ``.git/swoosh`` of its own. There ``key.pem`` is the agent's key, and the file
``workspace`` has the agent's public name.
"""

from __future__ import annotations

import json
import os
import platform
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

import msgspec

from cluster.agents.git.command import GitError, git
from cluster.agents.interfaces import Identity
from cluster.agents.names import is_held, word_of
from cluster.agents.receipts.registry import read_identities, register, with_certificate
from cluster.runtime.durable import new_file
from cluster.security.secret_files import write_private
from swoosh import delegation, state, text
from swoosh.client import Accepted, Client, Key, Policy, Refused, Unavailable
from swoosh.hashing import digest_hex
from swoosh.outcome import Code

AGENT_ROLES = ("agent", "provider:agent")
OUTSIDE_KEYS = "outside-keys"
_WORKSPACE, _TOKEN_FILE, _REGISTERED, _ADMINS = "workspace", "token", "repositories", "admins"


class Membership(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """How to reach a cluster, as a file. Paths may begin with ``~`` and are relative to the file."""

    endpoints: tuple[str, ...] = ()
    project: str = ""
    key: str = ""
    token_file: str = ""

    @classmethod
    def read(cls, path: Path) -> Membership:
        """The content of a file, with whole paths.

        Raises:
            OSError: it cannot be read.
            ValueError: it is damaged; the text says how.
        """
        said = msgspec.convert(text.parse_toml(text.decode(path.read_bytes())), cls)
        key, token_file = (
            str(path.parent / Path(each).expanduser()) if each else "" for each in (said.key, said.token_file)
        )
        return cls(said.endpoints, said.project, key, token_file)

    def toml(self) -> bytes:
        """The content of the file."""
        return "".join(
            f"{name} = {json.dumps(value)}\n" for name, value in msgspec.structs.asdict(self).items()
        ).encode()

    def client(self, key: Key, policy: Policy | None = None) -> Client:
        """A client that signs with ``key``, and shows the token if the nodes ask for one. The caller must close it.

        Raises:
            OSError: the token cannot be read.
        """
        return Client(self.endpoints, key=key, token=self.token(), policy=policy)

    def token(self) -> str | None:
        """The token that the nodes want for reads, if any.

        Raises:
            OSError: it cannot be read.
        """
        return Path(self.token_file).read_text().strip() if self.token_file else None


class Home(NamedTuple):
    """A repository and the folder in which SWOOSH keeps what belongs to it.

    Attributes:
        top: the folder with the user's files, or the repository itself if it is bare.
        folder: ``swoosh`` in the git folder that all worktrees share.
        remote: where machines share their branches, named by the git setting ``swoosh.remote``. Without it, everybody
            works in this repository.
    """

    top: Path
    folder: Path
    remote: str = ""

    @property
    def file(self) -> Path:
        """``cluster.toml``."""
        return self.folder / "cluster.toml"

    @property
    def git_folder(self) -> Path:
        """The git folder that all worktrees share."""
        return self.folder.parent

    @property
    def worktrees(self) -> Path:
        """This repository's folder in the user's cache. Up to version 0.6, the worktrees of agents were there."""
        return _cached(str(self.git_folder), self.top.name)

    @property
    def is_workspace(self) -> bool:
        """Whether this is the private repository of an attempt, a review or a check."""
        return (self.folder / _WORKSPACE).is_file()

    @property
    def identity(self) -> str | None:
        """The public name of the agent whose workspace this is. None for a check and for the user's repository."""
        return ((self.folder / _WORKSPACE).read_text() or None) if self.is_workspace else None

    @property
    def is_up(self) -> bool:
        """Whether `swoosh up` runs for this repository."""
        return is_held(self.lock)

    @property
    def lock(self) -> Path:
        """The file that `swoosh up` holds while it runs."""
        return self.folder / "lock"

    @property
    def nodes_folder(self) -> Path:
        """The files of the repository's own nodes. It does not exist if the cluster runs elsewhere."""
        return self.folder / "cluster"

    @property
    def temporary_lock(self) -> Path:
        """The file that is held while the nodes run only for some commands. It then contains their endpoints."""
        return self.folder / "temporary.lock"

    @property
    def merge_lock(self) -> Path:
        """The file that a merger holds while it runs."""
        return self.worktrees / "merge.lock"

    def membership(self) -> Membership:
        """Which cluster and project the repository belongs to.

        Raises:
            FileNotFoundError: to none yet; the text says what to do.
            ValueError: the file is damaged; the text says how.
        """
        if not self.file.exists():
            raise FileNotFoundError(f"{self.top} belongs to no cluster yet; run `swoosh up` there first")
        return Membership.read(self.file)

    def join(self, membership: Membership, key: Key, token: str | None = None) -> None:
        """Record the cluster, the person's key and that key's own read ``token``, in place of earlier ones."""
        _write(self.folder / "key.pem", key.pem())  # the person may have no other copy
        if token is not None:
            _write(self.folder / _TOKEN_FILE, token.encode())
            membership = msgspec.structs.replace(membership, token_file=_TOKEN_FILE)
        _write(self.file, msgspec.structs.replace(membership, key="key.pem").toml())

    def key_for_invitation(self, invitation: str) -> Key:
        """The key with which this repository joins by the invitation with this principal. It is made only once."""
        return _stored_key(self._kept_key(invitation))

    def retire_keys(self, *, but: Key) -> None:
        """Prepare for another key of the person: keep a copy of the present one, and delete those of its agents, which
        are revoked together with it."""
        present = self.folder / "key.pem"
        if present.exists() and (key := Key.load(present)).principal != but.principal:
            _write(self._kept_key(key.principal), key.pem())
            self.delete_agent_keys()

    def delete_agent_keys(self) -> None:
        """Let the agents of this repository get new keys."""
        for path in (self.folder / "agents").glob("*.pem"):
            path.unlink()

    def hide_from_agents(self, path: Path) -> None:
        """Have sandboxes hide a key file outside this folder, or the keys in a cluster's directory."""
        link = self.folder / OUTSIDE_KEYS / digest_hex("folder", bytes(path.resolve()))[:16]
        link.parent.mkdir(mode=0o700, exist_ok=True)
        with suppress(FileExistsError):
            link.symlink_to(path.resolve())

    def _kept_key(self, principal: str) -> Path:
        return self.folder / "keys" / f"{principal[-16:]}.pem"

    def trust(self, admins: Iterable[str]) -> None:
        """Record the public keys of the cluster's admins, in place of earlier ones."""
        _write(self.folder / _ADMINS, "".join(f"{key}\n" for key in admins).encode())

    def trusted_keys(self) -> list[str]:
        """The public keys that an audit trusts here: the person's, and those of their cluster's admins.

        A workspace has none, since its key is an agent's.

        Raises:
            OSError: a file cannot be read.
            ValueError: a file is damaged.
        """
        if self.is_workspace or not self.file.exists():
            return []
        admins = self.folder / _ADMINS
        return [self.key().principal, *(admins.read_text().split() if admins.exists() else ())]

    def register(self) -> None:
        """Make this repository one of the ``known_folders``, so that the sandboxes of all others hide its keys."""
        link = cache_folder() / _REGISTERED / self.worktrees.name
        with suppress(OSError):  # it is registered already, or the cache cannot be written
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(self.folder)

    def extend_to(self, workspace: Path, agent: Identity | None) -> None:
        """Make `swoosh` commands in a new workspace use this repository's cluster, with no key but the agent's.

        Raises:
            OSError: the key or the token cannot be copied.
            ValueError: ``cluster.toml`` is damaged.
        """
        private = Home(workspace, workspace / ".git" / "swoosh")
        private.folder.mkdir(mode=0o700)
        (private.folder / _WORKSPACE).write_text(agent.public_name if agent else "")
        if not self.file.exists():
            return
        known, key, token = self.membership(), "", ""
        if agent and agent.key_file:
            key = "key.pem"
            write_private(private.folder / key, agent.key_file.read_bytes())
        if known.token_file:
            token = _TOKEN_FILE
            write_private(private.folder / token, Path(known.token_file).read_bytes())
        private.file.write_bytes(Membership(known.endpoints, known.project, key, token).toml())

    def key(self) -> Key:
        """The person's key, or in a workspace that of its agent.

        Raises:
            PermissionError: this is a workspace without a key.
        """
        path = self.membership().key
        if not path and self.is_workspace:
            raise PermissionError(f"{self.top} is a workspace without a key; run this in your own checkout")
        return Key.load(path)

    def key_file(self, name: str) -> Path:
        """Where the key of an agent of this machine is."""
        return self.folder / "agents" / f"{name}.pem"

    async def agent_key(self, name: str, client: Client, project: str) -> tuple[Key, str]:
        """The key of an agent of this machine, and the name under which the cluster knows it. A new agent gets a key,
        and ``client`` registers it for the project. An invited key appends its own name. An admin appends that of this
        machine if an agent elsewhere has the same name.

        Raises:
            PermissionError: the cluster did not register it; the text says why.
            Unavailable: no node answered in time.
        """
        key, known = _stored_key(self.key_file(name)), await read_identities(client)
        if key.principal in known:
            return key, known[key.principal].name
        propose = partial(client.propose, idem_key=f"agent:{key.principal[-64:]}", on_stale="resubmit")
        person = known.get(client.principal)
        if person is not None and delegation.REGISTRAR in person.roles:
            agent = delegation.agent_of(person, name)
            step = partial(propose, "AGENT_REGISTERED", inputs={"principal": key.principal, "name": name})
            name, outcome = agent.name, await with_certificate(client, key.principal, agent, step)
        else:
            if any(each.name == name for each in known.values()):
                name = f"{name}-{word_of(platform.node())}"
            outcome = await register(client, key.principal, state.Identity(name, AGENT_ROLES, (project,)), propose)
        if isinstance(outcome, Refused) and outcome.code != Code.IDEM_KEY_REUSED:
            add = f"swoosh identity add {name} {key.principal} --role agent --key admin.pem"
            raise PermissionError(
                f"the agent {name} is not registered: {outcome}. To register it, an admin runs: {add}"
            )
        if not isinstance(outcome, Accepted | Refused):
            raise Unavailable(str(outcome.reason))
        return key, name


def _stored_key(path: Path) -> Key:
    """The key in a file, which is made if there is none."""
    if not path.exists() or not path.stat().st_size:  # older versions left it empty when they were killed
        _write(path, Key.generate().pem())
    return Key.load(path)


def _write(path: Path, data: bytes) -> None:
    """Replace a file that only its owner may read. It is on the disk when this returns: the cluster knows the key."""
    path.parent.mkdir(mode=0o700, exist_ok=True)
    with new_file(path) as draft:
        draft.unlink(missing_ok=True)
        write_private(draft, data)


async def home_of(path: Path) -> Home:
    """The home of the repository that contains ``path``.

    Raises:
        GitError: it is in no repository, or git is missing.
    """
    above = {"GIT_CEILING_DIRECTORIES": os.environ.get("GIT_CEILING_DIRECTORIES", "")}
    try:
        words = ("rev-parse", "--path-format=absolute", "--git-common-dir", "--is-bare-repository")
        folder, bare = (await git(path, *words, **above)).splitlines()
        top = folder if bare == "true" else await git(path, "rev-parse", "--show-toplevel", **above)
    except GitError as error:
        if "not a git repository" in str(error):
            raise GitError(f"{path} is not in a git repository; go to one, or make one with `git init`") from None
        raise
    remote = await git(path, "config", "--default", "", "--get", "swoosh.remote", **above)
    return Home(Path(top), Path(folder) / "swoosh", remote)


async def keys_to_trust(home: Home) -> list[str]:
    """The keys that an audit trusts by default. A clone gets neither git settings nor ``.git/swoosh``."""
    settings = await git(home.top, "config", "--null", "--list")
    configured = [each.partition("\n")[2] for each in settings.split("\0") if each.startswith("swoosh.trust\n")]
    return [*home.trusted_keys(), *" ".join(configured).split()]


async def clone_of(address: str) -> Home:
    """The home of a repository that lies elsewhere: a bare repository in the user's cache folder, which shares the
    branches of the other one and fetches them when they are needed.
    """
    folder = _cached(address, address.rstrip("/").rpartition("/")[2]) / "clone.git"
    folder.mkdir(parents=True, exist_ok=True)
    await git(folder, "init", "--quiet", "--bare")
    await git(folder, "config", "remote.origin.url", address)
    await git(folder, "config", "swoosh.remote", "origin")
    return await home_of(folder)


def cache_folder() -> Path:
    """SWOOSH's folder in the user's cache (XDG Base Directory Specification)."""
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "swoosh"


def known_folders() -> list[Path]:
    """Links to the ``.git/swoosh`` of each repository in which `swoosh up` has run. Some may be gone.

    Up to version 0.6, the only links were those that reserve ports.
    """
    return [link for name in (_REGISTERED, "ports") for link in (cache_folder() / name).glob("*")]


def config_folder() -> Path:
    """The folder with the files of named clusters, which ``--cluster NAME`` reads."""
    return Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config") / "swoosh"


def _cached(path: str, name: str) -> Path:
    """A repository's folder in the cache. Digits from its path keep repositories of the same name apart."""
    digits = digest_hex("folder", os.fsencode(path))[:8]
    return cache_folder() / f"{name.removesuffix('.git') or 'repository'}-{digits}"
