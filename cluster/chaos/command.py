"""``swoosh chaos``. Only endpoints on its command line count, so that it never tests a real cluster by accident."""

from __future__ import annotations

import asyncio
import os
import random
import shlex
import signal
import sys
import uuid
from collections.abc import Collection, Mapping
from contextlib import closing, redirect_stdout
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import click

from cluster.agents.local.throwaway import remove_abandoned
from cluster.chaos import remote, report
from cluster.chaos.command_faults import CommandFaults, FaultCommands, read_commands
from cluster.chaos.faults import Aborted, Teller
from cluster.chaos.leftovers import Record, leftovers_folder, recorded_cluster, unrepaired
from cluster.chaos.local_faults import LOCAL_FAULTS
from cluster.chaos.nodes import Nodes
from cluster.chaos.own_projects import Experiment
from cluster.chaos.plan import BadPlan, Do, Plan, To, default_plan, read
from cluster.chaos.programs import Trouble
from cluster.chaos.result import Ending, Result
from cluster.chaos.throwaway import throwaway
from cluster.cli import known_clusters
from cluster.cli.connection import address
from cluster.cli.messages import fail, say
from cluster.cli.options import FILE, read_text
from cluster.cli.output import output_option, print_json
from cluster.cli.questions import is_user_present
from cluster.runtime.process import stop_signal
from swoosh.client import Client, ClientError, Key, Rejected
from swoosh.text import legible


@dataclass(frozen=True, slots=True)
class _Target:
    """An operator's cluster, and what a run needs there."""

    endpoints: list[str]
    key: Key
    token: str | None

    async def repair(self, record: Record) -> None:
        await remote.repair(record, self.endpoints, self.key, self.token, Teller().warn)


@click.command(epilog="Example: swoosh chaos")
@click.option("--plan", "plan_file", type=FILE, help="A YAML file that lists faults. Default: some for the leader.")
@click.option("--endpoint", "endpoints", multiple=True, help="Base URL of a node of your cluster; repeat it for each.")
@click.option("--commands", type=FILE, help="With --endpoint: a TOML file with commands that cause and undo faults.")
@click.option("--key", type=FILE, help="With --endpoint: an operator's key (Ed25519, PKCS #8 PEM).")
@click.option("--token-file", type=FILE, help="A file with the token that reads need. Default: SWOOSH_TOKEN.")
@click.option("--yes", is_flag=True, help="Cause faults in your cluster without asking.")
@click.option("--repair", is_flag=True, help="Only undo what a killed or failed run has left.")
@click.option("--seed", type=click.IntRange(min=0), help="Repeat the random choices of an earlier run.")
@click.option(
    "--report",
    "page",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Where to write the HTML report. Default: chaos-DATE-TIME.html.",
)
@output_option
def chaos(
    plan_file: Path | None,
    endpoints: tuple[str, ...],
    commands: Path | None,
    key: Path | None,
    token_file: Path | None,
    yes: bool,
    repair: bool,
    seed: int | None,
    page: Path | None,
    output: str,
) -> None:
    """Kill and partition nodes under load, and check that nothing is lost.

    Without --endpoint, it makes a throwaway cluster on this machine. With it, it tests your own; see docs/chaos.md.

    The exit code is 0 if all promises held, 1 if one was broken, and 3 if the run proves nothing or could not start.
    """
    if endpoints and not (key and (commands or repair)):
        raise click.UsageError("--endpoint needs --key and --commands; see docs/chaos.md")
    if not endpoints and (commands or key or token_file):
        raise click.UsageError("name each node of your cluster with --endpoint; SWOOSH_ENDPOINTS is not read here")
    name = f"chaos-{datetime.now(UTC):%Y%m%d-%H%M%S}"
    page, chosen = page or Path(f"{name}.html"), random.randrange(10**6) if seed is None else seed
    again = shlex.join(["swoosh", *sys.argv[1:], *(["--seed", str(chosen)] if seed is None else [])])
    try:
        token = read_text(token_file).strip() if token_file else known_clusters.token_variable()
        urls = [address(part) for text in endpoints for part in text.replace(",", " ").split()]
        target = _Target(list(dict.fromkeys(urls)), Key.load(key), token) if key else None
        has_repaired = asyncio.run(_repair(target))
        if others := _left_elsewhere():
            say(others)
        if repair and others and not has_repaired:
            raise click.exceptions.Exit(Ending.INVALID)
        if repair:
            say("Nothing is left to undo here." if others else "Nothing is left to undo.")
            return
        scripts = read_commands(commands) if commands else {}
        experiment = Experiment(
            _plan(plan_file, scripts or LOCAL_FAULTS), chosen, f"{name}-{uuid.uuid4().hex[:4]}-", again
        )
        if not os.access(page if page.exists() else page.parent, os.W_OK):
            raise Aborted(f"{page} cannot be written; name another file with --report")
        with redirect_stdout(sys.stderr):
            if target:
                cluster = asyncio.run(_connect(target, remote.SETTLE_SECONDS if has_repaired else 0))
                _confirm(cluster, experiment, scripts, yes)
                result = asyncio.run(_on_own_cluster(experiment, target, cluster, scripts))
            else:
                result = asyncio.run(_on_throwaway(experiment))
    except (Aborted, BadPlan, Trouble, ClientError, OSError, ValueError) as error:
        fail(str(error), Ending.INVALID)
    _show(result, page, output)
    raise click.exceptions.Exit(result.ending)


