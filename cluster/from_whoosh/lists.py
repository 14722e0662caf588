"""Reads WHOOSH's lists of projects, tasks and agents.

WHOOSH has not published the shape of these lists, or how it divides them into pages. So this module accepts the common
conventions, and raises an error for anything else. It must never return a part of a list as if it were the whole.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from cluster.common import lenient
from cluster.from_whoosh.legacy import DocumentReader, WhooshReadError, get_unmodified_id_field

ROWS_PER_PAGE = 500
ROWS_MAX = 500_000
_NEXT_PAGE_FIELDS = ("has_more", "has_next", "next", "next_cursor", "next_page", "next_page_token")


class _ListPage(NamedTuple):
    """Holds one page of a list. ``total`` is the length of the whole list, if the page states it."""

    rows: list[dict[str, Any]]
    total: int | None
    is_full: bool
    announces_more: bool


async def read_all_pages(read: DocumentReader, name: str, filters: str = "") -> list[dict[str, Any]]:
    """Read all rows of the list ``/api/v1/NAME`` as `read_list_if_served` does. A missing list has no rows."""
    return await read_list_if_served(read, name, filters) or []


async def read_list_if_served(read: DocumentReader, name: str, filters: str = "") -> list[dict[str, Any]] | None:
    """Read all rows of the list ``/api/v1/NAME``, or return None if there is no such route.

    Ask for further pages by `offset`, and by `page` if the offset is ignored. ``filters`` is added to the query.

    Raises:
        WhooshReadError: The list cannot be read, has an unknown shape, or has rows that cannot be reached.
    """
    path = f"/api/v1/{name}?limit={ROWS_PER_PAGE}{filters}"
    if (document := await read(f"{path}&offset=0")) is None:
        return None
    page = _parse_page(name, document)
    rows = list(page.rows)
    ids = set(map(_identify_row, page.rows))
    page_count = 1
    offset = len(rows)  # a row that is added meanwhile moves others to the next page, so those come twice
    least_total = page.total or 0
    for parameter in ("offset", "page"):
        while page.rows and (page.total is None or page.is_full or page.announces_more or offset < page.total):
            document = await read(f"{path}&{parameter}={offset if parameter == 'offset' else page_count + 1}")
            if document is None:
                break
            following = _parse_page(name, document)
            new_rows = [row for row in following.rows if _identify_row(row) not in ids]
            has_grown = (following.total or 0) > least_total
            if following.rows and not new_rows and not (has_grown and offset < (following.total or 0)):
                break
            page = following
            page_count = page_count + 1
            offset += len(page.rows)
            least_total = min(least_total, page.total or 0)
            rows += new_rows
            ids.update(map(_identify_row, new_rows))
            if len(rows) > ROWS_MAX:
                raise WhooshReadError(f"/api/v1/{name} has more than {ROWS_MAX:,} rows; remove finished ones")
    if page.announces_more or len(rows) < least_total:
        raise WhooshReadError(
            f"/api/v1/{name} announces more than the {len(rows):,} rows that it returns by `offset` or `page`; "
            "raise its page size, so that one page holds the whole list"
        )
    return rows


def _parse_page(name: str, document: Mapping[str, Any]) -> _ListPage:
    rows = next((document[field] for field in (name, "items", "data", "results") if field in document), document)
    if rows is None:  # Go encodes an empty list as null
        rows = []
    if not isinstance(rows, list) or not all(isinstance(row, dict) for row in rows):
        raise WhooshReadError(
            f"the list at /api/v1/{name} has an unknown shape, with the fields {str(list(document))[:200]}; "
            f'check the URL, or put a proxy before it that responds with {{"{name}": [objects]}}'
        )
    fields = dict(document)
    for nested in ("links", "meta", "pagination"):
        fields |= lenient.get_object_field(document, nested)

    def get_number(*names: str) -> int | None:
        return next((fields[each] for each in names if type(fields.get(each)) is int), None)

    return _ListPage(
        rows=rows,
        total=get_number("total", "total_count"),
        is_full=len(rows) == (get_number("limit", "per_page", "page_size") or ROWS_PER_PAGE),
        announces_more=any(map(fields.get, _NEXT_PAGE_FIELDS)),
    )


def _identify_row(row: Mapping[str, Any]) -> str:
    return get_unmodified_id_field(row, "id", "task_id") or str(row)
