"""Runs the sample project of `swoosh dev --sample`.

The sample is a `swoosh up` with a council, which uses the three nodes of `swoosh dev` as its cluster.
"""

import asyncio
import shlex
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from cluster.agents.local.project import raise_unless_options_stored
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.cli.develop import dev_folder
from cluster.common.text import format_count_with_noun
from cluster.local_cluster.supervisor import ServiceSupervisor, SupervisedService
from cluster.runtime.children import build_swoosh_command, link_own_python
from cluster.runtime.clock import SystemClock
from cluster.runtime.together import run_until_first_ends
from cluster.runtime.watchdog import stop_tree_if_parent_dies
from cluster.standins.sample import repository
from swoosh.client import Board, Client, Rejected, Unavailable
from swoosh.client.client import RESYNC_EVENT_ID
from swoosh.client.tasks import BoardSnapshot
from swoosh.proposal import CLUSTER
from swoosh.settings import tidal_schedule
from swoosh.state import TaskState

SAMPLE_TIDE_MS = 6_000
_LAST_LINES_SECONDS = 1.5
"""`swoosh up` gets this time to print the verdict before the closing message."""
_SAMPLE_FINISHED_MESSAGE = """
The sample is finished: {merged} merged. The page stays up until Ctrl-C. To see the result, type in another terminal:

  cd {top}
  swoosh report
  git log --first-parent {target}
  swoosh audit {target}
  swoosh log
"""


@dataclass(frozen=True, slots=True)
class DevSampleProject:
    """Runs the sample project in the ``folder`` of `swoosh dev`.

    If no coding ``agent`` is named, scripts act as the council's members.
    """

    folder: Path
    agent: str | None
    say: Callable[[str], None]
    project: str = repository.SAMPLE_REPOSITORY_NAME

    @property
    def top(self) -> Path:
        """Is the folder of the sample's repository."""
        return self.folder / "sample" / self.project

    async def run(self, client: Client, endpoints: Sequence[str], supervisor: ServiceSupervisor) -> None:
        """Keep `swoosh up` running on the sample until cancelled. Raise ``ServiceFailed`` if it does not stay up."""
        service = await self.prepare_service(client, endpoints, log=None)
        await run_until_first_ends(
            supervisor.keep_service_running(service), self._announce_sample_finished(Board(client, self.project))
        )

    async def prepare_service(self, client: Client, endpoints: Sequence[str], log: Path | None) -> SupervisedService:
        """Shorten the cluster's tide, which is the period of a council's time windows, and create the repository.

        Return the `swoosh up` that works on it.

        Raises:
            GitError, OSError: The sample's repository cannot be created.
        """
        tide = {"name": "tidal_schedule", "value": tidal_schedule(SAMPLE_TIDE_MS)}
        raise_unless_options_stored(
            "the tide", await client.propose("SETTING_SET", project=CLUSTER, inputs=tide, on_stale="resubmit")
        )
        top = await repository.create_sample_repository(self.top.parent)
        joining = ("--join", ",".join(endpoints), "--key", str(dev_folder.get_user_key_path(self.folder)))
        command = build_swoosh_command("up", *repository.build_swoosh_up_arguments(top, self.agent), *joining)
        variables = {
            "XDG_CACHE_HOME": str(self.folder / "cache"),  # so that its workspaces go with the cluster
            "PATH": link_own_python(top.with_name("bin")),  # the machine's `python3` may be old, or missing
        }
        return SupervisedService("sample", command, variables, log, partial(stop_tree_if_parent_dies, self.folder))

    async def _announce_sample_finished(self, board: Board) -> None:
        """Wait until the sample council's last cycle has ended, and tell the user how to view the result.

        Then keep waiting until the coroutine is cancelled.
        """
        async for event in board.client.watch("*", after=RESYNC_EVENT_ID):  # the project may not exist yet
            with suppress(Unavailable, Rejected):
                if event.transition in ("", "CYCLE_ENDED", "BRIEF_VERIFIED", "TASK_DROPPED") and _is_sample_finished(
                    seen := await board.read()
                ):
                    await SystemClock().sleep(_LAST_LINES_SECONDS)
                    merged = format_count_with_noun(seen.count_in(TaskState.MERGED), "task")
                    self.say(
                        _SAMPLE_FINISHED_MESSAGE.format(
                            merged=merged, top=shlex.quote(str(self.top)), target=DEFAULT_TARGET_BRANCH
                        )
                    )
                    break
        await asyncio.Event().wait()


def _is_sample_finished(board: BoardSnapshot) -> bool:
    return bool(board.count_in(TaskState.MERGED) and not board.unfinished and board.council and not board.council.plan)
