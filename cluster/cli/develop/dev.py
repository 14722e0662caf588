"""Implements ``swoosh dev``, which runs a cluster for trying SWOOSH and for developing its clients.

The module ``dev_folder`` creates the cluster's files, ``dev_cluster`` runs the cluster, and
``cluster.local_cluster.dev_record`` lets other commands find the cluster.
"""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from cluster.cli.common.errors import run_async_command
from cluster.cli.common.known_clusters import DEFAULT_ENDPOINT, is_default_endpoint_used_by_another_program
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.develop import dev_cluster
from cluster.cli.develop.dev_cluster import DEV_RESTART_POLICY, DevCluster
from cluster.cli.develop.dev_folder import DEV_NODE_COUNT
from cluster.directory.addresses import MAX_PORT, PEER_PORT_OFFSET
from cluster.git.errors import RepositoryError
from cluster.git.version import require_supported_git
from cluster.local_cluster.dev_record import DEV_CLUSTER_NAME
from cluster.local_cluster.supervisor import ServiceFailed
from cluster.runtime.clock import SystemClock
from cluster.runtime.process import catch_stop_signals
from swoosh.text import replace_unprintable

if TYPE_CHECKING:
    from cluster.cli.develop.dev_demo import DemoResult
    from cluster.cli.develop.dev_sample import DevSampleProject

_GREETING_TEMPLATE = """\
SWOOSH is ready, with three nodes and the helper. Ctrl-C stops it.

  Page       {first}/
  Endpoints  {endpoints}
  Data       {folder} ({fate})
  Manual     {first}/docs/README.md

Every program on this machine may use WHOOSH's routes without a token.
In another terminal, create a project with a signed step, read it on a route of WHOOSH, and kill the leader:

  swoosh propose PROJECT_CREATED --project hello --inputs '{{"brief": "Say hello"}}' --idem-key hello --cluster {name}
  curl -fs --retry 6 --retry-connrefused -w '\\n' {first}/api/v1/projects
  swoosh dev --kill-leader

Commands need `--cluster {name}` only where they would use another cluster.
"""
_SAMPLE_GREETING = """\
SWOOSH is ready, with three nodes. Ctrl-C stops it.

  Endpoints  {endpoints}
  Data       {folder} ({fate})

A council now turns the design brief of a small repository into merged work. {members}
To watch a failover, type in another terminal: swoosh dev --kill-leader
"""
_DEMO_GREETING = (
    "A council now turns the design brief of a small repository into merged work. Its members are {members}."
)
_WRITE_ACCESS_HINT = (
    "`swoosh dev` must be able to write to ~/.config, and to ~/.local/state or the folder of --data. "
    "XDG_CONFIG_HOME and XDG_STATE_HOME name other places"
)


