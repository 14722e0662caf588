"""Implements ``swoosh prepare``, with which the script ``apply`` of a cluster's directory begins."""

import re
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click
from msgspec.structs import replace

from cluster.cli.common.command_check import check_arguments
from cluster.cli.common.expected_cluster import ExpectedCluster
from cluster.cli.common.messages import print_message
from cluster.cli.common.options import EXISTING_FOLDER
from cluster.cli.operations.closing_reads import announce_closing, finish_closing
from cluster.cli.operations.directory_options import exit_on_directory_error
from cluster.config import Misconfigured
from cluster.directory import releases
from cluster.directory.apply_script import write_apply_script
from cluster.directory.opening import open_platform_directory
from cluster.directory.platform_directory import PlatformDirectory
from cluster.directory.platforms.platform import Release
from cluster.directory.preparation import prepare_directory
from cluster.directory.revisions import allow_older_workstation, allow_overwriting, check_applied_revisions
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists

if TYPE_CHECKING:
    from cluster.cli.operations.health_survey import ClusterHealthSurvey


@click.command(epilog="Example: swoosh prepare my-cluster")
@click.argument("path", type=EXISTING_FOLDER, metavar="DIRECTORY")
@click.option(
    "--applied",
    metavar="REVISIONS",
    help="Only check that DIRECTORY is up to date. REVISIONS are the revisions that the platform has recorded as "
    "applied.",
)
@click.option(
    "--overwrite",
    metavar="REVISION",
    help="Let the next apply undo this revision, which was applied from another copy of DIRECTORY.",
)
@click.option(
    "--allow-downgrade",
    is_flag=True,
    help="Let the next apply install the previous release, and let that release apply DIRECTORY. This works only "
    "until `swoosh upgrade activate`, and most nodes must answer.",
)
@click.option(
    "--installs",
    metavar="'VERSION STATECHART'",
    hidden=True,
    help="For DIRECTORY/apply: only check that the nodes may get the image with this release.",
)
@click.option(
    "--finished",
    is_flag=True,
    hidden=True,
    help="For DIRECTORY/apply: only note that it has succeeded, and say if an activation is needed.",
)
def prepare(
    path: Path, applied: str | None, overwrite: str | None, allow_downgrade: bool, installs: str | None, finished: bool
) -> None:
    """Check a cluster's directory, and generate the files for its platform.

    It loads the configuration as each node will, checks the settings of the platform, the helper and the backups,
    and then writes DIRECTORY/generated. It changes no running cluster. DIRECTORY/apply runs this command first.
    """
    with exit_on_directory_error():
        directory = open_platform_directory(path)
        if finished:
            _forget_earlier_endpoints(directory)
            releases.end_downgrade(directory)
            finish_closing(directory)
            if advice := _survey_nodes(directory).describe_needed_activation():
                print_message(f"WARNING: {advice}")
            return
        if installs is not None:
            releases.accept_release(directory, _parse_release(installs), partial(_ask_nodes, directory))
            return
        if overwrite:
            allow_overwriting(directory, overwrite)
        if applied is not None:
            check_applied_revisions(directory, applied.split())
            if release := directory.platform.read_release(directory.path):
                releases.accept_release(directory, release, partial(_ask_nodes, directory))
            return
        if exists(directory.settings_path):  # otherwise the next step says what is missing
            _refuse_what_would_fail_later(directory)
        announce_closing(directory)
        cluster, warnings = prepare_directory(directory, SystemClock())
        if allow_downgrade:
            releases.allow_downgrade(directory, _ask_nodes(directory))
            allow_older_workstation(directory)
            write_apply_script(directory, allows_older_release=True)
    for warning in warnings:
        print_message(f"WARNING: {warning}")
    print_message(f"The files of {', '.join(directory.names)} are valid, as revision {cluster.revision}.")
    if allow_downgrade:
        image = "" if directory.platform.read_release(path) else f" name its image in {directory.settings_path},"
        print_message(f"To go back, install the previous release here,{image} and run {directory.apply_command}")
        print_message("Do not run `swoosh upgrade activate` in the meantime.")


def _parse_release(text: str) -> Release:
    if not (found := re.search(r"^(\S+) (\d+)\s*\Z", text, re.MULTILINE)):
        raise Misconfigured(f"the image has not said which release it has, so nothing was applied. It said: {text!r}")
    return Release(found[1], int(found[2]))


def _survey_nodes(directory: PlatformDirectory) -> ClusterHealthSurvey:
    """Ask the members for their health, at any address of the cluster."""
    from cluster.cli.common.errors import run_async_command  # most runs ask no node, and these take long to load
    from cluster.cli.operations.health_survey import fetch_health_at_any_address

    return run_async_command(fetch_health_at_any_address(directory.summary.addresses, directory.cluster_id))


def _ask_nodes(directory: PlatformDirectory) -> releases.RunningNodes:
    """Ask the members for their releases."""
    found = _survey_nodes(directory)
    reports = [report for report in found.reports.values() if "empty_disk" not in report]
    return releases.RunningNodes(
        versions=tuple(report["version"] for report in reports),
        chart_hashes=tuple(report["chart_hash"] for report in reports),
        are_majority=2 * len(reports) > len(found.member_ids),
        missed_activation=found.explain_missed_activation(),
    )


def _refuse_what_would_fail_later(directory: PlatformDirectory) -> None:
    """Raise Misconfigured for the settings that the platform, the helper or the backup would refuse."""
    mistakes = list(directory.platform.find_mistakes(directory.path, directory.nodes))
    for setting, words in directory.platform.map_settings_to_commands(directory.path).items():
        if len(words) == 1:  # it has no options, and takes long to load
            continue
        try:
            check_arguments(words)
        except click.UsageError as error:
            mistakes.append(f"{setting}: `swoosh {words[0]}` would refuse this. {error.format_message()}")
    if mistakes:
        raise Misconfigured("\n".join(f"{directory.settings_path}: {each}" for each in mistakes))


def _forget_earlier_endpoints(directory: PlatformDirectory) -> None:
    """Forget the earlier addresses, unless the cluster still answers only there, as after Ansible's --check."""
    summary = directory.summary
    expected = ExpectedCluster(directory.cluster_id, str(directory.path))
    if summary.earlier_endpoints and expected.choose_address(summary.addresses) not in summary.earlier_endpoints:
        directory.commit(replace(summary, earlier_endpoints=()), {})
