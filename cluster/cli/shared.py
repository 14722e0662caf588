"""Shared code of the commands: connection options, output and exit codes.

Standard output has only the result, so that it can be piped; messages go to standard error. rich turns colours off if
the output is not a terminal or NO_COLOR is set.
"""

from __future__ import annotations

import asyncio
import functools
import importlib
import sys
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator, Sequence, Sized
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar

import click
import msgspec
from click.core import ParameterSource
from click.shell_completion import CompletionItem
from rich.cells import cell_len
from rich.console import Console
from rich.table import Column, Table
from rich.text import Text

from cluster.agents.connecting import is_stopped
from cluster.agents.copies import IsACopy, refuse_copy
from cluster.agents.home import home_of
from cluster.agents.interfaces import RepositoryError
from cluster.cli import known_clusters
from cluster.cli.known_clusters import DEFAULT_ENDPOINT
from cluster.cli.own_nodes import NodesOnDemand, StartingTransport
from cluster.network.ports import is_unserved
from cluster.runtime import exits
from cluster.runtime.clock import SystemClock, within
from swoosh import canonical
from swoosh import text as text_file
from swoosh.client import Client, ClientError, Invalid, Key, Outcome, Policy, Refused, Rejected, Unavailable, Unknown
from swoosh.client.answers import State
from swoosh.client.client import base_url
from swoosh.client.local_reads import LocalReads, is_local
from swoosh.errors import Corrupt, Malformed
from swoosh.outcome import Code
from swoosh.proposal import DEFAULT_PROJECT

if TYPE_CHECKING:
    from swoosh.chart import Chart

COMPLETION_SECONDS = 2.0
START_SECONDS, START_PAUSE_SECONDS = 30.0, 0.1
"""How much longer a command waits for nodes that must start first, and how often it asks them."""
KEY_FILE = "swoosh.key_file"
"""Where the ``meta`` of a command's context has the file from which --key was loaded."""
SHORT_DIGITS = 12
PROJECTS_READ = "200"
"""As many as a node gives at once."""
CELL_CHARS = 71
"""Long enough for a hash."""
UNKNOWN_EXIT = 75  # EX_TEMPFAIL of sysexits(3): nothing is wrong, ask again

FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
PLAN = click.Path(exists=True, path_type=Path)
FOLDER = click.Path(exists=True, file_okay=False, path_type=Path)

T = TypeVar("T")
Command = Callable[..., Any]

_messages = Console(stderr=True, highlight=False, soft_wrap=True)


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


output_option = click.option(
    "-o",
    "--output",
    type=click.Choice(["table", "json"]),
    default="table",
    show_default=True,
    help="Print a table for people, or JSON for scripts.",
)
yes_option = click.option("--yes", is_flag=True, help="Do not ask.")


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
            nodes = _own_nodes(click.get_current_context())
        except IsACopy as error:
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


def _own_nodes(ctx: click.Context) -> NodesOnDemand | None:
    """The nodes of the repository around the present folder, if it has some and the command uses its cluster.

    Raises:
        IsACopy: the repository must not use that cluster.
    """
    known = known_clusters.of(ctx)
    if known.endpoints and ParameterSource.COMMANDLINE not in map(ctx.get_parameter_source, ("endpoints", "cluster")):
        with suppress(RepositoryError, OSError, ValueError):
            home = asyncio.run(home_of(Path.cwd()))
            if home.membership().key == known.key:  # and not that of an agent's workspace
                refuse_copy(home)
                if home.nodes_folder.exists():
                    return ctx.with_resource(closing(NodesOnDemand(home, known.endpoints)))
    return None


