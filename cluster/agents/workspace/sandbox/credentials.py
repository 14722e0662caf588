"""Lists where keys, logins and sockets are: those that a sandbox always hides, and those that the user can allow."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from cluster.agents.workspace.folders import read_file_start
from cluster.agents.workspace.sandbox.clouds import FILE_VARIABLES_BY_CLOUD
from cluster.agents.workspace.sandbox.mounts import is_below_any, resolve_existing_paths
from cluster.agents.workspace.sandbox.toolchains import list_paths_in_variables
from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.local_cluster.home import (
    OUTSIDE_KEYS_FOLDER,
    ClusterMembershipFile,
    RepositoryHome,
    get_user_config_folder,
    list_known_repository_folders,
)
from cluster.runtime.paths import exists, is_dir
from cluster.runtime.user import get_user_home_folder

_DEPENDENCY_LOGINS_IN_HOME = (
    *(".ssh", ".git-credentials", ".netrc", ".git-credential-cache", ".cache/git/credential"),
    *(".cargo/credentials.toml", ".cargo/credentials", ".bundle/config", ".hex/hex.config", ".composer/auth.json"),
)
_DEPENDENCY_LOGINS_IN_CONFIG = ("git/credentials", "pypoetry/auth.toml", "composer/auth.json")
_CLUSTER_SECRET_NAMES = ("keys", "ca.key", "offline.key")
_SECRET_FOLDER_MARKERS = ("*/swoosh.toml", "*/age.key", "helper/helper.pem", "backup/backup.pem", "previous/swoosh-*")
"""A folder of a cluster's directory is hidden if it has one of these.

Nothing short-lived, such as a PID file, may be hidden: if it is gone by then, bubblewrap creates it again, read-only.
"""


def list_dependency_logins() -> Iterator[Path]:
    """Yield the paths with which SSH, git and package managers log in. Leave out any that has a forge's token."""
    paths = (
        *(get_user_home_folder() / name for name in _DEPENDENCY_LOGINS_IN_HOME),
        *(get_user_config_folder().parent / name for name in _DEPENDENCY_LOGINS_IN_CONFIG),
        *list_paths_in_variables(("SSH_AUTH_SOCK", "NETRC")),
        *(() if FORGE_CREDENTIALS.is_guarding else _list_forge_logins()),  # their tools are git's credential helpers
    )
    for path in paths:
        if not FORGE_CREDENTIALS.contains_token(read_file_start(path, 1 << 20).decode(errors="replace")):
            yield path


def list_docker_paths() -> Iterator[Path]:
    """Yield the sockets of Docker and Podman, and what their commands need to find them."""
    for folder in (Path("/run"), *list_paths_in_variables(["XDG_RUNTIME_DIR"])):
        yield from (folder / "docker.sock", folder / "podman" / "podman.sock")
    yield from list_paths_in_variables(("DOCKER_HOST", "CONTAINER_HOST", "DOCKER_CERT_PATH"))
    yield from (get_user_home_folder() / ".docker" / name for name in ("cli-plugins", "contexts"))


def list_named_credentials() -> Iterator[Path]:
    """Yield the credentials and sockets that variables name, which may lie outside the home folder."""
    names = ["SSH_AUTH_SOCK", "NETRC", "DOCKER_HOST", "CONTAINER_HOST", "DOCKER_CONFIG", "DOCKER_CERT_PATH"]
    names += ["KUBECONFIG", "GNUPGHOME", "PGPASSFILE"]
    names += [name for each in FILE_VARIABLES_BY_CLOUD.values() for name in each]
    names += [name for name in os.environ if name.endswith(("_TOKEN_FILE", "_KEY_FILE", "_PASSWORD_FILE"))]
    yield from list_paths_in_variables(names)
    yield from (folder / "credentials.toml" for folder in list_paths_in_variables(["CARGO_HOME"]))
    yield from _list_forge_logins()


def _list_forge_logins() -> Iterator[Path]:
    from cluster.agents.forges.registry import FORGES

    for forge in FORGES.values():
        yield from (get_user_config_folder().parent / name for name in forge.login_folders)
        yield from list_paths_in_variables(forge.login_variables)


def list_private_key_paths(home: RepositoryHome) -> Iterator[Path]:
    """Yield every known file and folder that holds SWOOSH's private keys, so that the sandbox can hide them."""
    folders = [home.folder, *list_known_repository_folders()]
    yield from (*folders, get_user_config_folder())
    for file in (
        *get_user_config_folder().glob("*.toml"),
        *(folder / home.cluster_file.name for folder in folders),
    ):
        with suppress(OSError, ValueError):
            if (key := ClusterMembershipFile.read(file).key) and not is_below_any(
                Path(key), [*folders, get_user_config_folder()]
            ):
                yield from _list_secret_paths_for_key_file(Path(key))
    for folder in folders:
        for link in resolve_existing_paths(*folder.glob(f"{OUTSIDE_KEYS_FOLDER}/*")):
            yield from _list_secret_paths_for_key_file(link)


def _list_secret_paths_for_key_file(path: Path) -> Iterator[Path]:
    """Yield the paths to hide for the key file ``path``: the file itself, and all secrets of the cluster directory that
    contains it. ``path`` may also be a cluster directory.

    The directory itself is not yielded, since the user may keep other files in it.
    """
    directory = path
    if not is_dir(path):
        yield path
        directory = path.parent.parent
    if is_dir(path) or exists(directory / "genesis.json") or exists(directory / "config" / "genesis.json"):
        yield from (directory / name for name in _CLUSTER_SECRET_NAMES)
        yield from (each.parent for pattern in _SECRET_FOLDER_MARKERS for each in directory.glob(pattern))
