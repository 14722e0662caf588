"""Implements ``swoosh worker``, which runs the SDK programs that prepare and lead a project with a council.

These programs may be killed and restarted at any time.
"""

import asyncio
import signal
from collections.abc import Callable
from pathlib import Path

import click

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FILE, read_json_object, read_user_file
from cluster.cli.common.project_options import create_key_option, project_option
from cluster.common.durations import SecondsRange
from cluster.helper.common import StepDecider, WorkerDone, WorkerGaveUp, run_worker_loop
from swoosh.client import Client, Key
from swoosh.regions.environment import Allocation
from swoosh.settings_errors import convert_settings

_PLAN_TERM_NAMES = ("plan_beats", "plan_ms", "claim_beats", "claim_ms")

work_directory_option = click.option(
    "--work",
    "directory",
    type=click.Path(file_okay=False, path_type=Path),
    default=Path("swoosh-work"),
    show_default=True,
    help="The directory that stores the content. Give `worker ingest` and `worker run` the same one.",
)


@click.group()
def worker() -> None:
    """Prepare and run a project that has a council; see docs/councils.md."""


@worker.command(epilog="Example: swoosh worker provision --project atlas --asset db:database:2 --key env.pem")
@project_option
@click.option("--asset", "wanted", multiple=True, metavar="NAME:KIND:UNITS", help="An asset to create; repeatable.")
@click.option("--assets", help='The assets to create, as JSON or @FILE: {"assets": [{"name", "kind", "units"}]}.')
@click.option("--no-assets", is_flag=True, help="Confirm that the project needs no assets.")
@click.option("--follow", is_flag=True, help="With --no-assets: keep running, and confirm each later version too.")
@click.option("--teardown", is_flag=True, help="Remove the environment instead.")
@click.option(
    "--patience",
    type=SecondsRange(min=0.1),
    default=300.0,
    show_default=True,
    help="Seconds to wait for one step. After that time, the command gives up and reverts the assets, unless they have "
    "been in service. If an operator has withdrawn the environment, the command waits until an operator puts it back.",
)
@create_key_option("A key with the role proposer:environment, or an operator's key to tear down a healthy environment")
@add_connection_options
def provision(
    connection: CommandConnection,
    project: str,
    wanted: tuple[str, ...],
    assets: str | None,
    no_assets: bool,
    follow: bool,
    teardown: bool,
    patience: float,
    key: Key,
) -> None:
    """Create the resources (assets) that a project needs.

    It waits until this environment is healthy. If you start it again, it continues where it stopped. Exit 0 on success,
    else 1.
    """
    from cluster.helper.provision import EmptyEnvironmentWorker, ProvisioningWorker, TeardownWorker
    from cluster.runtime.clock import SystemClock

    if no_assets and (wanted or assets or teardown):
        raise click.UsageError("--no-assets cannot be combined with --asset, --assets or --teardown")
    if follow and not no_assets:
        raise click.UsageError("--follow needs --no-assets: the leader itself keeps assets ready for later versions")
    decider: StepDecider
    if no_assets:
        decider = EmptyEnvironmentWorker(project, follow=follow)
    elif teardown:
        decider = TeardownWorker()
    else:
        decider = ProvisioningWorker(_parse_asset_options(wanted, assets), patience, SystemClock(), print_message)
    _run_worker_or_exit(connection, key, project, lambda _: decider)


def _parse_asset_options(wanted: tuple[str, ...], assets: str | None) -> Allocation:
    """Parse the options --asset and --assets into the list of assets to create for a project."""
    if not wanted and not assets:
        raise click.UsageError("name the assets with --asset NAME:KIND:UNITS, or use --no-assets")
    document = read_json_object(assets, "--assets") if assets else {"assets": []}
    for text in wanted:
        name, _, rest = text.partition(":")
        kind, _, units = rest.rpartition(":")
        if not units.isdecimal():
            raise click.BadParameter(f"--asset {text}: expected NAME:KIND:UNITS")
        document["assets"].append({"name": name, "kind": kind, "units": int(units)})
    try:
        return convert_settings(document, Allocation)
    except ValueError as error:
        raise click.BadParameter(f"--asset, --assets: {error}") from None


@worker.command(epilog="Example: swoosh worker receive --root assets")
@click.option(
    "--listen", default="127.0.0.1:9300", show_default=True, metavar="HOST:PORT", help="Where to listen for the nodes."
)
@click.option(
    "--root", type=click.Path(file_okay=False, path_type=Path), required=True, help="Directory for the assets."
)
@click.option(
    "--units",
    type=click.IntRange(min=0),
    default=1_000,
    show_default=True,
    help="The total capacity that it offers, in units.",
)
@click.option("--token-file", "token", type=EXISTING_FILE, help="A file with the bearer token that callers must send.")
def receive(listen: str, root: Path, units: int, token: Path | None) -> None:
    """Run a simple server that provides assets as directories.

    This is a provisioner: the nodes call it for `swoosh worker provision`. It creates a directory for each asset,
    and deletes the directory when the asset is removed.
    """
    from cluster import config
    from cluster.helper.receive import serve_receiver

    host, _, port = listen.rpartition(":")
    if not host or not port.isdecimal():
        raise click.BadParameter(f"--listen {listen}: expected HOST:PORT")
    config.enable_failpoint_from_environment()
    bearer = read_user_file(token).strip() if token else ""
    try:
        asyncio.run(serve_receiver(root, host.strip("[]"), int(port), units=units, token=bearer, say=print_message))
    except (OSError, ValueError) as error:
        exit_with_error(str(error))


