"""Runs a cluster under systemd, with the playbook in deploy/ansible.

The playbook installs the units of deploy/systemd. This module gives each a drop-in that names its release and its
files, and lists them in a second inventory beside the user's. A cluster with a name of its own gets its own copies of
the units, and its own users and folders, so clusters on one machine share only the system's packages.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from importlib.metadata import distribution
from pathlib import Path
from textwrap import indent
from typing import Annotated, Any

import msgspec
from msgspec.structs import replace
from uv import find_uv_bin

from cluster.common.addresses import format_address
from cluster.common.unit_files import quote_command_word
from cluster.config import packaged_chart
from cluster.config.values import Address, Misconfigured, is_host_and_port, parse_address, require_host
from cluster.directory.platforms.balancer import PUBLIC_PORT, build_balancer_url, is_ip_address, render_balancer
from cluster.directory.platforms.bundles import Bundle, bundle_file_set, compute_short_digest
from cluster.directory.platforms.platform import (
    GENERATED_FOLDER,
    HTTP_PORT,
    PEER_PORT,
    ClusterDescription,
    NewDeployment,
    NodeDescription,
    NodeLocation,
    Platform,
    Release,
    ServiceKind,
    build_client_variables,
    build_node_variables,
    pair_machines,
    read_deploy_folder,
    read_shared_scripts,
    render_converted_disks,
    warn_of_missing_jobs,
)
from cluster.directory.platforms.prometheus import render_prometheus_files
from cluster.directory.platforms.wheel import pack_wheel, read_wheel_release, render_constraints
from cluster.directory.platforms.yaml_files import YamlChanges, quote_yaml, read_settings, render_yaml
from cluster.runtime.version import VERSION
from swoosh.hashing import compute_raw_sha256

_DEFAULT_NAME = "swoosh"
_PREFIX_IN_UNITS = re.compile(r"(?<!bin/)(?<!`)\bswoosh\b(?!\.)")
"""Matches the word in the names of units, users and folders, but not the program or `swoosh.toml`."""
_PEER_OFFSET = PEER_PORT - HTTP_PORT
_DISK_SCRIPT = "require-disk.sh"
_OWNER_SCRIPT = "claim-folder.sh"
_NODE_SCRIPTS = (_DISK_SCRIPT, _OWNER_SCRIPT)
_PACKAGES_BY_PROGRAM = {
    ServiceKind.BALANCER: {"haproxy": "haproxy"},
    ServiceKind.HELPER: {"git": "git", "bwrap": "bubblewrap"},
}
_Folder = Annotated[
    str, msgspec.Meta(pattern=r"^/[\w./-]+$", description="an absolute path of letters, digits and . _ - /")
]


class SystemdSettings(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds the variable `swoosh` of the user's inventory, whose comments explain the keys."""

    host: str
    balancers: Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]
    helpers: tuple[str, ...]
    backups: tuple[str, ...]
    name: str = _DEFAULT_NAME
    port: Annotated[int, msgspec.Meta(ge=1, le=65_535)] = PUBLIC_PORT
    balancer_rate_per_ip: Annotated[int, msgspec.Meta(ge=0)] = 0
    helper_options: tuple[str, ...] = ()
    disks: dict[str, _Folder] = {}
    converted_disks: dict[str, _Folder] = {}
    wheel: str | None = None

    def __post_init__(self) -> None:
        require_host("host", self.host)
        # A user's name has at most 31 characters. With hyphens, `a-helper` would get the folder of the helper of `a`.
        if not re.fullmatch(r"[a-z0-9_]{1,15}", self.name):
            raise ValueError("name: expected up to 15 lower-case letters, digits and underscores")

    @property
    def prefix(self) -> str:
        """Return the word with which the names of the cluster's units, users and folders begin."""
        return self.name if self.name == _DEFAULT_NAME else f"{_DEFAULT_NAME}_{self.name}"

    @property
    def balancer_user(self) -> str:
        """Return the user that runs HAProxy, and so can read the key for TLS."""
        return "haproxy" if self.name == _DEFAULT_NAME else f"{self.prefix}-balancer"

    @property
    def release_users(self) -> Mapping[ServiceKind, str]:
        """Return the user of each service that runs SWOOSH. `nobody` stands for the backups' dynamic user."""
        return {
            ServiceKind.NODE: self.prefix,
            ServiceKind.HELPER: f"{self.prefix}-helper",
            ServiceKind.BACKUP: "nobody",
        }

    def locate_bundle(self, bundle: Bundle) -> str:
        """Return the folder of ``bundle`` on the machines."""
        return f"/etc/{self.prefix}/files/{bundle.name}"


