"""Runs each supported load balancer with its shipped configuration, in which only the addresses are replaced."""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from urllib.parse import urlsplit

from chaos.live.outside import DEPLOY, Haproxy
from cluster.chaos.programs import LOOPBACK, BackgroundProgram, find_free_port

TRAEFIK_OPTIONS = ("--global.checkNewVersion=false", "--global.sendAnonymousUsage=false")
_NGINX_TEMPORARY_FOLDERS = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


def _read_configuration(name: str, nodes: Sequence[str]) -> str:
    """Read a file in deploy/, and put the base URLs ``nodes`` in place of its three nodes."""
    text = (DEPLOY / name).read_text()
    for port, url in enumerate(nodes, start=8101):
        text = text.replace(f"{LOOPBACK}:{port}", urlsplit(url).netloc)
    return text


class Traefik(BackgroundProgram):
    """Runs Traefik in front of three nodes, which are given by their base URLs."""

    def __init__(self, directory: Path, nodes: Sequence[str]) -> None:
        port = find_free_port()
        self.url = f"http://{LOOPBACK}:{port}"
        routes = directory / "routes.yaml"
        routes.write_text(_read_configuration("traefik/routes.yaml", nodes))
        options = (f"--entryPoints.web.address={LOOPBACK}:{port}", f"--providers.file.filename={routes}")
        super().__init__(directory / "traefik.log", "traefik", *TRAEFIK_OPTIONS, *options, ports=[port], cwd=directory)


class Caddy(BackgroundProgram):
    """Runs Caddy in front of three nodes, which are given by their base URLs."""

    def __init__(self, directory: Path, nodes: Sequence[str]) -> None:
        port = find_free_port()
        self.url = f"http://{LOOPBACK}:{port}"
        site = _read_configuration("caddy/Caddyfile", nodes).replace(":8080 {", f":{port} {{")
        file = directory / "Caddyfile"
        file.write_text(f"{{\n\tadmin off\n\tpersist_config off\n\tdefault_bind {LOOPBACK}\n}}\n{site}")
        super().__init__(directory / "caddy.log", "caddy", "run", "--config", file, ports=[port], cwd=directory)


class Nginx(BackgroundProgram):
    """Runs nginx in front of three nodes, which are given by their base URLs."""

    def __init__(self, directory: Path, nodes: Sequence[str]) -> None:
        port = find_free_port()
        self.url = f"http://{LOOPBACK}:{port}"
        site = _read_configuration("nginx/swoosh.conf", nodes).replace("listen 8080", f"listen {LOOPBACK}:{port}")
        folders = " ".join(f"{name}_temp_path nginx-{name};" for name in _NGINX_TEMPORARY_FOLDERS)
        file = directory / "nginx.conf"
        file.write_text(
            "daemon off; master_process off; pid nginx.pid; error_log stderr warn;\n"
            "events { worker_connections 2000; }\n"
            f"http {{ access_log off; {folders}\n{site}}}\n"
        )
        super().__init__(directory / "nginx.log", "nginx", "-p", directory, "-e", "stderr", "-c", file, ports=[port])


LoadBalancer = Haproxy | Traefik | Caddy | Nginx
LOAD_BALANCERS: Mapping[str, Callable[[Path, Sequence[str]], LoadBalancer]] = {
    "haproxy": Haproxy.of_nodes,
    "traefik": Traefik,
    "caddy": Caddy,
    "nginx": Nginx,
}
"""Maps the name of each program to a function that sets it up in a directory, in front of three nodes."""
