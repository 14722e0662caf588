"""Generates the reference of swoosh.toml, from the structs that a node decodes it into."""

from cluster.config import ConfigKey, list_config_tables
from docs.generate.docstrings import read_field_descriptions, read_summary
from docs.generate.markdown import render_page

_INTRODUCTION = """\
# Configuration

This page lists every key of `swoosh.toml`, the configuration file of one node. It is for operators of a cluster.
`swoosh init` writes a working file for each node, and `swoosh serve --config FILE` reads it.

**The list is complete**, because it is generated from the code. If something is not on this page, or among the
[settings](settings.md) or the options of [`swoosh serve`](commands.md#swoosh-serve), a node has no setting for it.
A node's user, resources and probes belong to [the generated deployment](#the-generated-deployment).

No key lists the repositories that a cluster may serve. You name a repository when you invite its runner, by the URL
that you would clone. See [why an address may be refused](forge-details.md#a-repositorys-address).

No command prints the configuration that a running node uses. To know it, read the node's file and its `SWOOSH_`
variables, and take all other values from this page. If the file has a change that waits for a restart, `swoosh status`
names the keys.

Restart the node after you change the file, unless the key or its table is marked *no restart*. A running node reloads
those keys within seconds, as well as the files that they name. It also reloads a new signing key or certificate.

- Each key is shown with its default value. If none is shown, the default is empty. If no type is shown, the key takes a
  string.
- Paths are relative to the directory that contains the file.
- A node does not start if the file has an invalid value or an unknown key. The error message names the keys.
- An environment variable overrides a string or number in the file. For example, `SWOOSH_HTTP_LISTEN` sets
  `http.listen`. The node ignores a `SWOOSH_` variable that is unknown or empty, and logs a notice.
- So a variable wins over the file, and the file over the default. No option of `swoosh serve` sets a key.
- The file contains no secrets. Keys and tokens are kept in [sealed (encrypted) files](../security.md#seal-a-secret),
  which it names.
- Values that affect whether a proposal is accepted must be the same on every node. So they are not in this file, but
  are replicated [settings](settings.md).

## Variables without a key

| variable | meaning |
| --- | --- |
| `SWOOSH_LISTEN_ADDR` | Same as `SWOOSH_HTTP_LISTEN`. |
| `SWOOSH_WAL_DIR` | Same as `SWOOSH_DATA`. |
| `SWOOSH_SNAPSHOT_DIR` | Same as `SWOOSH_SNAPSHOTS`. Without `--config`, these three start a cluster of one node. |
| `SWOOSH_INSECURE_SIGNERS` | `1` lets that cluster of one accept unsigned proposals; read at its first start only. |
| `SWOOSH_DATABASE_DB_*` | Accepted and ignored; SWOOSH needs no database. |
| `SWOOSH_ENDPOINTS` | For commands that talk to a cluster: the URLs of its nodes, separated by spaces or commas. |
| `SWOOSH_TOKEN` | For the same commands: the read token, if the nodes require one. |
| `SWOOSH_SANDBOX` | `off` makes that the default of `--sandbox`. |
| `SWOOSH_PROXY` | For those commands and the Python SDK: a proxy's URL, or `env` for `HTTPS_PROXY` and `HTTP_PROXY`. |
| `SWOOSH_FAILPOINT` | For tests: `name:nth` kills the process when it reaches that failpoint for the nth time. |
| `SWOOSH_CLOCK_OFFSET_FILE` | For tests: a file with the milliseconds by which the node's clock is shifted. |

## Keys
"""

