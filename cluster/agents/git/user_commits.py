"""Writes commits in the user's name, and signs them as `git commit` would.

Git runs in the user's repository, never in a workspace, so no setting or hook that an agent has written takes part.
"""

from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

from cluster.git.command import Git, GitError


class SigningFailed(GitError):
    """Git could not sign a commit."""


@dataclass(frozen=True, slots=True)
class UserCommitWriter:
    """Writes commits in the user's name, without moving a branch.

    ``identity`` holds the environment variables that name the author and the committer, such as GIT_AUTHOR_NAME.
    """

    git: Git
    identity: dict[str, str]
    signs: bool

    @classmethod
    async def from_checkout(cls, checkout: Path, *, sign: bool | None = None, may_prompt: bool = False) -> Self:
        """Create a writer from the git settings of a checkout. ``sign`` overrides ``commit.gpgSign``.

        Raises:
            GitError: git does not know the user's name and address.
        """
        git = Git(checkout)
        identity = dict[str, str]()
        for role in ("AUTHOR", "COMMITTER"):
            try:
                name, _, rest = (await git("var", f"GIT_{role}_IDENT")).partition(" <")
            except GitError:
                raise GitError(
                    "git does not know who you are; run `git config user.name NAME` and `git config user.email ADDRESS`"
                ) from None
            identity |= {f"GIT_{role}_NAME": name, f"GIT_{role}_EMAIL": rest.partition(">")[0]}
        if sign is None:
            sign = await git("config", "--type=bool", "--default=false", "--get", "commit.gpgSign") == "true"
        return cls(replace(git, keeps_terminal=sign and may_prompt), identity, sign)

    @property
    def sign_off_trailer(self) -> str:
        """Return the ``Signed-off-by`` trailer that `git commit --signoff` would add for the user."""
        return f"Signed-off-by: {self.identity['GIT_COMMITTER_NAME']} <{self.identity['GIT_COMMITTER_EMAIL']}>"

    async def write_commit(self, tree: str, parent: str, message: str) -> str:
        """Write one commit without running any hook, and return its id.

        Raises:
            SigningFailed, GitError: the commit was not written.
        """
        arguments = ("-c", "i18n.commitEncoding=UTF-8", "commit-tree", "-p", parent, tree)
        try:
            return await self.git(*arguments, "--gpg-sign" if self.signs else "--no-gpg-sign", send=message)
        except GitError as error:
            if not self.signs:
                raise
            # this raises GitError if signing was not the cause
            await self.git(*arguments, "--no-gpg-sign", send=message)
            raise SigningFailed(f"git cannot sign with your key: {error}") from None
