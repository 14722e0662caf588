"""The project's own code rules, as tests.

Each rule reads the source tree and names every offence with its line and what to do instead. They are about things
that no linter knows and that reviews miss: a second place that hashes, a clock read in the pure core, a set whose
order leaks into a hash. A rule that is in your way may be wrong: change it here, in the same change, and say why.
"""

import ast
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cache

import pytest

from tests.helpers.common.source_tree import Source, committed, nodes, product, sources

pytestmark = pytest.mark.slow


def everything() -> tuple[Source, ...]:
    return sources("swoosh", "cluster", "chaos", "tests")


def core() -> Iterator[Source]:
    """The pure core: all of swoosh/ but the SDK, which is there to do I/O."""
    return (source for source in sources("swoosh") if not source.path.startswith("swoosh/client/"))


def demand(offences: Iterable[str], advice: str) -> None:
    """Fail with the advice and the list of offences, if there is any."""
    if found := sorted(set(offences)):
        pytest.fail(f"{advice}\n  " + "\n  ".join(found), pytrace=False)


def dotted(node: ast.expr) -> str:
    """`a.b().c` as text; whatever is not made of names, dots and calls becomes `?`."""
    match node:
        case ast.Name(id=name):
            return name
        case ast.Attribute(value=value, attr=attribute):
            return f"{dotted(value)}.{attribute}"
        case ast.Call(func=function):
            return f"{dotted(function)}()"
        case _:
            return "?"


@cache
def imported(tree: ast.Module) -> tuple[tuple[int, str], ...]:
    """Line and dotted name of everything a module imports from elsewhere."""
    found = []
    for node in nodes(tree):
        match node:
            case ast.Import(names=names):
                found += [(node.lineno, alias.name) for alias in names]
            case ast.ImportFrom(module=str(module), names=names, level=0):
                found += [(node.lineno, f"{module}.{alias.name}") for alias in names]
            case _:
                pass
    return tuple(found)


@cache
def uses(tree: ast.Module) -> tuple[tuple[int, str], ...]:
    """Line and dotted name of all that a module imports, reaches by attribute, or calls.

    `from os import fsync` and `os.fsync(…)` both show up as `os.fsync`, so a rule need not know how a name came in.
    """
    found = list(imported(tree))
    for node in nodes(tree):
        match node:
            case ast.Attribute():
                found.append((node.lineno, dotted(node)))
            case ast.Call(func=ast.Name(id=name)):
                found.append((node.lineno, name))
            case _:
                pass
    return tuple(found)


def offences(found: Iterable[Source], names: str) -> Iterator[str]:
    """`path:line: name` for each use of a name that matches, or of something inside it."""
    pattern = re.compile(rf"(?:{names})(?:[.(].*)?")
    for source in found:
        for line, name in uses(source.tree):
            if pattern.fullmatch(name):
                yield f"{source.path}:{line}: {name}"


# --- one place for each thing -----------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Place:
    """A thing and its home.

    Attributes:
        names: a regular expression for the names that betray the thing.
        homes: files, or folders ending in a slash, where it may be.
        advice: what to do instead of opening a second place.
    """

    thing: str
    names: str
    homes: tuple[str, ...]
    advice: str


