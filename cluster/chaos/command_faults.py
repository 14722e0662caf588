"""Causes faults with the operator's own shell commands.

A command learns of its node only through variables, so no name or address is ever read as shell code.
"""

from __future__ import annotations

import asyncio
import os
import tempfile
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path
from typing import Annotated
from urllib.parse import urlsplit

import msgspec

from cluster.agents.policy.text import tail
from cluster.chaos.faults import READY_WITHIN_SECONDS, Aborted, Fault, Injector
from cluster.chaos.leftovers import Command, Record
from cluster.chaos.nodes import Nodes
from cluster.chaos.plan import Do, Step
from cluster.cli.node_survey import ASK_SECONDS
from cluster.runtime.children import ChildProcess, StopMethod
from cluster.runtime.together import end_all
from swoosh import text

_SILENCES = frozenset({Do.KILL, Do.STOP, Do.PAUSE, Do.POWER_CUT})
_CUTS = frozenset({Do.ISOLATE, Do.MUTE, Do.DEAFEN})
COMMAND_FAULTS = _SILENCES | _CUTS
"""The faults that happen to single nodes, and whose effect can be seen from outside."""
PATIENCE_SECONDS = 5 * READY_WITHIN_SECONDS
"""How long a node may take to come back. A machine may have to boot, and a large store is verified first."""

Script = Annotated[str, msgspec.Meta(min_length=1)]


class FaultCommands(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """How to cause one kind of fault, and how to undo it. ``timeout`` is the limit for each, in seconds."""

    cause: Script
    undo: Script
    timeout: Annotated[float, msgspec.Meta(gt=0)] = 120.0


def read_commands(path: Path) -> dict[Do, FaultCommands]:
    """The commands in a TOML file.

    Raises:
        Aborted: it cannot be read, or has another form.
    """
    found, where = {}, str(path)
    try:
        for name, section in text.parse_toml(text.decode(path.read_bytes())).items():
            where = f"{path}, [{name}]"
            if name not in COMMAND_FAULTS:
                raise ValueError(f"commands can cause only {', '.join(sorted(COMMAND_FAULTS))}")
            found[Do(name)] = msgspec.convert(section, FaultCommands)
    except (OSError, ValueError, msgspec.ValidationError) as error:
        raise Aborted(f"{where}: {error}") from None
    if not found:
        raise Aborted(f"{path} has no fault; write a section such as [kill], with the commands cause and undo")
    return found


class CommandFaults(Injector[Nodes]):
    """Runs the commands of each fault. Its undo is in the ``record`` from before it begins until it has succeeded."""

    def __init__(self, cluster: Nodes, commands: Mapping[Do, FaultCommands], record: Record, seed: int) -> None:
        super().__init__(cluster, seed)
        self._commands, self._record = commands, record
        cluster.patience = PATIENCE_SECONDS

    async def _fault(self, step: Step, fault: Fault) -> AsyncIterator[None]:
        commands, fault.effective = self._commands[step.do], False
        watching = asyncio.ensure_future(self._watch(fault))
        failures: list[str] = []
        try:
            for node in fault.nodes:
                self._record.left.undo.append(self._command(node, commands.undo, commands.timeout))
                self._record.store()
                await run(self._command(node, commands.cause, commands.timeout))
            fault.start = time.monotonic()
            yield
        except Aborted as failure:
            failures.append(str(failure))
        finally:
            await end_all([watching])
            await undo_all(self._record, failures)
        if failures:
            raise Aborted(f"{failures[0]}\nIts undo has succeeded. Correct `cause` under [{step.do}], and run again")
        await self.cluster.up(*fault.nodes)

    def _command(self, node: str, script: str, seconds: float) -> Command:
        hosts = {name: str(urlsplit(url).hostname) for name, url in self.cluster.nodes.items()}
        variables = {"CHAOS_NODE": node, "CHAOS_HOST": hosts.pop(node), "CHAOS_OTHER_HOSTS": " ".join(hosts.values())}
        return Command(node, script, os.getcwd(), variables, seconds)

    async def _watch(self, fault: Fault) -> None:
        """Look for the effect all the time, since a supervisor may restart a node before the fault is undone."""
        unaffected = set(fault.nodes)
        while unaffected:
            reports = (await self.cluster.survey()).reports
            unaffected &= reports.keys()
            for node, report in reports.items() if fault.do in _CUTS else ():
                if missed := {peer["id"] for peer in report["consensus"]["peers"] if not peer["reachable"]}:
                    unaffected -= {node, *missed}
            fault.effective = not unaffected
            await asyncio.sleep(ASK_SECONDS)

    async def _has_effect(self, fault: Fault) -> bool:
        return fault.effective


async def undo_all(record: Record, earlier: Sequence[str] = ()) -> None:
    """Run every undo command in the record, also after one has failed. Those that fail stay there.

    Raises:
        Aborted: one has failed. Its text begins with the ``earlier`` failures.
    """
    failures = []
    for command in list(record.left.undo):
        try:
            await run(command)
        except Aborted as failure:
            failures.append(str(failure))
        else:
            record.left.undo.remove(command)
            record.store()
    if failures:
        advice = (
            "The fault may still last. Run the same `swoosh chaos` with --repair to try again. If you undo it by hand, "
            f'remove it from "undo" in {record.path}'
        )
        raise Aborted("\n".join([*earlier, *failures, advice]))


async def run(command: Command) -> None:
    """Run a command to its end. What it leaves running, such as a node that it has started, stays.

    Raises:
        Aborted: it has failed, or has not ended in time.
    """
    about = f"the command `{command.script.strip()}` for {command.node}"
    with tempfile.TemporaryFile() as output:
        child = ChildProcess(
            ("sh", "-ec", command.script),
            folder=Path(command.folder),
            environment=os.environ | command.variables,
            stdout=output,
            stderr=output,
        )
        try:
            async with child.running(StopMethod.KILL_GROUP) as process:
                code = await asyncio.wait_for(process.wait(), command.seconds)
        except TimeoutError:
            raise Aborted(f"{about} has not ended within {command.seconds:g} s, so its effect is unknown") from None
        except OSError as error:
            raise Aborted(f"{about} cannot start: {error}") from None
        if code:
            output.seek(0)
            printed = tail(output.read().decode(errors="replace"), 10) or "it printed nothing"
            raise Aborted(f"{about} has failed with exit code {code}: {printed}")
