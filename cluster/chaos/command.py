"""Implements ``swoosh chaos``.

It uses only the directory or the endpoints on its command line, so it never tests a real cluster by accident.
"""

import asyncio
import os
import random
import shlex
import signal
import sys
import traceback
import uuid
from collections.abc import Collection, Iterator, Mapping
from contextlib import closing, contextmanager, redirect_stdout
from dataclasses import asdict, dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import click

from cluster.chaos import remote, report
from cluster.chaos.command_faults import CommandFaultInjector, FaultCommands, read_fault_commands
from cluster.chaos.directories import BalancedCluster, list_platform_faults
from cluster.chaos.faults import ProgressPrinter, RunAborted
from cluster.chaos.interference import require_long_retention_and_stable_members
from cluster.chaos.leftovers import (
    ChaosLeftoversFile,
    find_cluster_id_in_leftovers,
    get_leftovers_folder,
    list_unrepaired_leftovers,
)
from cluster.chaos.local_faults import LOCAL_FAULTS
from cluster.chaos.migration.live import start_migration_site
from cluster.chaos.migration.story import MigrationOutcome
from cluster.chaos.migration.summary import format_migration_summary
from cluster.chaos.nodes import ObservedCluster
from cluster.chaos.own_projects import ChaosExperiment
from cluster.chaos.plan import FaultKind, FaultTarget, InvalidChaosPlan, Plan, build_default_plan, read_chaos_plan
from cluster.chaos.programs import ExpectationFailed
from cluster.chaos.result import ChaosResult, RunVerdict, judge_chaos_run
from cluster.chaos.run import RunObservations
from cluster.chaos.run_file import read_run_file, write_run_file
from cluster.chaos.throwaway import start_throwaway_cluster
from cluster.chaos.whoosh.access import WhooshAccess, find_whoosh_access, require_no_rollout
from cluster.cli.common import known_clusters
from cluster.cli.common.connection import parse_endpoint
from cluster.cli.common.expected_cluster import ExpectedCluster
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FILE, EXISTING_FOLDER, read_user_file
from cluster.cli.common.output import output_option, print_json
from cluster.cli.common.output_files import OutputFile, OutputKind
from cluster.cli.common.questions import is_user_present
from cluster.config import Misconfigured
from cluster.directory.opening import open_directory
from cluster.directory.platform_directory import PlatformDirectory
from cluster.local_cluster.throwaway import remove_abandoned_folders
from cluster.runtime.paths import exists
from cluster.runtime.process import catch_stop_signals
from cluster.runtime.together import cancel_and_wait
from swoosh.client import Client, ClientError, Key, Rejected
from swoosh.client.tokens import (
    ReadCredential,
    prefer_given_token,
)
from swoosh.text import replace_unprintable


@dataclass(frozen=True, slots=True)
class _TargetCluster:
    """Holds the endpoints of the operator's own cluster that a chaos run tests, and the signing key and read token
    for that cluster.
    """

    endpoints: list[str]
    key: Key
    token: ReadCredential
    directory: PlatformDirectory | None = None

    @classmethod
    def from_directory(cls, path: Path, key: Key | None, token: str | None) -> _TargetCluster:
        """Find the cluster of a directory. End the command if another one answers in its place."""
        directory = open_directory(path)
        if not isinstance(directory, PlatformDirectory):
            raise RunAborted(
                f"{path} was made without --for, so it does not say how to cause faults. In place of --cluster, give "
                f"--commands, --key {shlex.quote(str(path / 'keys' / 'operator.pem'))} and one --endpoint for each "
                "node; see docs/chaos.md#cause-other-faults"
            )
        expected = ExpectedCluster(directory.cluster_id, str(path))
        key = key or directory.load_admin_key()
        endpoints = [expected.choose_address(directory.summary.addresses or [directory.endpoint])]
        expected.exit_if_another_answers(endpoints, RunVerdict.INVALID)
        return cls(endpoints, key, prefer_given_token(token, key), directory)

    def find_id_in_leftovers(self) -> str | None:
        """Return the cluster's id if an earlier run has left something in it."""
        if self.directory is None:
            return find_cluster_id_in_leftovers(self.endpoints)
        own = self.directory.cluster_id
        return own if any(left.cluster_id == own for left in list_unrepaired_leftovers()) else None

    async def undo_leftover_changes(self, record: ChaosLeftoversFile) -> None:
        await remote.undo_faults_and_close_projects(
            record, self.endpoints, self.key, self.token, ProgressPrinter().print_warning
        )