class _Variables(msgspec.Struct):
    swoosh: SystemdSettings


class _Group(msgspec.Struct):
    vars: _Variables


class _Inventory(msgspec.Struct):
    all: _Group


@dataclass(frozen=True, slots=True)
class _Service:
    """Describes a service on one machine."""

    kind: ServiceKind
    name: str
    machine: str
    lines: Sequence[str]
    """These form the section [Service] of its drop-in."""
    bundles: Mapping[Bundle, str]
    """Maps its files to the group that may read them. systemd itself hands over those of `root`, as credentials."""
    ports: tuple[int, ...] = ()
    node: NodeDescription | None = None
    disk: str | None = None
    """Is the folder that the user has named for a node."""

    def render_drop_in(self) -> bytes:
        """Return the content of the service's drop-in."""
        unit = ["[Unit]", f"RequiresMountsFor={self.disk}", ""] if self.disk else []
        return "\n".join([*unit, "[Service]", *self.lines, ""]).encode()


class Systemd(Platform):
    """Writes the playbook and its input."""

    settings_file = "inventory.yaml"

    def locate_node(self, name: str, machine: str | None) -> NodeLocation:
        if machine is None:
            raise Misconfigured(f"{name} needs a machine: use --at HOST for each node, or {name}=HOST for a new member")
        text = machine if re.fullmatch(r"(\[.*\]|[^:]*):.*", machine) else f"{machine}:{HTTP_PORT}"
        if not is_host_and_port(text) or not 0 < parse_address(text)[1] < 65_536 - _PEER_OFFSET:
            raise Misconfigured(f"{machine}: expected HOST or HOST:PORT. The node also uses PORT + {_PEER_OFFSET}.")
        host, port = parse_address(text)
        return NodeLocation(name, (host, port), (host, port + _PEER_OFFSET), host)

    def list_trusted_proxies(self, deployment: NewDeployment) -> tuple[str, ...]:
        return tuple(filter(is_ip_address, _list_machines(deployment)))

    def render_settings(self, deployment: NewDeployment) -> str:
        if deployment.image:
            raise Misconfigured("systemd needs no image, since apply installs this SWOOSH. Leave out --image.")
        machines = _list_machines(deployment)
        return f"""\
# Ansible's inventory for this cluster. After a change, run ./apply, which takes the options of ansible-playbook.
# The nodes' machines are added by themselves. Variables such as ansible_user work as usual.
# apply brings Python 3.14 to a machine that lacks it. To use a Python of your own, set swoosh_python to its path.
all:
  vars:
    # Without keepalives, apply would keep waiting for a machine that has lost power.
    ansible_ssh_extra_args: -o ServerAliveInterval=15

    swoosh:
      # Choose this before the first apply. A second cluster on the same machines needs its own name and port, and other
      # ports for its nodes: swoosh init --at HOST:8081. With the name staging, its units, users and folders have
      # swoosh_staging in place of swoosh, as in /var/lib/swoosh_staging-backup.
      name: {_DEFAULT_NAME}

      # These machines run HAProxy. Their IP addresses belong in http.trusted_proxies of config/swoosh.toml.
      balancers: {quote_yaml(machines)}
      port: {PUBLIC_PORT}
      # Your commands call this host. Best is a name in DNS with the addresses of all load balancers.
      host: {quote_yaml(machines[0])}
      # HAProxy's SWOOSH_LB_RATE_PER_IP: the requests that one address may send in a second, or 0 for any number.
      balancer_rate_per_ip: 0

      # These run the helper, and thus the projects' checks. Files in helper/ like .gitconfig are copied to its home,
      # /var/lib/swoosh-helper. Name others as %d/FILE.
      helpers: {quote_yaml(machines[-1:])}
      helper_options: [--sandbox, strict]

      # These keep nightly backups in /var/lib/swoosh-backup, where you may mount a disk.
      # Best is a machine without a node.
      backups: {quote_yaml(machines[-1:])}

      # A node's data is in /var/lib/swoosh/CLUSTER_ID/NODE, unless you create an empty folder, and name it here, as in
      # {{node-1: /mnt/swoosh}}. It must be outside /usr, /etc and /home. The node's user, swoosh, becomes its owner.
      # Nodes can also write other folders there that belong to this user, such as an archive.
      # A node does not start while the disk of its folder is not mounted.
      disks: {{}}
{indent(render_converted_disks(deployment, "/var/lib/swoosh"), "      ")}
      # The machines get the release of SWOOSH that runs apply, unless you name the file of a wheel.
      wheel: null
"""

    def find_endpoint(self, directory: Path, nodes: Sequence[NodeLocation]) -> Address:
        settings = _read_inventory(directory)
        return settings.host, settings.port

    def list_balancer_hosts(self, directory: Path, nodes: Sequence[NodeLocation]) -> Sequence[str]:
        return _read_inventory(directory).balancers

    def read_named_disks(self, directory: Path) -> Mapping[str, str]:
        return _read_inventory(directory).disks

    def read_release(self, directory: Path) -> Release:
        if not (wheel := _read_inventory(directory).wheel):
            return Release(VERSION, int(packaged_chart().version))
        try:
            return read_wheel_release(directory / wheel)
        except ValueError as error:
            raise Misconfigured(f"{self.settings_file}: wheel: {wheel}: {error}") from None

    def map_nodes_to_machines(self, directory: Path, nodes: Sequence[NodeLocation]) -> Mapping[str, str]:
        return {node.name: node.http[0] for node in nodes}

    def map_jobs_to_machines(self, directory: Path) -> Mapping[ServiceKind, Sequence[str]]:
        settings = _read_inventory(directory)
        return {ServiceKind.BACKUP: settings.backups, ServiceKind.HELPER: settings.helpers}

    def plan_move(self, directory: Path, old: Sequence[NodeLocation], new: Sequence[NodeLocation]) -> YamlChanges:
        settings = _read_inventory(directory)
        old_machines = [node.http[0] for node in old]
        new_machines = [node.http[0] for node in new]
        successors = pair_machines(old_machines, new_machines)

        def move(machines: Sequence[str]) -> tuple[str, ...]:
            return tuple(dict.fromkeys(successors.get(machine, machine) for machine in machines))

        has_balancer_everywhere = set(old_machines) <= set(settings.balancers)
        moved = {
            "host": successors.get(settings.host, settings.host),
            "balancers": move([*settings.balancers, *(new_machines if has_balancer_everywhere else ())]),
            "helpers": move(settings.helpers),
            "backups": move(settings.backups),
            "disks": {name: disk for name, disk in settings.disks.items() if name in {node.name for node in new}},
        }
        return {("all", "vars", "swoosh", key): each for key, each in moved.items() if each != getattr(settings, key)}

    def list_warnings(self, cluster: ClusterDescription) -> Sequence[str]:
        settings = _read_inventory(cluster.directory)
        warnings = warn_of_missing_jobs(
            has_helper=bool(settings.helpers), has_backups=bool(settings.backups), settings_file=self.settings_file
        )
        return list(warnings)

    def find_mistakes(self, directory: Path, nodes: Sequence[NodeLocation]) -> Iterator[str]:
        settings = _read_inventory(directory)
        for node in nodes:
            for machine, port in (node.http, node.peer):
                if port == settings.port and machine in settings.balancers:
                    yield f"port: {node.name} and the load balancer both need {port} on {machine}; choose another"

    def map_settings_to_commands(self, directory: Path) -> Mapping[str, Sequence[str]]:
        return {"helper_options": ("helper", *_read_inventory(directory).helper_options)}

    def render_files(self, cluster: ClusterDescription) -> Mapping[str, bytes]:
        settings = _read_inventory(cluster.directory)
        settings = replace(settings, disks=cluster.choose_disks(settings.disks, settings.converted_disks))
        addresses = {node.location.name: node.location.http for node in cluster.nodes}
        if unknown := sorted(settings.disks.keys() - addresses.keys()):
            raise Misconfigured(f"{self.settings_file}: disks: correct or remove {unknown[0]}, which is no node")
        balancer, files = render_balancer(cluster, addresses, settings.port, rate_per_ip=settings.balancer_rate_per_ip)
        wheel, release_files = _read_release(cluster.directory, settings)
        files |= read_shared_scripts("probe.py", "check-folder.sh", *_NODE_SCRIPTS)
        release = f"/opt/{settings.prefix}/releases/{compute_short_digest(release_files)}"
        services = list(_define_services(cluster, settings, balancer, f"{release}/bin/swoosh"))
        units = _render_units(settings)
        users = {settings.prefix, f"{settings.prefix}-helper", settings.balancer_user}
        variables = {
            "cluster_revision": f"{cluster.revision} {cluster.release_mark}",
            "cluster_id": cluster.cluster_id,
            "cluster_prefix": settings.prefix,
            "cluster_users": sorted(users - {"haproxy"}),  # its package creates that one
            "cluster_units": list(units),
            "cluster_port": settings.port,
            "cluster_wheel": wheel,
            "cluster_release": release,
            "cluster_pythons": f"/opt/{settings.prefix}/pythons",
            "cluster_uv": find_uv_bin(),
            "cluster_warnings": list(_list_warnings(cluster, settings)),
            "cluster_services": [_describe_service(cluster, settings, each, units, files) for each in services],
        }
        machines = dict.fromkeys(each.machine for each in services)
        groups = {
            "cluster_machines": {"hosts": machines},
            "backup_machines": {"hosts": dict.fromkeys(settings.backups)},
            "answering_machines": None,
            "finished_machines": None,
        }
        return {
            **files,
            **release_files,
            **read_deploy_folder("ansible", into="."),
            **{f"units/{name}": text for name, text in units.items()},
            **{f"drop-ins/{each.name}.conf": each.render_drop_in() for each in services},
            **render_prometheus_files(cluster, self.locate_balancers(cluster), is_balanced=True),
            "inventory.yaml": render_yaml({"all": {"vars": variables, "children": groups}}),
        }