@click.command(epilog="Example: swoosh dev --data my-cluster")
@click.option(
    "--data",
    type=click.Path(file_okay=False, path_type=Path),
    help="Keep the cluster in this folder, or start the one that is there. Default: throw it away at the end.",
)
@click.option(
    "--port",
    type=click.IntRange(1024, MAX_PORT - PEER_PORT_OFFSET - DEV_NODE_COUNT + 1),
    help="The port of node 1. Nodes 2 and 3 get the next two ports. Each node also needs the port that is 100 higher "
    "than its own. Default: 8101, or the next free ports.",
)
@click.option(
    "--kill-leader",
    is_flag=True,
    help="Kill the leader of the running `swoosh dev` as soon as all its nodes are up, to watch a failover.",
)
@click.option(
    "--sample",
    is_flag=True,
    help="Add a sample project, whose council turns a design brief into merged work in about a minute. The council's "
    "members are scripts, so you need no login. Its time windows last only seconds.",
)
@click.option(
    "--demo",
    is_flag=True,
    help="Run the sample once, and kill the leader on the way. Exit with 0 only if the brief is met and the nodes "
    "agree. In a terminal, the page stays up until you press a key.",
)
@click.option(
    "--agent", metavar="NAME", help="With --sample or --demo: a real coding agent for the council, such as claude."
)
def dev(data: Path | None, port: int | None, kill_leader: bool, sample: bool, demo: bool, agent: str | None) -> None:
    """Run three nodes and the helper on this machine, for trials and development.

    WHOOSH's routes need no token, and councils need no reviews. A node that is killed starts again after a few seconds.
    Other commands find this cluster and its key by themselves. If a command would use another cluster, add `--cluster
    @dev` to it. See docs/start.md#your-first-cluster.
    """
    if kill_leader and (data or port):
        raise click.UsageError("--kill-leader finds the running cluster by itself; leave out --data and --port")
    if kill_leader and (sample or demo):
        raise click.UsageError("--kill-leader is for a second terminal; start `swoosh dev --sample` first")
    if agent and not (sample or demo):
        raise click.UsageError("--agent takes the seats of the sample; add --sample")
    try:
        if kill_leader:
            leader = run_async_command(dev_cluster.kill_leader(SystemClock()))
            click.echo(f"Killed the leader, {leader}. It starts again in {DEV_RESTART_POLICY.pause_seconds:g} s.")
        else:
            if agent:
                from cluster.agents.adapters.registry import create_adapter

                create_adapter(agent)
            if demo:
                raise click.exceptions.Exit(run_async_command(_run_demo(data, port, agent)))
            run_async_command(_run_dev_cluster(data, port, has_sample=sample, agent=agent))
    except OSError as error:
        exit_with_error(f"{error.filename}: {error.strerror}. {_WRITE_ACCESS_HINT}" if error.filename else str(error))
    except (ServiceFailed, RepositoryError, ValueError) as error:
        exit_with_error(str(error))


async def _run_dev_cluster(data: Path | None, port: int | None, *, has_sample: bool, agent: str | None) -> None:
    if has_sample:
        await require_supported_git()
    stopped = catch_stop_signals()
    with dev_cluster.open_dev_cluster(data, port, SystemClock(), print_message) as cluster:
        print_message("Starting three nodes. This takes a few seconds.")
        sample = _create_sample(cluster, agent) if has_sample else None
        await cluster.run(stopped, lambda: _print_greeting(cluster, sample, is_kept=data is not None), sample)


async def _run_demo(data: Path | None, port: int | None, agent: str | None) -> DemoResult:
    from cluster.cli.develop.dev_demo import DemoResult, DevDemo

    await require_supported_git()
    stopped = catch_stop_signals()
    with dev_cluster.open_dev_cluster(data, port, SystemClock(), print_message) as cluster:
        print_message("Starting three nodes. This takes a few seconds.")
        demo = DevDemo(_create_sample(cluster, agent), SystemClock())
        await cluster.run(stopped, lambda: click.echo(_DEMO_GREETING.format(members=agent or "scripts")), demo)
    if demo.result is DemoResult.INTERRUPTED:
        print_message("The demo was interrupted before its verdict. Its nodes and agents have stopped.")
    return demo.result


def _create_sample(cluster: DevCluster, agent: str | None) -> DevSampleProject:
    from cluster.cli.develop.dev_sample import DevSampleProject

    return DevSampleProject(cluster.folder, agent, print_message)


def _print_greeting(cluster: DevCluster, sample: DevSampleProject | None, *, is_kept: bool) -> None:
    text = (_SAMPLE_GREETING if sample else _GREETING_TEMPLATE).format(
        members=f"Its members are {sample.agent or 'scripts'}." if sample else "",
        first=cluster.endpoints[0],
        endpoints=" ".join(cluster.endpoints),
        folder=replace_unprintable(str(cluster.folder)),
        fate="kept" if is_kept else "thrown away at the end; --data FOLDER keeps it",
        name=DEV_CLUSTER_NAME,
    )
    click.echo(text)
    if is_default_endpoint_used_by_another_program(cluster.endpoints):
        print_message(
            f"Another program listens at {DEFAULT_ENDPOINT}, so commands need `--cluster {DEV_CLUSTER_NAME}` for now."
        )
