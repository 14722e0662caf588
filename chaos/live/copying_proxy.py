"""Runs a simulated WHOOSH behind a real proxy that copies requests to SWOOSH, with the shipped configurations."""

import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Literal, get_args
from urllib.parse import urlsplit

from chaos.live.outside import DEPLOY
from chaos.live.tools import explain_missing_program
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import LOOPBACK, SWOOSH_COMMAND, BackgroundProgram, find_free_ports

Kind = Literal["haproxy", "nginx"]
KINDS: tuple[Kind, ...] = get_args(Kind)
_ALLOWED = 'anonymous = ["agent", "developer", "service"]\n'


def is_installed(kind: Kind) -> bool:
    """Return whether this proxy is installed."""
    return not explain_missing_program(kind)


class Legacy:
    """Runs a simulated WHOOSH at ``behind``, and in front of it a proxy at ``url`` that copies requests."""

    def __init__(self, directory: Path, nodes: Sequence[str], kind: Kind) -> None:
        port, *_ = find_free_ports(3)
        self.url, self.behind = (f"http://{LOOPBACK}:{port + place}" for place in (1, 0))
        self.copies = f"http://{LOOPBACK}:{port + 2}" if kind == "haproxy" else None
        """At this address the proxy passes requests on to a healthy node.

        It is None for a proxy without health checks.
        """
        self._programs = [
            create_simulated_whoosh(directory, port),
            create_proxy(kind, directory / "copies", port + 1, self.behind, nodes),
        ]
        for each in self._programs:
            each.start()

    def compare_in(self, cluster: LiveCluster) -> None:
        """Tell the nodes, which do not run yet, where WHOOSH is and who sends copies."""
        for node in cluster.nodes:
            config = cluster.get_node_directory(node) / "swoosh.toml"
            config.write_text(
                f'{add_trusted_proxies(config.read_text())}\n[whoosh]\nlegacy_url = "{self.behind}"\n{_ALLOWED}'
            )

    def stop(self) -> None:
        """Stop WHOOSH and the proxy."""
        for each in self._programs:
            each.close()


def add_trusted_proxies(text: str) -> str:
    """Return a node's configuration, changed so that the node accepts copies from this machine."""
    return text.replace("[http]", '[http]\ntrusted_proxies = ["127.0.0.0/8"]', 1)


def create_simulated_whoosh(directory: Path, port: int) -> BackgroundProgram:
    """Return a simulated WHOOSH, which is not started yet."""
    return BackgroundProgram(
        directory / "whoosh.log", *SWOOSH_COMMAND, "simulate", "whoosh", "--port", port, ports=[port]
    )


def create_proxy(kind: Kind, directory: Path, port: int, whoosh: str, nodes: Sequence[str]) -> BackgroundProgram:
    """Return a proxy in front of WHOOSH, with all its files in ``directory``. It also uses the port after ``port``."""
    directory.mkdir()
    behind = urlsplit(whoosh).netloc
    members = [urlsplit(node).netloc for node in nodes]
    name = "mirror.cfg" if kind == "haproxy" else "mirror.conf"
    text = (DEPLOY / kind / name).read_text()
    if kind == "haproxy":
        shutil.copy(DEPLOY / kind / "mirror.lua", directory)
        variables = {f"SWOOSH_NODE_{number}": address for number, address in enumerate(members, 1)}
        variables |= {"WHOOSH": behind, "WHOOSH_BIND": f"{LOOPBACK}:{port}", "SWOOSH_COPIES": f"{LOOPBACK}:{port + 1}"}
        command: tuple[object, ...] = ("haproxy", "-db", "-f", directory / name)
    else:
        text = text.replace("127.0.0.1:8080", f"{LOOPBACK}:{port}").replace("127.0.0.1:8800", behind)
        for number, address in enumerate(members, 1):
            text = text.replace(f"127.0.0.1:810{number}", address)
        kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        temporary = "".join(f"{kind}_temp_path {directory}/{kind};" for kind in kinds)
        main = f"pid {directory}/pid; error_log {directory}/errors; events {{}}\n"
        (directory / "nginx.conf").write_text(f"{main}http {{ access_log off; {temporary} include {name}; }}\n")
        variables = {}
        command = ("nginx", "-p", directory, "-c", directory / "nginx.conf", "-g", "daemon off;")
    (directory / name).write_text(text)
    return BackgroundProgram(directory / "log", *command, ports=[port], variables=variables)