_DEPLOYMENT = """\
## The generated deployment

This section lists what [`apply`](../deploy.md#change-the-configuration) installs on each platform, how that is
hardened, and how to change it. It installs no other service, such as a runner, Prometheus or a log collector. The exact
files are in `my-cluster/generated/`. Do not edit them, because `apply` writes them again.

A node needs a hard limit of at least 2,048 open files, and raises its soft limit by itself. The systemd unit sets
65,536. In a container, the limit is that of your container runtime.

### Kubernetes

| subject | what the chart sets | key in `values.yaml` |
| --- | --- | --- |
| nodes | A StatefulSet, whose volumes stay when its pods are removed | `persistence` |
| helper | A Deployment with one pod | `helper` |
| backups | A nightly CronJob, and its volume | `backup` |
| keys and configuration | Secrets, mounted read-only | none |
| Services | `swoosh` for callers, as a ClusterIP, and the headless `swoosh-members` | `service` |
| user | All pods run as the non-root user 10001, with seccomp's `RuntimeDefault` | `podSecurityContext` |
| owner of the volumes | The group 10001, as `fsGroup` | `podSecurityContext` |
| root file system | Read-only in all containers | none |
| writable paths | Nodes: `/app/data`. Helper: `/app/data` and `/tmp`. Backups: `/backups`. | see below |
| privileges | No capabilities, no privilege escalation, and no service account token | none |
| probes of a node | `/health/live` for startup and liveness, and `/health/ready` for readiness | none |
| resources of a node | Requests of one core and 1 GiB, and a limit of 2 GiB | `resources` |
| anti-affinity | No two nodes on one machine | `podAntiAffinity` |
| zones | The nodes are spread over the zones if possible | `topologySpreadConstraints` |
| disruption budget | `kubectl drain` evicts only one node at a time | none |
| network policy | Only nodes reach port 8180. Port 8080 and outgoing traffic are open. | `networkPolicy` |
| monitoring | Annotations for Prometheus, and if you ask, a PodMonitor and a PrometheusRule | `monitoring` |

You can also set the pods' labels, annotations, tolerations, node selectors and affinity, and give the nodes and the
helper further variables and volumes. [The chart's `values.yaml`](../../deploy/helm/swoosh/values.yaml) has every key,
and `apply` refuses others. So the chart offers no sidecars, init containers or service account, and has no Ingress or
autoscaler. If you need an Ingress, create it yourself, and point it at the Service `swoosh`.

#### Drains and upgrades of a node pool

The disruption budget lets a drain evict a node only while all other nodes are ready. A leader that is evicted hands
its leadership over first. So the cluster keeps serving, as long as your platform respects that budget.

An evicted pod needs a machine that has no other node, and that can reach the pod's volume, which usually means the same
zone. Without such a machine, the pod stays `Pending`, and the next drain waits. If your platform then removes the next
machine anyway, two nodes are down, and a cluster of three has no leader. So let the upgrade add a machine before it
removes one. The cluster recovers by itself once a majority of the pods run with their volumes.

Volumes on a machine's local disk are lost with that machine. [Recover each node](../recovery.md#one-node-is-lost)
before the next machine is replaced. A cluster of one node is down during every drain of its machine.

### Swarm and Compose

| subject | what is set |
| --- | --- |
| services | The nodes, HAProxy, the helper and the backups |
| user | All containers run as the non-root user 10001 |
| root file system | Read-only. Each container writes to `/app/data`. |
| privileges | No capabilities. Compose also sets `no-new-privileges`. |
| health checks | `/health/live`, for the nodes and HAProxy |
| restarts | Docker restarts a container that exits |
| resources | No limits or reservations |
| placement under Swarm | Each node and the backups stay on their machine. HAProxy runs on every machine. |
| published ports | Only HAProxy's. Under Swarm, `node_ports` publishes those of the nodes too. |
| logs | Each container keeps its last 250 MB |

To change any of this, put keys of a Compose file under `overrides` in `docker.yaml`, for `node`, `balancer`, `helper`
or `backup`. For example, `overrides: {node: {deploy: {resources: {limits: {memory: 2g}}}}}` limits each node's memory.

### systemd

| unit | user | read-only for it | capabilities |
| --- | --- | --- | --- |
| `swoosh@NODE` | `swoosh` | `/usr`, `/boot` and `/etc` | none |
| `swoosh-helper` | `swoosh-helper` | `/usr`, `/boot` and `/etc` | none |
| `swoosh-balancer` | `haproxy` | all but its own folders | `CAP_NET_BIND_SERVICE` |
| `swoosh-backup`, with a timer | a dynamic user | all but its own folders | none |

[The units](../../deploy/systemd) also hide `/home`, forbid new privileges, and filter system calls. They set no limits
for memory or CPU, and `apply` sets up no firewall. To change a unit, add a drop-in with `systemctl edit` on its
machine. `apply` leaves that drop-in alone.

### Python under systemd

On each machine, `apply` takes the first of these: the Python that `swoosh_python` names, the one that it has brought
earlier, and the command `python3.14`. Otherwise, or if the brought one is damaged, it brings a new one.

It downloads that Python with uv, which is installed with SWOOSH, in the build for the machine's processor. The
download comes from GitHub. To use a proxy, set `HTTPS_PROXY` on the workstation. To use a mirror, set
`UV_PYTHON_INSTALL_MIRROR` to its address, which may begin with `file://`.

The system's updates do not reach a brought Python. To replace it by the newest 3.14 that uv knows, delete the link
`/opt/swoosh/pythons/current` on each machine, and apply. The nodes keep running until `apply` restarts them. `apply`
removes a brought Python once no service uses it, and when you uninstall.

### What `apply` refuses

[`apply`](../deploy.md#change-the-configuration) guards against three mistakes:

- It refuses to run from an outdated copy of the directory.
- It refuses an older release than the cluster has, on your workstation or in the settings file. Until you have
  [activated an upgrade](../upgrades.md#upgrade-a-cluster), you can go back: run
  `swoosh prepare my-cluster --allow-downgrade` with the new release. Then install the old release on your workstation,
  name its image if your platform has one, and apply.
- It refuses to upgrade a cluster whose nodes all run the last release, but have not activated its statechart. Run
  `swoosh upgrade activate` with that release first.
- It refuses to deploy to another place than before. Under Swarm and Compose, the place is the swarm or the Docker host,
  together with the `name` in `docker.yaml`. On Kubernetes, the place is the Kubernetes cluster and the namespace. If
  you intend to change the place, add `--move`. Under systemd, the `name` in `inventory.yaml` cannot change at all.

## Rare cases

### Alpine and system libraries

SWOOSH is a Python package, not a static binary, and its image is based on Debian. Alpine is not tested. The
dependencies `pyrage` and `google-crc32c` have no wheels for its C library, musl, so you would have to build them.

### The size of snapshots

A node keeps two snapshots. They are hard links to the store's files, so they take space only for files that the store
has since replaced. They are full copies only on another file system, or on one without hard links.

### Move a node's data

No command moves a node's data directory, and changing `data` or `disks` moves no files. Instead,
[replace the node](../operations.md#add-and-remove-nodes) with a new one, and
[give the new node its folder](../deploy.md#give-a-node-its-own-disk) before you apply. The new node copies the data
while the cluster serves. To move all nodes at once, [restore a backup](../recovery.md#restore-a-backup).

### A node returns after an outage

A node that was cut off does not unseat a working leader. Before it starts an election, it asks the other nodes, which
Raft calls a pre-vote. They agree only if they hear no leader either, and no term changes until a majority has agreed.

### Grow a single node

Before you [add nodes](../operations.md#grow-a-single-node) to a single node that has no generated deployment:

- **If `swoosh init` made it without `--for`**, open the node's `swoosh.toml`. Set `peer.listen` and the entry in
  `[members]` to an address that the new nodes can reach.
- **If `swoosh serve` made it without `--config`**, its cluster's directory is `$SWOOSH_WAL_DIR/group-of-one`. Edit the
  node's `swoosh.toml` there in the same way, set `http.readers`, restart the node, and name that directory in
  `swoosh member change`.

Until the change is sealed, the first node serves alone. If the new nodes fail, cancel the change; the edited addresses
can stay.

### Replace `offline.key`

If the spare key `offline.key` [has leaked](../security.md#if-a-key-leaks), follow these steps:

1. Make a new spare key with `swoosh keys new spare.key --age`. The command prints the key's public half in the column
   `RECIPIENT`.
2. Open `my-cluster/recipients.txt`, which lists the public half of each spare key. Replace the leaked key's line with
   the new `RECIPIENT`.
3. Move `spare.key` to `my-cluster/offline.key`, in place of the leaked key.
4. Run `swoosh keys rotate my-cluster`. That gives each node a new `age.key`, and encrypts all sealed files for the new
   keys.
5. Change each secret that you keep in a sealed file, such as a token, and
   [seal the new secret](../security.md#seal-a-secret).
6. Run `my-cluster/apply`.
7. [Replace every node](../security.md#replace-a-node).

### Your own load balancer

These are the rare cases of [using your own load balancer](../deploy.md#use-your-own-load-balancer).

**Take care if you retry writes that were already sent**, and never do so while the nodes have a WHOOSH.
A node's 429 or 503 can contain `"admitted": false`, which
tells the caller that the write was not applied. After a retry that may be untrue, because the first try can still
succeed at another node. So your load balancer must replace a 429 or 503 that follows a retry. Respond with 503, and
with `"code": "OUTCOME_UNKNOWN", "admitted": true` in the body, as the configurations for HAProxy and nginx do.

If the nodes [serve only TLS](../security.md#tls-for-callers), give them `https://` addresses in Traefik's
`routes.yaml`. In the `serversTransport`, set `rootCAs` to the issuer's certificate, and `serverName` to a name in
`tls.crt`. Give the service `swoosh-running` a second `serversTransport` with these two keys, but without the timeout of
12 seconds, which would end backups.

Swarm's routing mesh or a Kubernetes Service may hide a caller's address, even if you set `http.trusted_proxies`.

### An outage of DNS

A running cluster [keeps working while DNS is down](../deploy.md#change-an-address), with these exceptions:

- Traces are dropped.
- Notifications, Git LFS and git over SSH fail, and are retried.
- If your git is older than 2.37, git over HTTP fails too, and is retried.

If DNS answers for ten minutes that a name does not exist, nodes, agents and clients forget that name's address. HAProxy
keeps it.
"""