def _read_inventory(directory: Path) -> SystemdSettings:
    return read_settings(directory / Systemd.settings_file, _Inventory).all.vars.swoosh


def _list_machines(deployment: NewDeployment) -> list[str]:
    return list(dict.fromkeys(node.http[0] for node in deployment.nodes))


def _read_release(directory: Path, settings: SystemdSettings) -> tuple[str | None, dict[str, bytes]]:
    """Return the wheel's name, and the files from which pip installs. Without a wheel, the playbook asks for one."""
    if settings.wheel:
        path = directory / settings.wheel
        try:
            return path.name, {f"release/{path.name}": path.read_bytes(), "release/constraints.txt": b""}
        except OSError as error:
            raise Misconfigured(f"{Systemd.settings_file}: wheel: {path}: {error.strerror}") from None
    installed = distribution("swoosh")
    if (wheel := pack_wheel(installed)) is None:
        return None, {}
    name, content = wheel
    return name, {f"release/{name}": content, "release/constraints.txt": render_constraints(installed)}


def _list_warnings(cluster: ClusterDescription, settings: SystemdSettings) -> Iterator[str]:
    yield from PLATFORM.list_warnings(cluster)
    if settings.backups and set(settings.backups) <= {node.location.http[0] for node in cluster.nodes}:
        yield f"No machine without a node keeps backups. Name one in {Systemd.settings_file}."
    if not cluster.settings.http.trusted_proxies:
        yield "All callers share one rate limit, until http.trusted_proxies has the load balancers' IP addresses."


