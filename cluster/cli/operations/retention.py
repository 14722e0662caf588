"""Implements ``swoosh retention``, which shows and sets how long the nodes keep records, idempotency keys and
finished tasks.
"""

import re
from typing import Any

import click
import msgspec

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import yes_option
from cluster.cli.common.queries import exit_if_statechart_is_outdated, fetch_state_or_exit
from cluster.cli.common.questions import confirm_or_abort
from cluster.cli.common.times import read_user_time
from cluster.cli.projects.propose import ProposalToSign, register_proposal_command
from swoosh import limits
from swoosh.client import Client
from swoosh.entry import TimeGap
from swoosh.hlc import format_timestamp
from swoosh.observed_time import GAPS_ACCEPTED_TRANSITION, format_gap_length, is_gap_in_future
from swoosh.proposal import CLUSTER
from swoosh.retention import KEEP_EVERYTHING
from swoosh.state import RetentionPolicy, RetentionRegion, SettingsRegion

FOREVER = "forever"
_GAP_ADVICE = "Short gaps need no action. If a gap keeps old records longer, `swoosh status` says what to do."
_SHOWN_GAP_MS_MIN = 5_000
"""A shorter gap is no outage: a leader begins to measure only once an entry is committed, which takes a moment."""
_MS_PER_UNIT = {"y": 365 * 86_400_000, "w": 7 * 86_400_000, "d": 86_400_000, "h": 3_600_000, "min": 60_000, "s": 1_000}
_PERIOD_PATTERN = re.compile(rf"([0-9]{{1,9}})({'|'.join(_MS_PER_UNIT)})")


class RetentionPeriodType(click.ParamType[int]):
    """Parses a retention period such as ``90d`` into milliseconds, and ``forever`` into 0.

    The unit for minutes is ``min``. There is no unit ``m``, because some people would read it as months.
    """

    name = "period"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        if value == FOREVER:
            return 0
        found = _PERIOD_PATTERN.fullmatch(str(value))
        period_ms = int(found[1]) * _MS_PER_UNIT[found[2]] if found else 0
        if not 0 < period_ms <= limits.RETENTION_MS_MAX:
            expected = f"a whole number with a unit ({', '.join(_MS_PER_UNIT)}) up to 100y, such as 90d, or `{FOREVER}`"
            self.fail(f"expected {expected}; got {value!r}", param, ctx)
        return period_ms


def format_retention_period(period_ms: int) -> str:
    """Format a retention period as the command line accepts it, such as ``90d``, using days or a smaller unit.

    Format 0 as ``forever``.
    """
    units = ((unit, ms) for unit, ms in _MS_PER_UNIT.items() if unit not in ("y", "w") and period_ms % ms == 0)
    unit, unit_ms = next(units, ("ms", 1))
    return f"{period_ms // unit_ms}{unit}" if period_ms else FOREVER


@click.group()
def retention() -> None:
    """Show and set for how long the nodes keep records, keys and finished tasks."""


@retention.command(epilog="Example: swoosh retention show --project atlas")
@click.option("--project", help="Also show this project's period, and what has been removed from it.")
@add_connection_options
def show(connection: CommandConnection, project: str | None) -> None:
    """Show the retention period, and the gaps in the log's time. If removal is held up, `swoosh status` says why."""
    policy = connection.run_with_client(_fetch_cluster_retention)
    own = (
        connection.run_with_client(lambda client: _fetch_project_retention(client, project))
        if project
        else RetentionRegion()
    )
    rows = [("the cluster", _format_retention_policy(policy))]
    if project:
        rows.append((f"project {project}", _format_retention_policy(own.policy) if own.policy else "as the cluster"))
    last = (
        f"Records 1 to {own.removed.seq} are removed, up to {format_timestamp(own.removed.stamp_ms)}."
        if own.removed
        else ""
    )
    gaps = _fetch_time_gaps(connection)
    document = {"cluster": policy, "project": own if project else None, "time_gaps": gaps}
    shown = [gap for gap in gaps if gap["end_ms"] - gap["start_ms"] >= _SHOWN_GAP_MS_MIN]
    notes = (last, *map(_describe_time_gap, shown), _GAP_ADVICE if shown else "")
    connection.show(document, ("OF", "KEPT"), rows, "\n".join(filter(None, notes)))


