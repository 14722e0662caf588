"""``swoosh retention``: shows and sets for how long the nodes keep records, idempotency keys and finished tasks."""

from __future__ import annotations

import re
from typing import Any

import click
import msgspec

from cluster.cli.connection import Connection, connected
from cluster.cli.messages import fail, say
from cluster.cli.options import yes_option
from cluster.cli.propose import Step, signs
from cluster.cli.queries import chart_in_force, state_of
from swoosh import limits
from swoosh.client import Client
from swoosh.hlc import time_text
from swoosh.proposal import CLUSTER
from swoosh.retention import KEEP_EVERYTHING
from swoosh.state import Retention, RetentionPolicy, Settings

FOREVER = "forever"
_UNITS_MS = {"y": 365 * 86_400_000, "w": 7 * 86_400_000, "d": 86_400_000, "h": 3_600_000, "min": 60_000, "s": 1_000}
_PERIOD = re.compile(rf"([0-9]{{1,9}})({'|'.join(_UNITS_MS)})")


class PeriodType(click.ParamType[int]):
    """A period in milliseconds, such as ``90d``; 0 for ``forever``. There is no ``m``, which some read as months."""

    name = "period"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        if value == FOREVER:
            return 0
        found = _PERIOD.fullmatch(str(value))
        period_ms = int(found[1]) * _UNITS_MS[found[2]] if found else 0
        if not 0 < period_ms <= limits.RETENTION_MS_MAX:
            expected = f"a whole number with a unit ({', '.join(_UNITS_MS)}) up to 100y, such as 90d, or `{FOREVER}`"
            self.fail(f"expected {expected}; got {value!r}", param, ctx)
        return period_ms


def period_text(period_ms: int) -> str:
    """A period as `PeriodType` reads it, in days or less."""
    units = ((unit, ms) for unit, ms in _UNITS_MS.items() if unit not in ("y", "w") and period_ms % ms == 0)
    unit, unit_ms = next(units, ("ms", 1))
    return f"{period_ms // unit_ms}{unit}" if period_ms else FOREVER


@click.group()
def retention() -> None:
    """Show and set for how long the nodes keep records, keys and finished tasks."""


@retention.command(epilog="Example: swoosh retention show --project atlas")
@click.option("--project", help="Also show this project's period, and what has been removed from it.")
@connected
def show(connection: Connection, project: str | None) -> None:
    """Show the retention period. If removal is held up, `swoosh status` says why."""
    policy = connection.ask(_of_cluster)
    own = connection.ask(lambda client: _of_project(client, project)) if project else Retention()
    rows = [("the cluster", _policy_text(policy))]
    if project:
        rows.append((f"project {project}", _policy_text(own.policy) if own.policy else "as the cluster"))
    last = (
        f"Records 1 to {own.removed.seq} are removed, up to {time_text(own.removed.stamp_ms)}." if own.removed else ""
    )
    connection.show({"cluster": policy, "project": own if project else None}, ("OF", "KEPT"), rows, last)


@signs(retention, "An admin's key", epilog="Example: swoosh retention set 90d --key admin.pem")
@click.argument("period", type=PeriodType())
@click.option("--project", help="Only this project. Without it, all that have no period of their own.")
@click.option(
    "--archive/--no-archive",
    default=None,
    help="Whether nothing may leave the nodes before it is in the archive. Default: yes if the nodes have an archive.",
)
@click.option("--allow-short", is_flag=True, help="Allow a period under a day. A later retry is then applied again.")
@yes_option
def set(
    connection: Connection, period: int, project: str | None, archive: bool | None, allow_short: bool, yes: bool
) -> Step:
    """Remove records, idempotency keys and finished tasks from the nodes once they are older than PERIOD.

    PERIOD is a number with a unit (y, w, d, h, min or s), such as 90d. `forever` keeps everything, and is the default.
    A request that is retried after the period is a new request. See docs/retention.md.
    """
    _check_possible(connection, project)
    if 0 < period < limits.RETENTION_MS_USUAL_MIN and not allow_short:
        fail(
            f"{period_text(period)} is under a day, and a request that is retried after the period is applied again; "
            "name a longer period, or add --allow-short"
        )
    policy = RetentionPolicy(period, bool(period) and _is_archived(connection, archive))
    _confirm(policy, f"project {project}" if project else "every project without a period of its own", yes)
    inputs = {"period_ms": policy.period_ms, "archive": policy.archive, "allow_short": allow_short}
    return Step("RETENTION_SET", inputs, project) if project else Step("CLUSTER_RETENTION_SET", inputs)


@signs(retention, "An admin's key", epilog="Example: swoosh retention unset --project atlas --key admin.pem")
@click.option("--project", required=True, help="The project's name.")
@yes_option
def unset(connection: Connection, project: str, yes: bool) -> Step:
    """Let a project have the cluster's period again."""
    _check_possible(connection, project)
    _confirm(connection.ask(_of_cluster), f"project {project}", yes)
    return Step("RETENTION_SET", {"follow_cluster": True}, project)


def _check_possible(connection: Connection, project: str | None) -> None:
    if project == CLUSTER:
        fail(f"the records of {CLUSTER} always stay; leave out --project to set the period of all projects")
    if "RETENTION_SET" not in connection.ask(chart_in_force).project.transitions:
        fail("retention needs statechart 6; upgrade all nodes, and activate it as `swoosh upgrade` says")
    if project:
        connection.ask(lambda client: _of_project(client, project))


def _is_archived(connection: Connection, wanted: bool | None) -> bool:
    """Whether the new policy has an archive. ``wanted`` is None if the user did not say."""
    has_archive = bool(connection.ask(lambda client: client.health()).get("archive"))
    if wanted and not has_archive:
        say("The nodes have no archive, so nothing is removed until you set archive.path on each.")
    return has_archive if wanted is None else wanted


def _confirm(policy: RetentionPolicy, whose: str, yes: bool) -> None:
    if not policy.period_ms:
        return
    fate = "moved to the archive" if policy.archive else "deleted for good, without an archive"
    say(f"In {whose}, records and finished tasks older than {period_text(policy.period_ms)} will be {fate}.")
    if not yes:
        click.confirm("Go on?", abort=True, err=True)


def _policy_text(policy: RetentionPolicy) -> str:
    fate = ", then archived" if policy.archive else ", then deleted"
    return period_text(policy.period_ms) + (fate if policy.period_ms else "")


async def _of_cluster(client: Client) -> RetentionPolicy:
    settings = (await state_of(client, CLUSTER, "Settings")).projection["Settings"]
    return msgspec.convert(settings, Settings).retention or KEEP_EVERYTHING


async def _of_project(client: Client, project: str) -> Retention:
    return msgspec.convert((await state_of(client, project, "Retention")).projection.get("Retention", {}), Retention)
