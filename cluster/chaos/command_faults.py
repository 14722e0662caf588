"""Causes faults by running the operator's own shell commands.

A command receives the name and address of its target node only through environment variables, so these values are never
interpreted as shell code.
"""

import asyncio
import os
import tempfile
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path
from typing import Annotated

import msgspec

from cluster.chaos.faults import READY_TIMEOUT_SECONDS, FaultInjector, InjectedFault, RunAborted
from cluster.chaos.leftovers import ChaosLeftoversFile, NodeShellCommand
from cluster.chaos.nodes import ObservedCluster
from cluster.chaos.plan import PROCESS_ENDING_FAULTS, FaultKind, FaultStep
from cluster.cli.operations.node_survey import SURVEY_INTERVAL_SECONDS
from cluster.common.text import sanitize_last_lines
from cluster.runtime.children import ChildProcess, StopMethod
from cluster.runtime.paths import read_user_bytes
from cluster.runtime.together import cancel_and_wait
from swoosh import text
from swoosh.settings_errors import convert_settings

_PARTITION_FAULTS = frozenset({FaultKind.ISOLATE, FaultKind.MUTE, FaultKind.DEAFEN})
COMMAND_FAULTS = PROCESS_ENDING_FAULTS | _PARTITION_FAULTS | {FaultKind.PAUSE}
"""Lists the kinds of fault that an operator's shell commands can cause.

They affect single nodes, and their effect is visible from outside.
"""
NODE_RECOVERY_TIMEOUT_SECONDS = 5 * READY_TIMEOUT_SECONDS
"""Is the time that a node may take to come back after a fault.

It is long, because the node's machine may have to boot, and a large store is verified at startup.
"""

ShellScript = Annotated[str, msgspec.Meta(min_length=1)]


