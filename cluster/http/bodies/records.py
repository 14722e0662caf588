"""Builds pages of WAL records and Decision Records."""

from collections.abc import Callable, Iterable

import msgspec

PAGE_BYTES_MAX = 1 << 20
"""Limits the size of the records in one response, so that reads delay no other request and many responses fit into
memory.
"""
SEARCHED_BYTES_MAX = 4 << 20
"""Limits the size of the records that one request searches, so that it delays no other request."""


def take_page_of_records(records: Iterable[bytes], start: int, limit: int) -> tuple[list[bytes], int | None]:
    """Return the first ``records`` that fit into one page, and the sequence number of the next, if any.

    A page holds at most ``limit`` records and `PAGE_BYTES_MAX` bytes, but the first record is included whatever its
    size.
    """
    found: list[bytes] = []
    room = PAGE_BYTES_MAX
    for data in records:
        room -= len(data)
        if len(found) == limit or (found and room < 0):
            return found, start + len(found)
        found.append(data)
    return found, None


def search_records(
    records: Iterable[bytes], start: int, is_wanted: Callable[[bytes], bool], limit: int
) -> tuple[list[bytes], int | None]:
    """Return a page of the wanted ``records``, of which the first has the sequence number ``start``.

    Also return the number of the first record that was not searched, if there is one.
    """
    found: list[bytes] = []
    found_bytes = 0
    searched_bytes = 0
    for seq, data in enumerate(records, start):
        if len(found) == limit or found_bytes >= PAGE_BYTES_MAX or searched_bytes >= SEARCHED_BYTES_MAX:
            return found, seq
        searched_bytes += len(data)
        if is_wanted(data):
            found.append(data)
            found_bytes += len(data)
    return found, None


def build_record_page(project: str, records: list[bytes], following: int | None, first_seq: int) -> dict[str, object]:
    """Build the fields of a page. The next one begins at the sequence number ``following``, if there is one."""
    return {"project": project, "records": list(map(msgspec.Raw, records)), "next": following, "first_seq": first_seq}
