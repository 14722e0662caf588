"""Examines what `swoosh up` needs of this machine. It asks no model, and repeats nothing that could hold a key."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from cluster.agents.adapters.registry import AGENTS, adapter_for
from cluster.agents.adapters.structured import CodingAgent
from cluster.agents.connecting import is_stopped, open_client
from cluster.agents.copies import CopiedRepositoryError
from cluster.agents.git.command import Git, GitError
from cluster.agents.home import Home, find_home
from cluster.agents.interfaces import RepositoryError, SandboxMode
from cluster.agents.local import node_ports
from cluster.agents.local.files import forge_file, listen_file
from cluster.agents.local.forge_use import TROUBLES, ForgeOptions, ForgeUse, describe
from cluster.agents.local.readiness import run_briefly, try_own_sandbox
from cluster.agents.local.records import last_base
from cluster.agents.policy.attempts import memory
from cluster.agents.policy.text import clean, one_line, short_line
from cluster.agents.workspace import ports, resources, sandbox
from cluster.network.ports import is_taken
from cluster.runtime import system
from cluster.runtime.clock import Clock
from swoosh.client import ClientError, Policy

GIT_VERSION_MIN = (2, 34)
CLUSTER_SECONDS = 3.0
_VERSION = re.compile(r"(\d+)\.(\d+)(?:\.\d+)?")
_INSTALL_GIT = "install git {}.{} or newer, for example with `sudo apt install git` or `brew install git`".format(
    *GIT_VERSION_MIN
)


class Level(StrEnum):
    """How much a finding matters. With a problem, agents cannot work; with a warning, they can."""

    OK = "ok"
    WARNING = "warning"
    PROBLEM = "problem"


@dataclass(frozen=True, slots=True)
class Finding:
    """What was found about one topic. Unless all is well, ``text`` ends with what to do."""

    topic: str
    level: Level
    text: str


async def examine(
    folder: Path, clock: Clock, agent: str | None = None, forge: ForgeOptions | None = None
) -> list[Finding]:
    """All findings about this machine, and about the repository that contains ``folder``.

    With ``agent``, a value of ``--agent``, only that one is examined instead of all installed agents. The forge
    is examined if ``forge`` is given, or this clone has used one.
    """
    found, home = [await _git(clock)], None
    if found[0].level is Level.OK:
        try:
            home = await find_home(folder)
            found.append(await _repository(home))
        except GitError as error:
            found.append(Finding("repository", Level.WARNING, str(error)))
    if home and (forge or forge_file(home).exists()):  # first, since it takes the token out of the environment
        found.append(await _forge(home, forge or ForgeOptions(), clock))
    on_sandbox, checkout = await _sandbox(), home.top if home else None
    mode = SandboxMode.PROTECT if on_sandbox.level is Level.OK else SandboxMode.OFF
    agents = (
        await _agents(checkout, mode, clock) if agent is None else [await _chosen_agent(agent, checkout, mode, clock)]
    )
    found += [on_sandbox, *agents, await _cluster(home, clock), _workspace_ports()]
    return [*found, *_machine(home.git_folder if home else folder)]


async def _git(clock: Clock) -> Finding:
    if shutil.which("git") is None:
        return Finding("git", Level.PROBLEM, f"git is not installed; {_INSTALL_GIT}")
    succeeded, said = await run_briefly(clock, "git", "--version")
    if not succeeded or not (version := _VERSION.search(said)):
        return Finding("git", Level.PROBLEM, f"git does not start ({short_line(clean(said))}); {_INSTALL_GIT}")
    if (int(version[1]), int(version[2])) < GIT_VERSION_MIN:
        return Finding("git", Level.PROBLEM, f"version {version[0]} is too old; {_INSTALL_GIT}")
    return Finding("git", Level.OK, f"version {version[0]}")


async def _repository(home: Home) -> Finding:
    if await Git(home.top).resolve("HEAD") is None and not home.remote:
        text = f"{home.top} has no commit yet; make one with `git commit --allow-empty -m Begin`"
        return Finding("repository", Level.PROBLEM, text)
    return Finding("repository", Level.OK, str(home.top))


async def _forge(home: Home, options: ForgeOptions, clock: Clock) -> Finding:
    try:
        return Finding("forge", Level.OK, describe(*await ForgeUse(home, options, clock).check(last_base(home))))
    except TROUBLES as error:
        return Finding("forge", Level.PROBLEM, str(error))


async def _sandbox() -> Finding:
    said: list[str] = []
    if await sandbox.choose(None, SandboxMode.PROTECT, said.append) is SandboxMode.OFF:
        return Finding("sandbox", Level.WARNING, said[0])
    return Finding("sandbox", Level.OK, "bubblewrap works")


# --- agents -----------------------------------------------------------------------------------------------------------


async def _agents(checkout: Path | None, mode: SandboxMode, clock: Clock) -> list[Finding]:
    """One finding for each installed agent. There is a problem only if none of them is ready."""
    installed = [agent for agent in AGENTS.values() if shutil.which(agent.name)]
    found = await asyncio.gather(*(_agent(agent(agent.name), checkout, mode, clock) for agent in installed))
    if any(each.level is Level.OK for each in found):
        return found
    if found:
        return [*found, Finding("agents", Level.PROBLEM, "none of the installed agents is ready; fix one of them")]
    commands = ", ".join(map(_install_command, AGENTS.values()))
    other = "To check an agent that speaks ACP, use `swoosh doctor --agent 'acp COMMAND'`"
    return [
        Finding("agents", Level.PROBLEM, f"no coding agent is on the PATH; install one of them: {commands}. {other}")
    ]


async def _chosen_agent(spec: str, checkout: Path | None, mode: SandboxMode, clock: Clock) -> Finding:
    from cluster.agents.adapters.acp.adapter import Acp
    from cluster.agents.adapters.acp.handshake import why_unusable

    try:
        adapter = adapter_for(spec)
        if isinstance(adapter, CodingAgent):
            found = await _agent(adapter, checkout, mode, clock)
            return found if found.level is Level.OK else Finding(found.topic, Level.PROBLEM, found.text)
        if isinstance(adapter, Acp) and (why := await why_unusable(adapter, clock)):
            return Finding(adapter.name, Level.PROBLEM, why)
    except (OSError, ValueError) as error:
        return Finding("agents", Level.PROBLEM, str(error))
    return Finding(adapter.name, Level.OK, "it speaks the Agent Client Protocol, and has begun a session")


async def _agent(agent: CodingAgent, checkout: Path | None, mode: SandboxMode, clock: Clock) -> Finding:
    succeeded, said = await run_briefly(clock, agent.name, "--version")
    if not succeeded:
        text = f"{agent.title} does not start ({short_line(clean(said))}); install it again: {_install_command(agent)}"
        return Finding(agent.name, Level.WARNING, text)
    version, tested = _VERSION.search(said), agent.package.rpartition("@")[2]
    title = f"{agent.title} {version[0]}" if version else agent.title
    if not version or version[0] != tested:
        title += f" (SWOOSH was tested with {tested})"
    try:
        doubt = await try_own_sandbox(agent, checkout, mode, clock)
    except RepositoryError as error:
        return Finding(agent.name, Level.WARNING, str(error))
    if await _has_login(agent, clock):
        text = one_line(f"{title} has a login or a key, and is paid for by {agent.account(checkout).text}")
        return Finding(agent.name, Level.OK, f"{text}. {doubt}" if doubt else text)
    return Finding(agent.name, Level.WARNING, f"{title} shows no login. {agent.login}")


async def _has_login(agent: CodingAgent, clock: Clock) -> bool:
    probe = agent.login_probe
    if any(map(os.environ.get, probe.variables)) or any(
        os.path.exists(agent.state()[0] / each) for each in probe.files
    ):
        return True
    return bool(
        probe.arguments and re.search(probe.answer, (await run_briefly(clock, agent.name, *probe.arguments))[1])
    )


def _install_command(agent: CodingAgent | type[CodingAgent]) -> str:
    return f"`npm install -g {agent.package.rpartition('@')[0]}`"


# --- ports, disk and memory -------------------------------------------------------------------------------------------


async def _cluster(home: Home | None, clock: Clock) -> Finding:
    """Whether the repository's cluster answers, or can be started."""
    if home is None or not home.cluster_file.exists():
        usual = range(node_ports.FIRST_PORT + 1, node_ports.LAST_PORT, node_ports.PORTS_APART)
        if all(is_taken(("127.0.0.1", port)) for port in usual):
            return Finding("cluster", Level.PROBLEM, "all usual ports are in use; choose one with `swoosh up --port N`")
        return Finding("cluster", Level.OK, "there is none yet, and `swoosh up` has free ports for one")
    try:
        if is_stopped(home) and not home.is_up:
            return _own_ports(home)
        member = home.membership()
        async with open_client(home, home.key(), Policy(budget=CLUSTER_SECONDS)) as client:
            await client.state(member.project, projection=["Meta"])
    except CopiedRepositoryError as error:
        return Finding("cluster", Level.PROBLEM, str(error))
    except ClientError as error:
        advice = f"see the logs in {home.nodes_folder}" if home.nodes_folder.exists() else "ask who runs it"
        return Finding("cluster", Level.PROBLEM, f"the cluster does not answer ({error}); {advice}")
    except (OSError, ValueError, KeyError) as error:
        text = f"a file in {home.folder} cannot be read ({error}); restore it from a backup"
        return Finding("cluster", Level.PROBLEM, text)
    return Finding("cluster", Level.OK, f"it answers at {', '.join(member.endpoints)}")


