"""Manages the folder ``.git/swoosh``, which holds a repository's cluster address, project name and keys.

The folder is inside the repository's git folder. So every worktree finds it, no file of the project changes, and a
second ``swoosh up`` continues where the first one stopped. It contains:

    .git/swoosh/cluster.toml    endpoints, project, key: what commands need that run inside the repository
    .git/swoosh/key.pem         the person's key
    .git/swoosh/token           a read token that was given to `swoosh agent`, or that an earlier release has made
    .git/swoosh/keys/*.pem      the key that was made for each invitation, and the person's earlier keys
    .git/swoosh/admins          the public keys of the admins of a cluster that was joined, which `swoosh audit` trusts
    .git/swoosh/agents/*.pem    one key per agent, created when the agent first starts
    .git/swoosh/cluster/        the nodes, if `swoosh up` runs them
    .git/swoosh/identity        the path of this folder, by which a copy is recognized
    .git/swoosh/outside-keys/   links to keys and cluster directories elsewhere, which sandboxes hide
    .git/swoosh/workspaces/     a record of each workspace; the workspaces themselves are elsewhere

A workspace is a repository with a ``.git/swoosh`` of its own. There ``key.pem`` is the agent's key, and the file
``workspace`` contains the agent's public name.
"""

import json
import os
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

import msgspec

from cluster.git.command import GitError, run_git_in_folder
from cluster.git.version import require_supported_git
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.file_locks import is_file_locked_exclusively
from cluster.runtime.paths import exists, is_file
from cluster.runtime.user import get_user_home_folder
from cluster.security.secret_files import write_private_file
from swoosh import text
from swoosh.client import Client, Key, Policy
from swoosh.client.tokens import (
    KeyTokens,
    ReadCredential,
)
from swoosh.hashing import compute_hex_digest
from swoosh.settings_errors import convert_settings

OUTSIDE_KEYS_FOLDER = "outside-keys"
WORKSPACE_MARKER_FILE = "workspace"
TOKEN_FILE = "token"
_REGISTERED = "repositories"
_ADMINS = "admins"


class ClusterMembershipFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds the content of a file such as ``cluster.toml``. It says how to reach a cluster, and names a project there.

    Paths may begin with ``~``, and are relative to the file.
    """

    endpoints: tuple[str, ...] = ()
    project: str = ""
    key: str = ""
    token_file: str = ""

    @classmethod
    def read(cls, path: Path) -> ClusterMembershipFile:
        """Read a membership file, and make its paths absolute.

        Raises:
            OSError: the file cannot be read.
            ValueError: the file is damaged. The message says how.
        """
        stored = convert_settings(text.parse_toml(text.decode_text_file(path.read_bytes())), cls)
        key, token_file = (
            str(path.parent / os.path.expanduser(each)) if each else "" for each in (stored.key, stored.token_file)
        )
        return cls(stored.endpoints, stored.project, key, token_file)

    def to_toml(self) -> bytes:
        return "".join(
            f"{name} = {json.dumps(value)}\n" for name, value in msgspec.structs.asdict(self).items()
        ).encode()

    def open_client(self, key: Key | None, policy: Policy | None = None) -> Client:
        """Return a client that signs with ``key``, and reads with this file's token or key.

        The caller must close the client.

        Raises:
            OSError: the token cannot be read.
        """
        return Client(self.endpoints, key=key, token=self.load_credential(), policy=policy)

    def load_credential(self) -> ReadCredential:
        """Return the token in ``token_file``, or else the tokens of ``key``. Raise OSError as `read_token` does."""
        return self.read_token() or (KeyTokens(partial(Key.load, self.key)) if self.key else None)

    def read_token(self) -> str | None:
        """Return the token in ``token_file``, or None if no file is named.

        Raises:
            OSError: the token file cannot be read.
        """
        return Path(self.token_file).read_text().strip() if self.token_file else None


class RepositoryHome(NamedTuple):
    """A git repository and its folder ``.git/swoosh``, where SWOOSH stores its own files.

    Attributes:
        top: the top folder of the working tree, or the repository itself if it is bare.
        folder: the folder ``swoosh`` in the git folder that all worktrees share.
        remote: the remote through which machines share their branches, from the git setting ``swoosh.remote``. If it is
            empty, everybody works in this repository.
    """

    top: Path
    folder: Path
    remote: str = ""

    @property
    def cluster_file(self) -> Path:
        """Return the path of ``cluster.toml``, which names the repository's cluster and project."""
        return self.folder / "cluster.toml"

    @property
    def git_folder(self) -> Path:
        """Return the git folder that all worktrees of the repository share."""
        return self.folder.parent

    @property
    def cache_folder(self) -> Path:
        """Return this repository's folder in the user's cache directory.

        Up to SWOOSH 0.6, that folder held the worktrees of agents.
        """
        return _get_repository_cache_folder(str(self.git_folder), self.top.name)

    @property
    def is_workspace(self) -> bool:
        """Return whether this repository is a workspace: the private repository of an attempt, a review or a check."""
        return is_file(self.folder / WORKSPACE_MARKER_FILE)

    @property
    def agent_name(self) -> str | None:
        """Return the public name of the agent that owns this workspace.

        Return None for the workspace of a check, and for the user's own repository.
        """
        return ((self.folder / WORKSPACE_MARKER_FILE).read_text() or None) if self.is_workspace else None

    @property
    def is_swoosh_up_running(self) -> bool:
        """Return whether `swoosh up` is running for this repository."""
        return is_file_locked_exclusively(self.up_lock_path)

    @property
    def up_lock_path(self) -> Path:
        """Return the path of the file that `swoosh up` locks while it runs."""
        return self.folder / "lock"

    @property
    def nodes_folder(self) -> Path:
        """Return the folder of the repository's own nodes. The folder does not exist if the cluster runs elsewhere."""
        return self.folder / "cluster"

    @property
    def temporary_nodes_lock_path(self) -> Path:
        """Return the path of the file that is locked while temporary nodes run to serve a few commands.

        The file contains the endpoints of those nodes.
        """
        return self.folder / "temporary.lock"

    @property
    def merge_lock_path(self) -> Path:
        """Return the path of the file that a merger locks while it runs."""
        return self.cache_folder / "merge.lock"

    def read_membership(self) -> ClusterMembershipFile:
        """Read which cluster and project the repository belongs to.

        Raises:
            FileNotFoundError: the repository belongs to no cluster yet. The message says what to do.
            ValueError: ``cluster.toml`` is damaged. The message says how.
        """
        if not exists(self.cluster_file):
            raise FileNotFoundError(f"{self.top} belongs to no cluster yet; run `swoosh up` there first")
        return ClusterMembershipFile.read(self.cluster_file)

    def store_cluster_membership(self, membership: ClusterMembershipFile, key: Key, token: str | None = None) -> None:
        """Store the cluster's address, the person's key and a given read ``token``, replacing any earlier ones."""
        replace_private_file(self.folder / "key.pem", key.pem())  # the person may have no other copy
        if token is not None:
            replace_private_file(self.folder / TOKEN_FILE, token.encode())
            membership = msgspec.structs.replace(membership, token_file=TOKEN_FILE)
        replace_private_file(self.cluster_file, msgspec.structs.replace(membership, key="key.pem").to_toml())

    def load_or_create_invitation_key(self, invitation: str) -> Key:
        """Return the key with which this repository accepts an invitation, and create the key on first use.

        ``invitation`` is the invitation's principal (its public key).
        """
        return load_or_create_key(self._get_stored_key_path(invitation))

    def prepare_key_replacement(self, *, new_key: Key) -> None:
        """Prepare to replace the person's key with ``new_key``.

        Keep a copy of the current key. Delete the keys of the person's agents, because they are revoked together with
        the current key.
        """
        current = self.folder / "key.pem"
        if exists(current) and (key := Key.load(current)).principal != new_key.principal:
            replace_private_file(self._get_stored_key_path(key.principal), key.pem())
            self.delete_agent_keys()

    def delete_agent_keys(self) -> None:
        """Delete the keys of this repository's agents, so that each agent gets a new key when it next starts."""
        for path in (self.folder / "agents").glob("*.pem"):
            path.unlink()

    def hide_from_agents(self, path: Path) -> None:
        """Make sandboxes hide ``path``, which is a key file outside this folder or a cluster's directory with keys."""
        link = self.folder / OUTSIDE_KEYS_FOLDER / compute_hex_digest("folder", bytes(path.resolve()))[:16]
        link.parent.mkdir(mode=0o700, exist_ok=True)
        with suppress(FileExistsError):
            link.symlink_to(path.resolve())

    def _get_stored_key_path(self, principal: str) -> Path:
        return self.folder / "keys" / f"{principal[-16:]}.pem"

    def record_admin_keys(self, admins: Iterable[str]) -> None:
        """Store the public keys of the cluster's admins, replacing any earlier ones."""
        replace_private_file(self.folder / _ADMINS, "".join(f"{key}\n" for key in admins).encode())

    def list_trusted_keys(self) -> list[str]:
        """Return the public keys that `swoosh audit` trusts here: the person's key and those of the cluster's admins.

        A workspace trusts no keys, since its own key belongs to an agent.

        Raises:
            OSError: a file cannot be read.
            ValueError: a file is damaged.
        """
        if self.is_workspace or not exists(self.cluster_file):
            return []
        admins = self.folder / _ADMINS
        return [self.load_signing_key().principal, *(admins.read_text().split() if exists(admins) else ())]

    def add_to_known_repositories(self) -> None:
        """Add this repository to the list of repositories in the user's cache.

        The sandboxes of other repositories then hide this repository's keys.
        """
        link = get_user_cache_folder() / _REGISTERED / self.cache_folder.name
        with suppress(OSError):  # it is registered already, or the cache cannot be written
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(self.folder)

    def load_signing_key(self) -> Key:
        """Load the person's key, or the agent's key if this is a workspace.

        Raises:
            PermissionError: this is a workspace without a key.
        """
        path = self.read_membership().key
        if not path and self.is_workspace:
            raise PermissionError(f"{self.top} is a workspace without a key; run this in your own checkout")
        return Key.load(path)

    def get_agent_key_path(self, name: str) -> Path:
        """Return the path of the key file of the agent with this local name."""
        return self.folder / "agents" / f"{name}.pem"


