"""Does with plain processes what a platform does with a cluster's directory.

A node gets a read-only copy of only the files that `swoosh prepare` lists for it, and a disk. The first node's port is
the cluster's one address.
"""

import re
import shutil
import ssl
import time
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection

from cluster.chaos.programs import LOOPBACK, SWOOSH_COMMAND, BackgroundProgram
from cluster.config.editing import set_toml_keys
from cluster.directory.opening import open_platform_directory
from cluster.directory.platforms.platform import build_node_variables
from cluster.directory.preparation import prepare_directory
from cluster.runtime.clock import SystemClock
from tests.helpers.node.terminal import run_command


class PlainPlatform:
    def __init__(self, path, machines):
        self.path, self.machines = path, machines
        self.programs, self.ports, self.disks = {}, {}, {}
        self.revision = ""
        self._versions, self._certificates = {}, {}

    def use_first_node_as_address(self):
        directory = open_platform_directory(self.path)
        text = directory.settings_path.read_text()
        directory.settings_path.write_text(re.sub(r"\bport: \d+", f"port: {directory.nodes[0].http[1]}", text))

    def edit(self, table, **values):
        file = self.path / "config" / "swoosh.toml"
        file.write_text(set_toml_keys(file.read_text(), table, values))

    def run(self, *words, code=0):
        return run_command(*words, "--cluster", self.path, code=code)

    def apply(self, *only):
        """Start the nodes that are down, restart the outdated ones one by one, and return the names of both."""
        run_command("prepare", self.path, "--applied", self.revision)
        cluster = prepare_directory(open_platform_directory(self.path), SystemClock()).cluster
        self.revision, nodes, changed = cluster.revision, {each.location.name: each for each in cluster.nodes}, []
        self.kill(*self.programs.keys() - nodes.keys())
        for name in only or sorted(nodes, key=self.programs.__contains__):
            version = (cluster.config.digest, nodes[name].secrets.digest)
            was_running = name in self.programs
            if was_running and self._versions[name] == version:
                continue
            if was_running:
                assert self.programs.pop(name).signal_and_wait() == 0
            self._start(cluster, nodes[name])
            self._versions[name] = version
            changed.append(name)
            if was_running:
                self.wait_until_ready(name)
        return changed

    def get_disk(self, name):
        return self.disks.get(name, self.machines / name / "disk")

    def kill(self, *names):
        for name in names:
            self.programs.pop(name).close()

    def close(self):
        self.kill(*self.programs)

    def get(self, name, path):
        """Return the status and the body of a request without a token, or no status if the node does not answer."""
        certificate, address = self._certificates[name], (LOOPBACK, self.ports[name])
        options = {"context": ssl.create_default_context(cafile=certificate)} if certificate else {}
        with (
            suppress(OSError, HTTPException),
            closing(
                (HTTPSConnection if certificate else HTTPConnection)(*address, timeout=20, **options)
            ) as connection,
        ):
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
        return None, ""

    def wait_until_ready(self, *names):
        self.wait_for(lambda: all(self.get(name, "/health/ready")[0] == 200 for name in names or self.programs))

    def wait_for(self, condition):
        deadline = time.monotonic() + 90
        while not condition():
            assert time.monotonic() < deadline, "\n".join(each.read_log()[-3000:] for each in self.programs.values())
            time.sleep(0.1)

    def _start(self, cluster, node):
        name, disk = node.location.name, self.get_disk(node.location.name)
        config, secrets = (self._deliver(name, files) for files in (cluster.config, node.secrets))
        disk.mkdir(exist_ok=True)
        self.ports[name] = node.location.http[1]
        self._certificates[name] = config / cluster.settings.http.tls_certificate if cluster.has_tls else None
        self.programs[name] = BackgroundProgram(
            self.machines / f"{name}.log",
            *(*SWOOSH_COMMAND, "serve", "--config", config / "swoosh.toml"),
            variables=build_node_variables(name, secrets=str(secrets), data=str(disk)),
        )
        self.programs[name].start(
            SWOOSH_HTTP_LISTEN=f"{LOOPBACK}:{self.ports[name]}",
            SWOOSH_PEER_LISTEN=f"{LOOPBACK}:{node.location.peer[1]}",
        )

    def _deliver(self, name, files):
        folder = self.machines / name / files.digest
        if not folder.exists():
            folder.mkdir(parents=True)
            for file in files.digests:
                shutil.copyfile(files.folder / file, folder / file).chmod(0o400)
            folder.chmod(0o500)
        assert {path.name for path in folder.iterdir()} == files.digests.keys(), "as root, a node has written here"
        return folder
