"""Chooses a message for each commit by trying candidates against the repository's commit message hooks.

As in the submission gate, the hooks come from the base commit, and run in a sandboxed workspace. The hooks see the
user's identity and the name of the branch, from which many hooks make a trailer or a prefix. The pre-commit hook is not
run, since the files have already passed it.
"""

from collections.abc import Mapping, Sequence

from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.gate_hooks import CommitHookExecutor, HookRefused, find_installed_hooks
from cluster.git.command import MERGER_NAME
from swoosh.state import TaskRules


async def choose_messages_accepted_by_hooks(
    workspaces: WorkspaceFactory,
    rules: TaskRules,
    base: str,
    branch: str,
    identity: Mapping[str, str],
    candidates: Sequence[tuple[str, Sequence[str]]],
) -> list[str]:
    """Return, for each task in ``candidates``, the first commit message that the repository's hooks accept, with any
    edits that the hooks make.

    Raises:
        HookRefused: The hooks accept no message for a task.
        RepositoryError: The workspace for the hooks cannot be set up.
    """
    installed = await find_installed_hooks(workspaces.home, base)
    if set(installed.names) <= {"pre-commit"}:
        return [messages[0] for _, messages in candidates]
    workspace = await workspaces.create_agentless_workspace("take", base, rules)
    try:
        await workspace.git("update-ref", f"refs/heads/{branch}", base)
        await workspace.git("symbolic-ref", "HEAD", f"refs/heads/{branch}")
        for key in ("name", "email"):
            await workspace.git("config", f"user.{key}", identity[f"GIT_COMMITTER_{key.upper()}"])
        hooks = CommitHookExecutor(workspace, workspaces.clock, installed, MERGER_NAME, rules, identity)
        return [await _find_message_accepted_by_hooks(hooks, *each) for each in candidates]
    finally:
        await workspace.remove_ignoring_errors()


async def _find_message_accepted_by_hooks(hooks: CommitHookExecutor, task: str, messages: Sequence[str]) -> str:
    refusals = []
    for message in messages:
        try:
            return await hooks.run_message_hooks(message)
        except HookRefused as refusal:
            refusals.append(refusal)
            if refusal.timed_out:
                break
    raise HookRefused(f"for task {task}, with the subject `{messages[0].splitlines()[0]}`, {refusals[0]}")