def _own_ports(home: Home) -> Finding:
    needed = node_ports.ports_of(home.nodes_folder)
    if taken := [port for port in needed if is_taken(("127.0.0.1", port))]:
        text = f"another program uses its port {taken[0]}"
        if not listen_file(home).exists():
            return Finding("cluster", Level.WARNING, f"{text}; `swoosh up` will choose another one")
        return Finding("cluster", Level.PROBLEM, f"{text}; stop it, or choose another one with `swoosh up --port N`")
    return Finding("cluster", Level.OK, f"it is stopped, and its ports are free: {', '.join(map(str, needed))}")


def _workspace_ports() -> Finding:
    try:
        ports.reserve().release()
    except RepositoryError as error:
        return Finding("ports", Level.PROBLEM, str(error))
    return Finding("ports", Level.OK, f"workspaces find free ones between {ports.FIRST} and {ports.LAST}")


def _machine(folder: Path) -> Iterator[Finding]:
    if why := resources.shortage([folder, Path.home()]):
        yield Finding("resources", Level.PROBLEM, why)
    elif (available := system.available_memory()) < memory.ASSUMED:
        text = f"only {memory.size_text(available)} of memory are free, so agents may have to take turns"
        yield Finding("resources", Level.WARNING, f"{text}; close other programs")
    else:
        yield Finding("resources", Level.OK, "there is enough disk space and memory to start")
    if not system.can_sync(folder):
        text = f"the volume of {folder} may lose written data in a power cut; move the repository to a local disk"
        yield Finding("disk", Level.WARNING, text)
    if not system.IS_LINUX:
        text = "SWOOSH is written for macOS but has not yet been run on it; try it on a copy of your repository first"
        yield Finding("system", Level.WARNING, text)
