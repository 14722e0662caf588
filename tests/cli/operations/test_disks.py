"""The table of disks in `swoosh status`."""

import re

import pytest

from cluster.cli.operations.disks import DISK_USAGE_PARTS, print_disk_table
from cluster.storage.disk_usage import DiskCategory

USED = dict(zip(DISK_USAGE_PARTS, (3 << 40, 25 << 30, 3 << 29, 64 << 20, 0, 2_048, 1_023 << 10), strict=True))
UNKNOWN = {"used_bytes": None, "live_bytes": None, "free_bytes": 1 << 30, "trend": "unknown"}


def rows(capsys, **reports):
    print_disk_table(reports)
    return [re.split(r"\s{2,}", line.strip()) for line in capsys.readouterr().out.splitlines() if line]


def test_every_part_has_a_column(capsys):
    assert tuple(DiskCategory) == DISK_USAGE_PARTS
    head, measured, new = rows(capsys, n1={"disk": UNKNOWN | {"used_bytes": USED}}, n2={"disk": UNKNOWN}, old={})
    assert head[:3] == ["DISK OF", "RECORDS", "KEYS"]
    assert measured[:8] == ["n1", "3.0 TiB", "25.0 GiB", "1.5 GiB", "64.0 MiB", "0 Bytes", "2.0 KiB", "1023.0 KiB"]
    assert new == ["n2", *"-" * 8, "1.0 GiB", "not known yet"]


def test_nodes_of_an_earlier_release_have_no_table(capsys):
    assert rows(capsys, old={}) == []


@pytest.mark.parametrize(
    ("trend", "seconds", "shown"),
    [
        ("not_growing", None, "not growing"),
        ("growing", 41 * 86_400, "41 days, at 2.0 GiB a day"),
        ("growing", 0, "now, at 2.0 GiB a day"),
        ("growing", 10**12, "over 10 years, at 2.0 GiB a day"),
    ],
)
def test_the_forecast_is_in_words(capsys, trend, seconds, shown):
    disk = UNKNOWN | {"trend": trend, "full_in_s": seconds, "bytes_per_day": 2 << 30}
    assert rows(capsys, n1={"disk": disk})[1][-1] == shown
