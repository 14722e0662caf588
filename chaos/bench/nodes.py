"""Three SWOOSH nodes on this machine, for the benchmarks."""

import os
import shutil
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from chaos.bench.balancer import Balancer
from chaos.bench.connection import Connection, connected
from chaos.bench.peer import Project
from chaos.bench.requests import RequestForm, Requests
from chaos.bench.workloads import AGENTS
from chaos.live import LiveCluster, usage
from chaos.live.host import Host
from cluster import config
from cluster.chaos.programs import LOOPBACK
from cluster.cli.common.queries import iter_project_rows
from cluster.runtime.children import PACKAGE_ROOT
from cluster.security.certificates import create_self_signed_certificate, generate_private_key_pem
from cluster.security.secret_files import write_private_file
from cluster.storage.snapshots import MANIFEST_FILE_NAME
from swoosh.client import Accepted, Key
from swoosh.proposal import CLUSTER
from swoosh.read_tokens import create_read_token

ENVIRONMENT = {
    "SWOOSH_PROJECTS_PER_SIGNER": "0",  # one key creates all projects
    "PYTHONDONTWRITEBYTECODE": "",  # modules are compiled once, as where SWOOSH is installed
}
CREATED_AT_ONCE = 128
CHECKED_SECONDS = 300.0
RUN_SECONDS = 86_400
"""No run takes longer, so its token needs no renewal."""