def _plan(file: Path | None, possible: Collection[Do]) -> Plan:
    plan = read(file) if file else default_plan(possible)
    if others := plan.faults - set(possible):
        raise BadPlan(
            f"{file} has {', '.join(sorted(others))}, but this run can cause only {', '.join(sorted(possible))}"
        )
    if not plan.callers:
        raise BadPlan(f"{file} needs at least one caller")
    return plan


async def _repair(target: _Target | None) -> bool:
    """Undo what earlier runs have left. Returns whether that has changed the operator's cluster."""
    if remove_abandoned(leftovers_folder()):
        say("Removed the throwaway cluster of a run that was killed.")
    if target is None or not (cluster_id := recorded_cluster(target.endpoints)):
        return False
    with closing(Record(cluster_id, target.endpoints)) as record:
        say("Repairing what an earlier run has left.")
        await target.repair(record)
    return True


def _left_elsewhere() -> str:
    """What earlier runs have left in clusters that this one does not name, or names by other addresses."""
    lines = []
    for left in unrepaired():
        what = f"a fault of {', '.join(each.node for each in left.undo)}" if left.undo else "open projects"
        endpoints = shlex.join(word for url in left.endpoints for word in ("--endpoint", url))
        lines.append(f"An earlier run has left {what} in the cluster {left.cluster_id}. To repair that:")
        lines.append(f"  swoosh chaos --repair --key KEY {endpoints}")
    return "\n".join(lines)


async def _connect(target: _Target, seconds: float) -> Nodes:
    cluster = await remote.find_nodes(target.endpoints, target.token, seconds)
    async with Client(target.endpoints, token=target.token) as client:
        try:
            await client.state()
        except Rejected as error:
            raise Aborted(f"{error}. Give a token that the nodes know with --token-file") from None
    return cluster


def _confirm(cluster: Nodes, experiment: Experiment, scripts: Mapping[Do, FaultCommands], yes: bool) -> None:
    say(f"This causes real faults in the cluster {cluster.cluster_id} ({', '.join(cluster.nodes)}):")
    for step in experiment.plan.steps:
        times = f", {step.times} times" if step.times > 1 else ""
        outage = " (an OUTAGE for all callers)" if step.to in (To.ALL, To.MAJORITY) else ""
        say(f"  {step.do} {step.to} for {step.hold:g} s{times}{outage}: {scripts[step.do].cause.strip()}")
    say(f"It works in {len(experiment.projects)} new projects, {experiment.prefix}*, and closes them afterwards.")
    if not (yes or (is_user_present() and click.confirm("Go on?", err=True))):
        raise Aborted("no fault was caused. To confirm without a question, add --yes")


async def _on_throwaway(experiment: Experiment) -> Result:
    stopped = _interruption()
    say(f"Starting a throwaway cluster of {experiment.plan.nodes} nodes.")
    async with throwaway(experiment.plan.nodes, experiment.seed) as faults:
        return await experiment.run(faults, faults.cluster.key("operator"), "a throwaway cluster", stopped)


async def _on_own_cluster(
    experiment: Experiment, target: _Target, cluster: Nodes, scripts: Mapping[Do, FaultCommands]
) -> Result:
    stopped = _interruption()
    with closing(Record(cluster.cluster_id, target.endpoints)) as record:
        record.left.projects += experiment.projects
        record.store()
        faults = CommandFaults(cluster, scripts, record, experiment.seed)
        result = await experiment.run(faults, target.key, f"the cluster {cluster.cluster_id}", stopped)
        try:
            await target.repair(record)
        except Aborted as reason:
            result.thin = list(dict.fromkeys([*result.thin, str(reason)]))
        return result


def _interruption() -> asyncio.Future[object]:
    """Is done after Ctrl-C, SIGTERM, or the end of the terminal, as when an SSH connection breaks."""
    stopped = asyncio.ensure_future(stop_signal())
    if is_user_present():
        asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, signal.raise_signal, signal.SIGTERM)
    return stopped


def _show(result: Result, page: Path, output: str) -> None:
    try:
        page.write_text(report.page(result), encoding="utf-8")  # first, since the terminal may be gone
    except OSError as error:
        say(f"The report could not be written: {error}")
    if output == "json":
        print_json({**result.summary(), "report": str(page)})
    else:
        click.echo(legible("\n".join([*report.lines(result), f"Report:   {page}"])))