def render_configuration_page() -> str:
    """List every key of `swoosh.toml`, by table."""
    parts = [_INTRODUCTION]
    shown: dict[tuple[str, ...], str] = {}
    for table in list_config_tables():
        parts.append(f"### {f'`[{table.name}]`' if table.name else 'Top level'}\n")
        sentences = read_field_descriptions(table.section)
        all_live = all(key.is_live for key in table.keys)
        if table.name:
            parts.append(f"{read_summary(table.section)}{' *No restart.*' if all_live else ''}\n")
        first = shown.setdefault(tuple(sentences.values()), table.name)
        if first != table.name:
            parts.append(f"- The same keys as `[{first}]`.\n")
            continue
        for key in table.keys:
            noted = "*no restart*" if key.is_live and not all_live else ""
            parts.append(_render_key(key, sentences[key.name.rpartition(".")[2]], noted))
        parts.append("")
    return render_page(*parts, _DEPLOYMENT)


def _render_key(key: ConfigKey, sentence: str, live: str) -> str:
    """Show a key with its default, or else with its type, followed by its bounds and meaning."""
    kind = " ".join(filter(None, ("" if key.default else "required", "" if key.type == "string" else key.type)))
    shown = f"`{key.name} = {key.default}`"
    noted = [key.bounds, live]
    if key.default in ("", '""', "[]", "{}"):
        shown = f"`{key.name}`"
        noted = [kind, key.bounds, live]
    notes = ", ".join(filter(None, noted))
    fixed = "" if key.variable or " of " in key.type else " No variable overrides it."
    return f"- {shown}{notes and f' ({notes})'}: {sentence}{fixed}"