@worker.command(
    epilog="Example: swoosh worker ingest --project atlas --repository https://git.example/atlas --key ingest.pem"
)
@project_option
@click.option("--repository", help="A git URL or a local path. Default: the project's own repository.")
@click.option("--ref", default="HEAD", show_default=True, help="The branch, tag or commit.")
@click.option("--follow", is_flag=True, help="Keep running, and build a new version each time the ref moves.")
@click.option("--policy", type=EXISTING_FILE, help="The policy for the content. Default: the cluster's.")
@work_directory_option
@create_key_option("A key with the role proposer:ingestion")
@add_connection_options
def ingest(
    connection: CommandConnection,
    project: str,
    repository: str | None,
    ref: str,
    follow: bool,
    policy: Path | None,
    directory: Path,
    key: Key,
) -> None:
    """Load a git repository as the project's content.

    It fetches, validates and indexes the repository, and pins the result as the version that the project works on.
    """
    from cluster.cli.projects.policy import load_policy_or_exit
    from cluster.config import select_environment_variables
    from cluster.helper.corpus import Corpus
    from cluster.helper.ingest import IngestionWorker
    from cluster.helper.repository import INHERITED_GIT_VARIABLES, GitRepositoryReader
    from cluster.network.repositories import parse_repository_address
    from cluster.runtime.clock import SystemClock
    from cluster.shhh.scanner import Scanner

    try:
        named = parse_repository_address(repository) if repository else None
    except ValueError as error:
        raise click.BadParameter(f"--repository: {error}") from None
    git = GitRepositoryReader(SystemClock(), select_environment_variables(*INHERITED_GIT_VARIABLES))
    scanner = Scanner(load_policy_or_exit(policy)) if policy else None
    _run_worker_or_exit(
        connection,
        key,
        project,
        lambda client: IngestionWorker(
            client, git, Corpus(directory), repository=named, ref=ref, follow=follow, scanner=scanner
        ),
    )


@worker.command(name="run", epilog="Example: swoosh worker run --project atlas --brief-file brief.md --key worker.pem")
@project_option
@click.option("--pins", default="{}", help="The tools the council works with: {tool: version} as JSON, or @FILE.")
@click.option(
    "--brief", default="BRIEF.md", show_default=True, help="The Design Brief, a path in the ingested content."
)
@click.option("--brief-file", type=EXISTING_FILE, help="A local file to use as the Design Brief instead.")
@click.option(
    "--approve/--no-approve", default=True, show_default=True, help="Whether to approve accepted work automatically."
)
@click.option(
    "--terms",
    default="{}",
    help=f"How long the plan and the claims last, as JSON or @FILE. The fields are {', '.join(_PLAN_TERM_NAMES)}.",
)
@click.option("--follow", is_flag=True, help="Keep running, and start the next plan after a delivery.")
@work_directory_option
@create_key_option("A key with the roles proposer:council, proposer:lifecycle and proposer:execution")
@add_connection_options
def run_project(
    connection: CommandConnection,
    project: str,
    pins: str,
    brief: str,
    brief_file: Path | None,
    approve: bool,
    terms: str,
    follow: bool,
    directory: Path,
    key: Key,
) -> None:
    """Lead a council's project through one cycle of work.

    It proposes the steps from planning through work and review to the submission, each as soon as the project is ready
    for it.
    """
    from cluster.helper.corpus import Corpus
    from cluster.helper.run import ExecutionSettings, ExecutionWorker
    from cluster.runtime.clock import SystemClock

    granted = read_json_object(terms, "--terms")
    if set(granted) - set(_PLAN_TERM_NAMES):
        raise click.BadParameter(f"--terms: known are {', '.join(_PLAN_TERM_NAMES)}")
    orders = ExecutionSettings(read_json_object(pins, "--pins"), brief, brief_file, approve, granted, follow)
    _run_worker_or_exit(
        connection,
        key,
        project,
        lambda client: ExecutionWorker(client, project, Corpus(directory), orders, SystemClock()),
    )


def _run_worker_or_exit(
    connection: CommandConnection, key: Key, project: str, decider: Callable[[Client], StepDecider]
) -> None:
    """Run a worker for ``project`` until the worker is done.

    ``decider`` builds the object that chooses the worker's steps. Exit with code 1 if the worker gives up.
    """
    from cluster.runtime.clock import SystemClock

    async def go(client: Client) -> WorkerDone:
        working = asyncio.ensure_future(
            run_worker_loop(client, project, decider(client), clock=SystemClock(), say=print_message)
        )
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, working.cancel)
        return await working

    try:
        print_message(f"{project}: {connection.run_with_client(go, key).what}")
    except asyncio.CancelledError:
        return  # by SIGTERM: a service that was stopped has not failed
    except (WorkerGaveUp, OSError) as error:
        exit_with_error(f"{project}: {error}")
