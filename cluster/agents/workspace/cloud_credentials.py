"""Lists what is hidden from an agent that may run any command: container services, and the usual cloud credentials."""

import os
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from cluster.agents.policy.attempts.permissions import CloudProvider
from cluster.local_cluster.home import get_user_config_folder
from cluster.runtime.paths import is_dir
from cluster.runtime.user import get_user_home_folder


@dataclass(frozen=True, slots=True)
class _CredentialLocations:
    """Lists where a service keeps its credentials.

    ``pointers`` are variables that name files, folders or sockets. ``secrets`` are variables that contain a secret.
    """

    in_home: tuple[str, ...] = ()
    in_config: tuple[str, ...] = ()
    pointers: tuple[str, ...] = ()
    secrets: tuple[str, ...] = ()


_CREDENTIALS_BY_CLOUD = {
    CloudProvider.AWS: _CredentialLocations(
        in_home=(".aws", ".s3cfg"),
        pointers=(
            *("AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE"),
            *("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
        ),
        secrets=(
            *("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN", "AWS_PROFILE"),
            *("AWS_BEARER_TOKEN_BEDROCK", "AWS_CONTAINER_AUTHORIZATION_TOKEN"),
            *("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"),
        ),
    ),
    CloudProvider.GOOGLE: _CredentialLocations(
        in_home=(".config/gcloud", ".boto", ".gsutil"),
        pointers=("GOOGLE_APPLICATION_CREDENTIALS", "CLOUDSDK_CONFIG", "CLOUDSDK_AUTH_CREDENTIAL_FILE_OVERRIDE"),
        secrets=("GOOGLE_CREDENTIALS", "GOOGLE_OAUTH_ACCESS_TOKEN", "CLOUDSDK_AUTH_ACCESS_TOKEN"),
    ),
    CloudProvider.AZURE: _CredentialLocations(
        in_home=(".azure", ".azd"),
        pointers=("AZURE_CONFIG_DIR", "AZURE_CLIENT_CERTIFICATE_PATH", "AZURE_FEDERATED_TOKEN_FILE"),
        secrets=(
            *("AZURE_CLIENT_SECRET", "AZURE_PASSWORD", "AZURE_STORAGE_KEY", "AZURE_STORAGE_CONNECTION_STRING"),
            *("ARM_CLIENT_SECRET", "ARM_ACCESS_KEY"),
        ),
    ),
}
_OTHER_SERVICE_CREDENTIALS = _CredentialLocations(
    in_home=(
        *(".docker", ".colima", ".kube", ".oci", ".fly/config.yml", ".wrangler", ".vault-token"),
        *(".terraformrc", ".terraform.d/credentials.tfrc.json", ".pulumi/credentials.json"),
    ),
    in_config=("containers/auth.json", "doctl", "hcloud", ".wrangler", "rclone"),
    pointers=("DOCKER_HOST", "DOCKER_CONFIG", "DOCKER_CERT_PATH", "CONTAINER_HOST", "KUBECONFIG"),
    secrets=(
        *("DOCKER_AUTH_CONFIG", "DIGITALOCEAN_ACCESS_TOKEN", "DIGITALOCEAN_TOKEN", "HCLOUD_TOKEN", "FLY_API_TOKEN"),
        *("CLOUDFLARE_API_TOKEN", "CLOUDFLARE_API_KEY", "HEROKU_API_KEY", "VERCEL_TOKEN", "NETLIFY_AUTH_TOKEN"),
        *("VAULT_TOKEN", "TF_TOKEN_app_terraform_io", "PULUMI_ACCESS_TOKEN"),
    ),
)
_CONTAINER_RUNTIME_PATHS = ("docker.sock", "docker", "podman", "containerd", "secrets/kubernetes.io")


def list_credential_variables_to_hide(kept: Collection[CloudProvider]) -> list[str]:
    """Return the names of the environment variables with credentials that are hidden from an agent.

    Leave out the variables of the clouds in ``kept``, which the agent needs for its own login.
    """
    return [name for each in _select_hidden_credentials(kept) for name in (*each.pointers, *each.secrets)]


def list_credential_paths_to_hide(kept: Collection[CloudProvider]) -> Iterator[Path]:
    """Yield the credential files, folders and container sockets that are hidden from an agent, whether they exist
    or not. Leave out the paths of the clouds in ``kept``.
    """
    for folder in ("/run", "/var/run", os.environ.get("XDG_RUNTIME_DIR") or f"/run/user/{os.getuid()}"):
        yield from (Path(folder, name) for name in _CONTAINER_RUNTIME_PATHS)
    for each in _select_hidden_credentials(kept):
        yield from (get_user_home_folder() / name for name in each.in_home)
        yield from (get_user_config_folder().parent / name for name in each.in_config)
        for value in (os.environ.get(name, "").removeprefix("unix://") for name in each.pointers):
            named = [] if "://" in value else [Path(part).absolute() for part in value.split(os.pathsep) if part]
            yield from (path for path in named if not get_user_home_folder().is_relative_to(path))


def list_token_cache_paths(clouds: Collection[CloudProvider]) -> Iterator[Path]:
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


def _select_hidden_credentials(kept: Collection[CloudProvider]) -> list[_CredentialLocations]:
    return [
        _OTHER_SERVICE_CREDENTIALS,
        *(credentials for cloud, credentials in _CREDENTIALS_BY_CLOUD.items() if cloud not in kept),
    ]
