"""Checks that this machine has what `swoosh up` needs. It asks no model, and prints nothing that could contain a
key.
"""

import asyncio
import os
import re
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from humanize import naturalsize

from cluster.agents.adapters.registry import ADAPTERS_BY_NAME, create_adapter
from cluster.agents.adapters.structured import CodingAgent
from cluster.agents.interfaces import SandboxMode
from cluster.agents.local.check_search import find_check_candidates
from cluster.agents.local.forge_use import FORGE_SETUP_ERRORS, ForgeConnector, ForgeOptions, describe_forge_connection
from cluster.agents.local.readiness import probe_built_in_sandbox, run_probe_command
from cluster.agents.local.records import load_run_record, read_last_base_branch
from cluster.agents.policy.applications.databases import format_shared_database_warning
from cluster.agents.policy.attempts import memory
from cluster.agents.policy.startup.trial_run import (
    describe_suggested_check,
    explain_missing_check,
    list_left_out_test_warnings,
)
from cluster.agents.workspace import ports
from cluster.agents.workspace.sandbox.mode import require_working_sandbox
from cluster.agents.workspace.settings import read_sandbox_mode
from cluster.agents.workspace.shared_databases import find_shared_databases
from cluster.common.text import sanitize_text, to_one_line, to_short_line
from cluster.git.command import Git, GitError
from cluster.git.errors import RepositoryError
from cluster.git.version import require_supported_git
from cluster.local_cluster import node_ports, resources
from cluster.local_cluster.connecting import are_own_nodes_stopped, open_repository_client
from cluster.local_cluster.copies import CopiedRepositoryError
from cluster.local_cluster.files import get_check_disabled_marker_path, get_forge_settings_path, get_listen_address_path
from cluster.local_cluster.home import RepositoryHome, find_repository_home
from cluster.network.ports import FIRST_WORKSPACE_PORT, LAST_WORKSPACE_PORT, is_port_in_use
from cluster.runtime import system
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists
from cluster.runtime.user import get_user_home_folder
from swoosh.client import ClientError, Policy

CLUSTER_PROBE_TIMEOUT_SECONDS = 3.0
_VERSION_PATTERN = re.compile(r"(\d+)\.(\d+)(?:\.\d+)?")


class DoctorSeverity(StrEnum):
    """Says how serious a finding of `swoosh doctor` is.

    A problem keeps agents from working, whereas a warning does not.
    """

    OK = "ok"
    WARNING = "warning"
    PROBLEM = "problem"


@dataclass(frozen=True, slots=True)
class DoctorFinding:
    """Holds the result of checking one topic. For a warning or a problem, ``text`` ends with what to do."""

    topic: str
    level: DoctorSeverity
    text: str


async def run_diagnostics(
    folder: Path, clock: Clock, agent: str | None = None, forge: ForgeOptions | None = None
) -> list[DoctorFinding]:
    """Check this machine and the repository that contains ``folder``, and return all findings.

    If ``agent``, a value of ``--agent``, is given, check only that agent instead of all installed agents. Check the
    forge if ``forge`` is given, or if this clone has used a forge before.
    """
    found = [await _check_git_installation()]
    home = None
    if found[0].level is DoctorSeverity.OK:
        try:
            home = await find_repository_home(folder)
            found.append(await _check_repository(home))
            if commit := await Git(home.top).resolve_revision("HEAD"):
                found.append(await _check_test_command(home, commit))
            if databases := await find_shared_databases(home):
                warning = to_one_line(format_shared_database_warning(databases))
                found.append(DoctorFinding("database", DoctorSeverity.WARNING, warning))
        except RepositoryError as error:
            found.append(DoctorFinding("repository", DoctorSeverity.WARNING, str(error)))
    # This check comes first, since it takes the token out of the environment.
    if home and (forge or exists(get_forge_settings_path(home))):
        found.append(await _check_forge(home, forge or ForgeOptions(), clock))
    on_sandbox = await _check_sandbox(home)
    checkout = home.top if home else None
    mode = SandboxMode.STRICT if on_sandbox.level is DoctorSeverity.OK else SandboxMode.OFF
    agents = (
        await _check_installed_agents(checkout, mode, clock)
        if agent is None
        else [await _check_chosen_agent(agent, checkout, mode, clock)]
    )
    found += [on_sandbox, *agents, await _check_cluster_availability(home, clock), _check_workspace_ports()]
    return [*found, *_check_machine_resources(home.git_folder if home else folder)]