def _define_services(
    cluster: ClusterDescription, settings: SystemdSettings, balancer: Bundle, program: str
) -> Iterator[_Service]:
    for node in cluster.nodes:
        yield _define_node(cluster, settings, node, program)
    name = f"{settings.prefix}-balancer"
    lines = [f"Environment=FILES={settings.locate_bundle(balancer)}"]
    for machine in settings.balancers:
        yield _Service(ServiceKind.BALANCER, name, machine, lines, {balancer: settings.balancer_user}, (settings.port,))

    urls = (build_balancer_url(cluster, (machine, settings.port)) for machine in settings.balancers)
    variables = build_client_variables(cluster, *urls)
    endpoints = ["EnvironmentFile=", *(f'Environment="{name}={value}"' for name, value in variables.items())]
    keys = bundle_file_set(cluster, cluster.helper)
    options = map(_quote_helper_option, settings.helper_options)
    name = f"{settings.prefix}-helper"
    lines = [*_render_start(settings, " ".join([program, "helper --key %d/helper.pem", *options]), keys), *endpoints]
    lines.append("Environment=SWOOSH_HELPER_STARTED_BY=apply")
    for file in (file for file in keys.files if file.startswith(".")):  # these are in its home only while it runs
        lines += [
            f'ExecStartPre=+install -o {name} -g {name} -m 600 "{settings.locate_bundle(keys)}/{file}" %S/{name}/',
            f'ExecStopPost=rm -f "%S/{name}/{file}"',
        ]
    for machine in settings.helpers:
        yield _Service(ServiceKind.HELPER, name, machine, lines, {keys: "root"})

    name = f"{settings.prefix}-backup"
    keys = bundle_file_set(cluster, cluster.backup)
    command = f"{program} snapshot save %S/{name}/{cluster.cluster_id}/ --keep 14 --key %d/backup.pem"
    lines = [*_render_start(settings, command, keys), *endpoints, "Restart=on-failure", "RestartSec=5min"]
    for machine in settings.backups:
        yield _Service(ServiceKind.BACKUP, name, machine, lines, {keys: "root"})