class FaultCommands(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds the shell commands that cause and undo one kind of fault.

    ``timeout`` is the time limit for each command, in seconds.
    """

    cause: ShellScript
    undo: ShellScript
    timeout: Annotated[float, msgspec.Meta(gt=0)] = 120.0


def read_fault_commands(path: Path) -> dict[FaultKind, FaultCommands]:
    """Read the fault commands from a TOML file.

    Raises:
        RunAborted: The file cannot be read, or has the wrong structure.
    """
    found = {}
    where = str(path)
    try:
        for name, section in text.parse_toml(text.decode_text_file(read_user_bytes(path))).items():
            where = f"{path}, [{name}]"
            if name not in COMMAND_FAULTS:
                raise ValueError(f"commands can cause only {', '.join(sorted(COMMAND_FAULTS))}")
            found[FaultKind(name)] = convert_settings(section, FaultCommands)
    except (OSError, ValueError) as error:
        raise RunAborted(f"{where}: {error}") from None
    if not found:
        raise RunAborted(f"{path} has no fault; write a section such as [kill], with the commands cause and undo")
    return found


class CommandFaultInjector(FaultInjector[ObservedCluster]):
    """Injects faults by running the operator's shell commands.

    Before a fault begins, its undo command is stored in the file ``record``. The undo command stays in that file until
    it has run successfully.
    """

    def __init__(
        self,
        cluster: ObservedCluster,
        commands: Mapping[FaultKind, FaultCommands],
        record: ChaosLeftoversFile,
        seed: int,
    ) -> None:
        super().__init__(cluster, seed)
        self._commands = commands
        self._record = record
        cluster.patience = NODE_RECOVERY_TIMEOUT_SECONDS

    async def _cause_and_repair_fault(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        commands = self._commands[step.do]
        fault.effective = False
        started = await self._fetch_node_start_times(fault.nodes)
        watching = asyncio.ensure_future(self._poll_until_fault_takes_effect(fault))
        failures: list[str] = []
        try:
            for node in fault.nodes:
                self._record.left.undo.append(self._build_node_shell_command(node, commands.undo, commands.timeout))
                self._record.write_to_disk()
                await run_fault_command(self._build_node_shell_command(node, commands.cause, commands.timeout))
            fault.causing_seconds = time.monotonic() - fault.start
            fault.start += fault.causing_seconds
            yield
        except RunAborted as failure:
            failures.append(str(failure))
        finally:
            await cancel_and_wait([watching])
            await run_undo_commands(self._record, failures)
        if failures:
            raise RunAborted(f"{failures[0]}\nIts undo has succeeded. Correct `cause` under [{step.do}], and run again")
        await self.cluster.wait_until_nodes_respond(*fault.nodes)
        self._mark_ineffective_if_restarts_mismatch(fault, started, await self._fetch_node_start_times(fault.nodes))

    async def _fetch_node_start_times(self, nodes: Sequence[str]) -> dict[str, int]:
        """Return the time at which each node's process started, in milliseconds."""
        reports = {node: await self.cluster.fetch_status_report(node) for node in nodes}
        return {node: report["started_ms"] for node, report in reports.items()}

    def _mark_ineffective_if_restarts_mismatch(
        self, fault: InjectedFault, before: Mapping[str, int], after: Mapping[str, int]
    ) -> None:
        """Mark ``fault`` as ineffective if the nodes did not restart as this kind of fault requires.

        ``before`` and ``after`` hold the nodes' start times.

        A fault that ends a process must lead to a restart, since a node can be silent without having ended. Any other
        fault must not lead to one. A restarting node is silent and misses its peers even if it was never paused or cut
        off.
        """
        for node in sorted(before.keys() & after.keys()):
            has_restarted = before[node] != after[node]
            if fault.effective and has_restarted != (fault.do in PROCESS_ENDING_FAULTS):
                fault.effective = False
                what = "was restarted" if has_restarted else "has kept its process"
                self.teller.print_warning(
                    f"{node} {what}, so [{fault.do}] has shown no effect of its own; correct its commands"
                )

    def _build_node_shell_command(self, node: str, script: str, seconds: float) -> NodeShellCommand:
        hosts = self.cluster.hosts
        variables = {"CHAOS_NODE": node, "CHAOS_HOST": hosts.pop(node), "CHAOS_OTHER_HOSTS": " ".join(hosts.values())}
        return NodeShellCommand(node, script, os.getcwd(), variables, seconds)

    async def _poll_until_fault_takes_effect(self, fault: InjectedFault) -> None:
        """Poll the nodes while ``fault`` lasts, and mark the fault as effective once each of its nodes was seen to be
        affected.

        One check at the end would not be enough, since a supervisor may restart a node before the fault is undone.
        """
        unaffected = set(fault.nodes)
        while unaffected:
            reports = (await self.cluster.fetch_all_status_reports()).reports
            unaffected &= reports.keys()
            for node, report in reports.items() if fault.do in _PARTITION_FAULTS else ():
                if missed := {peer["id"] for peer in report["consensus"]["peers"] if not peer["reachable"]}:
                    unaffected -= {node, *missed}
            fault.effective = not unaffected
            await asyncio.sleep(SURVEY_INTERVAL_SECONDS)

    async def _did_fault_have_effect(self, fault: InjectedFault) -> bool:
        return fault.effective


async def run_undo_commands(record: ChaosLeftoversFile, earlier: Sequence[str] = ()) -> None:
    """Run every undo command in the leftovers file ``record``, and go on if a command fails.

    Failed commands stay in the file.

    Raises:
        RunAborted: A command has failed. The message begins with the failure messages in ``earlier``.
    """
    failures = []
    for command in list(record.left.undo):
        try:
            await run_fault_command(command)
        except RunAborted as failure:
            failures.append(str(failure))
        else:
            record.left.undo.remove(command)
            record.write_to_disk()
    if failures:
        advice = (
            "The fault may still last. Run the same `swoosh chaos` with --repair to try again. If you undo it by hand, "
            f'remove it from "undo" in {record.path}'
        )
        raise RunAborted("\n".join([*earlier, *failures, advice]))


async def run_fault_command(command: NodeShellCommand) -> None:
    """Run a shell command that causes or undoes a fault, and wait until it exits.

    Processes that the command leaves behind, such as a restarted node, keep running.

    Raises:
        RunAborted: The command has failed or timed out.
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
            async with child.run_during_block(StopMethod.KILL_GROUP) as process:
                code = await asyncio.wait_for(process.wait(), command.seconds)
        except TimeoutError:
            raise RunAborted(f"{about} has not ended within {command.seconds:g} s, so its effect is unknown") from None
        except OSError as error:
            raise RunAborted(f"{about} cannot start: {error}") from None
        if code:
            output.seek(0)
            printed = sanitize_last_lines(output.read().decode(errors="replace"), 10) or "it printed nothing"
            raise RunAborted(f"{about} has failed with exit code {code}: {printed}")
