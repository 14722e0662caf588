"""Updates lock files with their own tools, in the sandbox of a workspace."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

from cluster.agents.policy.ecosystems.locks import LockFile

if TYPE_CHECKING:
    from cluster.agents.workspace.workspace import GitWorkspace


async def update_lock_file(workspace: GitWorkspace, lock: LockFile) -> None:
    """Make a lock file fit the manifests as they lie in the workspace. Nothing is staged.

    The versions in it stay as far as they can. So after a conflict, first give it the content of one side.

    Raises:
        SetupFailed: the tool is missing, has failed, or took too long.
    """
    script = f"cd {shlex.quote(f'./{lock.folder}')} || exit; {lock.command}"
    await workspace.run_step(f"the update of {lock.path} with {lock.ecosystem.name}", ("sh", "-c", script))
