"""Implements ``swoosh golden``, which records the responses of a running WHOOSH, and compares the responses of
another system, such as a SWOOSH cluster, with that recording.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from http import HTTPStatus
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

import click

from cluster.cli.common.connection import parse_endpoint, token_option
from cluster.cli.common.errors import exit_on_storage_error, run_async_command
from cluster.cli.common.messages import exit_if_nothing_to_check, exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FILE, read_json_object, read_user_file
from cluster.cli.common.output import print_table
from cluster.cli.common.output_files import OutputFile, OutputKind
from cluster.common.text import format_count_with_noun
from cluster.runtime.clock import SystemClock
from swoosh.client import retry
from swoosh.client.tokens import (
    AuthorisedTransport,
    ReadCredential,
)
from swoosh.client.transport import HttpReply, HttpTransport, RequestNotSent, ResponseLost
from swoosh.errors import Malformed

if TYPE_CHECKING:
    from cluster.from_whoosh.golden import RequestSender
    from cluster.from_whoosh.legacy import DocumentReader

REQUEST_TIMEOUT_SECONDS = 30.0
RATE_LIMIT_WAIT_MAX_SECONDS = 120.0
"""Limits the total time that one request waits while the server responds with 429 Too Many Requests."""
DEFAULT_RETRY_AFTER_SECONDS = 5.0
"""Is the time to wait before a retry if a 429 Too Many Requests response names no delay."""


@click.group()
def golden() -> None:
    """Compare the responses of two systems byte for byte."""


@golden.command(epilog="Example: swoosh golden capture http://whoosh:8800 whoosh.jsonl")
@click.argument("url")
@click.argument("file", type=OutputFile(OutputKind("capture", rb'{"path":[^\n]*"status":')))
@click.option(
    "--requests", type=EXISTING_FILE, help="Send these instead: a JSON object with path, method and body in each line."
)
@token_option
def capture(url: str, file: Path, requests: Path | None, token: ReadCredential) -> None:
    """Record the responses of the system at URL in FILE.

    It requests everything that WHOOSH's API lists. `swoosh golden compare` sends the same requests to another system.
    """
    from cluster.from_whoosh import golden as captures

    wanted = captures.parse_exchanges(read_user_file(requests)) if requests else []
    if requests:
        exit_if_nothing_to_check(wanted, f"{requests} holds no request")
    found = run_async_command(_run_with_request_sender(url, token, lambda ask: captures.capture_responses(ask, wanted)))
    with exit_on_storage_error():
        file.write_text(captures.format_exchanges(found), encoding="utf-8")
    print_message(f"{format_count_with_noun(len(found), 'response')} written to {file}")


@golden.command(epilog="Example: swoosh golden compare whoosh.jsonl http://swoosh:8080 --mask @mask.json")
@click.argument("file", type=EXISTING_FILE)
@click.argument("url")
@click.option("--mask", default="{}", help="Values that may differ: {pattern: [field, …]} as JSON, or @FILE.")
@token_option
def compare(file: Path, url: str, mask: str, token: ReadCredential) -> None:
    """Compare the responses of URL with those recorded in FILE.

    Exit 1 if a response differs. --mask names the fields that may differ. It maps each pattern to a list of all fields
    that the pattern may match, such as {"*.created_at": ["projects.created_at"]}. It is an error if a pattern matches a
    field that is not in its list.

    If URL is a SWOOSH node, the node answers these requests itself, even while it forwards the requests of other
    callers to WHOOSH.
    """
    from cluster.from_whoosh import golden as captures
    from cluster.from_whoosh.legacy import ANSWERED_BY_HEADER

    try:
        captured = captures.parse_exchanges(read_user_file(file))
        hidden = captures.parse_field_mask(read_json_object(mask, "--mask"))
    except Malformed as error:
        exit_with_error(str(error))
    exit_if_nothing_to_check(captured, f"{file} contains no response; record some with `swoosh golden capture`")
    changes = run_async_command(
        _run_with_request_sender(
            url,
            token,
            lambda ask: captures.resend_and_compare_responses(captured, ask, hidden),
            {ANSWERED_BY_HEADER: "swoosh"},
        )
    )
    if changes:
        print_table(("REQUEST", "DIFFERS IN", "CAPTURED", "NOW"), changes)
        exit_with_error(f"{len(changes)} of {len(captured)} responses differ")
    errors = sum(each.status >= HTTPStatus.BAD_REQUEST for each in captured)
    print_message(f"all {len(captured)} responses are the same{f'; {errors} of them are errors' if errors else ''}")


async def _run_with_request_sender[T](
    url: str,
    token: ReadCredential,
    work: Callable[[RequestSender], Awaitable[T]],
    extra: Mapping[str, str] = MappingProxyType({}),
) -> T:
    async with open_request_sender(url, token, extra) as ask:
        return await work(ask)


@asynccontextmanager
async def open_request_sender(
    url: str,
    token: ReadCredential,
    extra: Mapping[str, str] = MappingProxyType({}),
    *,
    on_cluster_answer: Callable[[str], None] = lambda _: None,
) -> AsyncIterator[RequestSender]:
    """Yield a function that sends HTTP requests to the system at ``url``, with the ``extra`` headers.

    End the command if a request gets no response. If the system rate-limits a request, wait as long as the system asks,
    and retry. If a SWOOSH cluster answers a request by itself, call ``on_cluster_answer`` with the cluster's id.
    """
    from cluster.from_whoosh.golden import HttpExchange
    from cluster.from_whoosh.legacy import get_answering_cluster_id

    base = parse_endpoint(url)
    http = AuthorisedTransport(HttpTransport(), token)
    has_waited = False
    waiting_turn = asyncio.Lock()

    async def send(sent: HttpExchange) -> HttpReply:
        headers = {**extra, **({"Content-Type": "application/json"} if sent.body else {})}
        body = sent.body.encode() or None
        return await http.request(
            sent.method, base + sent.path, headers=headers, body=body, timeout=REQUEST_TIMEOUT_SECONDS
        )

    async def wait_and_send_again(sent: HttpExchange, reply: HttpReply) -> HttpReply:
        nonlocal has_waited
        left = RATE_LIMIT_WAIT_MAX_SECONDS
        while reply.status == HTTPStatus.TOO_MANY_REQUESTS:
            pause = retry.parse_retry_after(reply) or DEFAULT_RETRY_AFTER_SECONDS
            left -= pause
            if left < 0:
                break
            if not has_waited:
                print_message(f"{url} limits the number of requests, so this takes longer")
            has_waited = True
            await SystemClock().sleep(pause)
            reply = await send(sent)
        return reply

    async def ask(sent: HttpExchange) -> HttpExchange:
        reply = await send(sent)
        if reply.status == HTTPStatus.TOO_MANY_REQUESTS:
            async with waiting_turn:  # or one request could lose against the others until it gives up
                reply = await wait_and_send_again(sent, reply)
        if cluster_id := get_answering_cluster_id(reply):
            on_cluster_answer(cluster_id)
        answer = reply.body.decode(errors="replace")
        media = reply.headers.get("content-type", "")
        return HttpExchange(sent.path, sent.method, sent.body, sent.at_ms, reply.status, media, answer)

    try:
        yield ask
    except (RequestNotSent, ResponseLost) as error:
        exit_with_error(str(error))
    finally:
        await http.close()


def build_document_reader(ask: RequestSender, who: str, token_advice: str) -> DocumentReader:
    """Return a function that reads JSON documents from WHOOSH's API, for `cluster.from_whoosh.legacy`.

    ``ask`` sends the HTTP requests. ``who`` names the system that is read, and begins the function's error messages.
    ``token_advice`` ends the message if the system refuses the token, or the lack of one.
    """
    from cluster.from_whoosh.golden import HttpExchange
    from cluster.from_whoosh.legacy import WhooshReadError, parse_whoosh_response

    async def read(path: str) -> Any:
        answer = await ask(HttpExchange(path))
        try:
            return parse_whoosh_response(path, answer.status, answer.answer.encode())
        except WhooshReadError as error:
            is_denied = answer.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)
            advice = f"; {token_advice}" if is_denied else ""
            raise WhooshReadError(f"{who}: {error}{advice}") from None

    return read
