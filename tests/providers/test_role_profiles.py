"""Role profiles: how they are read from a file, and sent to agents."""

from pathlib import Path

import pytest

from cluster.providers import role_profiles
from cluster.providers.role_profiles import RoleProfile
from swoosh import limits
from swoosh.errors import Malformed

SHIPPED = Path(__file__).parent.parent.parent / "deploy" / "roles" / "human-roles.yaml"


def faults(text: str) -> str:
    with pytest.raises(Malformed) as found:
        role_profiles.parse_role_profiles(text.encode(errors="surrogateescape"))
    return found.value.reason


def test_the_shipped_example_is_valid_for_a_council() -> None:
    roles = role_profiles.parse_role_profiles(SHIPPED.read_bytes())
    assert len(roles) == 12 and sum(role.core for role in roles.values()) == 6
    assert all(role.capabilities and role.description and role.display_name for role in roles.values())
    assert [name for name, role in roles.items() if role.default_brief_owner] == ["tech-lead"]


def test_a_role_is_described_in_the_format_of_whoosh() -> None:
    written = b"roles:\n  qa: {display_name: Tester, description: Tests., skills: [testing], core: true}\n  ux:\n"
    qa, ux = role_profiles.parse_role_profiles(written).values()
    assert qa.claim_response_fields == {
        "role_name": "qa",
        "display_name": "Tester",
        "prompt_key": "qa",
        "prompt_pack": "",
        "capabilities": ["testing"],
        "brief_routing_hint": "",
        "default_brief_owner": False,
    }
    assert qa.to_offer_fields(required=True) == {
        "role_name": "qa",
        "agent_name": "Tester",
        "required": True,
        "required_skills": ["testing"],
        "description": "Tests.",
    }
    assert ux == RoleProfile("ux") and not ux.core
    assert ux.to_offer_fields(required=False)["agent_name"] == "ux"


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("roles: [", "does not parse"),
        ("roles: {a: , a: }", "the key a is there twice"),
        ("", "is empty"),
        ("roles:\n\tux:", "line 2: indent with spaces, not with a tab"),
        ("roles:\n  ux:\n  ux:", "line 3: the key ux is there twice"),
        ("roles:\n  ux: 2026-13-45", "line 2: '2026-13-45' looks like a date"),
        ("roles:\n  - \x01", "line 2: control characters"),
        ("roles: " + "[" * 1_000_000, "more than 10000 lists"),
        ("[roles]", "expected `roles:` as the only key"),
        ("roles: {a: }\nversion: 2", "as the only key at the top"),
        ("roles: {}", "roles: expected 1 to 64 names"),
        ("roles: [a]", "roles: expected 1 to 64 names"),
        ("roles: {" + ", ".join(f"r{number}: " for number in range(65)) + "}", "roles: expected 1 to 64 names"),
        ("roles: {a: tester}", "roles.a: expected a table"),
        ("roles: {a: 0}", "roles.a: expected a table"),
        ("roles: {a b: }", "roles.a b: the name of a role has no spaces; use hyphens"),
        ("roles: {7: }", "roles.7: the name of a role is text"),
        ("roles: {a: {colour: red}}", "roles.a: unknown key colour"),
        ("roles: {a: {core: 1}}", "roles.a: core: expected true or false"),
        ("roles: {a: {core: 1}, b: {skill: [x]}}", "roles.b: "),
        ("roles: \udcff", "line 1 is not UTF-8"),
        ("roles: {a: {capabilities: testing}}", "roles.a: capabilities: expected a list"),
        ("roles: {a: {capabilities: [], skills: []}}", "roles.a: capabilities and skills mean the same"),
        (
            "roles: {a: {description: " + "x" * (limits.TEXT_CHARS_MAX + 1) + "}}",
            "description: expected text of at most",
        ),
    ],
)
def test_an_invalid_value_is_named(text: str, fault: str) -> None:
    assert fault in faults(text)


def test_a_file_may_be_saved_by_any_editor() -> None:
    text = "roles:\n  dev:\n    core: true\n"
    for encoded in (text.encode("utf-8-sig"), text.encode("utf-16"), text.replace("\n", "\r\n").encode()):
        assert role_profiles.parse_role_profiles(encoded) == role_profiles.parse_role_profiles(text.encode())


def test_a_role_may_have_the_format_of_chorus():
    role = "{name: Map lead, tags: [maps], system_prompt: Plan., defaults: {capabilities: [gis], max_tasks: 2}}"
    assert role_profiles.parse_role_profiles(f"roles: {{lead: {role}}}".encode()) == {
        "lead": RoleProfile("lead", "Map lead", capabilities=("gis",))
    }
