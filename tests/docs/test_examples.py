"""The examples in the docs are valid policies, configurations and programs."""

import re
import tomllib
from typing import Any

import msgspec
import pytest

from cluster.config import list_config_tables
from cluster.providers.whoosh_settings import WhooshConfigTable
from cluster.security import bearer_tokens
from cluster.shhh import policy
from tests.docs.pages import DOCS, blocks


def test_the_example_of_a_policy_is_one() -> None:
    (text,) = [each for each in blocks("security.md", "toml") if "[[rules]]" in each]
    found = policy.decode_policy(tomllib.loads(text))
    assert (found.verdicts["acme-key"], found.verdicts["bearer-token"]) == ("quarantine", "redact")


def test_the_middleware_for_old_producers_can_be_imported() -> None:
    (program,) = [each for each in blocks("clients.md", "python") if "Shim(" in each]
    names: dict[str, Any] = {}
    exec(program, names)
    assert callable(names["shim"].middleware)


SECTIONS = {table.name: table.section for table in list_config_tables() if all(key.default for key in table.keys)}
"""Those that may stand alone: no key of theirs is required."""


@pytest.mark.parametrize("page", ["councils.md", "deploy.md", "operations.md", "forges.md", "whoosh.md"])
def test_the_examples_of_configuration_have_no_unknown_key(page: str) -> None:
    found = [(name, values) for text in blocks(page, "toml") for name, values in tomllib.loads(text).items()]
    sections = [msgspec.convert(values, SECTIONS[name]) for name, values in found if name in SECTIONS]
    assert sections


def test_the_examples_for_callers_of_whoosh_fit_together() -> None:
    written = [tomllib.loads(each).get("whoosh", {}) for each in blocks("whoosh.md", "toml")]
    section = msgspec.convert({key: value for each in written for key, value in each.items()}, WhooshConfigTable)
    assert list(section.faults()) == [] and section.tokens and section.jwks


def test_the_service_tokens_are_tokens() -> None:
    text = (DOCS / "whoosh.md").read_text(encoding="utf-8")
    lines = re.findall(r'^echo "(.*)" >> whoosh-tokens$', text, re.MULTILINE)
    random = iter("abcd")
    found = bearer_tokens.parse_service_tokens(
        "\n".join(re.sub(r"\$\(.*?\)", lambda _: next(random) * 32, line) for line in lines)
    )
    assert [(each.name, each.agent) for each in found.values()][2:] == [("swarm", ""), ("chorus-7", "chorus-7")]