def run(work: Coroutine[Any, Any, T]) -> T:
    """Run a command's work. Expected errors end it with one sentence instead of a traceback; exit 75 means "outcome
    unknown".
    """
    try:
        return asyncio.run(work)
    except Unavailable as error:
        fail(str(error), UNKNOWN_EXIT)
    except Rejected as error:
        help_ = (
            ". Give a token that the node knows with --token-file or SWOOSH_TOKEN; "
            "agents use that of `swoosh up --join URL --token-file FILE`"
        )
        fail(f"{error}{help_ if error.code == Code.UNSIGNED else ''}")
    except (ClientError, Malformed) as error:
        fail(str(error))
    except KeyboardInterrupt:
        raise click.exceptions.Exit(130) from None


async def chart_in_force(client: Client) -> Chart:
    """The statechart by which the cluster judges now."""
    from cluster.config import packaged_chart

    named = (await client.health())["chart_hash"]
    chart = packaged_chart().find(named)
    if chart is None:
        fail(f"the cluster runs statechart {named}, which this version lacks; use the version of its nodes")
    return chart


async def submit(client: Client, transition: str, *, project: str, **content: Any) -> Outcome:
    """``client.propose``. If the user interrupts it, the outcome is unknown, and is reported with its key."""
    key = content.pop("idem_key", None) or client.new_key(project, transition)
    try:
        outcome = await client.propose(transition, project=project, idem_key=key, **content)
    except asyncio.CancelledError:
        return Unknown(key, "interrupted before the answer came")
    if isinstance(outcome, Refused) and outcome.code == Code.UNKNOWN_SIGNER:
        return await _with_cluster(client, outcome)
    return outcome


async def _with_cluster(client: Client, refused: Refused) -> Refused:
    """The refusal, and which cluster gave it: the signer may be known to another one."""
    try:
        cluster_id = (await client.health())["cluster_id"]
    except ClientError:
        return refused
    return msgspec.structs.replace(refused, reasons=(*refused.reasons, f"the cluster that answered is {cluster_id}"))


# --- what a command is about ------------------------------------------------------------------------------------------
# Whatever a command prints, others take: also a shortened hash, a time, or an address without http://.


async def state_of(client: Client, project: str, *regions: str) -> State:
    """The state of a project that must exist: all regions, or those named."""
    found = await client.state(project, projection=regions)
    if found is None:
        fail(f"no project {project} exists")
    return found


def address(text: str) -> str:
    """The base URL of a server. Logs and settings show HOST:PORT.

    Raises:
        Invalid: not the address of a server.
    """
    return base_url(text if "://" in text else f"http://{text}")


async def place(client: Client, project: str, text: str) -> str:
    """A place in the log as the nodes read it: an index or a time. ``text`` may also be the HLC of a step."""
    if "#" not in text:
        return text.removesuffix(" UTC")
    kept = newest = 0
    async for record in client.wal(project, skip_removed=True):
        if record["hlc"] == text:
            return str(record["index"])
        kept, newest = kept + 1, record["seq"]
    removed = f", except for {newest - kept} that were removed" if newest > kept else ""
    fail(f"no step of {project} has the HLC {text}; `swoosh log` lists them{removed}")


async def whole_hash(client: Client, project: str, text: str) -> str:
    """A state hash, if ``text`` is its beginning as ``short`` shows it."""
    if len(text) != SHORT_DIGITS:
        return text
    state = await client.state(project, projection=["HLCLast"])
    if state is None or short(state.state_hash) != text:
        fail(f"{text} is not the newest state of {project}{f': {state.state_hash}' if state else ''}")
    return state.state_hash


