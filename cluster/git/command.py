"""Runs the ``git`` program, in the user's repository or in a workspace.

The user's own settings, hooks and credentials apply here. For repositories that are not trusted, see
``cluster.helper.repository``. A command never prompts, has a time limit, and is stopped when its caller is cancelled.
"""

import os
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile, gettempdir
from typing import IO

from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.git.errors import RepositoryError
from cluster.runtime.children import ChildProcess, ProcessGroupMode, StopMethod
from cluster.runtime.clock import SystemClock, run_with_timeout
from cluster.runtime.paths import is_dir, is_file

NON_INTERACTIVE_VARIABLES = {"GIT_TERMINAL_PROMPT": "0", "GIT_EDITOR": "true", "LC_ALL": "C.UTF-8", "LANGUAGE": ""}
"""Holds the environment variables that keep git from prompting.

They also make git's messages English, and let hooks print any character.
"""
TIMEOUT_SECONDS_BY_COMMAND = {"ls-remote": 60.0, "commit": 1_800.0}
DEFAULT_GIT_TIMEOUT_SECONDS = 3_600.0
"""Limits the time of a git command that is not in ``TIMEOUT_SECONDS_BY_COMMAND``.

A limit is needed since a remote may be down and a hook may hang.

The limit is an hour, because a command may transfer or check out many files.
"""
_LOCATION_VARIABLE_PATTERN = re.compile(
    r"GIT_(?:DIR|COMMON_DIR|(?:IMPLICIT_)?WORK_TREE|INDEX_FILE|PREFIX|INTERNAL_SUPER_PREFIX|NAMESPACE|GRAFT_FILE"
    r"|SHALLOW_FILE|OBJECT_DIRECTORY|ALTERNATE_OBJECT_DIRECTORIES|QUARANTINE_PATH|REFLOG_ACTION|CONFIG)"
)
"""Matches the environment variables that tell git's hooks and aliases which repository they run in.

If SWOOSH's git commands inherited them, they would use the wrong repository.
"""
_OVERRIDING_GIT_SETTINGS = {
    "core.filesRefLockTimeout": "10000",  # in milliseconds; many agents and the user's `git gc` change refs at once
    "core.fsmonitor": "false",  # it would leave a daemon for each workspace
    "core.logAllRefUpdates": "true",  # workspace/strays.py reads the reflog
    "core.packedRefsTimeout": "10000",
    "core.safecrlf": "false",
    "fetch.recurseSubmodules": "false",
    "gc.worktreePruneExpire": "never",  # the disk with a person's worktree may be unmounted
    "http.lowSpeedLimit": "1",  # a connection that delivers no more data is dead
    "http.lowSpeedTime": "300",
    "log.showSignature": "false",
    "merge.verifySignatures": "false",
    "push.followTags": "false",
    "push.gpgSign": "false",
    "push.recurseSubmodules": "no",
    # rerere may resolve all conflicts, so that a merge fails without any conflicted file
    "rerere.enabled": "false",
    "safe.bareRepository": "all",  # git treats the git folder as a bare repository
    "status.showUntrackedFiles": "normal",
    "submodule.recurse": "false",
}
"""Overrides the user's git settings that would make SWOOSH's git commands fail or behave differently."""
_SETTING_OPTIONS = tuple(word for name, value in _OVERRIDING_GIT_SETTINGS.items() for word in ("-c", f"{name}={value}"))
_MESSAGE_CHARS_MAX = 2_000
AGENT_EMAIL_SUFFIX = "@swoosh.invalid"
"""Is the end of the e-mail address that agents and mergers have in their commits."""
MERGER_NAME = "swoosh"
"""Is the author and committer name in the commits that mergers make."""
_WORKTREE_RACE_MESSAGE, _TRIES = "failed to read worktrees/", 20
"""Git fails with this message while another process creates or deletes a worktree. The command is then retried."""


class GitError(RepositoryError):
    """A git command failed. The message includes git's own error."""