@dataclass(frozen=True, slots=True)
class _FinishedRun:
    """Holds what a run has observed, the credentials of WHOOSH's callers, and the logs of throwaway nodes."""

    observed: RunObservations
    whoosh: WhooshAccess | None
    logs: Mapping[str, str] = field(default_factory=dict)


@contextmanager
def _end_inconclusively_on_error() -> Iterator[None]:
    """Keep an unexpected exception from ending the command with 1, which would say that a guarantee was violated."""
    try:
        yield
    except click.exceptions.Exit, click.Abort, click.ClickException:
        raise
    except Exception as error:
        print_message(traceback.format_exc())
        exit_with_error(f"there is no verdict, because of an unexpected {type(error).__name__}", RunVerdict.INVALID)


@click.command(epilog="Example: swoosh chaos")
@click.option(
    "--plan",
    "plan_file",
    type=EXISTING_FILE,
    help="A YAML file that lists faults. Default: a few common faults, each applied to the leader.",
)
@click.option(
    "--migration",
    is_flag=True,
    help="Use the built-in plan that takes throwaway nodes and a simulated WHOOSH through a migration.",
)
@click.option(
    "--cluster",
    "directory",
    type=EXISTING_FOLDER,
    help="Your cluster's directory. The command takes the address, the key and the ways to cause faults from it.",
)
@click.option("--endpoint", "endpoints", multiple=True, help="Base URL of a node of your cluster; repeat it for each.")
@click.option(
    "--via", metavar="URL", help="Send the callers' requests through this address, such as your load balancer."
)
@click.option(
    "--commands", type=EXISTING_FILE, help="A TOML file with commands that cause and undo faults in your cluster."
)
@click.option(
    "--key",
    type=EXISTING_FILE,
    help="An operator's key (Ed25519, PKCS #8 PEM). Default: the key that belongs to --cluster.",
)
@click.option(
    "--token-file",
    type=EXISTING_FILE,
    help="A file with the token to read with, in place of the key. Default: SWOOSH_TOKEN.",
)
@click.option(
    "--whoosh-callers",
    is_flag=True,
    help="Also play WHOOSH's agents and a forge in your cluster. Real agents that poll for work see their tasks.",
)
@click.option(
    "--whoosh-token-file",
    type=EXISTING_FILE,
    help="A file with a token that has the roles service and agent. Default: one that --cluster has.",
)
@click.option(
    "--webhook-secret-file",
    type=EXISTING_FILE,
    help="A file with the secret of Gitea's webhooks. Default: the one that --cluster has.",
)
@click.option("--judge", type=EXISTING_FILE, help="Only judge the ZIP file of an earlier run again.")
@click.option("--yes", is_flag=True, help="Cause faults in your cluster without asking.")
@click.option("--repair", is_flag=True, help="Only undo what a killed or failed run has left.")
@click.option("--seed", type=click.IntRange(min=0), help="Repeat the random choices of an earlier run.")
@click.option(
    "--report",
    "page",
    type=OutputFile(OutputKind("chaos report", rb"<!doctype html>.*<span class=verdict ")),
    help="Where to write the HTML report. Default: chaos-DATE-TIME.html. A failed run leaves a ZIP file beside it.",
)
@output_option
@_end_inconclusively_on_error()
def chaos(
    plan_file: Path | None,
    migration: bool,
    directory: Path | None,
    endpoints: tuple[str, ...],
    via: str | None,
    commands: Path | None,
    key: Path | None,
    token_file: Path | None,
    whoosh_callers: bool,
    whoosh_token_file: Path | None,
    webhook_secret_file: Path | None,
    judge: Path | None,
    yes: bool,
    repair: bool,
    seed: int | None,
    page: Path | None,
    output: str,
) -> None:
    """Kill and partition nodes under load, and check that nothing is lost.

    It makes a throwaway cluster on this machine, unless --cluster or --endpoint names your own; see docs/chaos.md.

    The exit code is 0 if all guarantees held, 1 if one was violated, and 3 if the run is inconclusive or cannot start.
    """
    own_options = (directory, endpoints, via, commands, key, token_file, whoosh_token_file, webhook_secret_file)
    if migration and (any(own_options) or whoosh_callers or plan_file or judge or repair or page):
        raise click.UsageError("--migration has its own plan, nodes and summary, so add only --seed and --output")
    if migration:
        raise click.exceptions.Exit(_test_migration(random.randrange(10**6) if seed is None else seed, output))
    if judge and (plan_file or directory or endpoints or via or repair):
        raise click.UsageError("--judge reads only its file, so leave out the plan and the cluster")
    if judge:
        raise click.exceptions.Exit(_judge_file(judge, page, output))
    if (whoosh_token_file or webhook_secret_file) and not (whoosh_callers and (directory or endpoints)):
        raise click.UsageError("a token or a secret of WHOOSH's callers is for your own cluster, with --whoosh-callers")
    if directory and endpoints:
        raise click.UsageError("--cluster has the address, so leave out --endpoint")
    if endpoints and not (key and (commands or repair)):
        raise click.UsageError("--endpoint needs --key and --commands; see docs/chaos.md")
    if not (directory or endpoints) and (commands or key or token_file or via):
        raise click.UsageError("give --cluster, or name each node with --endpoint; SWOOSH_ENDPOINTS is not read here")
    name = f"chaos-{datetime.now(UTC):%Y%m%d-%H%M%S}"
    page = page or Path(f"{name}.html")
    chosen = random.randrange(10**6) if seed is None else seed
    again = shlex.join(["swoosh", *sys.argv[1:], *(["--seed", str(chosen)] if seed is None else [])])
    try:
        token = read_user_file(token_file).strip() if token_file else known_clusters.read_token_variable()
        urls = [parse_endpoint(part) for text in endpoints for part in text.replace(",", " ").split()]
        signer = Key.load(key) if key else None
        target = _TargetCluster([*dict.fromkeys(urls)], signer, prefer_given_token(token, signer)) if signer else None
        if directory:
            target = _TargetCluster.from_directory(directory, signer, token if token_file else None)
        has_repaired = asyncio.run(_clean_up_earlier_runs(target))
        if others := _describe_leftovers_in_other_clusters():
            print_message(others)
        if repair and others and not has_repaired:
            raise click.exceptions.Exit(RunVerdict.INVALID)
        if repair:
            print_message("Nothing is left to undo here." if others else "Nothing is left to undo.")
            return
        scripts = _load_fault_commands(commands, target)
        experiment = ChaosExperiment(
            _load_and_check_plan(plan_file, scripts or LOCAL_FAULTS),
            chosen,
            f"{name}-{uuid.uuid4().hex[:4]}-",
            again,
            via=parse_endpoint(via) if via else None,
        )
        if target and whoosh_callers:
            given = (_read_whoosh_token(whoosh_token_file), _read_secret(webhook_secret_file))
            experiment = replace(experiment, whoosh=find_whoosh_access(target.directory, *given))
        if not os.access(page if exists(page) else page.parent, os.W_OK):
            raise RunAborted(f"{page} cannot be written; name another file with --report")
        with redirect_stdout(sys.stderr):
            if target:
                cluster = asyncio.run(_connect_to_cluster(target, remote.SETTLE_SECONDS if has_repaired else 0))
                asyncio.run(_require_testable_cluster(cluster, experiment))
                _ask_user_to_confirm_faults(target, cluster, experiment, scripts, yes)
                finished = asyncio.run(_run_on_operator_cluster(experiment, target, cluster, scripts))
            else:
                finished = asyncio.run(_run_on_throwaway_cluster(experiment))
    except (RunAborted, InvalidChaosPlan, ExpectationFailed, ClientError, Misconfigured, OSError, ValueError) as error:
        exit_with_error(str(error), RunVerdict.INVALID)
    result = judge_chaos_run(*finished.observed)
    file = None if result.ending is RunVerdict.HELD else _keep_run(finished, page, token)
    _report_result(result, page, file, output)
    raise click.exceptions.Exit(result.ending)


