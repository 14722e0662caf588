"""What SWOOSH keeps about a repository: which cluster it belongs to, as which project, and the keys.

It lies in the repository's own git folder, so every worktree finds it, no file of the project changes, and a second
``swoosh up`` goes on where the first one stopped:

    .git/swoosh/cluster.toml    endpoints, project, key: what commands need that run inside the repository
    .git/swoosh/key.pem         the person's key
    .git/swoosh/agents/*.pem    one key per agent, made when it first comes
    .git/swoosh/cluster/        the nodes, if `swoosh up` runs them

Worktrees are outside, in the user's cache folder: some tools refuse to edit files below ``.git``.
"""

from __future__ import annotations

import json
import os
import platform
from pathlib import Path
from typing import NamedTuple

import msgspec

from cluster.agents.git.command import GitError, git
from cluster.agents.names import hold, word_of
from cluster.security.secret_files import write_private
from cluster.storage.kv import new_file
from swoosh import text
from swoosh.client import Accepted, Board, Client, Key, Policy, Refused, Unavailable
from swoosh.hashing import digest_hex
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER

AGENT_ROLES = ("agent", "provider:agent")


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

    def client(self, key: Key, policy: Policy | None = None) -> Client:
        """A client that signs with ``key``, and shows the token if the nodes ask for one. The caller must close it.

        Raises:
            OSError: the token cannot be read.
        """
        token = Path(self.token_file).read_text().strip() if self.token_file else None
        return Client(self.endpoints, key=key, token=token, policy=policy)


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
        """The folder for the worktrees of this repository's agents and merges."""
        return _cached(str(self.git_folder), self.top.name)

    @property
    def is_up(self) -> bool:
        """Whether `swoosh up` runs for this repository."""
        lock = hold(self.lock) if self.lock.exists() else None
        if lock is not None:
            os.close(lock)
        return lock is None and self.lock.exists()

    @property
    def lock(self) -> Path:
        """The file that `swoosh up` holds while it runs."""
        return self.folder / "lock"

    def membership(self) -> Membership:
        """Which cluster and project the repository belongs to.

        Raises:
            FileNotFoundError: to none yet; the text says what to do.
            ValueError: the file is damaged; the text says how.
        """
        if not self.file.exists():
            raise FileNotFoundError(f"{self.top} belongs to no cluster yet; run `swoosh up` there first")
        return Membership.read(self.file)

    def join(self, membership: Membership, key: Key) -> None:
        """Record the cluster and the person's key, in place of earlier ones."""
        self.folder.mkdir(mode=0o700, exist_ok=True)
        said = {**msgspec.structs.asdict(membership), "key": "key.pem"}
        lines = (f"{name} = {json.dumps(value)}\n" for name, value in said.items())
        _write(self.folder / "key.pem", key.pem())  # the person may have no other copy
        _write(self.file, "".join(lines).encode())

    def key(self) -> Key:
        """The person's key."""
        return Key.load(self.membership().key)

    async def agent_key(self, name: str, client: Client, project: str) -> tuple[Key, str]:
        """The key of an agent of this machine, and the name under which the cluster knows it. A new agent gets a key,
        and ``client``, which signs as an admin, registers it for the project. If an agent elsewhere has the same name,
        that of this machine comes behind it.

        Raises:
            PermissionError: the cluster did not register it; the text says why.
            Unavailable: no node answered in time.
        """
        path = self.folder / "agents" / f"{name}.pem"
        path.parent.mkdir(mode=0o700, exist_ok=True)
        if not path.exists() or not path.stat().st_size:  # older versions left it empty when they were killed
            _write(path, Key.generate().pem())
        key = Key.load(path)
        known = await Board(client, project).names()
        if key.principal in known:
            return key, known[key.principal]
        if name in known.values():
            name = f"{name}-{word_of(platform.node())}"
        inputs = {"name": name, "principal": key.principal, "roles": AGENT_ROLES, "projects": [project]}
        outcome = await client.propose(
            "IDENTITY_ADDED",
            project=CLUSTER,
            inputs=inputs,
            idem_key=f"agent:{key.principal[-64:]}",
            on_stale="resubmit",
        )
        if isinstance(outcome, Refused) and outcome.code != Code.IDEM_KEY_REUSED:
            add = f"swoosh identity add {name} {key.principal} --role agent --key admin.pem"
            raise PermissionError(f"the agent {name} is not registered: {outcome}. An admin lets it in: {add}")
        if not isinstance(outcome, Accepted | Refused):
            raise Unavailable(str(outcome.reason))
        return key, name


def _write(path: Path, data: bytes) -> None:
    """Replace a file that only its owner may read. It is on the disk when this returns: the cluster knows the key."""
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
            raise GitError(f"{path} is in no git repository; go to one, or make one with `git init`") from None
        raise
    remote = await git(path, "config", "--default", "", "--get", "swoosh.remote", **above)
    return Home(Path(top), Path(folder) / "swoosh", remote)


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


def _cached(path: str, name: str) -> Path:
    """The folder for what can be made anew about a repository."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    digits = digest_hex("folder", path.encode())[:8]
    return cache / "swoosh" / f"{name.removesuffix('.git') or 'repository'}-{digits}"