METRICS = ("cluster/telemetry/metrics.py", "cluster/from_whoosh/plugin.py")
"""The second is a plugin, which the first does not know."""
CHAOS = "cluster/chaos/"
"""It tests real processes in real time, so it is never simulated."""
SAMPLE_AGENT = "cluster/standins/sample/agent.py"
"""It stands in for a coding agent, which is somebody else's program, and uses only the standard library."""
READERS_OF_PACKAGE_FILES = ("cluster/storage/charts.py", "cluster/agents/page/files.py")
WALL_CLOCK = r"(?:\w+\.)?date(?:time)?\.(?:now|utcnow|today)"
LOOP = r"(?:.*\.)?(?:_?loop|get_(?:running|event)_loop\(\))"
PLACES = (
    Place(
        thing="opening a port",
        names=rf"{LOOP}\.create_server|asyncio\.start_server|web\.TCPSite",
        homes=("cluster/network/opening.py", CHAOS),
        advice="call open_port, whose port loses no connection while the process is busy",
    ),
    Place(
        thing="looking up names",
        names=rf"(?:socket|{LOOP})\.(?:getaddrinfo|gethostbyname)",
        homes=("swoosh/client/dns.py",),
        advice="call resolve_host, which keeps the last good answer",
    ),
    Place(
        thing="hashing",
        names="hashlib",
        homes=("swoosh/hashing.py",),
        advice="call swoosh.hashing",
    ),
    Place(
        thing="YAML",
        names="yaml",
        homes=(
            "swoosh/yaml_text.py",
            "cluster/agents/plans/front_matter.py",
            "cluster/chaos/plan.py",
            "cluster/directory/platforms/yaml_files.py",
            "cluster/agents/policy/startup/suggested_checks.py",
        ),
        advice="read it with swoosh.yaml_text; the other places write YAML, or need the lines of its values",
    ),
    Place(
        thing="the error of decoding",
        names=r"msgspec\.DecodeError",
        homes=("swoosh/errors.py",),
        advice="catch UNREADABLE or UNDECODABLE, because msgspec raises other errors too",
    ),
    Place(
        thing="time",
        names=rf"time|{WALL_CLOCK}",
        homes=("cluster/runtime/clock.py", "cluster/runtime/system.py", "swoosh/client/", CHAOS, SAMPLE_AGENT),
        advice="take a Clock; in swoosh/ take the stamp of the entry",
    ),
    Place(
        thing="timers",
        names=rf"asyncio\.(?:sleep|timeout|timeout_at|wait_for)|{LOOP}\.(?:call_later|call_at|time)",
        homes=("cluster/runtime/clock.py", "swoosh/client/", CHAOS),
        advice="use the Clock you were handed: sleep, call_later",
    ),
    Place(
        thing="randomness",
        names=r"random|secrets|uuid|os\.urandom",
        homes=("cluster/runtime/randomness.py", "swoosh/client/", CHAOS),
        advice="take an Entropy",
    ),
    Place(
        thing="RocksDB",
        names="rocksdict",
        homes=("cluster/storage/kv.py",),
        advice="take a KeyValue",
    ),
    Place(
        thing="fsync",
        names=r"os\.(?:fsync|fdatasync|sync)",
        homes=("cluster/runtime/system.py",),
        advice="call system.sync, since fsync alone does not reach the disk on macOS",
    ),
    Place(
        thing="what differs between systems",
        names=(
            r"sys\.platform|psutil|ctypes|fcntl\.(?:ioctl|F_FULLFSYNC)|mmap\.MADV_\w+"
            r"|os\.(?:sched_set\w+|posix_f\w+|pidfd_open|O_(?:DIRECT|TMPFILE|PATH))"
        ),
        homes=("cluster/runtime/system.py",),
        advice="add a function there, with a way for macOS",
    ),
    Place(
        thing="asking whether a file exists",
        names=r"(?!os\.path\.|cluster\.runtime\.paths\.).*\.(?:exists|is_file|is_dir|is_symlink)",
        homes=("cluster/runtime/paths.py", *READERS_OF_PACKAGE_FILES),
        advice="call its function of that name, since the method of Path hides errors",
    ),
    Place(
        thing="PySyncObj",
        names="pysyncobj",
        homes=("cluster/raft/",),
        advice="talk to cluster.raft.driver.Raft",
    ),
    Place(
        thing="environment and configuration files",
        names=r"os\.(?:environ|getenv|putenv|unsetenv)|tomllib|configparser",
        homes=(
            "swoosh/text.py",
            "swoosh/client/proxies.py",
            "swoosh/client/tls.py",
            "cluster/config/reader.py",
            "cluster/config/process.py",
            "cluster/cli/common/known_clusters.py",
            "cluster/cli/agents/acting.py",
            "cluster/agents/",
            "cluster/git/",
            "cluster/local_cluster/",
            CHAOS,
            SAMPLE_AGENT,
        ),
        advice="add a key to cluster/config/file.py and take it as an argument",
    ),
    Place(
        thing="AGE",
        names="pyrage",
        homes=("cluster/security/secret_files.py",),
        advice="take a Vault",
    ),
    Place(
        thing="JWT",
        names=r"jwt\.(?:Py\w+|decode\w*|algorithms|exceptions|api_\w+)",
        homes=("cluster/security/bearer_tokens.py",),
        advice="ask callers.who, which judges times by the clock it is handed",
    ),
    Place(
        thing="a TLS context",
        names=r"ssl\.(?:create_default_context|PROTOCOL_TLS_CLIENT)",
        homes=("swoosh/client/tls.py", "cluster/security/tls.py"),
        advice="call swoosh.client.tls, which accepts the certificates that curl accepts",
    ),
    Place(
        thing="outbound HTTP",
        names=r"aiohttp\.(?:ClientSession|request)|urllib\.request|http\.client",
        # Stand-ins are callers, not nodes.
        homes=(
            "cluster/network/outbound.py",
            "swoosh/client/",
            "cluster/agents/forges/transport.py",
            "cluster/standins/agent.py",
            "cluster/from_whoosh/simulated.py",
        ),
        advice="go through cluster/network/outbound.py, which knows whether the license allows it",
    ),
    Place(
        thing="NATS",
        names="nats",
        homes=("cluster/providers/nats.py",),
        advice="take a Broker, and ask Outside.permit before anything leaves",
    ),
    Place(
        thing="metrics",
        names="prometheus_client",
        homes=METRICS,
        advice="declare it in telemetry/metrics.py; only a plugin has its own",
    ),
    Place(
        thing="locks",
        names=r"(?:threading|asyncio|multiprocessing)\.(?:Lock|RLock|Semaphore|BoundedSemaphore|Condition|Barrier)",
        homes=(
            "cluster/storage/project_loader.py",
            "cluster/storage/snapshot_taker.py",
            "cluster/storage/syncer.py",
            "cluster/http/whoosh/__init__.py",
            "cluster/http/whoosh/ingest.py",
            "cluster/http/whoosh/webhooks.py",
            "cluster/agents/forges/tracking.py",
            "cluster/node/indexes.py",
            "cluster/node/look_back.py",
            "cluster/from_whoosh/commands/golden.py",
        ),
        advice="one loop owns the state, so nothing needs a lock; if this one guards none of it, list its file here",
    ),
    Place(
        thing="threads",
        names=r"threading|concurrent|asyncio\.to_thread|.*\.run_in_executor",
        homes=(
            *("cluster/storage/snapshots.py", "cluster/storage/snapshot_install.py", "cluster/storage/syncer.py"),
            *("cluster/storage/append_file.py", "swoosh/client/sync.py", "swoosh/client/dns.py"),
            "cluster/telemetry/traces.py",
            "cluster/storage/disk_usage.py",
            "cluster/storage/sync_marker.py",
            "cluster/events/file.py",
            "cluster/node/installation.py",
            *("cluster/runtime/threads.py", "cluster/node/loop_watch.py"),
            *("cluster/telemetry/logs.py", "cluster/runtime/system.py", "cluster/storage/purge.py", CHAOS),
            *("cluster/storage/archive.py", "cluster/integrity/empty_disk.py"),
        ),
        advice="stay on the loop in small slices, or call Node.compute; the simulation cannot replay a thread",
    ),
    Place(
        thing="starting a process",
        names=(
            r"subprocess\.(?:run|Popen|call|check_\w+|get\w*output)|asyncio\.(?:subprocess\.)?create_subprocess_\w+"
            rf"|{LOOP}\.subprocess_\w+|os\.(?:system|popen|spawn\w+|posix_spawnp?)|pty|multiprocessing"
        ),
        homes=("cluster/runtime/children.py", SAMPLE_AGENT),
        advice="describe it as a ChildProcess, and call one of its methods",
    ),
    Place(
        thing="forking or replacing this process",
        names=r"os\.(?:fork\w*|exec\w+)",
        homes=("cluster/local_cluster/background.py", "cluster/runtime/exits.py"),
        advice="start a ChildProcess; only `swoosh up --detach` forks, and only nodes and services restart themselves",
    ),
    Place(
        thing="starting our own Python",
        names=r"sys\.executable",
        homes=("cluster/runtime/children.py", "cluster/runtime/exits.py"),
        advice="call python_command or swoosh_command, which run the same code as this process in any folder",
    ),
    Place(
        thing="code made from data",
        names=r"pickle|cPickle|dill|marshal|shelve|eval|exec|compile|__import__|yaml\.(?:\w+_)?load(?:_all)?",
        homes=(),
        advice="decode with msgspec, msgpack, or a loader derived from yaml.SafeLoader",
    ),
)


