"""Generates the reference of limits: all of swoosh/limits.py, and the others that users notice."""

import inspect
import re
from collections.abc import Iterable, Iterator

from cluster.agents.changes.files import PAGE_FILE_BYTES_MAX
from cluster.agents.evidence.policy.conclusions import SLOW_CHECK_SECONDS
from cluster.agents.evidence.reporting import REPORT_BYTES_MAX
from cluster.agents.forges.policy.markup_budget import SOURCE_CHARS_MAX
from cluster.agents.git.outgoing import SCANNED_FILE_BYTES_MAX
from cluster.agents.plans.reading import MARKDOWN_LINES_MAX, PLAN_BYTES_MAX
from cluster.agents.policy.applications.variables import PORTS_PER_WORKSPACE
from cluster.agents.policy.submissions.gate_rules import LARGE_FILE_BYTES
from cluster.agents.process import LOG_BYTES_MAX
from cluster.agents.pull_requests.policy.feedback import CHECK_LOGS_MAX
from cluster.agents.transcripts.files import TRANSCRIPTS_TOTAL_BYTES_MAX
from cluster.agents.workers.launcher import ARGUMENT_BYTES_MAX, SILENCE_TIMEOUT_SECONDS
from cluster.agents.workers.planning import CORRECTION_RUNS_MAX
from cluster.agents.workers.worker import CONFLICT_RESOLUTIONS_MAX
from cluster.agents.workspace.gate import UNSQUASHED_COMMITS_MAX
from cluster.agents.workspace.gate_hooks import HOOK_TIMEOUT_SECONDS
from cluster.agents.workspace.prepared import CACHED_SETUP_RESULTS_MAX
from cluster.agents.workspace.workspace import SETUP_TIMEOUT_SECONDS
from cluster.chaos.plan import CALLERS_MAX, FAULTS_MAX
from cluster.chaos.run_file import JUDGED_BYTES_MAX
from cluster.http.request import ListenerLimits
from cluster.local_cluster.resources import FREE_DISK_BYTES_MIN
from cluster.runtime.paths import USER_FILE_BYTES_MAX
from cluster.storage.backup import CONTENTS_BYTES_MAX
from docs.generate.markdown import render_page, render_table
from swoosh import limits
from swoosh.client.transport import RESPONSE_BYTES_MAX
from swoosh.regions.board.fields import LEASE_MS_MAX, TASK_ID_CHARS_MAX
from swoosh.regions.board.retries import FREE_RETRIES_MAX
from swoosh.regions.board.returns import FREE_LOST_LEASES_MAX
from swoosh.status.task_waits import REVIEWS_WITHOUT_VERDICT_MAX
from swoosh.yaml_text import YAML_DEPTH_MAX, YAML_VALUES_MAX

