"""Lists what an agent needs to reach its model through a cloud, such as Bedrock or Vertex."""

import os
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from cluster.agents.interfaces import SandboxGrant
from cluster.agents.policy.attempts.permissions import CloudProvider
from cluster.runtime.paths import is_dir
from cluster.runtime.user import get_user_home_folder

_VARIABLES_BY_CLOUD = {
    CloudProvider.AWS: ("AWS_*",),
    CloudProvider.GOOGLE: ("GOOGLE_*", "CLOUDSDK_*"),
    CloudProvider.AZURE: ("AZURE_*",),
}
FILE_VARIABLES_BY_CLOUD = {
    CloudProvider.AWS: (
        *("AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE"),
        *("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
    ),
    CloudProvider.GOOGLE: (
        "GOOGLE_APPLICATION_CREDENTIALS",
        "CLOUDSDK_CONFIG",
        "CLOUDSDK_AUTH_CREDENTIAL_FILE_OVERRIDE",
    ),
    CloudProvider.AZURE: ("AZURE_CONFIG_DIR", "AZURE_CLIENT_CERTIFICATE_PATH", "AZURE_FEDERATED_TOKEN_FILE"),
}


def add_cloud_logins(grant: SandboxGrant, clouds: Collection[CloudProvider]) -> SandboxGrant:
    """Return the grant with the variables and files with which an agent logs in to these clouds."""
    named = (os.environ.get(name) for cloud in clouds for name in FILE_VARIABLES_BY_CLOUD[cloud])
    files = [Path(each).absolute() for each in named if each]
    if CloudProvider.AWS in clouds:
        files.append(get_user_home_folder() / ".aws")
    return replace(
        grant,
        variables=(*grant.variables, *(name for cloud in clouds for name in _VARIABLES_BY_CLOUD[cloud])),
        readable=(*grant.readable, *files),
        writable=(*grant.writable, *_list_token_cache_paths(clouds)),
    )


def _list_token_cache_paths(clouds: Collection[CloudProvider]) -> Iterator[Path]:
    """Yield the folders to which the programs of these clouds write when they renew a token."""
    home = get_user_home_folder()
    if CloudProvider.AWS in clouds and is_dir(home / ".aws"):
        for folder in (home / ".aws" / name / "cache" for name in ("sso", "cli", "login")):
            with suppress(OSError):  # a sandbox can allow only what exists
                folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            yield folder
    if CloudProvider.GOOGLE in clouds:
        yield Path(os.environ.get("CLOUDSDK_CONFIG") or home / ".config" / "gcloud")
    if CloudProvider.AZURE in clouds:
        yield from (Path(os.environ.get("AZURE_CONFIG_DIR") or home / ".azure"), home / ".azd")
