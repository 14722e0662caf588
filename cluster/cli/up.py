"""``swoosh up``: takes a repository in, so that agents can work on its tasks.

It starts a cluster on this machine, or joins one, makes the repository's project, and shows what happens until Ctrl-C.
Everything lies in the repository's git folder (cluster/agents/home.py), so the next ``swoosh up`` goes on from there.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote

import click

from cluster.agents.git.branches import Branches
from cluster.agents.git.command import GitError, git, succeeds
from cluster.agents.home import Home, Membership, home_of
from cluster.agents.local.nodes import LocalNodes, NodeFailed
from cluster.agents.merging.merger import LOWERED, TARGET, Merger, people_made, takeover
from cluster.agents.names import hold
from cluster.agents.plans.checklist import Entry, has_items, in_steps, left_out, new_tasks, open_items
from cluster.agents.policy.status import news
from cluster.cli.identity import identities
from cluster.cli.init import PEER_PORT_OFFSET, Plan, create, development_license, is_taken, window_settings
from cluster.cli.shared import FILE, FOLDER, address, fail, key_option, read_text, run, say, why_not
from cluster.config import packaged_chart
from cluster.providers.lenient import task_id
from cluster.runtime.clock import SystemClock
from cluster.runtime.process import stop_signal
from cluster.runtime.randomness import SystemEntropy
from cluster.runtime.together import until_one_ends
from cluster.worker.council import Council
from cluster.network.repositories import repository_of
from swoosh import canonical
from swoosh.client import Accepted, Board, Client, Key, Outcome, Policy, Refused, Unavailable
from swoosh.client.tasks import Seen
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.state import TaskRules

PEOPLE = {"person": ("admin", "operator", "policy", "proposer:*"), "provider": ("provider:*",)}
"""The keys of a cluster that `swoosh up` makes: the person's, and the one that signs its license."""
FIRST_PORT, PORTS_APART, LAST_PORT = 8100, 10, 9100
START_SECONDS = 30.0
AGENTS = {
    "claude": "claude -p --permission-mode acceptEdits",
    "codex": "codex exec --sandbox workspace-write -",
    "gemini": "gemini --approval-mode auto_edit --skip-trust",
    "opencode": "opencode run",
}
"""{program: how it takes a task from standard input and may edit files}."""


class Rules(NamedTuple):
    """What the options say about the board; None keeps what it has."""

    base: str | None
    check: str | None
    approvals: int | None
    tries: int | None


class Where(NamedTuple):
    """What the options say about the cluster."""

    nodes: str | None
    port: int | None
    join: str | None
    key: Key | None
    token_file: Path | None
    project: str | None


@click.command(epilog="Example: swoosh up ~/atlas --tasks PLAN.md --check 'make test'")
@click.argument("repository", type=FOLDER, default=Path())
@click.option(
    "--tasks",
    "lists",
    multiple=True,
    type=FILE,
    help="A Markdown file: each open item, `- [ ] Do this`, becomes a task. May be repeated.",
)
@click.option("--check", help="What accepted work must pass before it is merged, such as 'make test'.")
@click.option("--base", metavar="BRANCH", help="Where agents begin. Default: the branch that is checked out.")
@click.option("--approvals", type=click.IntRange(0, 64), help="How many others must approve a task. Default: 1.")
@click.option(
    "--tries", type=click.IntRange(1, 1_000), help="How often a task may fail before it needs you. Default: 3."
)
@click.option("--nodes", type=click.Choice(["1", "3"]), help="How many nodes to run. Default: 1.")
@click.option("--port", type=click.IntRange(1, 65_000), help="Of the first node. Default: a free one from 8101.")
@click.option("--join", metavar="URL", help="Use the cluster there instead of running one; several URLs with commas.")
@key_option(
    "With --join: a key with the roles operator and admin, for councils also proposer:*", required=False, known=False
)
@click.option("--token-file", type=FILE, help="A file with the token that reads need, for --join.")
@click.option("--project", metavar="NAME", help="With --join: its name there. Default: that of the repository.")
def up(
    repository: Path,
    lists: tuple[Path, ...],
    check: str | None,
    base: str | None,
    approvals: int | None,
    tries: int | None,
    nodes: str | None,
    port: int | None,
    join: str | None,
    key: Key | None,
    token_file: Path | None,
    project: str | None,
) -> None:
    """Let agents work on the tasks of a git REPOSITORY, by default the one you are in.

    Ctrl-C stops it, and the next `swoosh up` goes on from there.
    """
    if join and (nodes or port):
        raise click.UsageError("--join uses nodes that run elsewhere: leave out --nodes and --port")
    if join and key is None:
        raise click.UsageError("--join needs --key: a key that the cluster knows as operator and admin")
    try:
        where = Where(nodes, port, join, key, token_file, project)
        run(_up(repository, Rules(base, check, approvals, tries), lists, where))
    except (GitError, NodeFailed, OSError, ValueError) as error:
        fail(str(error))


