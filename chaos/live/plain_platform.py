"""Does with plain processes what a platform does with a cluster's directory.

A node gets a read-only copy of only the files that `swoosh prepare` lists for it, and a disk. The first node's port is
the cluster's one address.
"""

import re
import shutil
import time
from collections.abc import Callable
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path

from cluster.chaos.programs import (
    LOOPBACK,
    BackgroundProgram,
    ExpectationFailed,
    find_free_base_port,
    run_swoosh_checked,
)
from cluster.config.editing import set_toml_keys
from cluster.directory.opening import open_platform_directory
from cluster.directory.platforms.platform import ClusterDescription, FileSet, NodeDescription, build_node_variables
from cluster.directory.preparation import prepare_directory
from cluster.directory.revisions import check_applied_revisions
from cluster.runtime.children import PACKAGE_ROOT, build_swoosh_command
from cluster.runtime.clock import SystemClock
from swoosh.client.tls import build_client_context


class PlainPlatform:
    """Runs the nodes of the directory at ``path``, and keeps their files, disks and logs in ``machines``."""

    def __init__(self, path: Path, machines: Path) -> None:
        self.path = path
        self.machines = machines
        self.programs: dict[str, BackgroundProgram] = {}
        self.ports: dict[str, int] = {}
        self.disks: dict[str, Path] = {}
        self.revision = ""
        self.version = PACKAGE_ROOT
        """The folder of the SWOOSH version that `apply` gives to the nodes."""
        self._applied: dict[str, tuple[Path, str, str]] = {}
        self._certificates: dict[str, Path | None] = {}

    @classmethod
    def create(cls, folder: Path, *options: str, version: Path = PACKAGE_ROOT) -> PlainPlatform:
        """Make the directory of a new cluster of three nodes in ``folder``. No node runs yet.

        ``options`` are further options of ``swoosh init``, and ``version`` is the folder of the version that runs it.
        """
        platform = cls(folder / "my-cluster", folder / "machines")
        platform.version = version
        base = find_free_base_port(3)
        places = [f"--at={LOOPBACK}:{base + number}" for number in (1, 2, 3)]
        run_swoosh_checked("init", platform.path, "--for", "systemd", *places, *options, version=version)
        platform.use_first_node_as_address()
        return platform

    def use_first_node_as_address(self) -> None:
        """Let commands call the first node. No load balancer runs, so name one whose port does not clash with it."""
        directory = open_platform_directory(self.path)
        text = re.sub(r"\bbalancers: .*", "balancers: [127.0.0.2]", directory.settings_path.read_text())
        directory.settings_path.write_text(re.sub(r"\bport: \d+", f"port: {directory.nodes[0].http[1]}", text))

    def edit(self, table: str, **values: str | list[str] | None) -> None:
        file = self.path / "config" / "swoosh.toml"
        file.write_text(set_toml_keys(file.read_text(), table, values))

    def apply(self, *only: str, **variables: str) -> list[str]:
        """Start the nodes that are down, restart the outdated ones one by one, and return the names of both."""
        directory = open_platform_directory(self.path)
        check_applied_revisions(directory, self.revision.split())
        cluster = prepare_directory(directory, SystemClock()).cluster
        self.revision = cluster.revision
        nodes = {each.location.name: each for each in cluster.nodes}
        changed = []
        self.kill(*self.programs.keys() - nodes.keys())
        for name in only or sorted(nodes, key=self.programs.__contains__):
            wanted = (self.version, cluster.config.digest, nodes[name].secrets.digest)
            was_running = name in self.programs
            if was_running and self._applied[name] == wanted:
                continue
            if was_running and (code := self.programs.pop(name).signal_and_wait()) != 0:
                raise ExpectationFailed(f"{name} has stopped with the exit code {code}")
            self._start_node(cluster, nodes[name], variables)
            self._applied[name] = wanted
            changed.append(name)
            if was_running:
                self.wait_until_ready(name)
        return changed

    def get_disk(self, name: str) -> Path:
        return self.disks.get(name, self.machines / name / "disk")

    def kill(self, *names: str) -> None:
        for name in names:
            self.programs.pop(name).close()

    def close(self) -> None:
        self.kill(*self.programs)

    def get(self, name: str, path: str) -> tuple[int | None, str]:
        """Return the status and the body of a request without a token, or no status if the node does not answer."""
        certificate = self._certificates[name]
        address = (LOOPBACK, self.ports[name])
        connection = (
            HTTPSConnection(*address, timeout=20, context=build_client_context(certificate))
            if certificate
            else HTTPConnection(*address, timeout=20)
        )
        with suppress(OSError, HTTPException), closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
        return None, ""

    def wait_until_ready(self, *names: str) -> None:
        self.wait_for(lambda: all(self.get(name, "/health/ready")[0] == 200 for name in names or self.programs))

    def wait_for(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + 90
        while not condition():
            assert time.monotonic() < deadline, "\n".join(each.read_log()[-3000:] for each in self.programs.values())
            time.sleep(0.1)

    def _start_node(self, cluster: ClusterDescription, node: NodeDescription, variables: dict[str, str]) -> None:
        name = node.location.name
        disk = self.get_disk(node.location.name)
        config, secrets = (self._copy_read_only(name, files) for files in (cluster.config, node.secrets))
        disk.mkdir(parents=True, exist_ok=True)
        self.ports[name] = node.location.http[1]
        self._certificates[name] = config / cluster.settings.http.tls_certificate if cluster.has_tls else None
        self.programs[name] = BackgroundProgram(
            self.machines / f"{name}.log",
            *build_swoosh_command("serve", "--config", config / "swoosh.toml", packages=self.version),
            variables=build_node_variables(name, secrets=str(secrets), data=str(disk)),
        )
        self.programs[name].start(
            SWOOSH_HTTP_LISTEN=f"{LOOPBACK}:{self.ports[name]}",
            SWOOSH_PEER_LISTEN=f"{LOOPBACK}:{node.location.peer[1]}",
            **variables,
        )

    def _copy_read_only(self, name: str, files: FileSet) -> Path:
        folder = self.machines / name / files.digest
        if not folder.exists():
            folder.mkdir(parents=True)
            for file in files.digests:
                shutil.copyfile(files.folder / file, folder / file).chmod(0o400)
            folder.chmod(0o500)
        assert {path.name for path in folder.iterdir()} == files.digests.keys(), "as root, a node has written here"
        return folder
