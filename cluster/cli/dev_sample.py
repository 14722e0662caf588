"""Runs the sample project of `swoosh dev --sample`: a `swoosh up` with a council, which joins the three nodes."""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from cluster.agents.local.project import require_stored
from cluster.agents.local.supervisor import ServiceSupervisor, SupervisedService
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.text import format_count_with_noun
from cluster.cli import dev_folder
from cluster.runtime.children import build_swoosh_command
from cluster.runtime.together import run_until_first_ends
from cluster.runtime.watchdog import stop_tree_if_parent_dies
from cluster.standins.sample import repository
from swoosh.client import Board, Client, Rejected, Unavailable
from swoosh.client.client import RESYNC_EVENT_ID
from swoosh.client.tasks import BoardSnapshot
from swoosh.proposal import CLUSTER
from swoosh.settings import tidal_schedule
from swoosh.state import TaskState

TIDE_MS = 6_000
_ENDING = """
The sample is finished: {merged} merged. The page stays up until Ctrl-C. To see the result, type in another terminal:

  cd {top}
  git log --first-parent {target}
  swoosh audit {target}
  swoosh log
"""


@dataclass(frozen=True, slots=True)
class Sample:
    """The sample in the folder of a `swoosh dev`. Without an ``agent``, scripts take the seats."""

    folder: Path
    agent: str | None
    say: Callable[[str], None]
    project: str = repository.NAME

    async def run(self, client: Client, endpoints: Sequence[str], supervisor: ServiceSupervisor) -> None:
        """Shorten the cluster's tide, and keep `swoosh up` running on the sample until this is cancelled.

        Raises:
            GitError, OSError: the repository cannot be created.
            ServiceFailed: `swoosh up` does not stay up.
        """
        tide = {"name": "tidal_schedule", "value": tidal_schedule(TIDE_MS)}
        require_stored(
            "the tide", await client.propose("SETTING_SET", project=CLUSTER, inputs=tide, on_stale="resubmit")
        )
        top = await repository.create_repository(self.folder / "sample")
        joining = ("--join", ",".join(endpoints), "--key", str(dev_folder.get_user_key_path(self.folder)))
        command = build_swoosh_command("up", *repository.build_up_arguments(top, self.agent), *joining)
        variables = {"XDG_CACHE_HOME": str(self.folder / "cache")}  # so that its workspaces go with the cluster
        service = SupervisedService(
            "sample", command, variables, log=None, watchdog=partial(stop_tree_if_parent_dies, self.folder)
        )
        await run_until_first_ends(
            supervisor.keep_running(service), self._announce_end(Board(client, self.project), top)
        )

    async def _announce_end(self, board: Board, top: Path) -> None:
        """Say what to look at once the last cycle has ended. This ends only if it is cancelled."""
        async for event in board.client.watch("*", after=RESYNC_EVENT_ID):  # the project may not exist yet
            with suppress(Unavailable, Rejected):
                if event.transition in ("", "CYCLE_ENDED") and _is_finished(seen := await board.read()):
                    merged = format_count_with_noun(seen.count_in_states(TaskState.MERGED), "task")
                    self.say(_ENDING.format(merged=merged, top=shlex.quote(str(top)), target=DEFAULT_TARGET_BRANCH))
                    break
        await asyncio.Event().wait()


def _is_finished(board: BoardSnapshot) -> bool:
    return bool(
        board.count_in_states(TaskState.MERGED) and not board.unfinished and board.council and not board.council.plan
    )