@register_proposal_command(retention, "An admin's key", epilog="Example: swoosh retention accept --key admin.pem")
@click.argument("starts", nargs=-1, metavar="[START]...")
@yes_option
def accept(connection: CommandConnection, starts: tuple[str, ...], yes: bool) -> ProposalToSign:
    """Confirm that time has really passed while no leader ran.

    After an outage, a restore or a jump of the clocks, the log's time has a gap. A long gap does not count toward the
    age of records until you accept it. Do not accept a gap that a wrong clock has caused: records would expire early.

    START is the time at which a gap begins, as `swoosh retention show` prints it. Without START, the command accepts
    all gaps, after asking you to confirm.
    """
    known = {format_timestamp(gap["start_ms"]): gap for gap in _fetch_time_gaps(connection)}
    if not known:
        exit_with_error("the log's time has no gap, so there is nothing to accept")
    try:
        starts = tuple(format_timestamp(read_user_time(each).unix_us // 1000) for each in starts)
    except ValueError as error:
        exit_with_error(f"{error}. Nothing was accepted; the gaps begin at {', '.join(known)}")
    if unknown := [start for start in starts if start not in known]:
        exit_with_error(
            f"no gap begins at {unknown[0]}, and nothing was accepted; the gaps begin at {', '.join(known)}"
        )
    gaps = [gap for start, gap in known.items() if start in starts or not starts]
    _exit_if_gap_is_in_future(connection, gaps)
    if yes and not starts:
        exit_with_error(f"--yes needs the gaps that you have checked: swoosh retention accept --yes {' '.join(known)}")
    for gap in gaps:
        print_message(_describe_time_gap(gap))
    print_message(
        "Once this time counts, the records that are older than their period are removed. That cannot be undone."
    )
    if not yes:
        confirm_or_abort("Has this time really passed?")
    return ProposalToSign(GAPS_ACCEPTED_TRANSITION, {"gaps": gaps})


def _exit_if_gap_is_in_future(connection: CommandConnection, gaps: list[dict[str, int]]) -> None:
    clock_ms = connection.run_with_client(lambda client: client.health())["consensus"]["clock_ms"]
    for gap in gaps:
        if is_gap_in_future(TimeGap(gap["start_ms"], gap["end_ms"]), clock_ms):
            exit_with_error(
                f"nothing was accepted, because the gap from {format_timestamp(gap['start_ms'])} has not passed: "
                f"it ends at {format_timestamp(gap['end_ms'])}, and the node's clock shows "
                f"{format_timestamp(clock_ms)}. If that clock is right, leave this gap, and the records expire after "
                "their period. To accept other gaps, name their starts"
            )


def _fetch_time_gaps(connection: CommandConnection) -> list[dict[str, int]]:
    gaps: list[dict[str, int]] = connection.run_with_client(lambda client: client.health()).get("time_gaps", [])
    return gaps


def _describe_time_gap(gap: dict[str, int]) -> str:
    start_ms = gap["start_ms"]
    end_ms = gap["end_ms"]
    span = f"from {format_timestamp(start_ms)} to {format_timestamp(end_ms)}"
    return f"No leader has observed the time {span} ({format_gap_length(end_ms - start_ms)})."


@register_proposal_command(retention, "An admin's key", epilog="Example: swoosh retention set 90d --key admin.pem")
@click.argument("period", type=RetentionPeriodType())
@click.option(
    "--project", help="Set the period only for this project. Default: all projects that have no period of their own."
)
@click.option(
    "--archive/--no-archive",
    default=None,
    help="Whether data must be archived before it is removed. Default: yes if the nodes have an archive.",
)
@click.option(
    "--allow-short",
    is_flag=True,
    help="Allow a period under a day. A request that is retried after the period is then applied a second time.",
)
@yes_option
def set(
    connection: CommandConnection, period: int, project: str | None, archive: bool | None, allow_short: bool, yes: bool
) -> ProposalToSign:
    """Set how long the nodes keep old data.

    They remove records, idempotency keys and finished tasks once those are older than PERIOD.

    PERIOD is a number with a unit (y, w, d, h, min or s), such as 90d. `forever` keeps everything, and is the default.
    A request that is retried after the period counts as a new request. See docs/operations.md#retention.
    """
    _exit_if_retention_cannot_be_set(connection, project)
    if 0 < period < limits.RETENTION_MS_USUAL_MIN and not allow_short:
        exit_with_error(
            f"{format_retention_period(period)} is under a day, "
            "and a request that is retried after the period is applied again; "
            "name a longer period, or add --allow-short"
        )
    policy = RetentionPolicy(period, bool(period) and _should_archive(connection, archive))
    _confirm_retention(policy, f"project {project}" if project else "every project without a period of its own", yes)
    inputs = {"period_ms": policy.period_ms, "archive": policy.archive, "allow_short": allow_short}
    return (
        ProposalToSign("RETENTION_SET", inputs, project) if project else ProposalToSign("CLUSTER_RETENTION_SET", inputs)
    )


@register_proposal_command(
    retention, "An admin's key", epilog="Example: swoosh retention unset --project atlas --key admin.pem"
)
@click.option("--project", required=True, help="The project's name.")
@yes_option
def unset(connection: CommandConnection, project: str, yes: bool) -> ProposalToSign:
    """Let a project use the cluster's retention period again."""
    _exit_if_retention_cannot_be_set(connection, project)
    _confirm_retention(connection.run_with_client(_fetch_cluster_retention), f"project {project}", yes)
    return ProposalToSign("RETENTION_SET", {"follow_cluster": True}, project)


def _exit_if_retention_cannot_be_set(connection: CommandConnection, project: str | None) -> None:
    if project == CLUSTER:
        exit_with_error(f"the records of {CLUSTER} always stay; leave out --project to set the period of all projects")
    connection.run_with_client(exit_if_statechart_is_outdated)
    if project:
        connection.run_with_client(lambda client: _fetch_project_retention(client, project))


def _should_archive(connection: CommandConnection, wanted: bool | None) -> bool:
    """Return whether a new retention policy should archive records before it removes them.

    ``wanted`` is the user's choice. If that is None, archive only if the nodes have an archive.
    """
    has_archive = bool(connection.run_with_client(lambda client: client.health()).get("archive"))
    if wanted and not has_archive:
        print_message("The nodes have no archive, so nothing is removed until you set archive.path on each.")
    return has_archive if wanted is None else wanted


def _confirm_retention(policy: RetentionPolicy, whose: str, yes: bool) -> None:
    if not policy.period_ms:
        return
    fate = "moved to the archive" if policy.archive else "deleted for good, without an archive"
    print_message(
        f"In {whose}, records and finished tasks older than {format_retention_period(policy.period_ms)} will be {fate}."
    )
    if not yes:
        confirm_or_abort("Go on?")


def _format_retention_policy(policy: RetentionPolicy) -> str:
    fate = ", then archived" if policy.archive else ", then deleted"
    return format_retention_period(policy.period_ms) + (fate if policy.period_ms else "")


async def _fetch_cluster_retention(client: Client) -> RetentionPolicy:
    settings = (await fetch_state_or_exit(client, CLUSTER, "Settings")).projection["Settings"]
    return msgspec.convert(settings, SettingsRegion).retention or KEEP_EVERYTHING


async def _fetch_project_retention(client: Client, project: str) -> RetentionRegion:
    return msgspec.convert(
        (await fetch_state_or_exit(client, project, "Retention")).projection.get("Retention", {}), RetentionRegion
    )
