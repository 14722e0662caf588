"""Creates the directory of a cluster on servers that continues the local cluster of `swoosh up`."""

import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

from cluster.config import Address
from cluster.directory.caller_tls import install_caller_certificate
from cluster.directory.files import RECIPIENTS_FILE_NAME, empty_on_error
from cluster.directory.per_node_creation import Plan, create
from cluster.directory.per_node_directory import PerNodeDirectory
from cluster.directory.platform_creation import PlatformPlan, create_for_platform
from cluster.directory.platform_directory import PREVIOUS_FOLDER, PlatformDirectory
from cluster.directory.preparation import prepare_directory
from cluster.directory.restoring import load_earlier_state, stage_restore
from cluster.directory.summary import ClusterSummary
from cluster.integrity.restore import StateLoader
from cluster.runtime.clock import Clock
from cluster.runtime.randomness import Entropy
from cluster.security import secret_files
from cluster.security.certificates import CertificateAndKey

CertificateIssuer = Callable[[Sequence[str]], CertificateAndKey]
"""Returns a certificate for some hosts, with the key that the project's machines have pinned."""


def move_to_platform(
    path: Path, plan: PlatformPlan, source: StateLoader, issue: CertificateIssuer | None, clock: Clock, entropy: Entropy
) -> PlatformDirectory:
    """Create a directory whose bootstrap brings the state of ``source`` to the nodes."""
    directory = create_for_platform(path, plan, clock, entropy)
    with empty_on_error(path):
        with load_earlier_state(directory, source) as earlier:
            stage_restore(directory, earlier, clock, entropy)
        shutil.rmtree(path / PREVIOUS_FOLDER)  # that cluster has never run
        if issue:
            tls = issue(directory.list_caller_hosts())
            install_caller_certificate(directory.config_path, tls, directory.list_recipients(directory.names))
        prepare_directory(directory, clock)
    return directory


def move_to_node_folders(
    path: Path,
    at: tuple[Address, ...],
    source: StateLoader,
    issue: CertificateIssuer | None,
    clock: Clock,
    entropy: Entropy,
) -> PerNodeDirectory:
    """Create a directory in which each node has a store with the state of ``source``."""
    create(path, Plan(len(at), at=at), clock, entropy, source)
    directory = PerNodeDirectory(path, ClusterSummary.read(path))
    if issue:
        tls = issue([host for host, _ in at])
        for node in directory.names:
            recipients = secret_files.read_recipients_file(path / node / RECIPIENTS_FILE_NAME)
            install_caller_certificate(directory.get_config_path(node), tls, recipients)
    return directory
