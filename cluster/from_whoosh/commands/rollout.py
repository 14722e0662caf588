"""Implements ``swoosh rollout``, which replaces a running WHOOSH part by part (docs/whoosh.md)."""

from pathlib import Path
from typing import Any

import click
import msgspec

from cluster.cli.common.applied_everywhere import wait_until_members_have_applied
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import read_user_file
from cluster.cli.common.output import print_json, print_table
from cluster.cli.common.project_options import create_key_option
from cluster.cli.common.queries import exit_if_statechart_is_outdated
from cluster.cli.projects.propose import print_outcome_and_exit_on_failure, propose_cluster_wide_transition
from cluster.from_whoosh.parts import WHOOSH_PARTS
from cluster.from_whoosh.stop_signs import STOP_SIGN_SOURCES
from cluster.runtime.clock import SystemClock
from swoosh.chart import parse_strict_yaml
from swoosh.client import Accepted, Client, ClientError, Key, Outcome
from swoosh.errors import ChartError
from swoosh.hlc import format_timestamp
from swoosh.regions.registry import ROUTE_MODES, RolloutPlan
from swoosh.settings_errors import convert_settings
from swoosh.text import replace_unprintable

STATUS_COLUMNS = ("PART", "ROUTE", "COMPARED", "DIFFERENCES", "LACKS FOR A SWITCH")
MINUTE_MS = 60_000
SWITCH_SECONDS_MAX = 5.0


@click.group()
def rollout() -> None:
    """Move callers from a running WHOOSH to SWOOSH part by part, or back."""


@rollout.command(epilog="Example: swoosh rollout status")
@add_connection_options
def status(connection: CommandConnection) -> None:
    """Show which system answers each part of WHOOSH's API.

    It also shows what each part still needs before it can be switched, and what retiring WHOOSH would break. Exit 1 if
    the rollout is halted.
    """
    rollout_status = run_async_command(_fetch_rollout_status(connection))
    if _is_rollout_complete(rollout_status):
        rollout_status |= {"halted": None, "lacks": {part: [] for part in rollout_status["lacks"]}}
    if rollout_status["replaces"]:
        rollout_status["retirement"] = run_async_command(_fetch_retirement_risks(connection))
    halted = rollout_status["halted"]
    missing = rollout_status["calls"].get("missing")
    if connection.is_json_output:
        print_json(rollout_status)
    elif _has_no_whoosh(rollout_status) and not halted:
        _print_status_without_whoosh(rollout_status)
    else:
        rows = [
            (
                part,
                rollout_status["routes"][part],
                seen["compared"],
                seen["differences"],
                "; ".join(rollout_status["lacks"][part]) or "-",
            )
            for part, seen in rollout_status["comparison"].items()
        ]
        print_table(STATUS_COLUMNS, rows)
        click.echo(f"WHOOSH: {_format_whoosh_url_or_reason(rollout_status)}")
        click.echo(f"Plan: {rollout_status['plan']['number'] if rollout_status['plan'] else 'none signed'}")
        if rollout_status["bypass_until_ms"]:
            click.echo(f"Bypass: everything goes to WHOOSH until {format_timestamp(rollout_status['bypass_until_ms'])}")
        if rollout_status["untold"]:
            click.echo(
                f"WHOOSH may have missed {rollout_status['untold']} changes since the nodes started; "
                "`swoosh whoosh hand-back --dry-run` shows what it still lacks"
            )
        if rollout_status.get("left_to_whoosh"):
            click.echo(
                "Calls of switched parts left to WHOOSH, which alone knew the answer: "
                f"{rollout_status['left_to_whoosh']}"
            )
        if rollout_status["untold"] or rollout_status.get("left_to_whoosh"):
            click.echo("Each node counts these from its start")
        if missing:
            click.echo(f"No answer from {', '.join(missing)}, so changes and calls there are not counted")
        if halted:
            click.echo(f"Halted: {halted['sign']}, {halted['value']} by {halted['source']}; resume with a new plan")
        if rollout_status["replaces"]:
            _print_retirement_risks(rollout_status["retirement"])
    if halted:
        raise click.exceptions.Exit(1)


def _print_status_without_whoosh(said: dict[str, Any]) -> None:
    """Print the rollout status ``said`` of a cluster without a WHOOSH, where modes and bypass have no effect."""
    if _is_rollout_complete(said):
        click.echo("WHOOSH: replaced; SWOOSH answers all callers")
        return
    click.echo("WHOOSH: none; SWOOSH answers all callers")
    steps = "set whoosh.legacy_url on every node"
    if "swoosh" in said["routes"].values():  # such a part would be taken from WHOOSH without a comparison
        steps = f"first run `swoosh rollout switch all legacy --key admin.pem`, and then {steps}"
    click.echo(f"To replace a running WHOOSH, {steps}.")


