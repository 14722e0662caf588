"""An error in a settings file names the key, and says in words what it allows."""

from typing import Annotated, Literal

import msgspec
import pytest
from msgspec import Meta

from cluster.chaos.command_faults import FaultCommands
from cluster.chaos.plan import Plan
from cluster.config.file import ConfigFile
from cluster.directory.platforms.swarm import SwarmSettings
from cluster.directory.platforms.systemd import SystemdSettings
from cluster.shhh.policy import PolicyDocument
from swoosh.settings_errors import convert_settings

DOCKER = {"image": "swoosh:1", "subnet": "10.0.0.0/24"}


def explain(document, kind):
    with pytest.raises(ValueError) as raised:
        convert_settings(document, kind)
    return str(raised.value)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"image": "a b"}, "image: expected the name of an image, such as registry.example/swoosh:1"),
        ({"disks": {"node-1": "~/a"}}, "disks.node-1: expected the name of a volume, or a path that begins with"),
        ({"overrides": {"x": {}}}, "overrides.x: the key must be 'node', 'balancer', 'helper' or 'backup'"),
        ({"port": "80"}, "port: expected a whole number from 1 to 65535, without quotes"),
        ({"helper_options": ["--jobs", 2]}, "helper_options[1]: expected text, in quotes"),
        ({"network": [], "disks": None}, "network: expected text; disks: expected a table of keys and values"),
        ({"prot": 80}, "unknown key prot; known here: "),
        ({7: 80}, "unknown key 7; known here: "),
        ({"subnet": "ten"}, "subnet: expected an IPv4 or IPv6 network, such as 10.231.1.0/24"),
    ],
)
def test_each_wrong_key_is_named(changes, expected):
    assert explain(DOCKER | changes, SwarmSettings).startswith(expected)


@pytest.mark.parametrize(
    ("value", "kind", "expected"),
    [
        ("jsn", Literal["json", "text"], "expected 'json' or 'text', not 'jsn'"),
        ("yes", bool, "expected true or false"),
        (0, Annotated[float, Meta(gt=0, le=1)], "expected a number above 0 and up to 1"),
        ([], Annotated[tuple[str, ...], Meta(min_length=1)], "expected a list of at least 1 item"),
        ("abc", Annotated[str, Meta(max_length=2)] | None, "expected text of at most 2 characters"),
        ([1], int | tuple[int, int], "expected a whole number or a list of a whole number and a whole number"),
        ({"a": [None]}, dict[str, list[int] | None], "a[0]: expected a whole number"),
        ({}, SwarmSettings, "image: missing; subnet: missing"),
    ],
)
def test_types_are_described_in_words(value, kind, expected):
    assert explain(value, kind) == expected


def test_further_errors_are_counted():
    assert explain([None] * 13, list[str]).endswith("[9]: expected text; and 3 more")


def find_patterns_without_description(schema):
    if isinstance(schema, dict):
        if isinstance(schema.get("pattern"), str) and "description" not in schema:
            yield schema["pattern"]
        schema = list(schema.values())
    for each in schema if isinstance(schema, list) else ():
        yield from find_patterns_without_description(each)


@pytest.mark.parametrize("kind", [ConfigFile, SwarmSettings, SystemdSettings, PolicyDocument, Plan, FaultCommands])
def test_every_pattern_has_a_description(kind):
    assert not list(find_patterns_without_description(msgspec.json.schema(kind)))