def _test_migration(seed: int, output: str) -> RunVerdict:
    try:
        with redirect_stdout(sys.stderr):
            asyncio.run(_clean_up_earlier_runs(None))
            outcome = asyncio.run(_migrate_until_interrupted(seed))
    except (RunAborted, ExpectationFailed, OSError) as error:
        exit_with_error(str(error), RunVerdict.INVALID)
    if output == "json":
        print_json({**asdict(outcome), "violations": [each._asdict() for each in outcome.violations], "seed": seed})
    else:
        click.echo(replace_unprintable("\n".join([*format_migration_summary(outcome), f"Seed:     {seed}"])))
    return RunVerdict.VIOLATED if outcome.violations else RunVerdict.HELD


async def _migrate_until_interrupted(seed: int) -> MigrationOutcome:
    stopped = _watch_for_interruption()
    print_message("Starting a simulated WHOOSH, and a throwaway cluster of 3 nodes in front of it.")
    async with start_migration_site(seed) as site:
        migrating = asyncio.create_task(site.migrate())
        endings: list[asyncio.Future[Any]] = [migrating, stopped]
        await asyncio.wait(endings, return_when=asyncio.FIRST_COMPLETED)
        if not migrating.done():
            await cancel_and_wait([migrating])
            raise RunAborted("the migration was interrupted, so it proves nothing")
        return migrating.result()