@pytest.mark.parametrize("place", PLACES, ids=lambda place: place.thing)
def test_each_thing_has_one_place(place: Place) -> None:
    elsewhere = (source for source in product() if not source.path.startswith(place.homes))
    home = " or ".join(place.homes) or "no file at all"
    demand(offences(elsewhere, place.names), f"{place.thing} belongs in {home}: {place.advice}")


def test_private_names_of_the_consensus_library_stay_at_the_seam() -> None:
    found = (
        f"{source.path}:{node.lineno}: {node.attr}"
        for source in product()
        if source.path not in {"cluster/raft/pysyncobj_internals.py", "cluster/raft/replica.py"}
        for node in nodes(source.tree)
        if isinstance(node, ast.Attribute) and node.attr.startswith("_SyncObj__")
    )
    demand(found, "reach PySyncObj's internals in raft/replica.py, and list the name in raft/pysyncobj_internals.py")


def test_metric_names_are_written_once() -> None:
    found = (
        f"{source.path}:{node.lineno}: {node.value!r}"
        for source in sources("cluster")
        if source.path not in METRICS
        for node in nodes(source.tree)
        if isinstance(node, ast.Constant) and re.fullmatch(r"swoosh_[a-z_]+", str(node.value))
    )
    demand(found, "import the metric from cluster/telemetry/metrics.py instead of spelling its name")


