"""Connects a command to its cluster. The decorator ``connected`` adds the options for that."""

from __future__ import annotations

import asyncio
import functools
import importlib
from collections.abc import Callable, Coroutine, Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

import click
from click.core import ParameterSource

from cluster.agents.connecting import is_stopped
from cluster.agents.copies import CopiedRepositoryError, refuse_copy
from cluster.agents.home import find_home
from cluster.agents.interfaces import RepositoryError
from cluster.cli import known_clusters
from cluster.cli.errors import run
from cluster.cli.known_clusters import DEFAULT_ENDPOINT
from cluster.cli.messages import fail, say
from cluster.cli.options import FILE, Command, read_text
from cluster.cli.output import output_option, show
from cluster.cli.own_nodes import NodesOnDemand, StartingTransport
from cluster.network.ports import is_unserved
from swoosh.client import Client, Invalid, Key, Policy
from swoosh.client.client import base_url
from swoosh.client.local_reads import LocalReads, is_local

START_SECONDS, START_PAUSE_SECONDS = 30.0, 0.1
"""How much longer a command waits for nodes that must start first, and how often it asks them."""

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Connection:
    """How a command connects to the cluster and prints the result. ``timeout`` in seconds, for the whole command.

    ``own_nodes`` is set if the cluster is that of the repository around the present folder, and its nodes are there.
    """

    endpoints: tuple[str, ...]
    output: str
    timeout: float
    token: str | None = None
    own_nodes: NodesOnDemand | None = None

    @property
    def is_stopped(self) -> bool:
        """Whether the cluster would be on this machine, and does not run."""
        return is_stopped(self.own_nodes.home) if self.own_nodes else all(map(is_unserved, self.endpoints))

    def client(self, key: Key | None = None, *, attempt: float = 5.0, may_start: bool = False) -> Client:
        """A client for these endpoints. The caller must close it. ``attempt``: how long it waits for one node."""
        if key is not None or not all(map(is_local, self.endpoints)):
            importlib.import_module("aiohttp")  # on a busy machine, loading it in the first request uses up the timeout
        policy = Policy(budget=self.timeout, attempt=min(attempt, self.timeout))
        if self.own_nodes is None:
            return Client(self.endpoints, key=key, policy=policy, transport=LocalReads(bearer=self.token))
        if may_start and self.is_stopped:
            policy = Policy(self.timeout + START_SECONDS, policy.attempt, pause_max=START_PAUSE_SECONDS)
        transport = StartingTransport(self.own_nodes, self.token, may_start=may_start)
        return Client(self.endpoints, key=key, policy=policy, transport=transport)

    def ask(self, work: Callable[[Client], Coroutine[Any, Any, T]], key: Key | None = None, attempt: float = 5.0) -> T:
        """Do a command's work with a client, as `run` does it. A repository's stopped nodes are started for that."""

        async def go() -> T:
            async with self.client(key, attempt=attempt, may_start=True) as client:
                return await work(client)

        return run(go())

    @property
    def as_json(self) -> bool:
        """Whether the output is JSON."""
        return self.output == "json"

    def show(self, document: Any, columns: Sequence[str], rows: Iterable[Sequence[Any]], last: str = "") -> None:
        """`show` for the option --output of this command."""
        show(self.output, document, columns, rows, last)


def address(text: str) -> str:
    """The base URL of a server. Logs and settings show HOST:PORT.

    Raises:
        Invalid: not the address of a server.
    """
    return base_url(text if "://" in text else f"http://{text}")


def _listed(ctx: click.Context, parameter: click.Parameter, texts: tuple[str, ...]) -> tuple[str, ...]:
    """Split the endpoints in SWOOSH_ENDPOINTS at spaces and commas, and check them."""
    if not known_clusters.is_typed(ctx, parameter):
        texts = known_clusters.of(ctx).endpoints or texts
    try:
        return tuple(address(part) for text in texts for part in text.replace(",", " ").split())
    except Invalid as error:
        raise click.BadParameter(str(error)) from None


def _token(ctx: click.Context, parameter: click.Parameter, path: Path | None) -> str | None:
    """The token in the file, or that of the named cluster, or SWOOSH_TOKEN."""
    known = known_clusters.of(ctx)
    path = path or (Path(known.token_file) if known.token_file else None)
    if path is None:
        return None if known.endpoints else known_clusters.token_variable()
    return read_text(path).strip()


token_option = click.option(
    "--token-file",
    "token",
    type=FILE,
    callback=_token,
    help="A file with the token that reads need, if the nodes ask for one. SWOOSH_TOKEN may hold the token itself.",
)
_endpoints = click.option(
    "--endpoint",
    "endpoints",
    multiple=True,
    envvar="SWOOSH_ENDPOINTS",
    default=(DEFAULT_ENDPOINT,),
    show_default=True,
    callback=_listed,
    help="Base URL of a node or load balancer; repeat it for several. SWOOSH_ENDPOINTS may list them too.",
)


def endpoint_option(command: Command) -> Command:
    """Add --endpoint and --cluster, which may name the endpoints instead."""
    return _endpoints(known_clusters.cluster_option(command))


def connected(command: Command) -> Command:
    """Add --endpoint, --cluster, --token-file, --output and --timeout; the command gets a Connection as its first
    argument."""

    @endpoint_option
    @token_option
    @output_option
    @click.option(
        "--timeout",
        type=click.FloatRange(min=0.1),
        default=10.0,
        show_default=True,
        help="Seconds to wait for the cluster's answer.",
    )
    @functools.wraps(command)
    def wrapped(endpoints: tuple[str, ...], token: str | None, output: str, timeout: float, **arguments: Any) -> Any:
        try:
            nodes = find_own_nodes(click.get_current_context())
        except CopiedRepositoryError as error:
            fail(str(error))
        result = command(Connection(endpoints, output, timeout, token, nodes), **arguments)
        if nodes and nodes.are_in_use and arguments.get("key") and not nodes.home.is_up:  # only changes need a key
            say("`swoosh up` is not running. Agents and merges go on when you start it.")
        return result

    return wrapped


def is_given(option: str) -> bool:
    """Whether the user has chosen this value, and it is not a default or that of a surrounding repository."""
    sources = map(click.get_current_context().get_parameter_source, (option, "cluster"))
    return any(source in (ParameterSource.COMMANDLINE, ParameterSource.ENVIRONMENT) for source in sources)


def find_own_nodes(ctx: click.Context) -> NodesOnDemand | None:
    """The nodes of the repository around the present folder, if it has some and the command uses its cluster.

    Raises:
        IsACopy: the repository must not use that cluster.
    """
    known = known_clusters.of(ctx)
    if known.endpoints and ParameterSource.COMMANDLINE not in map(ctx.get_parameter_source, ("endpoints", "cluster")):
        with suppress(RepositoryError, OSError, ValueError):
            home = asyncio.run(find_home(Path.cwd()))
            if home.membership().key == known.key:  # and not that of an agent's workspace
                refuse_copy(home)
                if home.nodes_folder.exists():
                    return ctx.with_resource(closing(NodesOnDemand(home, known.endpoints)))
    return None