def _quote_helper_option(word: str) -> str:
    """Quote an option so that it arrives as written, except for ``%d/``, which stands for the helper's files."""
    return quote_command_word(word).replace("%%d/", "%d/")


def _define_node(
    cluster: ClusterDescription, settings: SystemdSettings, node: NodeDescription, program: str
) -> _Service:
    name = node.location.name
    machine, port = node.location.http
    config = bundle_file_set(cluster, cluster.config)
    keys = bundle_file_set(cluster, node.secrets)
    prefix = settings.prefix
    ports = (port, node.location.peer[1])
    folder = f"{prefix}/{cluster.cluster_id}/{name}"  # so a restored cluster gets new folders, and the old ones stay
    data = settings.disks.get(name, f"%S/{folder}")
    variables = build_node_variables(name, secrets="%d", data=data)
    script_digest = compute_short_digest(read_shared_scripts(*_NODE_SCRIPTS))
    scripts = Bundle(f"scripts-{script_digest}", Path(GENERATED_FOLDER), _NODE_SCRIPTS, is_secret=False)
    for variable, listen, own in (
        ("SWOOSH_HTTP_LISTEN", cluster.settings.http.listen, port),
        ("SWOOSH_PEER_LISTEN", cluster.settings.peer.listen, node.location.peer[1]),
    ):
        variables[variable] = format_address((parse_address(listen)[0], own))
    lines = [
        *_render_start(settings, f"{program} serve --config {settings.locate_bundle(config)}/swoosh.toml", keys),
        *(f"Environment={variable}={value}" for variable, value in variables.items()),
        *(() if name in settings.disks else ("StateDirectory=", f"StateDirectory={prefix} {folder}")),
        "StateDirectoryMode=0700",  # an empty StateDirectory resets the unit's mode too
        f"ExecStartPre=+sh {settings.locate_bundle(scripts)}/{_DISK_SCRIPT} {data} {data} /etc/{prefix}/mounts",
    ]
    bundles = {config: prefix, keys: "root", scripts: "root"}
    if disk := settings.disks.get(name):
        lines.append(f"ExecStartPre=+sh {settings.locate_bundle(scripts)}/{_OWNER_SCRIPT} {disk} {prefix}")
    return _Service(ServiceKind.NODE, f"{prefix}@{name}", machine, lines, bundles, ports, node, disk)


