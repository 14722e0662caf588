"""No parser of ours fails on damaged input: it returns a value or refuses in its own words. `make fuzz` goes on."""

import random
from itertools import islice

import pytest

from chaos.fuzz.damage import damage_randomly, generate_rare_damage
from chaos.fuzz.parsers import PARSERS, Parser, find_unexpected_error

TIMES = 300
SLOW = {"chart": 5, "backup": 20}


@pytest.mark.slow
@pytest.mark.parametrize("name", PARSERS)
def test_damaged_input_is_refused_in_words(name: str) -> None:
    parser = PARSERS[name]
    chance = random.Random(name)
    examples = parser.examples()
    for data in (*examples, *(damage_randomly(examples, chance) for _ in range(SLOW.get(name, TIMES)))):
        assert find_unexpected_error(parser, data) is None, data[:500]


@pytest.mark.slow
@pytest.mark.parametrize("name", PARSERS)
def test_foreign_bytes_and_deep_nesting_are_refused_in_words(name: str) -> None:
    for example in PARSERS[name].examples():
        for data in islice(generate_rare_damage(example), SLOW.get(name)):
            assert find_unexpected_error(PARSERS[name], data) is None, data[:500]


def test_a_parser_that_fails_is_found() -> None:
    careless = Parser(lambda data: data.decode(), lambda: [b"text"])
    chance = random.Random(0)
    assert any(find_unexpected_error(careless, damage_randomly([b"text"], chance)) for _ in range(TIMES))
