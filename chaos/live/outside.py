"""Runs a load balancer, a broker and monitoring beside the nodes, with the configurations that SWOOSH ships."""

from collections.abc import Mapping, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import aiohttp
import yaml

from cluster.chaos.programs import LOOPBACK, BackgroundProgram, find_free_port, find_free_ports

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
HAPROXY = DEPLOY / "haproxy" / "haproxy.cfg"
CLUSTERS = DEPLOY / "haproxy" / "clusters.cfg"
ALERTS = DEPLOY / "prometheus" / "alerts.yml"
GRAFANA_HOMES = (Path("/usr/share/grafana"), Path("/opt/homebrew/opt/grafana/share/grafana"))
DROPPED_REQUEST_FIELDS = " 0 - - D"
"""These fields of a line in HAProxy's log say: no bytes sent, no cookies, and the server went down."""


class Haproxy(BackgroundProgram):
    """Runs HAProxy. It is set up only by the variables that its configuration reads."""

    def __init__(self, directory: Path, config: Path, variables: Mapping[str, str], *ports: int) -> None:
        self.url, self.leader_url = (f"http://{LOOPBACK}:{port}" for port in (ports[0], ports[-1]))
        """Any node responds at ``url``. At ``leader_url``, the leader responds if it can."""
        command = ("haproxy", "-db", "-f", config)
        super().__init__(directory / "haproxy.log", *command, ports=ports, cwd=Path("/"), variables=variables)

    @classmethod
    def of_nodes(cls, directory: Path, nodes: Sequence[str], **settings: str) -> Haproxy:
        """Return an HAProxy in front of three nodes, given by their base URLs. ``settings`` are further variables."""
        port, leader_port = find_free_ports(2)
        variables = cls.build_variables([urlsplit(url).netloc for url in nodes], port)
        variables["SWOOSH_LB_LEADER_BIND"] = f"{LOOPBACK}:{leader_port}"
        return cls(directory, HAPROXY, variables | settings, port, leader_port)

    @staticmethod
    def build_variables(nodes: Sequence[str], port: int) -> dict[str, str]:
        """Return the variables with which it listens on ``port``, in front of nodes given as ``host:port``."""
        addresses = {f"SWOOSH_LB_NODE_{number}": node for number, node in enumerate(nodes, start=1)}
        return addresses | {"SWOOSH_LB_BIND": f"{LOOPBACK}:{port}"}

    @classmethod
    def of_clusters(cls, directory: Path, first: str, second: str) -> Haproxy:
        """Return an HAProxy in front of two clusters, which routes each caller to the cluster that has its project."""
        port = find_free_port()
        addresses = {"SWOOSH_CLUSTER_FIRST": urlsplit(first).netloc, "SWOOSH_CLUSTER_SECOND": urlsplit(second).netloc}
        return cls(directory, CLUSTERS, addresses | {"SWOOSH_CLUSTERS_BIND": f"{LOOPBACK}:{port}"}, port)

    def count_dropped_requests(self) -> int:
        """Count the requests that HAProxy has ended without a response, because it marked their node as down."""
        assert self.log is not None
        return self.log.read_text().count(DROPPED_REQUEST_FIELDS)


class NatsServer(BackgroundProgram):
    """Runs a NATS broker. ``settings`` are lines of its configuration, such as its users."""

    def __init__(self, directory: Path, settings: str = "", host: str = LOOPBACK) -> None:
        port = find_free_port()
        config = directory / "nats.conf"
        self.address = f"{host}:{port}"
        config.write_text(f"listen: {self.address}\n{settings}\n")
        super().__init__(directory / "nats.log", "nats-server", "-c", config, ports=[port], host=host)


class Prometheus(BackgroundProgram):
    """Runs a Prometheus with the shipped alerts, which scrapes the nodes once a second.

    ``nodes`` maps their names to URLs, which are those of load balancers if ``is_balanced``.
    """

    def __init__(
        self, directory: Path, nodes: Mapping[str, str], *, is_balanced: bool = False, rules: Path = ALERTS
    ) -> None:
        config = yaml.safe_load((DEPLOY / "prometheus" / "prometheus.yml").read_text())
        config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        config["rule_files"] = [str(rules)]
        labels = ("instance", "__param_node") if is_balanced else ("instance",)
        config["scrape_configs"][0]["static_configs"] = [
            {"targets": [urlsplit(url).netloc], "labels": dict.fromkeys(labels, node)} for node, url in nodes.items()
        ]
        file = directory / "prometheus.yml"
        port = find_free_port()
        file.write_text(yaml.safe_dump(config))
        self.address = f"{LOOPBACK}:{port}"
        self._nodes = len(nodes)
        options = (f"--storage.tsdb.path={directory / 'data'}", f"--web.listen-address={self.address}")
        log = directory / "prometheus.log"
        super().__init__(log, "prometheus", f"--config.file={file}", *options, ports=[port])

    async def ask(self, path: str, **query: str) -> Any:
        """Call its API, and return the response's data. Return None while it opens its database."""
        url = f"http://{self.address}/api/v1/{path}"
        async with aiohttp.request("GET", url, params=query) as response:
            return None if response.status == HTTPStatus.SERVICE_UNAVAILABLE else (await response.json())["data"]

    async def query_labels(self, expression: str) -> list[dict[str, str]]:
        """Return the labels of each series that the expression gives now."""
        found = await self.ask("query", query=expression)
        return [each["metric"] for each in found["result"]] if found else []

    async def is_up(self) -> bool:
        """Return whether it has scraped every node."""
        found = await self.ask("query", query="count(swoosh_ready)")
        return bool(found and found["result"] and int(found["result"][0]["value"][1]) == self._nodes)


class Grafana(BackgroundProgram):
    """Runs a Grafana that shows the dashboards to everybody on this machine."""

    def __init__(self, directory: Path, prometheus: Prometheus) -> None:
        port = find_free_port()
        self.address = f"{LOOPBACK}:{port}"
        sources = [
            {"name": "Prometheus", "type": "prometheus", "url": f"http://{prometheus.address}", "isDefault": True}
        ]
        shown = [{"name": "swoosh", "type": "file", "options": {"path": str(DEPLOY / "grafana")}}]
        for kind, key, entries in (("datasources", "datasources", sources), ("dashboards", "providers", shown)):
            file = directory / "provisioning" / kind / "swoosh.yaml"
            file.parent.mkdir(parents=True)
            file.write_text(yaml.safe_dump({"apiVersion": 1, key: entries}))
        settings = {
            "GF_PATHS_DATA": str(directory / "grafana"),
            "GF_PATHS_LOGS": str(directory / "grafana"),
            "GF_PATHS_PROVISIONING": str(directory / "provisioning"),
            "GF_SERVER_HTTP_ADDR": LOOPBACK,
            "GF_SERVER_HTTP_PORT": str(port),
            "GF_AUTH_ANONYMOUS_ENABLED": "true",
            "GF_ANALYTICS_REPORTING_ENABLED": "false",
            "GF_ANALYTICS_CHECK_FOR_UPDATES": "false",
            "GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES": "false",
        }
        home = next((each for each in GRAFANA_HOMES if each.exists()), GRAFANA_HOMES[0])
        super().__init__(directory / "grafana.log", "grafana", "server", "--homepath", home, variables=settings)