def _render_units(settings: SystemdSettings) -> dict[str, bytes]:
    """Return the files of deploy/systemd, with this cluster's names."""

    def rename(text: str) -> str:
        renamed = _PREFIX_IN_UNITS.sub(settings.prefix, text)
        return re.sub(r"(?m)^(User|Group)=haproxy$", rf"\1={settings.balancer_user}", renamed)

    units = read_deploy_folder("systemd", into=".")
    return {rename(name): rename(text.decode()).encode() for name, text in units.items()}


def _render_start(settings: SystemdSettings, command: str, keys: Bundle) -> list[str]:
    """Return the lines that replace a unit's command and credentials.

    Files such as `.git-credentials` are left out, since the helper's sandbox hides them only in its home.
    """
    folder = settings.locate_bundle(keys)
    credentials = (f"LoadCredential={file}:{folder}/{file}" for file in keys.files if not file.startswith("."))
    return ["ExecStart=", f"ExecStart={command}", "LoadCredential=", *credentials]


def _describe_service(
    cluster: ClusterDescription,
    settings: SystemdSettings,
    service: _Service,
    all_units: Mapping[str, bytes],
    generated: Mapping[str, bytes],
) -> dict[str, Any]:
    """Describe a service for the playbook. ``generated`` has the files that bundles take from the generated folder."""
    node = service.node.location if service.node else None
    stem = service.name.removesuffix(node.name) if node else service.name
    units = {path: text for path, text in all_units.items() if Path(path).stem == stem}
    unit_texts = units | {f"{service.name}.service.d/cluster.conf": service.render_drop_in()}
    unit_digests = {path: compute_raw_sha256(text).hex() for path, text in unit_texts.items()}
    return {
        "kind": service.kind,
        "name": service.name,
        "machine": service.machine,
        "ports": service.ports,
        "node": node.name if node else None,
        "address": f"{node.name}={format_address(node.http)}" if node else None,
        "is_leaving": bool(service.node and service.node.is_leaving),
        "release_user": settings.release_users.get(service.kind),
        "programs": _PACKAGES_BY_PROGRAM.get(service.kind, {}),
        "unit": f"{service.name}.{'timer' if f'{stem}.timer' in units else 'service'}",
        "unit_files": list(units),
        "unit_digests": unit_digests,
        "digest": compute_short_digest(unit_digests),
        "bundles": [
            {
                "path": settings.locate_bundle(bundle),
                "group": group,
                "pack": bundle.build_pack_command(),
                "files": bundle.files,
                "digest": _hash_bundle(cluster, bundle, generated),
                "decrypted": [bundle.unsealed.name] if bundle.unsealed else [],
            }
            for bundle, group in service.bundles.items()
        ],
    }


def _hash_bundle(cluster: ClusterDescription, bundle: Bundle, generated: Mapping[str, bytes]) -> str:
    """Hash the files of ``bundle``, as deploy/ansible/survey.py does on the machine."""
    paths = [bundle.folder / name for name in bundle.files]
    if bundle.folder.is_relative_to(GENERATED_FOLDER):
        contents = [generated[str(path.relative_to(GENERATED_FOLDER))] for path in paths]
    else:
        contents = [(cluster.directory / path).read_bytes() for path in paths]
    return compute_raw_sha256(b"\0".join(contents)).hex()


PLATFORM = Systemd()