_INTRODUCTION = """\
# Limits

You cannot change these limits, since they are built into each release. For other limits, see the
[options](commands.md), [configuration keys](configuration.md) and [settings](settings.md).

## How many agents

No limit counts the connected agents. What bounds them is the rate of their steps, from which
[`swoosh plan-capacity`](../operations.md#plan-capacity) estimates how many agents one cluster carries. That estimate
leaves out the limits below.

- **Connections and event streams** are limited [for each node](#http-connections), not for each agent. The agents of
  one `swoosh up` or `swoosh agent` share their streams, of which such a process opens a few. If each agent has its
  own process, you may reach the limit on streams before the estimate. So run several in each, with `--count`.
- **At the limit on connections**, a node closes an idle connection to make room. If none is idle, it closes the new
  one. At the limit on streams, it answers 503 `OVERLOADED`, and clients try again.
- **Keys** are limited by `IDENTITIES_MAX` for the cluster, and by `INVITED_AGENTS_MAX` for each invited machine.
- **`POOLS_KEPT`** limits only how many groups of agents a project lists. It refuses no agent.

## How many tasks and subtasks

A project may have `TASKS_MAX` unfinished tasks. Further tasks are refused until some are finished. Finished tasks do
not count, nor do tasks that a caller has completed through WHOOSH's routes.

If two phases of a plan have more than about 30 tasks each, the first phase is divided into equal parts of at most
700 tasks. The last three tasks of each part wait for its other tasks, and the second phase waits for those three.

A subtask is an ordinary task that its parent waits for. A task can wait for at most `DEPENDENCIES_MAX` others. If it
has more direct subtasks, it waits only for the last ones, and SWOOSH says so when it reads the plan. A Markdown
checklist can be nested 49 levels deep, and in other plans an item can have 50 levels above it. A chain of tasks that
wait for each other has no limit of its own. Agents may add any number of follow-up tasks, unless you set
`--follow-ups`.

## Characters in names

| name | characters | longest |
| --- | --- | --- |
| a project's id | `a-z`, `0-9`, and after the first character also `.`, `_` and `-` | 64 |
| a task's id | `a-z`, `0-9` and inner hyphens | 64 |
| a node's name | `a-z`, `0-9` and inner hyphens | 63 |
| the name in `swoosh invite` | `a-z`, `0-9` and single inner hyphens | 40 |
| `--name` of `swoosh agent` | `A-Z`, `a-z`, `0-9`, and after the first character also `_` and `-` | 64 |

## Open files

A node needs a hard limit of at least 2,048 open files (`ulimit -Hn`), and does not start with less. It raises its soft
limit by itself. More clients need no higher limit, because a node [limits its connections](#http-connections).

## Coding agents
"""

_NODES = """\
## Nodes

A request that exceeds a limit whose name ends in `_MAX` is refused, and the reason states the limit. A name that ends
in `_KEPT` says how many of the newest items the state keeps. Older ones are dropped, and nothing is refused."""

_COUNT = {"": 1}
_SECONDS = {"hours": 3_600, "minutes": 60, "seconds": 1}
_BYTES = {"GiB": 1 << 30, "MiB": 1 << 20, "MB": 10**6, "bytes": 1}