def complete_transition(_: click.Context, __: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """The names of transitions that begin so."""
    from cluster.config import packaged_chart

    names = (each.name for each in packaged_chart().transitions())
    return [CompletionItem(name) for name in names if name.startswith(incomplete.upper())]


def ask_for_completion(
    ctx: click.Context, work: Callable[[Client], Coroutine[Any, Any, list[CompletionItem]]]
) -> list[CompletionItem]:
    """What ``work`` finds for a shell's completion. If no node answers soon, that is nothing, and nothing is said."""
    endpoints = ctx.params.get("endpoints") or known_clusters.of(ctx).endpoints or (DEFAULT_ENDPOINT,)

    async def ask() -> list[CompletionItem]:
        async with connection.client() as client:
            return await within(SystemClock(), COMPLETION_SECONDS, work(client))

    try:
        connection = Connection(tuple(endpoints), "json", COMPLETION_SECONDS, ctx.params.get("token"), _own_nodes(ctx))
        return [] if connection.is_stopped else asyncio.run(ask())
    except (ClientError, Malformed, OSError, ValueError):
        return []


def complete_project(ctx: click.Context, _: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """The projects that begin so."""

    async def read(client: Client) -> list[CompletionItem]:
        names = [row["project"] async for row in projects_of(client)]
        return [CompletionItem(name) for name in names if name.startswith(incomplete)]

    return ask_for_completion(ctx, read)


async def projects_of(client: Client, **query: str) -> AsyncIterator[dict[str, Any]]:
    """The rows of ``GET /projects``, from all pages."""
    after: str | None = ""
    while after is not None:
        page = await client.get("/projects", limit=PROJECTS_READ, **query, **({"after": after} if after else {}))
        for row in page["projects"]:
            yield row
        after = page["next"]


def _project(ctx: click.Context, parameter: click.Parameter, value: str) -> str:
    """What was typed, or else the project of the repository around the present folder."""
    return value if known_clusters.is_typed(ctx, parameter) else known_clusters.of(ctx).project or value


project_option = click.option(
    "--project",
    default=DEFAULT_PROJECT,
    show_default="that of the repository, or default",
    callback=_project,
    shell_complete=complete_project,
    help="The project's name.",
)


def key_option(what: str, *, required: bool = True, known: bool = True) -> Callable[[Command], Command]:
    """The option --key FILE, loaded. None if it is optional and not given. ``known``: the command has --cluster."""
    return click.option(
        "--key",
        type=FILE,
        callback=functools.partial(_load_key, required=required),
        help=f"{what} (Ed25519, PKCS #8 PEM)." + " Default: that of --cluster, the repository or `swoosh dev`." * known,
        shell_complete=_complete_key,
    )


def _complete_key(_: click.Context, __: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """The keys near the present directory; if none fits, the shell completes file names."""
    near = [str(path) for depth in ("", "*/", "*/*/") for path in Path().glob(f"{depth}*.pem")]
    return [CompletionItem(path) for path in near if path.startswith(incomplete)] or [
        CompletionItem(incomplete, type="file")
    ]


def _load_key(ctx: click.Context, parameter: click.Parameter, value: Path | None, *, required: bool) -> Key | None:
    value = ctx.meta[KEY_FILE] = value or known_clusters.key_file(ctx)
    if value is None and required:
        raise click.MissingParameter(ctx=ctx, param=parameter)
    try:
        return None if value is None else Key.load(value)
    except (OSError, ValueError) as error:
        raise click.BadParameter(str(error)) from None


def read_text(path: Path) -> str:
    """The text of a file that the user named.

    Raises:
        click.BadParameter: unreadable, or not text.
    """
    try:
        return text_file.decode(path.read_bytes())
    except (OSError, ValueError) as error:
        raise click.BadParameter(f"{path}: {text_file.why(error)}") from None


def read_object(text: str, what: str) -> dict[str, Any]:
    """A JSON object given as text or as ``@file``.

    Raises:
        click.BadParameter: unreadable, not JSON, or not an object.
    """
    where = f"{what}: {text[1:]}" if text.startswith("@") else what
    try:
        found = text_file.parse_json(read_text(Path(text[1:])) if text.startswith("@") else text)
    except ValueError as error:
        raise click.BadParameter(f"{where}: {error}") from None
    if not isinstance(found, dict):
        raise click.BadParameter(f"{where}: expected a JSON object")
    return found


# --- output -----------------------------------------------------------------------------------------------------------


def plain(text: str) -> Text:
    """A text as it is, whoever wrote it: without markup, and without characters that a terminal would obey."""
    return Text(text_file.legible(text))


def say(text: str) -> None:
    """Print a message for the user."""
    _messages.print(plain(text))


def not_offered(group: click.Group, name: str, about: str, instead: str) -> None:
    """Give a group a command that only says what to do instead."""

    @group.command(name, help=about, context_settings={"ignore_unknown_options": True})
    @click.argument("arguments", nargs=-1)
    def refuse(arguments: tuple[str, ...]) -> None:
        fail(instead)


@contextmanager
def in_one_line() -> Iterator[None]:
    """End the command with one sentence if something stored cannot be read or written."""
    try:
        with exits.raised():
            yield
    except (OSError, Corrupt, Malformed) as error:
        fail(str(error))
    except exits.Stopped as stop:
        facts = "; ".join(f"{name}: {fact}" for name, fact in stop.facts.items())
        fail(f"{stop.reason}{f' ({facts})' if facts else ''}")


@contextmanager
def progress(what: str, size: int | None) -> Iterator[Callable[[int], None]]:
    """Show on a terminal how far a long transfer has come. Call the result with the number of new bytes."""
    from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn, TransferSpeedColumn

    columns = (TextColumn("{task.description}"), BarColumn(), DownloadColumn(), TransferSpeedColumn())
    with Progress(*columns, console=_messages) as shown:
        task = shown.add_task(what, total=size)
        yield lambda count: shown.advance(task, count)


def fail(text: str, code: int = 1) -> NoReturn:
    """Print an error and exit."""
    _messages.print(plain(f"swoosh: {text}"), style="red")
    raise click.exceptions.Exit(code)


def need(found: Sized, what: str, code: int = 1) -> None:
    """End a check that has nothing to check: it would show nothing."""
    if not found:
        fail(f"nothing was checked: {what}", code)


def print_json(document: Any) -> None:
    """Print a document as JSON."""
    click.echo(msgspec.json.format(msgspec.json.encode(document), indent=2).decode())


def print_table(columns: Sequence[str], rows: Iterable[Sequence[Any]], *, title: str | None = None) -> None:
    """Print a table. If the output is not a terminal, its width is not limited.

    The first column has what one types into the next command, so it is never cut. If it would leave less than half of
    the width to the others, each row gets more lines of the terminal.
    """
    table = Table(Column(columns[0], no_wrap=True), *columns[1:], title=title, box=None, pad_edge=False)
    table.title_justify = "left"
    for row in rows:
        table.add_row(*(plain("-" if cell is None else str(cell).expandtabs(1)) for cell in row))
    console = Console(highlight=False)
    longest = max((cell_len(str(each)) for each in table.columns[0].cells), default=0)
    console.width = console.width * (1 + 2 * longest // console.width) if console.is_terminal else sys.maxsize
    console.print(table)


def show(output: str, document: Any, columns: Sequence[str], rows: Iterable[Sequence[Any]], last: str = "") -> None:
    """Print what a command found as its option --output says: the document, or its rows in a table and a last line."""
    if output == "json":
        print_json(document)
        return
    print_table(columns, rows)
    if last:
        click.echo(last)


def cell(value: Any) -> str | None:
    """A value of the state, shortened for a table cell. The JSON output has all of it."""
    if value is None or value == "":
        return None
    text = value if isinstance(value, str) else canonical.encode(value).decode()
    return text if len(text) <= CELL_CHARS else text[: CELL_CHARS - 1] + "…"


def signer_end(principal: str) -> str:
    """The end of a principal: all of them begin alike."""
    return principal[-SHORT_DIGITS:]


def size_text(size: float) -> str:
    """A number of bytes for people, such as ``1.5 GiB``."""
    for unit in ("KiB", "MiB", "GiB"):
        size /= 1024
        if size < 1_000:
            return f"{size:.{1 if 0 < size < 10 else 0}f} {unit}"
    return f"{size / 1024:,.1f} TiB"


def short(text: str | None) -> str:
    """The beginning of a hash, enough to compare by eye."""
    return "-" if not text else text.removeprefix("sha256-")[:SHORT_DIGITS]
