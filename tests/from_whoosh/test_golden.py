"""Captures are compared byte for byte, and a mask hides exactly what it lists."""

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cluster.from_whoosh import golden
from cluster.from_whoosh.golden import HttpExchange
from swoosh.errors import Malformed

TASKS = '{"tasks": [ {"id":"a","at":1, "made_at" : "x\\"y"}, {"id":"b","at":2,"made_at":""} ],"total":2,"none":[]}'


def test_only_the_masked_fields_disappear() -> None:
    hidden = golden.remove_masked_fields(TASKS, {"*.made_at": ["tasks.made_at"], "total": ["total"]})
    assert hidden == '{"tasks": [ {"id":"a","at":1}, {"id":"b","at":2} ],"none":[]}'
    assert (
        golden.remove_masked_fields(TASKS, {"tasks.*": ["tasks.id", "tasks.at", "tasks.made_at"]})
        == '{"total":2,"none":[]}'
    )
    assert golden.remove_masked_fields("plain text", {"*": []}) == "plain text"


def test_a_mask_that_hides_more_than_it_lists_is_an_error() -> None:
    with pytest.raises(Malformed, match=r"\*at also hides tasks\.at"):
        golden.remove_masked_fields(TASKS, {"*at": ["tasks.made_at"]})


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(),
    lambda below: st.lists(below) | st.dictionaries(st.text(min_size=1), below),
)


@pytest.mark.extended
@settings(max_examples=50)
@given(JSON, st.sampled_from([None, 1]))
def test_nothing_else_is_touched(document: object, indent: int | None) -> None:
    text = json.dumps(document, indent=indent)
    assert golden.remove_masked_fields(text, {}) == text
    both = json.dumps({"volatile": 1, "lasting": document}, indent=indent)
    assert json.loads(golden.remove_masked_fields(both, {"volatile": ["volatile"]})) == {"lasting": document}


async def test_a_changed_byte_is_found_and_a_masked_one_is_not() -> None:
    answers = {"/a": '{"id":"a","at":1,"is":"\u2028\x85"}', "/b": '{"id":"b","at":1}'}

    async def ask(request: HttpExchange) -> HttpExchange:
        return HttpExchange(request.path, status=200, media="application/json", answer=answers[request.path])

    captured = golden.parse_exchanges(
        golden.format_exchanges(await golden.capture_responses(ask, [HttpExchange("/a"), HttpExchange("/b")]))
    )
    answers |= {"/a": '{"id":"a","at":2,"is":"\u2028\x85"}', "/b": '{"id": "b","at":2}'}
    [change] = await golden.resend_and_compare_responses(captured, ask, {"at": ["at"]})
    assert change.request == "GET /b" and change.captured != change.now
    assert len(await golden.resend_and_compare_responses(captured, ask, {})) == 2


async def test_each_entry_of_a_list_is_captured() -> None:
    async def ask(request: HttpExchange) -> HttpExchange:
        return HttpExchange(request.path, answer='{"projects": [{"id": "a b"}]}')

    assert "/api/v1/councils/a%20b/artifacts" in [each.path for each in await golden.capture_responses(ask)]


def test_a_broken_line_is_named() -> None:
    with pytest.raises(Malformed, match="line 2"):
        golden.parse_exchanges('{"path": "/a"}\n{"path": 1}\n')
