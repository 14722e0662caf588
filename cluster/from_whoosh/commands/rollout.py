"""``swoosh rollout``: replace a running WHOOSH part by part (docs/whoosh.md)."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click
import msgspec

from cluster.cli.connection import Connection, connected
from cluster.cli.errors import run
from cluster.cli.messages import fail
from cluster.cli.options import read_text
from cluster.cli.output import print_json, print_table
from cluster.cli.project_options import key_option
from cluster.cli.propose import command, report
from cluster.cli.queries import chart_in_force
from cluster.from_whoosh.parts import PARTS
from cluster.from_whoosh.stop_signs import SOURCES
from swoosh.chart import strict_yaml
from swoosh.client import Key, Outcome
from swoosh.errors import ChartError
from swoosh.hlc import time_text
from swoosh.regions.registry import ROUTES, RolloutPlan

COLUMNS = ("PART", "ROUTE", "COMPARED", "DIFFERENCES", "LACKS FOR A SWITCH")
MINUTE_MS = 60_000


@click.group()
def rollout() -> None:
    """Move callers from a running WHOOSH to SWOOSH part by part, or back."""


@rollout.command(epilog="Example: swoosh rollout status")
@connected
def status(connection: Connection) -> None:
    """Show which system answers each part of WHOOSH's API.

    It also shows what each part still needs before it can be switched. Exit 1 if the rollout is halted.
    """
    said = run(_ask(connection))
    if _is_over(said):
        said |= {"halted": None, "lacks": {part: [] for part in said["lacks"]}}
    halted, missing = said["halted"], said["calls"].get("missing")
    if connection.as_json:
        print_json(said)
    else:
        rows = [
            (part, said["routes"][part], seen["compared"], seen["differences"], "; ".join(said["lacks"][part]) or "-")
            for part, seen in said["comparison"].items()
        ]
        print_table(COLUMNS, rows)
        click.echo(f"WHOOSH: {_whoosh(said)}")
        click.echo(f"Plan: {said['plan']['number'] if said['plan'] else 'none signed'}")
        if said["bypass_until_ms"]:
            click.echo(f"Bypass: everything goes to WHOOSH until {time_text(said['bypass_until_ms'])}")
        if said["untold"]:
            click.echo(f"WHOOSH did not take {said['untold']} changes that were made here; see the nodes' logs")
        if said.get("left_to_whoosh"):
            click.echo(f"Calls of switched parts left to WHOOSH, which alone knew the answer: {said['left_to_whoosh']}")
        if said["untold"] or said.get("left_to_whoosh"):
            click.echo("Each node counts these from its start")
        if missing:
            click.echo(f"No answer from {', '.join(missing)}, so changes and calls there are not counted")
        if halted:
            click.echo(f"Halted: {halted['sign']}, {halted['value']} by {halted['source']}; only a new plan goes on")
    if halted:
        raise click.exceptions.Exit(1)


@rollout.command(epilog="Example: swoosh rollout check council")
@click.argument("part", type=click.Choice(PARTS))
@connected
def check(connection: Connection, part: str) -> None:
    """Say whether PART may be switched to SWOOSH. Exit 0 if it may, else 1."""
    lacks = run(_ask(connection))["lacks"][part]
    if connection.as_json:
        print_json({"part": part, "ready": not lacks, "lacks": lacks})
    else:
        click.echo("\n".join(f"Wait: {each}" for each in lacks) or f"{part} may be switched")
    if lacks:
        raise click.exceptions.Exit(1)


@rollout.command(epilog="Example: swoosh rollout resume rollout.yaml --key admin.pem")
@click.argument("plan", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@key_option("An admin's key")
@connected
def resume(connection: Connection, plan: Path, key: Key) -> None:
    """Begin a rollout, or resume a halted one.

    It signs and activates PLAN, a file that says when parts may be switched and what halts the rollout.
    """
    inputs = msgspec.to_builtins(_read(plan))
    report(connection, run(_command(connection, key, "ROLLOUT_PLANNED", inputs)))


@rollout.command(epilog="Example: swoosh rollout switch council swoosh --key admin.pem")
@click.argument("part", type=click.Choice([*PARTS, "all"]))
@click.argument("route", type=click.Choice(ROUTES))
@key_option("An admin's key")
@connected
def switch(connection: Connection, part: str, route: str, key: Key) -> None:
    """Choose which system answers the callers of PART.

    With `legacy`, WHOOSH answers. With `shadow`, WHOOSH answers, and SWOOSH's results are compared with it. With
    `swoosh`, SWOOSH answers. `swoosh rollout status` lists the parts.
    """
    for each in PARTS if part == "all" else (part,):
        report(connection, run(command(connection, key, "FLAG_SET", {"name": f"route.{each}", "value": route})))


@rollout.command(epilog="Example: swoosh rollout bypass --minutes 30 --key admin.pem")
@click.option(
    "--minutes",
    type=click.IntRange(min=1),
    default=60,
    show_default=True,
    help="After how many minutes the bypass ends by itself.",
)
@click.option("--end", is_flag=True, help="End the bypass now.")
@key_option("An admin's key")
@connected
def bypass(connection: Connection, minutes: int, end: bool, key: Key) -> None:
    """Send everything back to WHOOSH at once, for a limited time."""

    async def ask() -> Outcome:
        async with connection.client() as client:
            now_ms = (await client.health())["consensus"]["clock_ms"]
        on = {"value": "on", "expires_ms": now_ms + minutes * MINUTE_MS}
        inputs = {"name": "bypass", **({"value": "off"} if end else on)}
        return await _command(connection, key, "FLAG_SET", inputs)

    report(connection, run(ask()))


def _is_over(said: dict[str, Any]) -> bool:
    """Whether SWOOSH has replaced WHOOSH: it answers all callers, and all nodes say that they have no WHOOSH."""
    is_alone = not said["replaces"] and said["calls"].get("nodes") == said["calls"].get("missing") == []
    return is_alone and said["plan"] is not None and set(said["routes"].values()) == {"swoosh"}


def _whoosh(said: dict[str, Any]) -> str:
    """The WHOOSH that is replaced, or what became of it."""
    if said["replaces"]:
        return str(said["replaces"])
    if _is_over(said):
        return "replaced; SWOOSH answers all callers"
    if said["calls"].get("nodes"):
        return f"none on the node that answered; whoosh.legacy_url is set on {', '.join(said['calls']['nodes'])}"
    if said["calls"].get("missing") and said["plan"]:
        return "none on the nodes that answered"
    return "none; set whoosh.legacy_url of every node"


async def _ask(connection: Connection) -> dict[str, Any]:
    async with connection.client() as client:
        found: dict[str, Any] = await client.get("/rollout")
    return found


async def _command(connection: Connection, key: Key, transition: str, inputs: dict[str, Any]) -> Outcome:
    """Submit a command that the first statechart does not have, or understands otherwise."""
    async with connection.client() as client:
        if "ROLLOUT_PLANNED" not in (await chart_in_force(client)).cluster.transitions:
            fail(
                "this needs statechart 2, and the cluster runs 1; `swoosh upgrade activate` puts the new one into force"
            )
    return await command(connection, key, transition, inputs)


def _read(path: Path) -> RolloutPlan:
    try:
        plan = msgspec.convert(strict_yaml(read_text(path), str(path)), RolloutPlan)
    except ChartError as error:
        fail(str(error))
    except msgspec.ValidationError as error:
        fail(f"{path}: {error}")
    for sign, stop in plan.stop.items():
        if stop.source not in SOURCES:
            fail(f"{path}: {sign}: there is no source {stop.source!r}; the sources are {', '.join(SOURCES)}")
    if "difference" not in plan.stop:
        click.echo(f"{path} has no sign for differences; they only delay the next switch", err=True)
    return plan