async def _check_git_installation() -> DoctorFinding:
    try:
        return DoctorFinding("git", DoctorSeverity.OK, f"version {await require_supported_git()}")
    except GitError as error:
        return DoctorFinding("git", DoctorSeverity.PROBLEM, str(error))


async def _check_repository(home: RepositoryHome) -> DoctorFinding:
    if await Git(home.top).resolve_revision("HEAD") is None and not home.remote:
        text = f"{home.top} has no commit yet; make one with `git commit --allow-empty -m Begin`"
        return DoctorFinding("repository", DoctorSeverity.PROBLEM, text)
    return DoctorFinding("repository", DoctorSeverity.OK, str(home.top))


async def _check_test_command(home: RepositoryHome, commit: str) -> DoctorFinding:
    """Say which check `swoosh up` would use. Do not run it."""
    if (record := load_run_record(home)) and record.rules.check:
        command = to_one_line(sanitize_text(record.rules.check))
        return DoctorFinding("check", DoctorSeverity.OK, f"`{command}`, as in the last run")
    if exists(get_check_disabled_marker_path(home)):
        text = "nothing is tested, because of an earlier --check ''; name a test command with --check 'COMMAND'"
        return DoctorFinding("check", DoctorSeverity.WARNING, text)
    found = await find_check_candidates(home, commit)
    if usable := next((each for each in found.detected if not each.missing), None):
        text = f"`{usable.command}`, found in {usable.source}; `swoosh up` tries it before any agent starts"
        if left_out := " ".join(list_left_out_test_warnings(usable)):
            return DoctorFinding("check", DoctorSeverity.WARNING, to_one_line(f"{text}. {left_out}"))
        return DoctorFinding("check", DoctorSeverity.OK, to_one_line(text))
    sentences = explain_missing_check(found.detected, None), *map(describe_suggested_check, found.suggested[:1])
    return DoctorFinding("check", DoctorSeverity.WARNING, " ".join(sentences))


async def _check_forge(home: RepositoryHome, options: ForgeOptions, clock: Clock) -> DoctorFinding:
    try:
        return DoctorFinding(
            "forge",
            DoctorSeverity.OK,
            describe_forge_connection(
                *await ForgeConnector(home, options, clock).check_forge_access(read_last_base_branch(home))
            ),
        )
    except FORGE_SETUP_ERRORS as error:
        return DoctorFinding("forge", DoctorSeverity.PROBLEM, str(error))


async def _check_sandbox(home: RepositoryHome | None) -> DoctorFinding:
    try:
        if read_sandbox_mode(home) is SandboxMode.OFF:
            text = "it is off, so agents and their tests have all your rights; `swoosh up --sandbox strict` turns it on"
            return DoctorFinding("sandbox", DoctorSeverity.WARNING, text)
        await require_working_sandbox(SandboxMode.STRICT)
    except RepositoryError as error:
        return DoctorFinding("sandbox", DoctorSeverity.PROBLEM, str(error))
    return DoctorFinding("sandbox", DoctorSeverity.OK, "bubblewrap works")


# --- agents -----------------------------------------------------------------------------------------------------------


