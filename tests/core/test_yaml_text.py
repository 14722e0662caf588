"""YAML that people write is read whole, or refused with its line."""

import pytest

from swoosh.yaml_text import parse_yaml


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("disks: {node-1: /mnt}\nport: 1\ndisks: {}", 3),
        ("a:\n  - disks: 1\n    'disks': 2", 3),
        ("a: {disks: 1, disks: 1}", 1),
        ("a:\n  <<: {disks: 1, disks: 2}", 2),
    ],
)
@pytest.mark.parametrize("has_octal_numbers", [False, True])
def test_a_repeated_key_is_refused(text, line, has_octal_numbers):
    with pytest.raises(ValueError, match=f"line {line}: the key disks is there twice; remove one"):
        parse_yaml(text, has_octal_numbers=has_octal_numbers)


def test_a_merged_key_may_be_overridden_also_in_a_mapping_that_is_merged_again():
    text = "a: &a {x: 1, y: 1}\nb: &b {<<: *a, x: 2}\nc: {<<: *b, y: 3}"
    assert parse_yaml(text) == {"a": {"x": 1, "y": 1}, "b": {"x": 2, "y": 1}, "c": {"x": 2, "y": 3}}


def test_a_leading_zero_means_octal_only_in_files_of_tools_that_read_it_so():
    text = "[010, -010, 0x10, 1_000, 0]"
    assert parse_yaml(text) == [10, -10, 16, 1_000, 0]
    assert parse_yaml(text, has_octal_numbers=True) == [8, -8, 16, 1_000, 0]
