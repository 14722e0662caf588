"""``swoosh golden``: record what a running WHOOSH answers, and see whether another system answers the same."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from http import HTTPStatus
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, TypeVar

import click

from cluster.cli.connection import address, token_option
from cluster.cli.errors import in_one_line, run
from cluster.cli.messages import fail, need, say
from cluster.cli.options import read_object, read_text
from cluster.cli.output import print_table
from cluster.runtime.clock import SystemClock
from swoosh.client import retry
from swoosh.client.transport import HttpTransport, Lost, NotSent
from swoosh.errors import Malformed

if TYPE_CHECKING:
    from cluster.from_whoosh.golden import Ask
    from cluster.from_whoosh.legacy import Read

SECONDS = 30.0
PATIENCE_SECONDS = 120.0
"""How long one request waits in all while the server answers that it gets too many."""
PAUSE_SECONDS = 5.0
"""How long to wait if such an answer does not say."""
FILE = click.Path(exists=True, dir_okay=False, path_type=Path)

T = TypeVar("T")


def new_file(_: click.Context, __: click.Parameter, path: Path | None) -> Path | None:
    """Check that a file can be written, before a command asks for what belongs in it."""
    if path is not None and not path.parent.is_dir():
        raise click.BadParameter(f"there is no folder {path.parent}; make it first")
    return path


@click.group()
def golden() -> None:
    """Compare the answers of two systems byte for byte."""


@golden.command(epilog="Example: swoosh golden capture http://whoosh:8800 whoosh.jsonl")
@click.argument("url")
@click.argument("file", type=click.Path(dir_okay=False, writable=True, path_type=Path), callback=new_file)
@click.option(
    "--requests", type=FILE, help="Send these instead: a JSON object with path, method and body in each line."
)
@token_option
def capture(url: str, file: Path, requests: Path | None, token: str | None) -> None:
    """Record the answers of the system at URL in FILE.

    It requests everything that WHOOSH's API lists. `swoosh golden compare` sends the same requests to another system.
    """
    from cluster.from_whoosh import golden as captures

    wanted = captures.read(read_text(requests)) if requests else []
    if requests:
        need(wanted, f"{requests} holds no request")
    found = run(_asking(url, token, lambda ask: captures.capture(ask, wanted)))
    with in_one_line():
        file.write_text(captures.write(found), encoding="utf-8")
    say(f"{len(found)} answers written to {file}")


@golden.command(epilog="Example: swoosh golden compare whoosh.jsonl http://swoosh:8080 --mask @mask.json")
@click.argument("file", type=FILE)
@click.argument("url")
@click.option("--mask", default="{}", help="Values that may differ: {pattern: [field, …]} as JSON, or @FILE.")
@token_option
def compare(file: Path, url: str, mask: str, token: str | None) -> None:
    """Compare the answers of URL with those recorded in FILE.

    Exit 1 if an answer differs. The mask names the values that may differ. Each pattern lists every field that it may
    match, such as {"*.created_at": ["projects.created_at"]}, and hiding any other field is an error.

    A node of a cluster gives its own answers, also while it passes other callers on to WHOOSH.
    """
    from cluster.from_whoosh import golden as captures
    from cluster.from_whoosh.to_whoosh import ANSWERED_BY

    try:
        captured = captures.read(read_text(file))
        hidden = captures.read_mask(read_object(mask, "--mask"))
    except Malformed as error:
        fail(str(error))
    need(captured, f"{file} holds no answer")
    changes = run(_asking(url, token, lambda ask: captures.compare(captured, ask, hidden), {ANSWERED_BY: "swoosh"}))
    if changes:
        print_table(("REQUEST", "DIFFERS IN", "CAPTURED", "NOW"), changes)
        fail(f"{len(changes)} of {len(captured)} answers differ")
    errors = sum(each.status >= HTTPStatus.BAD_REQUEST for each in captured)
    say(f"all {len(captured)} answers are the same{f'; {errors} of them are errors' if errors else ''}")


async def _asking(
    url: str, token: str | None, work: Callable[[Ask], Awaitable[T]], extra: Mapping[str, str] = MappingProxyType({})
) -> T:
    async with asked(url, token, extra) as ask:
        return await work(ask)


@asynccontextmanager
async def asked(url: str, token: str | None, extra: Mapping[str, str] = MappingProxyType({})) -> AsyncIterator[Ask]:
    """Send requests to the system at a URL, with extra headers. The command fails if there is no answer.

    If the system answers that it gets too many requests, they wait as long as it says.
    """
    from cluster.from_whoosh.golden import Exchange

    base, http, has_waited = address(url), HttpTransport(bearer=token), False

    async def ask(sent: Exchange) -> Exchange:
        nonlocal has_waited
        headers = {**extra, **({"Content-Type": "application/json"} if sent.body else {})}
        where, body, left = base + sent.path, sent.body.encode() or None, PATIENCE_SECONDS
        while True:
            reply = await http.request(sent.method, where, headers=headers, body=body, timeout=SECONDS)
            pause = retry.asked_for(reply) or PAUSE_SECONDS
            left -= pause
            if reply.status != HTTPStatus.TOO_MANY_REQUESTS or left < 0:
                break
            if not has_waited:
                say(f"{url} limits the number of requests, so this takes longer")
            has_waited = True
            await SystemClock().sleep(pause)
        answer, media = reply.body.decode(errors="replace"), reply.headers.get("content-type", "")
        return Exchange(sent.path, sent.method, sent.body, sent.at_ms, reply.status, media, answer)

    try:
        yield ask
    except (NotSent, Lost) as error:
        fail(str(error))
    finally:
        await http.close()


def reads_of(ask: Ask, who: str) -> Read:
    """Reads of a system, for `cluster.from_whoosh.legacy`. An error says which."""
    from cluster.from_whoosh.golden import Exchange
    from cluster.from_whoosh.legacy import Unread, document

    async def read(path: str) -> Any:
        answer = await ask(Exchange(path))
        try:
            return document(path, answer.status, answer.answer.encode())
        except Unread as error:
            raise Unread(f"{who}: {error}") from None

    return read