async def _check_installed_agents(checkout: Path | None, mode: SandboxMode, clock: Clock) -> list[DoctorFinding]:
    """Return one finding for each installed agent. Report a problem only if none of them is ready."""
    installed = [agent for agent in ADAPTERS_BY_NAME.values() if shutil.which(agent.name)]
    found = await asyncio.gather(
        *(_check_agent_usability(agent(agent.name), checkout, mode, clock) for agent in installed)
    )
    if any(each.level is DoctorSeverity.OK for each in found):
        return found
    if found:
        return [
            *found,
            DoctorFinding("agents", DoctorSeverity.PROBLEM, "none of the installed agents is ready; fix one of them"),
        ]
    commands = ", ".join(map(_format_install_command, ADAPTERS_BY_NAME.values()))
    other = "To check an agent that speaks ACP, use `swoosh doctor --agent 'acp COMMAND'`"
    other += ". A program of your own needs no check: start it with `swoosh agent -- COMMAND`"
    return [
        DoctorFinding(
            "agents",
            DoctorSeverity.PROBLEM,
            f"no coding agent is on the PATH; install one of them: {commands}. {other}",
        )
    ]


async def _check_chosen_agent(spec: str, checkout: Path | None, mode: SandboxMode, clock: Clock) -> DoctorFinding:
    from cluster.agents.adapters.acp.adapter import AcpAdapter
    from cluster.agents.adapters.acp.handshake import diagnose_handshake_failure

    try:
        adapter = create_adapter(spec)
        if isinstance(adapter, CodingAgent):
            found = await _check_agent_usability(adapter, checkout, mode, clock)
            return (
                found
                if found.level is DoctorSeverity.OK
                else DoctorFinding(found.topic, DoctorSeverity.PROBLEM, found.text)
            )
        if isinstance(adapter, AcpAdapter) and (why := await diagnose_handshake_failure(adapter, clock)):
            return DoctorFinding(adapter.name, DoctorSeverity.PROBLEM, why)
    except (OSError, ValueError) as error:
        return DoctorFinding("agents", DoctorSeverity.PROBLEM, str(error))
    return DoctorFinding(
        adapter.name, DoctorSeverity.OK, "it speaks the Agent Client Protocol, and has begun a session"
    )


async def _check_agent_usability(
    agent: CodingAgent, checkout: Path | None, mode: SandboxMode, clock: Clock
) -> DoctorFinding:
    succeeded, version_output = await run_probe_command(clock, agent.name, "--version")
    if not succeeded:
        text = (
            f"{agent.title} does not start ({to_short_line(sanitize_text(version_output))}); install it again: "
            f"{_format_install_command(agent)}"
        )
        return DoctorFinding(agent.name, DoctorSeverity.WARNING, text)
    version = _VERSION_PATTERN.search(version_output)
    tested = agent.package.rpartition("@")[2]
    title = f"{agent.title} {version[0]}" if version else agent.title
    if not version or version[0] != tested:
        title += f" (SWOOSH was tested with {tested})"
    try:
        sandbox_warning = await probe_built_in_sandbox(agent, checkout, mode, clock)
    except RepositoryError as error:
        return DoctorFinding(agent.name, DoctorSeverity.WARNING, str(error))
    account = agent.detect_account(checkout)
    if account.is_external or await _is_agent_logged_in(agent, clock):
        text = to_one_line(f"{title} has a login or a key, and is paid for by {account.text}")
        return DoctorFinding(agent.name, DoctorSeverity.OK, f"{text}. {sandbox_warning}" if sandbox_warning else text)
    return DoctorFinding(agent.name, DoctorSeverity.WARNING, f"{title} shows no login. {agent.login}")


async def _is_agent_logged_in(agent: CodingAgent, clock: Clock) -> bool:
    probe = agent.login_probe
    if any(map(os.environ.get, probe.variables)) or any(
        os.path.exists(agent.list_state_paths()[0].path / each) for each in probe.files
    ):
        return True
    return bool(
        probe.arguments and re.search(probe.answer, (await run_probe_command(clock, agent.name, *probe.arguments))[1])
    )


def _format_install_command(agent: CodingAgent | type[CodingAgent]) -> str:
    return f"`npm install -g {agent.package.rpartition('@')[0]}`"


# --- ports, disk and memory -------------------------------------------------------------------------------------------


