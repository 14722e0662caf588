"""Runs the work of `swoosh up` on a runner: it works while it has the lease, and otherwise stands by.

``runner_lease.py`` says when a runner takes over, and ``runner_health.py`` when it repeats its checks.
"""

import shlex
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

from cluster.agents.local.cleaning.periodic import keep_checkout_current
from cluster.agents.local.monitor import RunMonitor
from cluster.agents.local.runner_health import RunnerChecker
from cluster.agents.local.runner_lease import RunnerLease
from cluster.agents.local.service import format_restart_command
from cluster.agents.local.up_context import UpContext
from cluster.agents.policy.startup.start import (
    StartupDecision,
)
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.repository import GitRepository
from cluster.agents.workspace.sandbox.mode import require_working_sandbox
from cluster.runtime.together import run_until_first_ends_then_cancel_in_order
from swoosh.state import TaskRules
from swoosh.status.problem_codes import ProblemCode


async def serve_as_runner(
    run: UpContext, start: StartupDecision, monitor: RunMonitor, work: Callable[[TaskRules], Awaitable[None]]
) -> None:
    """Do the ``work`` whenever this runner is active, until the work ends by itself."""
    board = run.board
    agents = run.request.agents
    start_command = _format_start_command(run, start)
    checker = RunnerChecker(
        board=board,
        forge=run.forge,
        repository=GitRepository(WorkspaceFactory(run.home, run.clock, run.sandbox)),
        require_programs=agents.require_installed if agents else lambda: None,
        try_tools=partial(_try_tools, run, start),
        list_agents=monitor.list_agents,
        list_notices=lambda: monitor.list_current_notices() if lease.active.is_set() else (),
        clock=run.clock,
        say=run.log.say,
        tools_work=run.tools_work,
        start_command=start_command,
    )
    lease: RunnerLease = RunnerLease(board, checker, start_command, run.clock, run.log.say)

    async def work_with_current_rules() -> None:
        seen = (await board.excerpt()).board
        run.council = seen.council
        try:
            await work(seen.rules)
        finally:
            if lease.standing_by.is_set():
                monitor.forget_agents()

    await run_until_first_ends_then_cancel_in_order(
        lease.run_while_active(work_with_current_rules),
        lease.run(),
        checker.run(),
        keep_checkout_current(run.home, board, run.clock),
    )


def _format_start_command(run: UpContext, start: StartupDecision) -> str:
    options = run.request.list_options_for_restart()
    if start.restarts_as_service:
        return format_restart_command(run.home, options)
    return shlex.join(("swoosh", "up", str(run.home.top), *options))


async def _try_tools(run: UpContext, start: StartupDecision) -> None:
    """Try the sandbox, the agents and the project's setup, as any other start does before it is ready."""
    if notice := run.notices.get(ProblemCode.SHARED_DATABASE):
        raise ValueError(f"{notice.text_with_advice}\n{notice.detail}")
    await require_working_sandbox(run.sandbox)
    if run.request.agents:
        await run.request.agents.check_readiness(run.home, run.sandbox, run.clock)
    await run.remote_is_usable.wait()
    rules = (await run.board.excerpt()).board.rules
    await run.build_trials(start).complete_and_try_rules(rules, replace(start, finds_check_at_start=False))