def _open_items(path: Path, home: Home) -> list[Entry]:
    """The open items of a file.

    Raises:
        ValueError: it has none. After the first start, all may be ticked off.
    """
    markdown = read_text(path)
    found = list(open_items(markdown))
    if not found and home.file.exists() and has_items(markdown):
        say(f"All items of {path} are ticked off, so it adds no task.")
    elif not found:
        raise ValueError(f"{path} has no open item: write a line like `- [ ] Do this` for each task")
    return found


async def _up(repository: Path, wanted: Rules, lists: tuple[Path, ...], where: Where) -> None:
    home = await home_of(repository)
    entries = [entry for path in lists for entry in _open_items(path, home)]
    new_tasks(entries, ())  # two of one name are refused before anything is made
    base = await _base(home, wanted.base)
    if not home.file.exists():
        _check_names(entries)
    with _alone(home):
        if where.join and where.key:
            await _join(home, where.join, where.key, where)
        nodes = _cluster(home, where)
        stopped = stop_signal()
        if nodes:
            say("Starting. This takes a few seconds.")
        parts = [stopped, _work(home, nodes, wanted, base, entries), *([nodes.run()] if nodes else [])]
        await until_one_ends(*parts)
    say("Stopped. `swoosh up` goes on from here.")


def _check_names(entries: list[Entry]) -> None:
    """Refuse a first list that waits for something unknown, before anything is made.

    Raises:
        ValueError: naming it.
    """
    new = new_tasks(entries, ())
    names = {task["id"] for task in new}
    for task in new:
        for missing in (name for name in task["after"] if name not in names):
            raise ValueError(
                f"task {task['id']} waits for {missing}, which is not in the list; mark it with {{#{missing}}}"
            )


async def _base(home: Home, wanted: str | None) -> str:
    """The branch where agents begin. After the first start the board knows it, and this may be empty.

    Raises:
        GitError: there is none, or it has no commit.
    """
    if await succeeds(home.top, "show-ref", "--quiet", "--verify", "refs/heads/swoosh"):
        raise GitError(
            f"{home.top} has a branch swoosh, so git cannot make {TARGET}; rename it: git branch -m swoosh NEW-NAME"
        )
    branch = wanted or await git(home.top, "branch", "--show-current")
    if home.file.exists() and not wanted:
        return branch
    if not branch:
        raise GitError(f"{home.top} has no branch checked out; name the one where agents begin with --base")
    if not await succeeds(home.top, "rev-parse", "--quiet", "--verify", f"refs/heads/{branch}^{{commit}}"):
        if wanted:
            raise GitError(f"{home.top} has no branch {branch}; `git branch` lists those that it has")
        raise GitError(f"the branch {branch} of {home.top} has no commit yet; agents need one to begin from")
    return branch