def load_or_create_key(path: Path) -> Key:
    """Load the key from a file. If the file is missing or empty, generate a key and store it there first."""
    if not exists(path) or not path.stat().st_size:  # older versions left it empty when they were killed
        replace_private_file(path, Key.generate().pem())
    return Key.load(path)


def replace_private_file(path: Path, data: bytes) -> None:
    """Replace a file with one that only its owner may read.

    The data is on the disk when this returns, so a crash cannot lose a key that the cluster already knows.
    """
    path.parent.mkdir(mode=0o700, exist_ok=True)
    with replace_file_atomically(path) as draft:
        draft.unlink(missing_ok=True)
        write_private_file(draft, data)


async def find_repository_home(path: Path) -> RepositoryHome:
    """Return the ``RepositoryHome`` of the git repository that contains ``path``.

    Raises:
        GitError: the path is not in a repository, or git is missing or too old.
    """
    variables = {"GIT_CEILING_DIRECTORIES": os.environ.get("GIT_CEILING_DIRECTORIES", "")}
    try:
        arguments = ("rev-parse", "--path-format=absolute", "--git-common-dir", "--is-bare-repository")
        output = await run_git_in_folder(path, *arguments, **variables)
        if output.startswith("--"):  # git prints the options that it does not know
            await require_supported_git()
        folder, bare = output.splitlines()
        top = folder if bare == "true" else await run_git_in_folder(path, "rev-parse", "--show-toplevel", **variables)
    except GitError as error:
        if "not a git repository" in str(error):
            raise GitError(f"{path} is not in a git repository; go to one, or make one with `git init`") from None
        raise
    remote = await run_git_in_folder(path, "config", "--default", "", "--get", "swoosh.remote", **variables)
    return RepositoryHome(Path(top), Path(folder) / "swoosh", remote)


async def read_trusted_keys(home: RepositoryHome) -> list[str]:
    """Return the public keys that `swoosh audit` trusts by default.

    They come from ``.git/swoosh`` and the git setting ``swoosh.trust``. Cloning a repository copies neither.
    """
    settings = await run_git_in_folder(home.top, "config", "--null", "--list")
    configured = [each.partition("\n")[2] for each in settings.split("\0") if each.startswith("swoosh.trust\n")]
    return [*home.list_trusted_keys(), *" ".join(configured).split()]


async def open_cached_clone(address: str, *, owner: str = "", moved_to: str | None = None) -> RepositoryHome:
    """Return the ``RepositoryHome`` of a local cached clone of the remote repository at ``address``.

    The clone is a bare repository in the user's cache, and is created on first use. It fetches the remote's branches
    when they are needed. Each ``owner`` has a separate clone, which stays if the repository has ``moved_to`` elsewhere.
    """
    folder = _get_repository_cache_folder(address + owner, address.rstrip("/").rpartition("/")[2]) / "clone.git"
    folder.mkdir(parents=True, exist_ok=True)
    await run_git_in_folder(folder, "init", "--quiet", "--bare")
    await run_git_in_folder(folder, "config", "remote.origin.url", moved_to or address)
    await run_git_in_folder(folder, "config", "swoosh.remote", "origin")
    return await find_repository_home(folder)


def get_user_cache_folder() -> Path:
    """Return SWOOSH's folder in the user's cache, following the XDG Base Directory Specification."""
    return Path(os.environ.get("XDG_CACHE_HOME") or get_user_home_folder() / ".cache") / "swoosh"


def list_known_repository_folders() -> list[Path]:
    """Return links to the ``.git/swoosh`` folder of each repository in which `swoosh up` has run.

    Some of these folders may no longer exist. The links that reserve ports are included, because SWOOSH 0.6 and earlier
    wrote no other links.
    """
    return [link for name in (_REGISTERED, "ports") for link in (get_user_cache_folder() / name).glob("*")]


def get_user_config_folder() -> Path:
    """Return SWOOSH's folder in the user's configuration directory.

    It holds the cluster files that ``--cluster NAME`` reads.
    """
    return Path(os.environ.get("XDG_CONFIG_HOME") or get_user_home_folder() / ".config") / "swoosh"


def _get_repository_cache_folder(path: str, name: str) -> Path:
    """Return a repository's folder in the cache. A hash of its path keeps repositories of the same name apart."""
    digits = compute_hex_digest("folder", os.fsencode(path))[:8]
    return get_user_cache_folder() / f"{name.removesuffix('.git') or 'repository'}-{digits}"