async def _check_cluster_availability(home: RepositoryHome | None, clock: Clock) -> DoctorFinding:
    """Check whether the repository's cluster responds, or can be started."""
    if home is None or not exists(home.cluster_file):
        usual = range(node_ports.FIRST_PORT + 1, node_ports.LAST_PORT, node_ports.PORTS_APART)
        if all(is_port_in_use(("127.0.0.1", port)) for port in usual):
            return DoctorFinding(
                "cluster", DoctorSeverity.PROBLEM, "all usual ports are in use; choose one with `swoosh up --port N`"
            )
        return DoctorFinding("cluster", DoctorSeverity.OK, "there is none yet, and `swoosh up` has free ports for one")
    try:
        if are_own_nodes_stopped(home) and not home.is_swoosh_up_running:
            return _check_node_ports(home)
        member = home.read_membership()
        async with open_repository_client(
            home, home.load_signing_key(), Policy(budget=CLUSTER_PROBE_TIMEOUT_SECONDS)
        ) as client:
            await client.state(member.project, projection=["Meta"])
    except CopiedRepositoryError as error:
        return DoctorFinding("cluster", DoctorSeverity.PROBLEM, str(error))
    except ClientError as error:
        advice = f"see the logs in {home.nodes_folder}" if exists(home.nodes_folder) else "ask its operator"
        return DoctorFinding("cluster", DoctorSeverity.PROBLEM, f"the cluster does not answer ({error}); {advice}")
    except (OSError, ValueError, KeyError) as error:
        text = f"a file in {home.folder} cannot be read ({error}); restore it from a backup"
        return DoctorFinding("cluster", DoctorSeverity.PROBLEM, text)
    return DoctorFinding("cluster", DoctorSeverity.OK, f"it answers at {', '.join(member.endpoints)}")


def _check_node_ports(home: RepositoryHome) -> DoctorFinding:
    needed = node_ports.read_node_ports(home.nodes_folder)
    if taken := [port for port in needed if is_port_in_use(("127.0.0.1", port))]:
        text = f"another program uses its port {taken[0]}"
        if not exists(get_listen_address_path(home)):
            return DoctorFinding("cluster", DoctorSeverity.WARNING, f"{text}; `swoosh up` will choose another one")
        return DoctorFinding(
            "cluster", DoctorSeverity.PROBLEM, f"{text}; stop it, or choose another one with `swoosh up --port N`"
        )
    return DoctorFinding(
        "cluster", DoctorSeverity.OK, f"it is stopped, and its ports are free: {', '.join(map(str, needed))}"
    )


def _check_workspace_ports() -> DoctorFinding:
    try:
        ports.reserve_port_range().release_ports()
    except RepositoryError as error:
        return DoctorFinding("ports", DoctorSeverity.PROBLEM, str(error))
    return DoctorFinding(
        "ports",
        DoctorSeverity.OK,
        f"workspaces find free ones between {FIRST_WORKSPACE_PORT} and {LAST_WORKSPACE_PORT}",
    )


def _check_machine_resources(folder: Path) -> Iterator[DoctorFinding]:
    if why := resources.describe_disk_shortage([folder, get_user_home_folder()]):
        yield DoctorFinding("resources", DoctorSeverity.PROBLEM, why)
    elif (available := system.measure_available_memory()) < memory.DEFAULT_ATTEMPT_BYTES:
        text = f"only {naturalsize(available)} of memory are free, so agents may have to take turns"
        yield DoctorFinding("resources", DoctorSeverity.WARNING, f"{text}; close other programs")
    else:
        yield DoctorFinding("resources", DoctorSeverity.OK, "there is enough disk space and memory to start")
    if not system.can_sync_durably(folder):
        text = f"the volume of {folder} may lose written data in a power cut; move the repository to a local disk"
        yield DoctorFinding("disk", DoctorSeverity.WARNING, text)
    if not system.IS_LINUX:
        text = "SWOOSH is written for macOS but has not yet been run on it; try it on a copy of your repository first"
        yield DoctorFinding("system", DoctorSeverity.WARNING, text)