@contextmanager
def _alone(home: Home) -> Iterator[None]:
    """Hold the repository, so that nobody else runs its nodes."""
    lock = hold(home.lock)
    if lock is None:
        raise OSError(f"`swoosh up` is running already for {home.top}; look at {_page(home.membership())}")
    try:
        yield
    finally:
        os.close(lock)


# --- the cluster ------------------------------------------------------------------------------------------------------


async def _join(home: Home, urls: str, key: Key, where: Where) -> None:
    """Take the repository into a cluster that runs elsewhere. It is recorded once its project has answered.

    Raises:
        ValueError: the repository has a cluster of its own, the project is another one's, or the key may not make it.
    """
    from cluster.http.whoosh.ingest import place

    if home.file.exists() and (home.folder / "cluster").exists():
        raise ValueError(
            f"{home.top} has a cluster of its own; to leave it, move {home.folder} to a safe place, with all tasks and "
            "their signed history"
        )
    shutil.rmtree(home.folder / "cluster", ignore_errors=True)  # what an interrupted first start has left
    endpoints, repository = tuple(map(address, urls.replace(",", " ").split())), await _address(home)
    earlier = home.membership() if home.file.exists() else Membership()
    if not {*endpoints} & {*earlier.endpoints}:
        earlier = Membership()  # another cluster
    project = where.project or earlier.project or _project(repository.replace(":", "/").rpartition("/")[2])
    token_file = str(where.token_file.absolute()) if where.token_file else earlier.token_file
    membership = Membership(endpoints, project, token_file=token_file)
    async with membership.client(key, Policy(budget=START_SECONDS)) as client:
        await _create(client, home, project)
        state = await client.state(project, projection=["Meta"])
    held = state.projection["Meta"]["Repository"] if state else ""
    if project != earlier.project and place(held) != place(repository):
        raise ValueError(
            f"the cluster has a project {project} already, for {held or 'no repository'}, and this is {repository}; "
            "choose another name with --project"
        )
    home.join(membership, key)