@dataclass(frozen=True, slots=True)
class Git:
    """Runs git commands in one repository: ``await Git(folder)("status")``.

    Attributes:
        folder: the top of a working tree, or a git folder. If it is neither, git does not search the parent folders.
        wrapper: the command that starts git, such as a sandbox.
        variables: environment variables for every command.
        keeps_terminal: whether a program that git starts, such as one that signs, can prompt at the user's terminal.
    """

    folder: Path
    wrapper: tuple[str, ...] = ()
    variables: Mapping[str, str] = field(default_factory=dict)
    keeps_terminal: bool = False

    async def __call__(self, *arguments: str, send: str = "", **variables: str) -> str:
        """Run git with ``send`` as its standard input, and return its output without trailing line feeds.

        Bytes that are not UTF-8 are preserved as in ``os.fsdecode``, so every file name can be passed back to git.

        Raises:
            GitError: the command failed.
        """
        code, stdout, stderr = await _run_git(self.with_variables(**variables), arguments, send)
        if code:
            raise _build_git_error(arguments, code, stderr or stdout)
        return stdout.rstrip("\n")

    async def run_yes_no_command(self, *arguments: str, send: str = "") -> tuple[bool, str]:
        """Run a command that exits with 0 for yes and 1 for no. Return that answer and the command's output.

        Raises:
            GitError: the command failed. That includes exit code 1 after an error message, as for a damaged commit.
        """
        code, stdout, stderr = await _run_git(self, arguments, send)
        if code not in (0, 1) or (code and re.search(r"(?m)^(?:error|fatal):", stderr)):
            raise _build_git_error(arguments, code, stderr)
        return not code, stdout.rstrip("\n")

    async def run_into_file(self, file: IO[bytes], *arguments: str, send: str = "") -> None:
        """Run a command whose output may be too large for memory.

        The output goes to ``file``, which must be a new temporary file, and which is then rewound for reading.

        Raises:
            GitError: the command failed.
        """
        code, stderr = await _run_git_into_file(file, self, arguments, send)
        if code:
            raise _build_git_error(arguments, code, stderr)
        os.lseek(file.fileno(), 0, os.SEEK_SET)

    async def read_blobs(self, objects: Iterable[str]) -> list[bytes]:
        """Return the exact content of these git objects.

        Raises:
            GitError: an object is missing.
        """
        arguments = ("cat-file", "--batch")
        code, stdout, stderr = await _run_git(self, arguments, "".join(f"{each}\n" for each in objects))
        output = stdout.encode(errors="surrogateescape")
        start = 0
        contents = []
        while code or start < len(output):
            end = output.find(b"\n", start)
            header = output[start:end]
            if code or not (size := header.rpartition(b" ")[2]).isdigit():
                raise _build_git_error(arguments, code, stderr or header.decode(errors="replace"))
            start = end + 1 + int(size) + 1
            contents.append(output[end + 1 : start - 1])
        return contents

    async def does_command_succeed(self, *arguments: str) -> bool:
        """Run a git command, and return whether it exits with 0."""
        return not (await _run_git(self, arguments, ""))[0]

    async def read_nul_terminated_entries(self, *arguments: str, send: str = "") -> list[str]:
        """Run a command that ends each entry of its output with a NUL byte (``-z``), and return the entries."""
        return (await self(*arguments, send=send)).split("\0")[:-1]

    async def resolve_revision(self, revision: str) -> str | None:
        """Return the id of the object that a revision names, or None if there is no such revision."""
        code, stdout, _ = await _run_git(self, ("rev-parse", "--quiet", "--verify", "--end-of-options", revision), "")
        return None if code else stdout.strip()

    async def find_git_folder(self) -> Path:
        """Return the git folder that contains HEAD and the index."""
        usual = self.folder / self.variables.get("GIT_DIR", ".git")
        return usual if is_file(usual / "HEAD") else self.folder / await self("rev-parse", "--git-dir")

    def with_variables(self, **variables: str) -> Git:
        """Return a copy that also sets these environment variables."""
        return replace(self, variables={**self.variables, **variables})

    def for_repository(self, folder: Path) -> Git:
        """Return a copy that runs in another repository, such as a submodule."""
        variables = {
            name: value for name, value in self.variables.items() if not _LOCATION_VARIABLE_PATTERN.fullmatch(name)
        }
        return Git(folder, self.wrapper, variables)


async def run_git_in_folder(folder: Path, *arguments: str, send: str = "", **variables: str) -> str:
    """Run one git command in ``folder``, and return its output. See ``Git.__call__``.

    Raises:
        GitError: the command failed.
    """
    return await Git(folder)(*arguments, send=send, **variables)


async def does_git_command_succeed(folder: Path, *arguments: str) -> bool:
    """Run a git command in ``folder``, and return whether it exits with 0."""
    return await Git(folder).does_command_succeed(*arguments)


@contextmanager
def create_temporary_git_folder(git_folder: Path) -> Iterator[Path]:
    """Yield an empty temporary folder inside the repository's object store, where no sandboxed command can write.

    If this process is killed, `git gc` deletes the folder later.
    """
    with TemporaryDirectory(prefix="tmp_swoosh-", dir=git_folder / "objects") as folder:
        yield Path(folder)


def join_nul_terminated(entries: Iterable[str]) -> str:
    """Join entries into the input for a command with ``-z --stdin``."""
    return "".join(f"{entry}\0" for entry in entries)


def build_author_variables(name: str, **settings: str) -> dict[str, str]:
    """Return environment variables that make ``name`` the git author and committer, in place of the user.

    The variables also configure git so that commits are not signed, commits are on the disk before git exits, and a
    rebase moves no other branches. ``settings`` are further git settings.
    """
    identity = {"NAME": name, "EMAIL": f"{name}{AGENT_EMAIL_SUFFIX}"}
    variables = {f"GIT_{role}_{part}": value for role in ("AUTHOR", "COMMITTER") for part, value in identity.items()}
    settings = {"commit.gpgsign": "false", "core.fsync": "committed", "rebase.updateRefs": "false", **settings}
    first = int(os.environ.get("GIT_CONFIG_COUNT") or 0)
    for number, (key, value) in enumerate(settings.items(), first):
        variables |= {f"GIT_CONFIG_KEY_{number}": key, f"GIT_CONFIG_VALUE_{number}": value}
    return {**variables, "GIT_CONFIG_COUNT": str(first + len(settings))}