_AGENT_LIMITS = (
    ("size of a plan file, or of all files of a plan folder", PLAN_BYTES_MAX, _BYTES),
    ("lines of a plan in Markdown", MARKDOWN_LINES_MAX, _COUNT),
    ("characters of an outside contributor's text that are read", SOURCE_CHARS_MAX, _COUNT),
    ("characters of a task's id", TASK_ID_CHARS_MAX, _COUNT),
    ("corrections of an invalid plan before the planner's attempt fails", CORRECTION_RUNS_MAX, _COUNT),
    ("longest lease on a task", LEASE_MS_MAX // 1_000, _SECONDS),
    ("leases that may be lost in a row before a loss counts as a failed attempt", FREE_LOST_LEASES_MAX, _COUNT),
    ("retries of a task that do not count as failed attempts", FREE_RETRIES_MAX, _COUNT),
    ("times that an agent resolves conflicts within one attempt", CONFLICT_RESOLUTIONS_MAX, _COUNT),
    ("reviews without a verdict after which a submission always needs a person", REVIEWS_WITHOUT_VERDICT_MAX, _COUNT),
    ("time without output after which an agent may be stopped", SILENCE_TIMEOUT_SECONDS, _SECONDS),
    ("size of a prompt that is passed as an argument or variable", ARGUMENT_BYTES_MAX, _BYTES),
    ("free disk space that a new workspace needs", FREE_DISK_BYTES_MIN, _BYTES),
    ("ports of a workspace, in `SWOOSH_PORTS`", PORTS_PER_WORKSPACE, _COUNT),
    ("time for the setup command", SETUP_TIMEOUT_SECONDS, _SECONDS),
    ("prepared workspaces that are kept for a repository", CACHED_SETUP_RESULTS_MAX, _COUNT),
    ("time for a commit hook", HOOK_TIMEOUT_SECONDS, _SECONDS),
    ("commits of an agent that a submission keeps unsquashed", UNSQUASHED_COMMITS_MAX, _COUNT),
    ("size above which a new file in a submission counts as large", LARGE_FILE_BYTES, _BYTES),
    ("size of a file that is scanned for secrets before a push", SCANNED_FILE_BYTES_MAX, _BYTES),
    ("duration of the check above which extra test runs need `--evidence full`", SLOW_CHECK_SECONDS, _SECONDS),
    ("size of all test reports of one run", REPORT_BYTES_MAX, _BYTES),
    ("output of a command above which only its beginning and end are kept", LOG_BYTES_MAX, _BYTES),
    ("size of all transcripts above which the oldest are deleted", TRANSCRIPTS_TOTAL_BYTES_MAX, _BYTES),
    ("size of a file whose diff the page shows", PAGE_FILE_BYTES_MAX, _BYTES),
    ("failed checks of a pull request whose logs are read", CHECK_LOGS_MAX, _COUNT),
)


_LISTENER = ListenerLimits()
_HTTP_LIMITS = (
    ("time to send a request's headers", _LISTENER.head, _SECONDS),
    ("time to send its body", _LISTENER.body, _SECONDS),
    ("time that a request waits for the cluster", _LISTENER.answer, _SECONDS),
    ("time that a client may leave a response unread", _LISTENER.unread, _SECONDS),
    ("time that a connection may be idle", _LISTENER.idle, _SECONDS),
    ("open connections of a node", _LISTENER.connections, _COUNT),
    ("event streams among them", _LISTENER.watchers, _COUNT),
)
_FILE_LIMITS = (
    ("size of a file with settings, inputs or a chaos plan", USER_FILE_BYTES_MAX, _BYTES),
    ("levels of nesting in YAML", YAML_DEPTH_MAX, _COUNT),
    ("values in YAML, with those that aliases repeat", YAML_VALUES_MAX, _COUNT),
    ("`callers` of a chaos plan, and its `crowd`", CALLERS_MAX, _COUNT),
    ("faults of a chaos plan", FAULTS_MAX, _COUNT),
    ("unpacked history and records in the ZIP file of a chaos run", JUDGED_BYTES_MAX, _BYTES),
    ("size of a backup's table of contents", CONTENTS_BYTES_MAX, _BYTES),
    ("size of a response that the Python client reads", RESPONSE_BYTES_MAX, _BYTES),
)


def render_limits_page() -> str:
    """List the limits of coding agents, of HTTP connections, of files, and of nodes."""
    agents = _render_limits_table(_AGENT_LIMITS)
    http = _render_limits_table(_HTTP_LIMITS)
    files = _render_limits_table(_FILE_LIMITS)
    sections = ("## HTTP connections\n", http, "## Files and responses\n", files)
    return render_page(_INTRODUCTION, agents, *sections, _NODES, *_render_node_limits())


def _render_limits_table(rows: Iterable[tuple[str, float, dict[str, int]]]) -> str:
    return render_table(
        ("limit", "value"), ((subject, _format_amount(amount, units)) for subject, amount, units in rows)
    )


def _format_amount(amount: float, units: dict[str, int]) -> str:
    """Format a whole amount in the first of the units that divides it."""
    unit = next(name for name, size in units.items() if amount % size == 0)
    return f"{amount // units[unit]:,.0f} {unit}".strip()


def _render_node_limits() -> Iterator[str]:
    """List the constants of swoosh/limits.py, in its groups and with its comments."""
    for line in inspect.getsource(limits).split('"""', 2)[2].splitlines():
        if heading := re.fullmatch(r"# (.+?)\.?", line):
            yield f"\n### {heading[1]}\n"
        elif limit := re.fullmatch(r"([A-Z_]+) = [^#]+(?:# (.+))?", line):
            value = getattr(limits, limit[1])
            shown = ", ".join(map(str, value)) if isinstance(value, tuple) else f"{value:,}"
            yield f"- `{limit[1]}` {shown}" + (f": {limit[2]}" if limit[2] else "")
