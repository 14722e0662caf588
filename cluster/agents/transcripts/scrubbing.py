"""Finds the values of the secrets that an agent on this machine may come across, so that they can be scrubbed."""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from cluster.agents.policy.scrubbing import SecretScrubber, is_distinctive_secret, list_secret_values
from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.local_cluster.home import ClusterMembershipFile

_TOKEN_FILE_BYTES_MAX = 8 << 10


def build_transcript_scrubber(logs: Path, workspace_secrets: Iterable[str] = ()) -> SecretScrubber:
    """Build the scrubber that removes secrets from the transcripts in a repository's folder ``logs``.

    The scrubber knows the repository's tokens, the forge's tokens, and the secrets in this process's environment, which
    agents inherit.
    """
    inherited = {name: value for name, value in os.environ.items() if not (value[:1] == "/" and os.path.lexists(value))}
    secrets = (*list_secret_values(inherited), *filter(is_distinctive_secret, workspace_secrets))
    return SecretScrubber([*secrets, *FORGE_CREDENTIALS.tokens, *_read_token_files(logs.parent)])


def _read_token_files(folder: Path) -> Iterator[str]:
    """Yield the contents of the token files in ``folder``, which is ``.git/swoosh``, and of the cluster's token file.

    Private keys are not yielded, because the scrubber recognizes them by their format.
    """
    paths = [*folder.glob("*token*")]
    with suppress(OSError, ValueError):
        paths.append(Path(ClusterMembershipFile.read(folder / "cluster.toml").token_file))
    for path in paths:
        with suppress(OSError, ValueError), path.open() as file:
            yield file.read(_TOKEN_FILE_BYTES_MAX)
