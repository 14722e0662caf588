"""Builds pages of WAL records and Decision Records."""

from collections.abc import Iterable

import msgspec

PAGE_BYTES_MAX = 1 << 20
"""Limits the size of the records in one response, so that reads delay no other request and many responses fit into
memory.
"""


def take_page_of_records(records: Iterable[bytes], limit: int) -> tuple[list[bytes], bool]:
    """Return the first ``records`` that fit into one page, and whether all records fitted.

    A page holds at most ``limit`` records and `PAGE_BYTES_MAX` bytes, but the first record is included whatever its
    size.
    """
    found: list[bytes] = []
    room = PAGE_BYTES_MAX
    for data in records:
        room -= len(data)
        if len(found) == limit or (found and room < 0):
            return found, False
        found.append(data)
    return found, True


def build_record_page(
    project: str, records: list[bytes], start: int, first_seq: int, *, is_whole: bool
) -> dict[str, object]:
    """Build the fields of a page that begins at the sequence number ``start``. ``is_whole`` says that none follows."""
    following = None if is_whole else start + len(records)
    return {"project": project, "records": list(map(msgspec.Raw, records)), "next": following, "first_seq": first_seq}