async def _fetch_retirement_risks(connection: CommandConnection) -> dict[str, Any]:
    async with connection.create_client() as client:
        try:
            return dict(await client.get("/rollout/retirement"))
        except ClientError as error:
            advice = "ask a node of this release that has whoosh.legacy_url"
            return {"risks": [{"kind": "unchecked", "problem": f"Nothing was checked: {error}", "advice": advice}]}


def _print_retirement_risks(retirement: dict[str, Any]) -> None:
    click.echo(
        "\nBefore you retire WHOOSH:" if retirement["risks"] else "\nThe nodes have seen nothing that needs WHOOSH."
    )
    for risk in retirement["risks"]:
        calls = risk.get("calls")
        usage = (
            f" (calls: {calls['count']:,}, last at {format_timestamp(calls['last_ms'])} from {calls['address']})"
            if calls
            else ""
        )
        click.echo(replace_unprintable(f"- {risk['problem']}{usage}. To do: {risk['advice']}."))
    if since_ms := retirement.get("since_ms"):
        click.echo(f"Calls before {format_timestamp(since_ms)}, when a node last started, may be missing.")


@rollout.command(epilog="Example: swoosh rollout check council")
@click.argument("part", type=click.Choice(WHOOSH_PARTS))
@add_connection_options
def check(connection: CommandConnection, part: str) -> None:
    """Say whether a part of the API may be switched to SWOOSH. Exit 0 if it may, else 1."""
    lacks = run_async_command(_fetch_rollout_status(connection))["lacks"][part]
    if connection.is_json_output:
        print_json({"part": part, "ready": not lacks, "lacks": lacks})
    else:
        click.echo("\n".join(f"Wait: {each}" for each in lacks) or f"{part} may be switched")
    if lacks:
        raise click.exceptions.Exit(1)