def _read_secret(file: Path | None) -> str | None:
    return read_user_file(file).strip() if file else None


def _read_whoosh_token(file: Path | None) -> str | None:
    token = _read_secret(file)
    if token and len(token.split()) > 1:
        raise RunAborted(f"{file} must hold only the token, without a name or roles")
    return token


def _judge_file(file: Path, page: Path | None, output: str) -> RunVerdict:
    try:
        result = judge_chaos_run(*read_run_file(file))
    except (RunAborted, OSError) as error:
        exit_with_error(str(error), RunVerdict.INVALID)
    _report_result(result, page, file, output)
    return result.ending


def _keep_run(finished: _FinishedRun, page: Path, token: str | None) -> Path | None:
    """Write the run's file beside its report, under a name that is free. Return None if that fails."""
    file = page.with_name(f"{page.name.removesuffix('.html')}.zip")
    while exists(file):
        file = file.with_stem(f"{file.stem}-run")
    whoosh = finished.whoosh
    secrets = (token, whoosh.token, whoosh.webhook_secret) if whoosh else (token,)
    try:
        write_run_file(file, finished.observed, finished.logs, [each for each in secrets if each])
    except OSError as error:
        print_message(f"The run's file could not be written: {error}")
        return None
    return file


def _load_fault_commands(file: Path | None, target: _TargetCluster | None) -> dict[FaultKind, FaultCommands]:
    if file:
        return read_fault_commands(file)
    return asyncio.run(list_platform_faults(target.directory)) if target and target.directory else {}


def _load_and_check_plan(file: Path | None, possible: Collection[FaultKind]) -> Plan:
    plan = read_chaos_plan(file) if file else build_default_plan(possible)
    if others := plan.fault_kinds - set(possible):
        raise InvalidChaosPlan(
            f"{file} has {', '.join(sorted(others))}, but this run can cause only {', '.join(sorted(possible))}"
        )
    if not plan.callers:
        raise InvalidChaosPlan(f"{file} needs at least one caller")
    return plan


async def _clean_up_earlier_runs(target: _TargetCluster | None) -> bool:
    """Undo the faults and other changes that earlier chaos runs have left behind.

    Return whether the operator's cluster ``target`` was repaired.
    """
    if remove_abandoned_folders(get_leftovers_folder()):
        print_message("Removed the throwaway cluster of a run that was killed.")
    if target is None or not (cluster_id := target.find_id_in_leftovers()):
        return False
    with closing(ChaosLeftoversFile(cluster_id, target.endpoints)) as record:
        print_message("Repairing what an earlier run has left.")
        await target.undo_leftover_changes(record)
    return True


def _describe_leftovers_in_other_clusters() -> str:
    """Describe the unrepaired faults and open projects that earlier chaos runs have left in other clusters, with
    the commands that repair them. A cluster that this run reaches by different addresses counts as another cluster.
    """
    lines = []
    for left in list_unrepaired_leftovers():
        what = f"a fault of {', '.join(each.node for each in left.undo)}" if left.undo else "open projects"
        endpoints = shlex.join(word for url in left.endpoints for word in ("--endpoint", url))
        lines.append(f"An earlier run has left {what} in the cluster {left.cluster_id}. To repair that:")
        lines.append(f"  swoosh chaos --repair --key KEY {endpoints}")
    return "\n".join(lines)


