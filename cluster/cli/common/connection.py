"""Connects a command to its cluster.

The decorator ``add_connection_options`` adds the command-line options that choose the cluster.
"""

import asyncio
import functools
from collections.abc import Callable, Coroutine, Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from cluster.cli.common import known_clusters
from cluster.cli.common.command_key import load_command_key, reading_key_option
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.known_clusters import DEFAULT_ENDPOINT
from cluster.cli.common.member_transport import direct_to_node
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FILE, CommandFunction, read_user_file
from cluster.cli.common.output import output_option, print_result
from cluster.cli.common.own_directories import CommandTokens
from cluster.cli.common.own_nodes import AutoStartingNodesTransport, OnDemandRepositoryNodes
from cluster.common.durations import SecondsRange
from cluster.git.errors import RepositoryError
from cluster.local_cluster.connecting import are_own_nodes_stopped
from cluster.local_cluster.copies import CopiedRepositoryError, raise_if_copy_uses_original_cluster
from cluster.local_cluster.home import find_repository_home
from cluster.network.ports import is_closed_local_port
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from swoosh.client import Client, Invalid, Key, Policy
from swoosh.client.client import normalize_endpoint
from swoosh.client.tokens import (
    ReadCredential,
    prefer_given_token,
)
from swoosh.client.transport import HttpTransport, Transport

START_SECONDS, START_PAUSE_SECONDS = 30.0, 0.1
"""How much longer than its --timeout a command waits for nodes that must start first, and how often it asks them."""
START_SECONDS_MAX = 600.0
"""Without --timeout, a command waits this long for nodes that must start first. A large store opens slowly."""


def _get_expected_cluster_id() -> str | None:
    ctx = click.get_current_context(silent=True)
    return expected.cluster_id if ctx and (expected := known_clusters.get_expected_cluster(ctx)) else None


@dataclass(frozen=True, slots=True)
class CommandConnection:
    """Holds a command's settings for reaching the cluster and printing the result.

    ``timeout`` is in seconds, for the whole command.

    ``own_nodes`` is set if the cluster belongs to the repository that contains the current folder, and its nodes are
    there. If they must start first, the command waits up to ``START_SECONDS_MAX``, unless ``is_timeout_given``.
    """

    endpoints: tuple[str, ...]
    output: str
    timeout: float
    token: ReadCredential = None
    own_nodes: OnDemandRepositoryNodes | None = None
    is_timeout_given: bool = True
    node: str | None = None
    """If this is set, all requests are for that node, whichever one they reach first."""
    cluster_id: str | None = field(default_factory=_get_expected_cluster_id)
    """If this is set, nothing is signed for another cluster, or read from one."""

    def to_node(self, node: str, endpoint: str) -> CommandConnection:
        """Return a connection to one node, through an endpoint that leads to any."""
        return replace(self, node=node, endpoints=(endpoint,))

    @property
    def is_local_cluster_stopped(self) -> bool:
        """Return whether the command's cluster is a local cluster that is not running."""
        return (
            are_own_nodes_stopped(self.own_nodes.home)
            if self.own_nodes
            else all(map(is_closed_local_port, self.endpoints))
        )

    def create_client(self, key: Key | None = None, *, attempt: float = 5.0, may_start: bool = False) -> Client:
        """Create a client for the cluster's endpoints. The caller must close the client.

        The client waits up to ``attempt`` seconds for each node. With ``may_start``, it starts the repository's own
        nodes if they are stopped.
        """
        policy = Policy(budget=self.timeout, attempt=min(attempt, self.timeout))
        transport: Transport = HttpTransport()
        if self.own_nodes is not None:
            transport = AutoStartingNodesTransport(self.own_nodes, SystemClock(), may_start=may_start)
            if may_start and self.is_local_cluster_stopped:
                budget = self.timeout + START_SECONDS if self.is_timeout_given else START_SECONDS_MAX
                policy = Policy(budget, policy.attempt, pause_max=START_PAUSE_SECONDS)
        token = prefer_given_token(self.token, key)
        transport = direct_to_node(transport, self.node)
        return Client(
            self.endpoints, key=key, token=token, cluster_id=self.cluster_id, policy=policy, transport=transport
        )

    def run_with_client[T](
        self, work: Callable[[Client], Coroutine[Any, Any, T]], key: Key | None = None, attempt: float = 5.0
    ) -> T:
        """Call ``work`` with a client of the cluster, and return its result.

        On an expected error, end the command with a message instead of a traceback.

        Start the repository's own nodes if they are stopped.
        """

        async def go() -> T:
            async with self.create_client(key, attempt=attempt, may_start=True) as client:
                return await work(client)

        return run_async_command(go())

    @property
    def is_json_output(self) -> bool:
        """Return whether the command prints JSON."""
        return self.output == "json"

    def show(self, document: Any, columns: Sequence[str], rows: Iterable[Sequence[Any]], last: str = "") -> None:
        """Print a result as JSON or as a table, according to this command's --output option."""
        print_result(self.output, document, columns, rows, last)


def parse_endpoint(text: str) -> str:
    """Convert a URL, or HOST:PORT as logs and settings show it, to a server's base URL.

    Raises:
        Invalid: The text is not the address of a server.
    """
    return normalize_endpoint(text if "://" in text else f"http://{text}")


def _parse_endpoints_option(ctx: click.Context, parameter: click.Parameter, texts: tuple[str, ...]) -> tuple[str, ...]:
    """Return the validated endpoints for the option --endpoint.

    Unless the option is on the command line, prefer the endpoints of the selected cluster. One value may list several
    endpoints, separated by spaces or commas.
    """
    place = "'--endpoint'"
    if not known_clusters.is_on_command_line(ctx, parameter):
        stored = known_clusters.get_selected_cluster(ctx).endpoints
        texts, place = (stored, "endpoints in the cluster's file") if stored else (texts, "SWOOSH_ENDPOINTS")
    try:
        endpoints = [parse_endpoint(part) for text in texts for part in text.replace(",", " ").split()]
    except Invalid as error:
        raise click.BadParameter(str(error), param_hint=place) from None
    return known_clusters.pin_loopback_endpoints(endpoints, known_clusters.get_directory_endpoints(ctx))