@rollout.command(epilog="Example: swoosh rollout resume rollout.yaml --key admin.pem")
@click.argument("plan", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@create_key_option("An admin's key")
@add_connection_options
def resume(connection: CommandConnection, plan: Path, key: Key) -> None:
    """Begin a rollout, or resume a halted one.

    It signs and activates PLAN, a file that says when parts may be switched and what halts the rollout.
    """
    inputs = msgspec.to_builtins(_read_rollout_plan(plan))
    print_outcome_and_exit_on_failure(
        connection, run_async_command(_propose_rollout_step(connection, key, "ROLLOUT_PLANNED", inputs))
    )


@rollout.command(epilog="Example: swoosh rollout switch council swoosh --key admin.pem")
@click.argument("part", type=click.Choice([*WHOOSH_PARTS, "all"]))
@click.argument("route", type=click.Choice(ROUTE_MODES))
@create_key_option("An admin's key")
@add_connection_options
def switch(connection: CommandConnection, part: str, route: str, key: Key) -> None:
    """Choose which system answers a part of WHOOSH's API.

    With `legacy`, WHOOSH answers. With `shadow`, WHOOSH answers, and SWOOSH's results are compared with it. With
    `swoosh`, SWOOSH answers. `swoosh rollout status` lists the parts.

    The command ends when the switch is in force on every node, or names the nodes that have not confirmed it.
    """
    outcomes = []
    for each in WHOOSH_PARTS if part == "all" else (part,):
        if part == "all" and not connection.is_json_output:
            print_message(f"Switching {each} to {route}.")
        inputs = {"name": f"route.{each}", "value": route}
        outcome = run_async_command(propose_cluster_wide_transition(connection, key, "FLAG_SET", inputs))
        print_outcome_and_exit_on_failure(connection, outcome)
        outcomes.append(outcome)
    run_async_command(_wait_for_all_nodes(connection, key, outcomes[-1]))


@rollout.command(epilog="Example: swoosh rollout bypass --minutes 30 --key admin.pem")
@click.option(
    "--minutes",
    type=click.IntRange(min=1),
    default=60,
    show_default=True,
    help="After how many minutes the bypass ends by itself.",
)
@click.option("--end", is_flag=True, help="End the bypass now.")
@create_key_option("An admin's key")
@add_connection_options
def bypass(connection: CommandConnection, minutes: int, end: bool, key: Key) -> None:
    """Send everything back to WHOOSH at once, for a limited time."""

    async def ask() -> Outcome:
        async with connection.create_client() as client:
            now_ms = (await client.health())["consensus"]["clock_ms"]
        on = {"value": "on", "expires_ms": now_ms + minutes * MINUTE_MS}
        inputs = {"name": "bypass", **({"value": "off"} if end else on)}
        return await _propose_rollout_step(connection, key, "FLAG_SET", inputs)

    outcome = run_async_command(ask())
    print_outcome_and_exit_on_failure(connection, outcome)
    run_async_command(_wait_for_all_nodes(connection, key, outcome))


async def _wait_for_all_nodes(connection: CommandConnection, key: Key, outcome: Outcome) -> None:
    """Wait until every node routes by an accepted change. Say so if that is not known after a few seconds."""
    assert isinstance(outcome, Accepted)
    async with connection.create_client(key) as client:
        try:
            behind = await wait_until_members_have_applied(client.get, outcome.index, SystemClock(), SWITCH_SECONDS_MAX)
        except ClientError as error:
            print_message(f"The change is accepted, but whether all nodes have it is unknown: {error}")
            print_message("`swoosh status` shows whether a node lags behind.")
            return
        await _warn_if_no_whoosh(client)
    if behind:
        print_message(
            f"The change is accepted, but not confirmed by {', '.join(behind)}. A node that is cut off routes as "
            "before until it is connected again. Afterwards, `swoosh whoosh import` fetches what only WHOOSH has got."
        )


async def _warn_if_no_whoosh(client: Client) -> None:
    try:
        said = await client.get("/rollout")
    except ClientError as error:
        print_message(f"The change is accepted, but the rollout's status could not be read afterwards: {error}")
        print_message("Run `swoosh rollout status` to see which system answers callers.")
        return
    if _has_no_whoosh(said):
        print_message(
            "No node has a WHOOSH, so SWOOSH still answers every call. To change that, set whoosh.legacy_url."
        )


def _has_no_whoosh(said: dict[str, Any]) -> bool:
    """Return whether the rollout status ``said`` shows that all nodes have responded, and that none has a WHOOSH."""
    return not said["replaces"] and said["calls"].get("nodes") == said["calls"].get("missing") == []


def _is_rollout_complete(said: dict[str, Any]) -> bool:
    """Return whether the rollout status ``said`` shows that SWOOSH has fully replaced WHOOSH: SWOOSH serves all
    callers, and no node is configured with a WHOOSH any more.
    """
    return _has_no_whoosh(said) and said["plan"] is not None and set(said["routes"].values()) == {"swoosh"}


def _format_whoosh_url_or_reason(said: dict[str, Any]) -> str:
    """Return the URL of the WHOOSH that is being replaced, according to the rollout status ``said``.

    If the responding node has no such URL, return a text that explains why.
    """
    if said["replaces"]:
        return str(said["replaces"])
    if said["calls"].get("nodes"):
        return f"none on the node that answered; whoosh.legacy_url is set on {', '.join(said['calls']['nodes'])}"
    if said["calls"].get("missing"):
        return "none on the nodes that answered"
    return "none; set whoosh.legacy_url of every node"


async def _fetch_rollout_status(connection: CommandConnection) -> dict[str, Any]:
    async with connection.create_client() as client:
        found: dict[str, Any] = await client.get("/rollout")
    return found


async def _propose_rollout_step(
    connection: CommandConnection, key: Key, transition: str, inputs: dict[str, Any]
) -> Outcome:
    """Propose a ``transition`` of the rollout, and return the outcome."""
    async with connection.create_client() as client:
        await exit_if_statechart_is_outdated(client)
    return await propose_cluster_wide_transition(connection, key, transition, inputs)


def _read_rollout_plan(path: Path) -> RolloutPlan:
    try:
        plan = convert_settings(parse_strict_yaml(read_user_file(path), str(path)), RolloutPlan)
    except ChartError as error:
        exit_with_error(str(error))
    except ValueError as error:
        exit_with_error(f"{path}: {error}")
    for sign, stop in plan.stop.items():
        if stop.source not in STOP_SIGN_SOURCES:
            exit_with_error(
                f"{path}: {sign}: there is no source {stop.source!r}; the sources are {', '.join(STOP_SIGN_SOURCES)}"
            )
    if "difference" not in plan.stop:
        click.echo(f"{path} has no stop condition for differences; they only delay the next switch", err=True)
    return plan
