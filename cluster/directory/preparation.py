"""Writes what a platform needs to run the cluster of a directory, once checks.py has accepted the directory."""

import shutil
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from shlex import quote
from typing import NamedTuple

from msgspec.structs import replace

from cluster.config import Misconfigured
from cluster.directory.addresses import LOOPBACK_HOSTS
from cluster.directory.apply_script import write_apply_script
from cluster.directory.bootstrap_record import BOOTSTRAP_FILE_NAME
from cluster.directory.checks import check_directory, list_host_names
from cluster.directory.files import BACKUP_FOLDER, CONFIG_FOLDER, HELPER_FOLDER, write_files
from cluster.directory.platform_directory import NODE_FILE_NAMES, PlatformDirectory
from cluster.directory.platforms import prometheus
from cluster.directory.platforms.platform import (
    GENERATED_FOLDER,
    ClusterDescription,
    FileSet,
    NodeDescription,
)
from cluster.directory.revisions import build_release_mark, record_revision
from cluster.directory.summary import Conversion
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists, is_dir, is_file
from cluster.runtime.version import VERSION
from cluster.security.certificates import is_only_for_pinning
from swoosh import canonical
from swoosh.client import Key, pins
from swoosh.hashing import compute_raw_sha256
from swoosh.read_tokens import create_read_token


class Preparation(NamedTuple):
    """Holds the description that the platform has got, and warnings for the operator."""

    cluster: ClusterDescription
    warnings: list[str]


def prepare_directory(directory: PlatformDirectory, clock: Clock) -> Preparation:
    """Check ``directory``, and write its script ``apply`` and the platform's input."""
    if directory.summary.conversion is Conversion.BEGUN:
        raise Misconfigured(
            f"the conversion of {directory.path} is not finished; run `swoosh convert {quote(str(directory.path))} "
            f"--for {directory.summary.platform}` again"
        )
    checked = check_directory(directory, clock)
    _write_prometheus_token(directory)
    path = directory.path.absolute()
    config = _describe_files(path / CONFIG_FOLDER, checked.files)
    helper = _describe_job_files(path / HELPER_FOLDER)
    backup = _describe_job_files(path / BACKUP_FOLDER)
    nodes = tuple(
        NodeDescription(node, _describe_files(path / node.name, NODE_FILE_NAMES), row.leaving)
        for node, row in zip(directory.nodes, directory.summary.nodes, strict=True)
    )
    settings = _describe_files(path, [directory.platform.settings_file])
    digests = [each.digest for each in (config, helper, backup, settings, *(node.secrets for node in nodes))]
    machines = [node.machine for node in directory.nodes]
    certificate = directory.read_caller_certificate()
    endpoint = directory.compute_endpoint()
    revision = record_revision(directory, compute_raw_sha256(canonical.encode([digests, machines, VERSION])).hex())
    cluster = ClusterDescription(
        directory=path,
        cluster_id=directory.cluster_id,
        revision=revision,
        release_mark=build_release_mark(revision),
        nodes=nodes,
        config=config,
        helper=helper,
        backup=backup,
        settings=checked.config.file,
        tls_names=list_host_names(certificate) if certificate else (),
        tls_pin=pins.extract_pin(endpoint),
        is_tls_only_for_pinning=certificate is not None and is_only_for_pinning(certificate),
        is_restored=directory.summary.origin is not None and not directory.is_converted,
    )
    _update_folder(path / GENERATED_FOLDER, directory.platform.render_files(cluster))
    write_apply_script(directory)
    _record_endpoints(directory, endpoint)
    folders = [each for job in (helper, backup) for each in sorted(job.folder.iterdir()) if is_dir(each)]
    left_out = (f"{each} is left out; only the files directly in {each.parent} are applied" for each in folders)
    warnings = [*checked.warnings, *directory.platform.list_warnings(cluster), *left_out]
    return Preparation(
        cluster, [*warnings, *_warn_of_uncovered_hosts(directory, cluster), *_warn_of_new_tls_key(directory)]
    )