def test_statuses_are_chosen_in_one_file() -> None:
    """Elsewhere a handler names an outcome, never a number."""
    handlers = [
        source for source in sources("cluster/http") if not source.path.endswith(("/responses.py", "/legacy_proxy.py"))
    ]
    numbers = (
        f"{source.path}:{node.value.lineno}: status={node.value.value!r}"
        for source in handlers
        for node in nodes(source.tree)
        if isinstance(node, ast.keyword) and node.arg == "status" and isinstance(node.value, ast.Constant)
    )
    demand(numbers, "let cluster/http/responses.py map the outcome to its status")
    demand(
        offences(handlers, r"(?:aiohttp\.)?web\.HTTP\w+"), "answer through cluster/http/responses.py, not by raising"
    )


# --- the pure core ----------------------------------------------------------------------------------------------------

WORLD = {
    *("time", "random", "uuid", "secrets"),
    *("os", "io", "pathlib", "tempfile", "shutil", "subprocess", "signal"),
    *("socket", "ssl", "select", "selectors", "urllib", "http", "aiohttp"),
    *("asyncio", "threading", "multiprocessing", "concurrent"),
    *("logging", "structlog", "prometheus_client", "rocksdict", "pysyncobj"),
}


def test_the_core_touches_nothing() -> None:
    imports = (
        f"{source.path}:{line}: {name}"
        for source in core()
        for line, name in imported(source.tree)
        if name.partition(".")[0] in WORLD
    )
    advice = "swoosh/ computes and does nothing else: hand it the value, or do this in cluster/"
    demand(imports, advice)
    demand(offences(core(), rf"open|print|input|{WALL_CLOCK}"), advice)


def test_the_core_encodes_in_one_place() -> None:
    """Two encoders that differ in one space are two hashes."""
    elsewhere = (source for source in core() if source.path != "swoosh/canonical.py")
    demand(offences(elsewhere, r"json\.dumps?|msgspec\.json\.(?:encode|Encoder)|orjson"), "call swoosh.canonical")


def test_the_core_knows_no_floats() -> None:
    """A float has no canonical text, and a sum of floats depends on the order of its terms."""
    found = (
        f"{source.path}:{node.lineno}: {ast.unparse(node)}"
        for source in core()
        for node in nodes(source.tree)
        if (isinstance(node, ast.Constant) and isinstance(node.value, float | complex))
        or (isinstance(node, ast.BinOp | ast.AugAssign) and isinstance(node.op, ast.Div))
        or (isinstance(node, ast.Call) and dotted(node.func) == "float")
    )
    demand(found, "count in whole milliseconds, thousandths or bytes; divide with //")


ORDER_FREE = {"sorted", "set", "frozenset", "len", "any", "all", "min", "max", "sum"}
SET_METHODS = {"union", "intersection", "difference", "symmetric_difference"}


def is_set(node: ast.expr, known: set[str]) -> bool:
    """Whether an expression is a set, as far as the text of one module can tell."""
    match node:
        case ast.Set() | ast.SetComp():
            return True
        case ast.Name() | ast.Attribute():
            return dotted(node) in known
        case ast.Call(func=ast.Name(id="set" | "frozenset")):
            return True
        case ast.Call(func=ast.Attribute(value=value, attr=method)) if method in SET_METHODS:
            return is_set(value, known)
        case ast.BinOp(left=left, op=ast.BitOr() | ast.BitAnd() | ast.Sub() | ast.BitXor(), right=right):
            return is_set(left, known) or is_set(right, known)
        case _:
            return False


