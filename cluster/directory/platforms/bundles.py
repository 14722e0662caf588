"""Groups a cluster's files by recipient, for Compose, Swarm and systemd.

A bundle is installed under a name that depends on its content, and never changes afterwards. So a running service sees
no new file before its turn, and a service must restart exactly if its definition has changed.
"""

import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import msgspec

from cluster.directory.platforms import packing
from cluster.directory.platforms.platform import ClusterDescription, FileSet
from cluster.runtime.children import build_python_command
from swoosh.hashing import compute_raw_sha256


class UnsealedFile(NamedTuple):
    """Describes a sealed file that is installed in decrypted form, as ``name``, since its recipient cannot decrypt."""

    name: str
    source: Path
    identity: Path


@dataclass(frozen=True, slots=True)
class Bundle:
    """Lists files that are installed together. Paths are relative to the cluster's directory."""

    name: str
    folder: Path
    files: tuple[str, ...]
    is_secret: bool
    unsealed: UnsealedFile | None = None

    def build_pack_command(self) -> str:
        """Return the shell command that writes the files as a tar archive."""
        unseal = ("--unseal", *map(str, self.unsealed)) if self.unsealed else ()
        return shlex.join(build_python_command(packing.__name__, *unseal, "--", self.folder, *self.files))


def compute_short_digest(value: object) -> str:
    """Hash anything that JSON can hold, for use in a name or label."""
    return compute_raw_sha256(msgspec.json.encode(value, order="sorted")).hex()[:12]


def bundle_file_set(cluster: ClusterDescription, files: FileSet) -> Bundle:
    """Make a bundle of the configuration, or of somebody's keys."""
    name = f"{files.folder.name}-{compute_short_digest(files.digest)}"
    folder = files.folder.relative_to(cluster.directory)
    return Bundle(name, folder, tuple(sorted(files.digests)), is_secret=files != cluster.config)