async def _connect_to_cluster(target: _TargetCluster, seconds: float) -> ObservedCluster:
    known = BalancedCluster(target.directory, target.endpoints[0], target.token) if target.directory else None
    cluster = await remote.discover_cluster(target.endpoints, target.token, seconds, known)
    async with Client(target.endpoints, token=target.token) as client:
        try:
            await client.state()
        except Rejected as error:
            raise RunAborted(f"{error}. Give an operator's key for all projects, and no --token-file") from None
        await remote.require_operator_key(target.key, client)
    return cluster


async def _require_testable_cluster(cluster: ObservedCluster, experiment: ChaosExperiment) -> None:
    await require_long_retention_and_stable_members(cluster, experiment.plan)
    if experiment.via:
        await remote.require_address_of_cluster(experiment.via, cluster)
    if experiment.whoosh:
        await require_no_rollout(cluster)


def _ask_user_to_confirm_faults(
    target: _TargetCluster,
    cluster: ObservedCluster,
    experiment: ChaosExperiment,
    scripts: Mapping[FaultKind, FaultCommands],
    yes: bool,
) -> None:
    name = f" of {target.directory.path}" if target.directory else ""
    print_message(f"This causes real faults in the cluster {cluster.cluster_id}{name} ({', '.join(cluster.nodes)}):")
    for step in experiment.plan.steps:
        times = f", {step.times} times" if step.times > 1 else ""
        outage = " (an OUTAGE for all callers)" if step.to in (FaultTarget.ALL, FaultTarget.MAJORITY) else ""
        print_message(f"  {step.do} {step.to} for {step.hold:g} s{times}{outage}: {scripts[step.do].cause.strip()}")
    print_message(
        f"It works in {len(experiment.project_names)} new projects, {experiment.prefix}*, and closes them afterwards."
    )
    if experiment.whoosh:
        print_message("Real agents that poll for work will see the tasks of these projects.")
    if not (yes or (is_user_present() and click.confirm("Go on?", err=True))):
        raise RunAborted("no fault was caused. To confirm without a question, add --yes")


async def _run_on_throwaway_cluster(experiment: ChaosExperiment) -> _FinishedRun:
    stopped = _watch_for_interruption()
    print_message(f"Starting a throwaway cluster of {experiment.plan.nodes} nodes.")
    async with start_throwaway_cluster(experiment.plan.nodes, experiment.seed) as throwaway:
        key = throwaway.faults.cluster.load_key("operator")
        experiment = replace(experiment, whoosh=throwaway.whoosh)
        observed = await experiment.run(throwaway.faults, key, "a throwaway cluster", stopped)
        return _FinishedRun(observed, throwaway.whoosh, throwaway.read_logs())


async def _run_on_operator_cluster(
    experiment: ChaosExperiment,
    target: _TargetCluster,
    cluster: ObservedCluster,
    scripts: Mapping[FaultKind, FaultCommands],
) -> _FinishedRun:
    stopped = _watch_for_interruption()
    with closing(ChaosLeftoversFile(cluster.cluster_id, target.endpoints)) as record:
        record.left.projects += experiment.project_names
        record.write_to_disk()
        faults = CommandFaultInjector(cluster, scripts, record, experiment.seed)
        observed = await experiment.run(faults, target.key, f"the cluster {cluster.cluster_id}", stopped)
        try:
            await target.undo_leftover_changes(record)
        except RunAborted as reason:
            observed.run.inconclusive.append(str(reason))
        return _FinishedRun(observed, experiment.whoosh)


def _watch_for_interruption() -> asyncio.Future[object]:
    """Return a future that completes on Ctrl-C, on SIGTERM, or when the terminal closes, as when an SSH connection
    breaks.
    """
    stopped = asyncio.ensure_future(catch_stop_signals())
    if is_user_present():
        asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, signal.raise_signal, signal.SIGTERM)
    return stopped


def _report_result(result: ChaosResult, page: Path | None, file: Path | None, output: str) -> None:
    try:
        if page:  # first, since the terminal may be gone
            page.write_text(report.render_html_report(result), encoding="utf-8")
    except OSError as error:
        print_message(f"The report could not be written: {error}")
    if output == "json":
        print_json({**result.build_summary(), "report": page and str(page), "file": file and str(file)})
        return
    lines = list(report.format_terminal_summary(result))
    if page:
        lines.append(f"Report:   {page}")
    if file:
        lines.append(f"File:     {file} has the whole run. See docs/chaos.md#examine-a-failed-run")
    click.echo(replace_unprintable("\n".join(lines)))