def names_of_sets(tree: ast.Module) -> set[str]:
    """Names that a module assigns a set to, or annotates as one."""
    known: set[str] = set()
    for node in nodes(tree):
        match node:
            case (
                ast.arg(arg=name, annotation=ast.expr() as kind)
                | ast.AnnAssign(target=ast.Name(id=name), annotation=kind)
            ):
                if re.match(r"(?:frozen)?set\b", ast.unparse(kind)):
                    known.add(name)
            case ast.Assign(targets=[ast.Name(id=name)], value=value) if is_set(value, known):
                known.add(name)
            case _:
                pass
    return known


def walked(tree: ast.Module) -> Iterator[ast.expr]:
    """Every expression the order of whose elements can be seen: loops, comprehensions, list(), tuple(), join()."""
    order_free = {
        id(argument)
        for node in nodes(tree)
        if isinstance(node, ast.Call) and dotted(node.func) in ORDER_FREE
        for argument in node.args
    }
    for node in nodes(tree):
        match node:
            case ast.For(iter=iterable):
                yield iterable
            case ast.ListComp(generators=parts) | ast.GeneratorExp(generators=parts) | ast.DictComp(generators=parts):
                if id(node) not in order_free:
                    yield from (part.iter for part in parts)
            case ast.Call(func=ast.Name(id="list" | "tuple" | "iter" | "enumerate"), args=[first, *_]):
                yield first
            case ast.Call(func=ast.Attribute(attr="join"), args=[first]):
                yield first
            case _:
                pass


def test_the_core_never_walks_a_set_unsorted() -> None:
    """The order of a set of strings changes with each start of the interpreter."""
    found = []
    for source in core():
        known = names_of_sets(source.tree)
        found += [
            f"{source.path}:{node.lineno}: {ast.unparse(node)}" for node in walked(source.tree) if is_set(node, known)
        ]
    demand(found, "walk sorted(…) of it, or keep a tuple or a dict")


SDK_KNOWS = re.compile(
    r"swoosh\.(?:client|canonical|signing|hlc|hashing|proposal|facts|principal|outcome|errors|limits|subjects"
    r"|board_council\.BoardCouncil|read_tokens|statements|state\.(?:AgentPool|AnsweredQuestion|BoardTask|Budget|Choice|Delivery|LineComment|MergeQueue"
    r"|PoolPause|RemarkReply|RepositoryIdentity"
    r"|ConflictSource|Criterion|CriterionResult|EvidenceRun|Finding|MergeWarning|PullContent|RebuildAnswer|Unpushed"
    r"|ProjectUsage|ProposedTask|PullState|TaskRules|Usage|ProjectHold))\b"
)


def test_the_sdk_knows_values_only() -> None:
    """The SDK must not import the machine, so that callers do not start to judge proposals themselves."""
    found = (
        f"{source.path}:{line}: {name}"
        for source in sources("swoosh/client")
        for line, name in imported(source.tree)
        if name.startswith(("swoosh.", "cluster.", "chaos.")) and not SDK_KNOWS.match(name)
    )
    demand(found, "the SDK imports values, the encoder, signing and the clock value; ask the cluster for the rest")


# --- readability ------------------------------------------------------------------------------------------------------


def test_no_module_imports_a_test_module() -> None:
    """Otherwise one test file cannot be changed, moved or deleted without reading the others."""
    demand(imports_of_tests(everything()), "move what they share to tests/helpers/, or to a module beside the tests")


def imports_of_tests(found: Iterable[Source]) -> Iterator[str]:
    return (
        f"{source.path}:{line}: {name}"
        for source in found
        for line, name in imported(source.tree)
        if re.match(r"tests\.(?:\w+\.)*test_", name)
    )


def test_the_packages_of_the_agent_layer_import_nothing() -> None:
    """Importing a module runs each ``__init__.py`` above it, which the import contracts do not take into account."""
    found = (
        f"{source.path}:{node.lineno}: {ast.unparse(node)}"
        for source in sources("cluster/agents")
        if source.path.endswith("/__init__.py")
        for node in nodes(source.tree)
        if isinstance(node, ast.Import | ast.ImportFrom)
    )
    demand(found, "import from the module itself, so that a node can load a policy without its drivers")


def test_every_module_says_what_it_is() -> None:
    found = (source.path for source in everything() if source.text.strip() and ast.get_docstring(source.tree) is None)
    demand(found, "open with a docstring: what the module is, what it must never do, why it is shaped so")