def build_inherited_environment() -> dict[str, str]:
    """Return the environment of this process, without the variables that would point git to another repository."""
    return {name: value for name, value in os.environ.items() if not _LOCATION_VARIABLE_PATTERN.fullmatch(name)}


async def _run_git(git: Git, arguments: tuple[str, ...], send: str) -> tuple[int, str, str]:
    """Run git, and return its exit code, standard output and standard error."""
    with _explain_start_errors(git, arguments), TemporaryFile() as stdout:
        code, stderr = await _run_git_into_file(stdout, git, arguments, send)
        return code, _read_output_without_seeking(stdout, "surrogateescape"), stderr


async def _run_git_into_file(stdout: IO[bytes], git: Git, arguments: tuple[str, ...], send: str) -> tuple[int, str]:
    """Run git with its output going to the file ``stdout``. Return its exit code and standard error."""
    with _explain_start_errors(git, arguments):
        for _ in range(_TRIES - 1):
            code, stderr = await _start_git_and_wait(stdout, git, arguments, send)
            if not code or _WORKTREE_RACE_MESSAGE not in stderr:
                return code, stderr
            os.ftruncate(stdout.fileno(), 0)  # git has written to the descriptor, bypassing the file object
            os.lseek(stdout.fileno(), 0, os.SEEK_SET)
        return await _start_git_and_wait(stdout, git, arguments, send)


@contextmanager
def _explain_start_errors(git: Git, arguments: tuple[str, ...]) -> Iterator[None]:
    """Turn an OSError into a GitError that says why the command could not be started."""
    try:
        yield
    except OSError as error:
        if not is_dir(git.folder):
            raise GitError(f"{git.folder} is not a folder") from None
        if isinstance(error, FileNotFoundError) and error.filename == "git":
            raise GitError("git is not installed; install it and try again") from None
        raise GitError(f"git {find_git_command_name(arguments)} could not be started: {error}") from None


async def _start_git_and_wait(stdout: IO[bytes], git: Git, arguments: tuple[str, ...], send: str) -> tuple[int, str]:
    variables = {
        **build_inherited_environment(),
        **NON_INTERACTIVE_VARIABLES,
        "GIT_CEILING_DIRECTORIES": str(git.folder.parent),
        **git.variables,
    }
    login, secret = FORGE_CREDENTIALS.build_git_login_options(git.folder, find_git_command_name(arguments))
    clock = SystemClock()
    seconds = TIMEOUT_SECONDS_BY_COMMAND.get(find_git_command_name(arguments), DEFAULT_GIT_TIMEOUT_SECONDS)
    # Use files instead of pipes, because a program that a hook leaves running would hold a pipe open.
    with TemporaryFile() as stdin, TemporaryFile() as stderr:
        stdin.write(send.encode(errors="surrogateescape"))
        stdin.seek(0)
        child = ChildProcess(
            (*git.wrapper, "git", *_SETTING_OPTIONS, *login, *arguments),
            folder=git.folder,
            environment=variables | secret,
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
            group=ProcessGroupMode.INHERITED if git.keeps_terminal else ProcessGroupMode.OWN_SESSION,
        )
        # SIGTERM lets git and its hooks clean up, so that nothing changes after this block.
        async with child.run_during_block(StopMethod.TERMINATE_GROUP) as process:
            try:
                code = await run_with_timeout(clock, seconds, process.wait())
            except TimeoutError:
                output = _read_output_without_seeking(stderr)[-_MESSAGE_CHARS_MAX:]
                message = f"git {find_git_command_name(arguments)} was stopped after {seconds:g} s; {output}"
                raise GitError(message.strip("; \n")) from None
        # git could not write its error
        if code > 1 and not _read_output_without_seeking(stderr) and not os.fstatvfs(stderr.fileno()).f_bavail:
            raise GitError(
                f"git {find_git_command_name(arguments)}: the disk of {gettempdir()} is full; free some disk space"
            )
        return code, _read_output_without_seeking(stderr)


def _build_git_error(arguments: tuple[str, ...], code: int, stderr: str) -> GitError:
    reason = stderr.strip()[-_MESSAGE_CHARS_MAX:] or f"ended with {code}"
    return GitError(f"git {find_git_command_name(arguments)}: {reason.encode(errors='replace').decode()}")


def find_git_command_name(arguments: tuple[str, ...]) -> str:
    """Return the name of the git command, which may follow options such as ``-c KEY=VALUE``."""
    return next((word for word in arguments if not word.startswith("-") and "=" not in word), arguments[0])


def _read_output_without_seeking(file: IO[bytes], errors: str = "replace") -> str:
    """Return the text that a program has written to ``file``.

    Leave the file position unchanged, since the program may still be writing.
    """
    return os.pread(file.fileno(), os.fstat(file.fileno()).st_size, 0).decode(errors=errors)
