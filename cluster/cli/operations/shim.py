"""Implements ``swoosh shim``, a reverse proxy that adds idempotency keys, clocks and window ids to the requests of
callers that do not send them and cannot be changed.
"""

import asyncio

import click

from cluster.cli.common.connection import add_endpoint_options
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.common.durations import SecondsRange


@click.command(epilog="Example: swoosh shim --endpoint http://127.0.0.1:8101")
@click.option(
    "--listen", default="127.0.0.1:8090", show_default=True, metavar="HOST:PORT", help="Where to listen for callers."
)
@add_endpoint_options
@click.option(
    "--timeout",
    type=SecondsRange(min=2.0),
    default=12.0,
    show_default=True,
    help="Seconds for one request with all its attempts. Set it below the timeout of the callers.",
)
def shim(listen: str, endpoints: tuple[str, ...], timeout: float) -> None:
    """Run a proxy that adds the fields which WHOOSH's callers do not send.

    The proxy adds the missing fields to each POST request. If the outcome of a request is unknown, the proxy repeats it
    on another endpoint with the same idempotency key.

    An unsigned proposal gets idem_key, hlc and window_id if it lacks them. A request in WHOOSH's format gets the
    headers X-Swoosh-HLC and X-Swoosh-Window-Id, and the node derives the idempotency key from the request. Fields that
    a caller sends are never changed.

    Event streams and WebSockets are answered with 501. /shim/health shows the proxy's own health.
    """
    from cluster import config
    from cluster.http.legacy_proxy import run_shim_proxy
    from cluster.runtime.clock import SystemClock
    from swoosh.client.retry import Policy

    if not config.is_listen_address(listen):
        raise click.BadParameter(f"--listen {listen}: expected HOST:PORT")
    policy = Policy(budget=timeout, attempt=min(5.0, timeout / 2))
    try:
        asyncio.run(run_shim_proxy(*config.parse_address(listen), endpoints, policy, SystemClock(), print_message))
    except OSError as error:
        exit_with_error(f"cannot listen on {listen}: {error.strerror or error}")