def _load_token_option(ctx: click.Context, parameter: click.Parameter, path: Path | None) -> str | None:
    """Return the read token for the option --token-file.

    Read it from the file ``path``, or else from the selected cluster's token file. Use SWOOSH_TOKEN only if no cluster
    is selected.
    """
    known = known_clusters.get_selected_cluster(ctx)
    path = path or (Path(known.token_file) if known.token_file else None)
    if path is None:
        return None if known.endpoints else known_clusters.read_token_variable()
    return read_user_file(path).strip()


def _load_credential(ctx: click.Context, parameter: click.Parameter, path: Path | None) -> ReadCredential:
    """Return the token that the user has given, or else the tokens of the command's key."""
    tokens = CommandTokens(functools.partial(load_command_key, ctx), lambda: ctx.params.get("endpoints", ()))
    return _load_token_option(ctx, parameter, path) or tokens


_create_token_option = functools.partial(click.option, "--token-file", "token", type=EXISTING_FILE)
token_option = _create_token_option(
    callback=_load_token_option,
    help="A file with the token that the server asks for. SWOOSH_TOKEN may hold the token itself.",
)


def add_credential_options(command: CommandFunction, *, known: bool = True) -> CommandFunction:
    """Add --token-file and --key. The command gets a ``ReadCredential`` as its argument ``token``.

    ``known`` says that the command has --cluster, and so a default key.
    """
    text = "A file with the token to read with, in place of the key. SWOOSH_TOKEN may hold the token itself."
    return _create_token_option(callback=_load_credential, help=text)(reading_key_option(command, known=known))


_endpoint_list_option = click.option(
    "--endpoint",
    "endpoints",
    multiple=True,
    envvar="SWOOSH_ENDPOINTS",
    default=(DEFAULT_ENDPOINT,),
    show_default=True,
    callback=_parse_endpoints_option,
    help="Base URL of a node or load balancer; repeat it for several. SWOOSH_ENDPOINTS may list them too.",
)


def add_endpoint_options(command: CommandFunction, *, reports_other_cluster: bool = False) -> CommandFunction:
    """Add the options --endpoint and --cluster to ``command``. Either option can supply the cluster's endpoints.

    If they lead to another cluster than the expected one, the command does not run, unless it reports that itself.
    """

    @functools.wraps(command)
    def checked(*before: Any, endpoints: tuple[str, ...], **arguments: Any) -> Any:
        if expected := known_clusters.get_expected_cluster(click.get_current_context()):
            expected.exit_if_another_answers(endpoints)
        return command(*before, endpoints=endpoints, **arguments)

    return _endpoint_list_option(known_clusters.cluster_option(command if reports_other_cluster else checked))


def add_connection_options(command: CommandFunction, *, reports_other_cluster: bool = False) -> CommandFunction:
    """Add --endpoint, --cluster, --token-file, --key, --output and --timeout.

    The command gets a ``CommandConnection`` as its first argument.
    """

    @functools.partial(add_endpoint_options, reports_other_cluster=reports_other_cluster)
    @add_credential_options
    @output_option
    @click.option(
        "--timeout",
        type=SecondsRange(min=0.1),
        default=10.0,
        show_default=True,
        help="Seconds to wait for the cluster's response.",
    )
    @functools.wraps(command)
    def wrapped(
        endpoints: tuple[str, ...], token: ReadCredential, output: str, timeout: float, **arguments: Any
    ) -> Any:
        try:
            nodes = find_repository_nodes(click.get_current_context())
        except CopiedRepositoryError as error:
            exit_with_error(str(error))
        is_given = click.get_current_context().get_parameter_source("timeout") is not ParameterSource.DEFAULT
        result = command(CommandConnection(endpoints, output, timeout, token, nodes, is_given), **arguments)
        # Only changes need a key.
        if nodes and nodes.are_temporary_nodes_in_use and arguments.get("key") and not nodes.home.is_swoosh_up_running:
            print_message("`swoosh up` is not running. Agents and merges go on when you start it.")
        return result

    return wrapped


def is_option_or_cluster_given(option: str) -> bool:
    """Return whether the user has set ``option``, or --cluster, on the command line or in the environment.

    Return False if the value is a default, or comes from the repository that contains the current folder.
    """
    sources = map(click.get_current_context().get_parameter_source, (option, "cluster"))
    return any(source in (ParameterSource.COMMANDLINE, ParameterSource.ENVIRONMENT) for source in sources)


def find_repository_nodes(ctx: click.Context) -> OnDemandRepositoryNodes | None:
    """Return an object that starts the nodes of the current repository on demand.

    Return None unless that repository has its own nodes, and the command uses their cluster.

    Raises:
        CopiedRepositoryError: The repository is a copy, which must not use the original's cluster.
    """
    known = known_clusters.get_selected_cluster(ctx)
    if known.endpoints and ParameterSource.COMMANDLINE not in map(ctx.get_parameter_source, ("endpoints", "cluster")):
        with suppress(RepositoryError, OSError, ValueError):
            home = asyncio.run(find_repository_home(Path.cwd()))
            if home.read_membership().key == known.key:  # and not that of an agent's workspace
                raise_if_copy_uses_original_cluster(home)
                if exists(home.nodes_folder):
                    return ctx.with_resource(closing(OnDemandRepositoryNodes(home, known.endpoints)))
    return None