# --- what must not be committed ---------------------------------------------------------------------------------------


def lines_that_match(pattern: str, *, suffixes: tuple[str, ...] = ("",)) -> Iterator[str]:
    """`path:line: text` over the committed files; this file is left out, because it has to spell what it forbids, and
    what is somebody else's and kept word for word."""
    wanted = re.compile(pattern)
    for path, text in committed():
        if path in ("tests/test_tidy.py", "tests/deploy/compose-spec.json") or not path.endswith(suffixes):
            continue
        for number, line in enumerate(text.splitlines(), start=1):
            if wanted.search(line):
                yield f"{path}:{number}: {line.strip()[:100]}"


def test_nothing_is_left_for_later() -> None:
    marks = r"\b(?:TODO|FIXME|XXX|HACK)\b"
    demand(lines_that_match(marks), "do it now, or write an issue and leave no mark in the code")


def test_no_path_of_one_machine() -> None:
    demand(
        lines_that_match(r"(?<![\w.:/-])/(?:work|root|tmp|home/\w+|Users/\w+)/"),
        "this path exists on one machine only: take it from the configuration, or use pytest's tmp_path",
    )


# --- do these rules bite? ---------------------------------------------------------------------------------------------


def planted(text: str) -> Source:
    return Source("planted.py", text, ast.parse(text))


@pytest.mark.parametrize(
    ("thing", "text"),
    [
        ("hashing", "from hashlib import sha256"),
        ("YAML", "import yaml as y"),
        ("the error of decoding", "import msgspec\ntry: pass\nexcept msgspec.DecodeError: pass"),
        ("time", "import datetime as dt\nnow = dt.datetime.now()"),
        ("timers", "import asyncio\nasyncio.get_running_loop().call_later(1, print)"),
        ("randomness", "import os\nkey = os.urandom(8)"),
        ("RocksDB", "from rocksdict import Rdict"),
        ("fsync", "from os import fsync"),
        ("what differs between systems", "import sys\nis_linux = sys.platform == 'linux'"),
        ("asking whether a file exists", "is_there = (store / 'CURRENT').exists()"),
        ("PySyncObj", "import pysyncobj.syncobj"),
        ("environment and configuration files", "import os\nhome = os.environ['HOME']"),
        ("outbound HTTP", "import aiohttp\nhttp = aiohttp.ClientSession()"),
        ("a TLS context", "import ssl\ncontext = ssl.create_default_context()"),
        ("metrics", "from prometheus_client import Counter"),
        ("locks", "import asyncio\nlock = asyncio.Lock()"),
        ("threads", "async def f(self): await self.loop.run_in_executor(None, print)"),
        ("starting a process", "from subprocess import Popen"),
        ("starting a process", "import asyncio\nasync def f(): await asyncio.create_subprocess_exec('true')"),
        ("forking or replacing this process", "import os\nchild = os.fork()"),
        ("starting our own Python", "import sys\ncommand = (sys.executable, '-m', 'cluster')"),
        ("code made from data", "value = eval('1')"),
    ],
)
def test_a_second_place_is_noticed(thing: str, text: str) -> None:
    place = next(place for place in PLACES if place.thing == thing)
    assert list(offences([planted(text)], place.names))


@pytest.mark.parametrize(
    "text",
    [
        "from tests.test_tidy import ROOT",
        "from tests.http import test_webhooks",
        "import tests.git.test_command",
    ],
)
def test_an_import_of_a_test_module_is_noticed(text: str) -> None:
    assert list(imports_of_tests([planted(text)]))


@pytest.mark.parametrize(
    ("text", "unsorted"),
    [
        ("for x in {1, 2}: pass", True),
        ("def f(s: set[str]) -> list[str]: return [x for x in s]", True),
        ("s = frozenset('ab') | {'c'}\nt = ','.join(s)", True),
        ("def f(s: frozenset[str]) -> str: return list(s - {'a'})[0]", True),
        ("def f(s: set[str]) -> bool: return any(x for x in s)", False),
        ("def f(s: set[str]) -> list[str]: return sorted(x for x in s)", False),
        ("for x in sorted({1, 2}): pass", False),
    ],
)
def test_an_unsorted_walk_is_noticed(text: str, unsorted: bool) -> None:
    tree = planted(text).tree
    assert any(is_set(node, names_of_sets(tree)) for node in walked(tree)) is unsorted
