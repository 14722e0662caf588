"""Answers a command's reads from the store of stopped nodes, with the bodies that a node would send.

Other routes, other parameters and all refusals are left to running nodes.
"""

import inspect
from collections.abc import Callable
from functools import cached_property
from urllib.parse import parse_qsl, urlsplit

import msgspec

from cluster.cli.common.stopped_cluster import STORE_ERRORS, NodesNeeded
from cluster.common.slices import run_without_pauses
from cluster.http.bodies import board, projects, records
from cluster.http.bodies.state import build_state_fields, encode_state_chunks, parse_projection
from cluster.node.boards import BoardVersionCache, IndexedBoardCache
from cluster.runtime import exits
from cluster.runtime.clock import Clock
from cluster.storage.charts import packaged_chart
from cluster.storage.store import Store
from swoosh.board_council import BoardCouncil
from swoosh.catalog import SharedRegistry
from swoosh.chart import Chart
from swoosh.council_description import build_board_council
from swoosh.errors import Malformed
from swoosh.facts import NewestFacts
from swoosh.merkle import MerkleMap
from swoosh.proposal import CLUSTER
from swoosh.state import Project, as_cluster_regions, as_project


class StoredReads:
    """Has a method for each route, whose arguments are the query parameters that it supports."""

    def __init__(self, store: Store, cluster_id: str, node: str, clock: Clock) -> None:
        self._store = store
        self._cluster_id = cluster_id
        self._clock = clock
        self._projects: dict[str, Project] = {}
        self._origin: dict[str, object] = {
            "index": store.position().index,
            "node": node,
            "leader": None,
            "consistency": "local",
        }
        self._routes: dict[str, Callable[..., bytes]] = {
            "/board": self._get_board,
            "/board/excerpt": self._get_board_excerpt,
            "/council/tasks": self._get_council_tasks,
            "/next-steps": self._get_next_steps,
            "/projects": self._get_projects,
            "/state": self._get_state,
            "/wal": self._get_wal,
        }

    def get(self, url: str) -> bytes:
        """Return the body of the successful response to a GET request. Raise NodesNeeded if there is none."""
        address = urlsplit(url)
        query = {name: value for name, value in parse_qsl(address.query) if name != "consistency"}
        query = {"start" if name == "from" else name: value for name, value in query.items()}
        try:
            route = self._routes[address.path]
            inspect.signature(route).bind(**query)
        except KeyError, TypeError:
            raise NodesNeeded from None
        try:
            with exits.raise_instead_of_exiting():
                return route(**query)
        except (Malformed, *STORE_ERRORS) as error:
            raise NodesNeeded from error

    def _get_board(self, project: str, since: str = "") -> bytes:
        found = self._load_board_project(project)
        council = self._describe_council(found)
        return b"".join(board.encode_board_changes(BoardVersionCache(), found, council, since, self._origin))

    def _get_board_excerpt(self, project: str, each: str = "0", tasks: str = "") -> bytes:
        found = self._load_board_project(project)
        snapshot = run_without_pauses(IndexedBoardCache().build_snapshot_in_steps(found, self._describe_council(found)))
        return b"".join(board.encode_board_excerpt(snapshot, found, tasks.split(","), int(each), self._origin))

    def _get_council_tasks(self, project: str, task: str | None = None, limit: str = "0", offset: str = "0") -> bytes:
        if task is None and not int(limit):
            raise NodesNeeded
        found = self._load_board_project(project)
        page = run_without_pauses(
            board.build_council_task_page(found, self._registry, self._store, task, int(offset), int(limit))
        )
        return msgspec.json.encode(page | self._origin)

    def _get_next_steps(self, project: str) -> bytes:
        from cluster.http.bodies.next_steps import describe_next_steps

        steps = describe_next_steps(
            self._chart, self._load(project), self._registry, self._store, self._clock.wall_us()
        )
        return msgspec.json.encode(steps | self._origin)

    def _get_projects(self, limit: str, after: str = "", search: str = "") -> bytes:
        names, paging = projects.select_page([name for name, _ in self._store.projects()], search, after, int(limit))
        now_ms = self._clock.wall_us() // 1000
        rows = [projects.build_project_row(self._chart, self._load(name), self._registry, now_ms) for name in names]
        return msgspec.json.encode({"projects": rows, **paging, **self._origin})

    def _get_state(self, project: str, projection: str = "") -> bytes:
        found = self._load(project)
        head = msgspec.json.encode(build_state_fields(found) | self._origin)[:-1] + b","
        return head + b"".join(encode_state_chunks(found, parse_projection(projection, project)))

    def _get_wal(self, project: str, limit: str, start: str = "1", skip_removed: str = "false") -> bytes:
        first = self._store.read_first_stored_seq(self._load(project).id)
        if max(1, int(start)) < first and skip_removed != "true":
            raise NodesNeeded
        seq = max(int(start), first)
        found, following = records.take_page_of_records(self._store.wal(project, seq, int(limit) + 1), seq, int(limit))
        return msgspec.json.encode(records.build_record_page(project, found, following, first) | self._origin)

    def _load(self, project_id: str) -> Project:
        project = self._projects.get(project_id) or self._store.project(project_id)
        if project is None:
            raise NodesNeeded
        self._projects[project_id] = project
        return project

    def _load_board_project(self, project_id: str) -> Project:
        return board.require_project_can_have_board(self._load(project_id))

    def _describe_council(self, project: Project) -> BoardCouncil | None:
        return build_board_council(as_project(project.regions), self._registry, self._clock.wall_us() // 1000)

    @cached_property
    def _registry(self) -> SharedRegistry:
        facts = NewestFacts(MerkleMap({f"{fact.kind}/{fact.subject}": fact for fact in self._store.facts()}))
        return SharedRegistry(self._cluster_id, facts, as_cluster_regions(self._load(CLUSTER).regions))

    @cached_property
    def _chart(self) -> Chart:
        chart = packaged_chart().find_by_hash(self._registry.cluster.chart.chart_hash)
        if chart is None:
            raise NodesNeeded
        return chart