def _write_prometheus_token(directory: PlatformDirectory) -> None:
    if exists(key := directory.path / prometheus.KEY_FILE):
        token = create_read_token(Key.load(key), directory.cluster_id).encode()
        if not exists(path := directory.path / prometheus.TOKEN_FILE) or path.read_bytes() != token:
            write_files(directory.path, {prometheus.TOKEN_FILE: token})


def _warn_of_uncovered_hosts(directory: PlatformDirectory, cluster: ClusterDescription) -> Iterator[str]:
    """Warn of the hosts that the certificate for callers lacks. Commands still work there, since they pin its key."""
    if not cluster.has_tls or cluster.is_tls_only_for_pinning:
        return
    address, _ = directory.platform.find_endpoint(directory.path, directory.nodes)
    covered = {name.lower() for name in cluster.tls_names}
    for host in dict.fromkeys((address.lower().removesuffix("."), *cluster.settings.http.parse_host_names())):
        wildcard = f"*.{host.partition('.')[2]}"
        if host not in LOOPBACK_HOSTS and covered.isdisjoint((host, wildcard)):
            yield (
                f"the certificate for callers does not cover {host}, so browsers and webhooks will refuse it there. "
                f"It names {', '.join(cluster.tls_names) or 'no host'}. Use such a name, or get another certificate"
            )


def _warn_of_new_tls_key(directory: PlatformDirectory) -> Iterator[str]:
    earlier = set(map(pins.extract_pin, directory.summary.earlier_endpoints))
    if earlier - {None, pins.extract_pin(directory.endpoint)}:
        yield (
            "the TLS key for callers changes, which cuts off invited machines that have pinned it. In their clones, "
            f"run `swoosh up` with their options and `--join {directory.endpoint} --key .git/swoosh/key.pem`"
        )


def _record_endpoints(directory: PlatformDirectory, endpoint: str) -> None:
    """Record the cluster's address. One that has run keeps its earlier ones, since `apply` may stop at any point."""
    old = directory.summary
    has_run = directory.is_converted or exists(directory.path / BOOTSTRAP_FILE_NAME)
    earlier = (old.endpoint, *old.earlier_endpoints) if has_run and old.endpoint else ()
    spare = map(directory.compute_endpoint, directory.platform.list_balancer_hosts(directory.path, directory.nodes))
    new = replace(
        old,
        endpoint=endpoint,
        earlier_endpoints=tuple(each for each in earlier if each != endpoint),
        spare_endpoints=tuple(each for each in dict.fromkeys(spare) if each != endpoint),
    )
    if new != old:
        directory.commit(new, {})


def _describe_files(folder: Path, names: Iterable[str]) -> FileSet:
    digests = {name: compute_raw_sha256((folder / name).read_bytes()).hex() for name in sorted(names)}
    return FileSet(folder, digests, compute_raw_sha256(canonical.encode(digests)).hex())


def _describe_job_files(folder: Path) -> FileSet:
    """Describe the folder of the helper or of the backups, which must have a key of the same name."""
    if not exists(key := folder / f"{folder.name}.pem"):
        raise Misconfigured(f"{key} is missing; put it back, or use `swoosh keys new` and `swoosh identity add`")
    Key.load(key)
    return _describe_files(folder, (path.name for path in folder.iterdir() if is_file(path)))


def _update_folder(folder: Path, files: Mapping[str, bytes]) -> None:
    """Make ``folder`` hold exactly ``files``. Unchanged ones stay, since a container may have mounted them."""
    wanted = {folder / name: content for name, content in files.items()}
    parents = {parent for path in wanted for parent in path.parents}
    for path in sorted(folder.rglob("*"), reverse=True):
        if is_dir(path):
            if path not in parents:
                shutil.rmtree(path)
        elif path not in wanted or path.read_bytes() != wanted[path]:
            path.unlink()
    for path, content in wanted.items():
        if not exists(path):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
            path.chmod(0o644)