class Nodes(Requests):
    """A running cluster with the settings of ``swoosh init``, and the SDK's requests to it.

    Args:
        apart: as for a `Program`.
        read_token: if given, reads need it, and all requests carry it.
        whoosh_token: if given, it may use WHOOSH's routes as a service and for any agent, without a rate limit.
        trusts_proxy: whether the nodes believe `X-Forwarded-For` from this machine, as they should behind HAProxy.
        is_secured: whether HAProxy reaches the nodes over TLS, and reads need a key's token, which they then carry.
        sections: further sections of each node's configuration.
        version: the folder with the code that the nodes run.
    """

    def __init__(
        self,
        directory: Path,
        *,
        apart: bool = True,
        read_token: str = "",
        whoosh_token: str = "",
        trusts_proxy: bool = False,
        is_secured: bool = False,
        sections: str = "",
        version: Path = PACKAGE_ROOT,
    ) -> None:
        self._cluster = cluster = LiveCluster.create_on_free_ports(
            directory, "--windows", "always_open", version=version
        )
        self._version = version
        cluster.versions = dict.fromkeys(cluster.nodes, version)
        cluster.apart = apart
        if read_token:
            cluster.write_encrypted_file_to_nodes("read-tokens.age", read_token)
            self._configure_http('read_tokens = "read-tokens.age"')
        if whoosh_token:
            cluster.write_encrypted_file_to_nodes("whoosh-tokens.age", f"bench service,agent {whoosh_token}")
            cluster.append_config_section('[whoosh]\ntokens = "whoosh-tokens.age"\nrate_per_minute = 0')
        if trusts_proxy:
            self._configure_http(f'trusted_proxies = ["{LOOPBACK}"]')
        self._balancer_variables = self._enable_tls() if is_secured else {}
        if sections:
            cluster.append_config_section(sections)
        cluster.start(environment=ENVIRONMENT)
        form = RequestForm.of_sdk(token=read_token)
        if is_secured:
            token = create_read_token(cluster.load_key("operator"), cluster.cluster_id, int(time.time()) + RUN_SECONDS)
            form = replace(form, read=RequestForm.of_sdk(token=token).read)
        super().__init__(cluster.load_key("operator"), cluster.load_key("policy"), cluster.cluster_id, form)

    def _enable_tls(self) -> dict[str, str]:
        """Give the nodes a certificate, and restrict reads. Return the variables with which HAProxy trusts them."""
        key = self._cluster.directory / "tls.key"
        certificate = self._cluster.directory / "tls.crt"
        write_private_file(key, pem := generate_private_key_pem())
        certificate.write_bytes(create_self_signed_certificate(pem, key.name, ["localhost"], datetime.now(UTC)))
        self._cluster.set_readers("keys")
        self._configure_http(f'tls_certificate = "{certificate}"\ntls_key = "{key}"')
        return {"SWOOSH_LB_NODE_CA": str(certificate), "SWOOSH_LB_NODE_NAME": "localhost"}

    def _configure_http(self, line: str) -> None:
        for home in map(self._cluster.get_node_directory, self._cluster.nodes):
            file = home / "swoosh.toml"
            file.write_text(file.read_text().replace("[http]\n", f"[http]\n{line}\n"))

    def start_haproxy(self, **variables: str) -> Balancer:
        """Start HAProxy in front of the nodes, with their version's configuration. The caller closes it."""
        balancer = Balancer(
            self._cluster.directory, self._version, self.addresses, **self._balancer_variables, **variables
        )
        balancer.start()
        return balancer

    def close(self) -> None:
        """Let the nodes end, and with them the processes they started."""
        try:
            for node in self._cluster.running:
                self._cluster.stop(node)
        finally:
            self._cluster.close()

    @property
    def pids(self) -> Collection[int]:
        return self._cluster.pids

    @property
    def addresses(self) -> Sequence[str]:
        """``host:port`` of every node."""
        return [url.removeprefix("http://") for url in self._cluster.nodes.values()]

    async def sample(self, directory: Path, host: Host) -> None:
        """Record the nodes' memory, files and processor time, until cancelled."""
        await usage.record_usage(self._cluster, directory, host)

    async def leader(self) -> str:
        return (await self.leading())[0]

    async def leading(self) -> tuple[str, int]:
        """``host:port`` and process id of the leader, once the cluster is ready."""
        node = await self._cluster.wait_until_ready()
        return self._cluster.nodes[node].removeprefix("http://"), self._cluster.pid(node)

    async def restart(self, environment: Mapping[str, str]) -> None:
        """Restart all nodes with these further variables, and wait until each has checked its first snapshot."""
        for node in self._cluster.running:
            self._cluster.stop(node)
        before = {node: self._count_snapshot_checks(node) for node in self._cluster.nodes}
        self._cluster.start(environment={**ENVIRONMENT, **environment})
        await self._cluster.wait_for(
            "checked snapshots",
            lambda: all(self._count_snapshot_checks(node) > before[node] for node in before),
            CHECKED_SECONDS,
        )

    def _count_snapshot_checks(self, node: str) -> int:
        log = self._cluster.get_log_path(node).read_text()
        return log.count('"event": "replayed"') + log.count('"event": "snapshot checked"')

    async def kill_leader(self) -> str:
        self._cluster.kill(await self._cluster.wait_until_ready())
        return self._cluster.nodes[self._cluster.running[0]].removeprefix("http://")

    async def create(
        self, connection: Connection, count: int, repository_of: Callable[[str], str] = lambda name: ""
    ) -> list[Project]:
        """Create projects. Before the first, give each agent a key with which it may also approve its own tasks."""
        if len(self.agent_keys) < AGENTS.callers:
            self.agent_keys = await self.add_keys(AGENTS.callers, "operator")
        return await super().create(connection, count, repository_of)

    async def add_keys(self, count: int, role: str = "policy") -> list[Key]:
        """Register new keys with a role."""
        keys = [Key.generate() for _ in range(count)]
        async with self._cluster.open_client("admin") as admin:
            for number, key in enumerate(keys):
                about = {"name": f"{role}-{number}", "principal": key.principal, "roles": [role], "projects": []}
                added = await admin.propose("IDENTITY_ADDED", inputs=about, project=CLUSTER, on_stale="resubmit")
                if not isinstance(added, Accepted):
                    raise RuntimeError(f"no new key: {added}")
        return keys

    async def set_retention(self, period_ms: int) -> None:
        """Archive and remove what is older than this period; with 0, keep everything."""
        inputs = {"period_ms": period_ms, "archive": period_ms > 0, "allow_short": True}
        async with self._cluster.open_client("admin") as admin:
            done = await admin.propose("CLUSTER_RETENTION_SET", inputs=inputs, project=CLUSTER, on_stale="resubmit")
        if not isinstance(done, Accepted):
            raise RuntimeError(f"the retention period was not set: {done}")

    async def removed_records(self) -> int:
        """Return how many records all projects have lost so far."""
        async with self._cluster.open_client() as client:
            names = [row["project"] async for row in iter_project_rows(client)]
            pages = [await client.get("/wal", project=name, limit="1", skip_removed="true") for name in names]
        return sum(page["first_seq"] - 1 for page in pages)

    async def copy_snapshot(self, copy: Path) -> tuple[Path, int]:
        """Let the first node take a snapshot, and link its files into a new directory. Return that node's home and
        process id."""
        node = self._cluster.running[0]
        home = self._cluster.get_node_directory(node)
        applied = (await self._cluster.fetch_status_report(node))["consensus"]["last_applied"]
        snapshots = config.load_config(home / "swoosh.toml").snapshots_path
        async with self._cluster.open_client("admin") as admin:
            await admin.order("snapshot", node, self._cluster.nodes[node])

        async def taken() -> Path | None:
            complete = (manifest.parent for manifest in snapshots.glob(f"*/{MANIFEST_FILE_NAME}"))
            return next((each for each in complete if each.name.isdecimal() and int(each.name) >= applied), None)

        snapshot = await self._cluster.wait_for("a snapshot", taken, CHECKED_SECONDS)
        shutil.copytree(snapshot, copy, copy_function=os.link)
        return home, self._cluster.pid(node)

    async def projects(self, count: int) -> list[Project]:
        """Any number of new projects."""
        projects: list[Project] = []
        async with connected(self.addresses[:1], 1) as (connection,):
            while len(projects) < count:
                projects += await self.create(connection, min(count - len(projects), CREATED_AT_ONCE))
        return projects
