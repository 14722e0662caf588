"""Works out which commands and folders an agent may use for one job.

It also describes that access at the end of the agent's prompt.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path

from cluster.agents.adapters.base import AgentAccessGrant
from cluster.agents.interfaces import AgentJob, ShellAccess, Workspace
from cluster.agents.policy.attempts.permissions import LOCAL_GIT_COMMANDS
from cluster.agents.policy.ecosystems.applications import list_application_command_prefixes
from cluster.agents.policy.ecosystems.files import list_usual_command_prefixes
from cluster.common.text import format_name_list
from cluster.git.command import Git
from swoosh.state import AttemptRole


def choose_granted_shell_access(check: str, *, is_untrusted: bool, allows_commands: bool) -> ShellAccess:
    """Return the level of shell access that SWOOSH grants to an agent for a task.

    The agent program's own defaults, and the flags that the user has added to it, may lead to different access.
    """
    if is_untrusted:
        return ShellAccess.CHECK if check else ShellAccess.NONE
    return ShellAccess.ANY if allows_commands else ShellAccess.TOOLS


async def build_agent_access(
    shell: ShellAccess, checkout: Path | None, workspace: Workspace, job: AgentJob
) -> AgentAccessGrant:
    """Determine the commands, folders and variables that an agent may use in ``workspace``.

    The project's tools are detected from the user's ``checkout``, so that an agent's work cannot add allowed tools.
    If the checkout has no code yet, the accepted plans and the check show them.
    """
    tools: tuple[str, ...] = ()
    if shell is ShellAccess.TOOLS:
        files = await _list_tracked_files(Git(checkout)) if checkout else []
        usual = list_usual_command_prefixes(files, job.planned_files, job.check)
        for_application = list_application_command_prefixes([*files, *job.planned_files])
        tools = tuple(dict.fromkeys((*usual, *for_application, *LOCAL_GIT_COMMANDS)))
    port = next(iter(workspace.application.ports), None)
    return AgentAccessGrant(
        shell, workspace.folder, checkout, tools, tuple(workspace.caches), workspace.offline_variables, port
    )


async def _list_tracked_files(git: Git) -> list[str]:
    """List the files that the repository tracks.

    A bare repository has no index, so list the files of HEAD instead, or nothing if there is no commit yet.
    """
    if (paths := await git.read_nul_terminated_entries("ls-files", "-z")) or not await git.resolve_revision("HEAD"):
        return paths
    return await git.read_nul_terminated_entries("ls-tree", "-r", "-z", "--name-only", "HEAD")


def format_access_prompt_paragraphs(
    job: AgentJob, shell: ShellAccess, tools: Sequence[str], replaced_settings: Sequence[str]
) -> Iterator[str]:
    """Yield the prompt's paragraphs that say which commands an agent with the access ``shell`` may run.

    Also name the ``replaced_settings``, the workspace's settings files that were replaced with the user's versions.
    """
    if job.plan_file and (workers := _describe_shell_access(shell, tools, job.check)):
        yield f"Plan no task that needs more than its agent can do. The agents that do the tasks {workers}"
    elif shell is ShellAccess.TOOLS:
        yield f"You {_describe_shell_access(shell, tools, job.check)}"
    if replaced_settings and shell is not ShellAccess.UNKNOWN and not (job.plan_file or job.verification_file):
        advice = (
            "If your task is to change one, begin with what `git show HEAD:FILE` prints. Otherwise leave them alone."
            if job.role is AttemptRole.WORK
            else "Judge them by the diff."
        )
        files = format_name_list(replaced_settings)
        yield f"These settings are here as the user has them, which is no part of the work: {files}. {advice}"


def _describe_shell_access(shell: ShellAccess, tools: Sequence[str], check: str) -> str | None:
    match shell:
        case ShellAccess.ANY:
            return "may run any program."
        case ShellAccess.TOOLS:
            allowed = "the project's check, and commands" if check else "commands"
            return (
                f"may run {allowed} that begin as follows, with no variable but PORT set before them. "
                f"Others are refused, unless the user's settings allow them.\n{_format_grouped_commands(tools)}"
            )
        case ShellAccess.CHECK:
            return "may edit files and run the project's check, but no other program."
        case ShellAccess.NONE:
            return "may edit files, but run no program."
        case ShellAccess.UNKNOWN:
            return None


def _format_grouped_commands(commands: Sequence[str]) -> str:
    """Format commands compactly by grouping their subcommands, as in ``ruff, uv add|run``."""
    groups: dict[str, list[str]] = {}
    for command in commands:
        program, _, last = command.rpartition(" ")
        groups.setdefault(program, []).append(last)
    return ", ".join(f"{program} {'|'.join(ends)}" if program else ", ".join(ends) for program, ends in groups.items())