def _cluster(home: Home, where: Where) -> LocalNodes | None:
    """The nodes to run for this repository, or None if they run elsewhere. A new repository gets a cluster."""
    clock, folder = SystemClock(), home.folder / "cluster"
    if not home.file.exists():
        shutil.rmtree(folder, ignore_errors=True)  # what an interrupted first start has left
        count = int(where.nodes or 1)
        port = choose_port(home, where.port, count)
        plan = Plan(count, base_port=port, settings=window_settings("always_open"), people=PEOPLE)
        create(folder, plan, clock, SystemEntropy())
        endpoints = tuple(f"http://{host}:{port}" for (host, port), _ in plan.addresses().values())
        home.join(Membership(endpoints, _project(home.top.name)), Key.load(folder / "keys" / "person.pem"))
    if not folder.exists():
        return None
    nodes = LocalNodes(folder, clock, say)
    if where.nodes and int(where.nodes) != len(nodes.endpoints):
        raise ValueError(f"the cluster of {home.top} has {len(nodes.endpoints)} nodes; leave out --nodes {where.nodes}")
    taken = [port for port in nodes.ports if is_taken(("127.0.0.1", port))]
    if taken:
        raise OSError(
            f"another program uses port {taken[0]}, which belongs to the cluster of {home.top}; stop it first"
        )
    license = development_license(Key.load(folder / "keys" / "provider.pem"), nodes.cluster_id, clock.wall_us() // 1000)
    (folder / "license.json").write_bytes(canonical.encode(license))
    return nodes


def choose_port(home: Home, wanted: int | None, count: int) -> int:
    """The port before that of the first node. A repository keeps it, so no two get the same, also if only one is up."""
    taken: list[int] = []
    for before in [wanted - 1] if wanted else range(FIRST_PORT, LAST_PORT, PORTS_APART):
        numbers = [before + number + offset for number in range(1, count + 1) for offset in (0, PEER_PORT_OFFSET)]
        taken = [port for port in numbers if is_taken(("127.0.0.1", port))]
        if not taken and (wanted or _claims(home, before)):
            return before
    why = f"another program uses port {taken[0]}" if taken else "other repositories have all usual ports"
    raise OSError(f"{why}; choose another one with --port")


def _claims(home: Home, port: int) -> bool:
    """Whether this repository has the ports after this one, or gets them now."""
    claim = home.worktrees.parent / "ports" / str(port)
    claim.parent.mkdir(parents=True, exist_ok=True)
    if claim.is_symlink() and not (claim / home.lock.name).exists():  # its repository is gone
        claim.unlink(missing_ok=True)
    with suppress(FileExistsError):
        claim.symlink_to(home.folder)
    return claim.readlink() == home.folder


def _project(name: str) -> str:
    return task_id(unquote(name).removesuffix(".git"))


def _page(membership: Membership) -> str:
    return f"{membership.endpoints[0]}/#{membership.project}"


# --- the project ------------------------------------------------------------------------------------------------------


async def _work(home: Home, nodes: LocalNodes | None, wanted: Rules, base: str, entries: list[Entry]) -> None:
    """Prepare the project, say what to do next, and then what happens."""
    membership = home.membership()
    async with membership.client(home.key(), Policy(budget=START_SECONDS)) as client:
        board = Board(client, membership.project)
        if nodes:
            await _take_up_chart(client, nodes)
        await _create(client, home, board.project)
        seen = await board.read()
        rules = TaskRules(
            base=wanted.base or seen.rules.base or base,
            target=seen.rules.target or TARGET,
            check=seen.rules.check if wanted.check is None else wanted.check,
            approvals=seen.rules.approvals if wanted.approvals is None else wanted.approvals,
            tries=wanted.tries or seen.rules.tries,
        )
        if rules.base != seen.rules.base:
            await _check_target(home, seen.rules, rules.base)
        if rules != seen.rules:
            _accepted(await board.configure(rules))
        await _accept_finished(client, board, seen, rules.approvals)
        for sentence in left_out(entries, seen.tasks):
            say(sentence)
        for step in in_steps(new_tasks(entries, seen.tasks), seen.tasks):
            _accepted(await board.add(step))
            seen = await board.read()
        await _greet(home, membership, rules, len(seen.ready))
        council = Council(client, board, home.folder / "content", SystemClock(), say)
        await until_one_ends(Merger(board, home, SystemClock(), say).run(), council.run(), _tell(board, seen))


async def _accept_finished(client: Client, board: Board, seen: Seen, approvals: int) -> None:
    """Accept finished work that has enough approvals now that fewer are needed. Those of revoked keys do not count."""
    finished = [name for name in seen.in_state("DONE") if len(seen.tasks[name].verdicts) >= approvals]
    if not finished:
        return
    revoked = {who for who, each in (await identities(client)).items() if each["Revoked"]}
    for name in finished:
        task = seen.tasks[name]
        if len(task.verdicts.keys() - revoked) >= approvals:
            outcome = await board.judge(name, task.commit or task.evidence, "approve", LOWERED)
            if not isinstance(outcome, Accepted):
                say(f"{name} still awaits a review, although {LOWERED}: {why_not(outcome)}")


async def _check_target(home: Home, rules: TaskRules, base: str) -> None:
    """Refuse another base if the target would bring commits there that were made for the old one. If that is gone, as
    after a new name, the work of agents may go on.

    Raises:
        ValueError: saying how many, and what to do.
    """
    tips = await Branches(home.git_folder, home.remote).tips(TARGET, base, *filter(None, [rules.base]))
    if rules.target != TARGET or not {TARGET, base} <= tips.keys():
        return
    ends = tips[base], tips[TARGET]
    more = len(await people_made(home.git_folder, *ends))
    if rules.base in tips:
        more = int(await git(home.git_folder, "rev-list", "--count", "..".join(ends)))
    if more:
        rename = f"branch -m {TARGET} OLD-NAME"
        if home.remote:
            rename = f"push {home.remote} {ends[1]}:refs/heads/OLD-NAME :{TARGET}"
        raise ValueError(
            f"{TARGET} has {more} commits that {base} lacks, and would bring them there. Take them over first if you "
            f"need them; then let agents begin anew on {base}: git {rename}"
        )


async def _take_up_chart(client: Client, nodes: LocalNodes) -> None:
    """After an upgrade, put the statechart of this version into force: all nodes were just started with it."""
    chart = packaged_chart()
    if (await client.health())["chart_hash"] != chart.hash:
        inputs = {"chart_hash": chart.hash, "version": chart.version, "supported_by": nodes.names}
        _accepted(await client.propose("CHART_ACTIVATED", project=CLUSTER, inputs=inputs, on_stale="resubmit"))


async def _tell(board: Board, seen: Seen) -> None:
    """Say what happens on the board, for ever."""
    async for _ in board.changes("TASK_RENEWED"):
        with suppress(Unavailable):  # the next change tells of this one, too
            before, seen = seen, await board.read()
            for line in news(before.tasks, seen.tasks):
                say(line)


async def _create(client: Client, home: Home, project: str) -> None:
    """Make the project, unless it exists."""
    about = {"brief": f"The tasks of {home.top.name}", "repository": await _address(home)}
    folder = re.sub(r"[^\w.-]", "-", home.worktrees.name, flags=re.ASCII)[-100:]  # it ends with digits of its own
    made = await client.propose("PROJECT_CREATED", project=project, inputs=about, idem_key=f"up:{project}:{folder}")
    if not (isinstance(made, Refused) and made.code in (Code.WRONG_PHASE, Code.IDEM_KEY_REUSED)):
        _accepted(made)
    await client.ready(project)


async def _address(home: Home) -> str:
    """Where others find the repository: the address of the remote that machines share, or else of `origin`, without a
    name and password, by which webhooks know it. If it has none, its folder."""
    with suppress(GitError, ValueError):
        remote = await git(home.top, "remote", "get-url", home.remote or "origin")
        remote = str(home.top / remote) if remote.startswith(".") else remote
        found = repository_of(re.sub(r"^(https?://)[^/]*@", r"\1", remote))
        if home.remote or not found.startswith("file:"):
            return found
    return repository_of(str(home.top))


def _accepted(outcome: Outcome) -> None:
    """Raise the refusal, if it is one."""
    if not isinstance(outcome, Accepted):
        raise ValueError(why_not(outcome))


async def _greet(home: Home, membership: Membership, rules: TaskRules, ready: int) -> None:
    command = next((AGENTS[program] for program in AGENTS if shutil.which(program)), AGENTS["claude"])
    checked = f" after `{rules.check}`" if rules.check else ""
    say(f"{membership.project} is ready. Agents begin on {rules.base}; accepted work goes to {rules.target}{checked}.")
    say(f"Watch it:     {_page(membership)}")
    say('Add a task:   swoosh task add "Say what should be done"' + (f"   ({ready} can begin now)" if ready else ""))
    say(f"Start agents: swoosh agent --count 3 -- {command}")
    if rules.approvals:
        say("Review work:  swoosh task approve TASK, or start agents that do it with --review")
    waiting = await takeover(home, rules)
    say(f"Take over:    {waiting.command}" + (f"   ({waiting.commits} commits wait)" if waiting.commits else ""))
    if (home.top / ".gitmodules").exists():
        say("Agents and checks get no submodules. If they need them, begin with: git submodule update --init")
    if home.top != home.git_folder and not await succeeds(home.top, "diff", "--quiet", "HEAD"):
        say("Not all of your changes are committed. Agents see only what is.")
    say(f"Type the commands in {home.top}, in another terminal. Ctrl-C stops everything; nothing is lost.")
