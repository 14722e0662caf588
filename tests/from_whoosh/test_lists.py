"""A list of WHOOSH is read whole, or not at all."""

import json
from urllib.parse import parse_qsl

import pytest

from cluster.from_whoosh.legacy import WhooshReadError, parse_whoosh_response
from cluster.from_whoosh.lists import read_all_pages

ROWS = [{"id": number} for number in range(7)]


async def read_tasks(respond):
    async def read(path):
        query = {"offset": 0, "page": 1} | {name: int(value) for name, value in parse_qsl(path.partition("?")[2])}
        by_offset = ROWS[query["offset"] :][:3]
        by_page = ROWS[3 * query["page"] - 3 :][:3]
        return parse_whoosh_response(path, 200, json.dumps(respond(by_offset, by_page)).encode())

    return await read_all_pages(read, "tasks")


@pytest.mark.parametrize(
    "respond",
    [
        lambda *_: ROWS,
        lambda rows, _: {"tasks": rows, "total": 7},
        lambda rows, _: {"tasks": rows or None},
        lambda rows, _: {"tasks": rows, "total": len(rows), "limit": 3},
        lambda _, rows: {"data": rows, "pagination": {"total": 7}},
        lambda _, rows: rows,
    ],
)
async def test_common_shapes_and_pages_are_read_whole(respond):
    assert await read_tasks(respond) == ROWS


@pytest.mark.parametrize(
    ("document", "reason"),
    [
        ({"work": ROWS}, "unknown shape"),
        ({"data": {"tasks": ROWS}}, "unknown shape"),
        ({"tasks": ["a"]}, "unknown shape"),
        ({"tasks": ROWS, "total": 14}, "more than the 7 rows"),
        ({"tasks": ROWS, "next_cursor": "x"}, "more than the 7 rows"),
    ],
)
async def test_anything_else_is_an_error(document, reason):
    with pytest.raises(WhooshReadError, match=reason):
        await read_tasks(lambda *_: document)


async def test_a_list_that_grows_while_it_is_read_has_every_row_that_it_had_before():
    rows = [{"id": f"old-{number}"} for number in range(25)]

    async def read(path):
        offset = int(path.partition("&offset=")[2] or 0)
        page = {"tasks": rows[offset : offset + 10], "total": len(rows), "limit": 10}
        rows.insert(0, {"id": f"new-{len(rows)}"})
        return page

    assert [row["id"] for row in await read_all_pages(read, "tasks")] == [f"old-{number}" for number in range(25)]
