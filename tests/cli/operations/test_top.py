"""`swoosh top`: what the keys do, and what is drawn."""

from typing import Any

from rich.console import Console

from cluster.cli.operations.top import (
    DOWN,
    ENTER,
    ESCAPE,
    ClusterOverview,
    TopViewState,
    render_frame,
    split_key_presses,
)
from tests.cli.conftest import Operator


def row(name: str, second: int) -> dict[str, Any]:
    return {
        "project": name,
        "seq": 3,
        "hlc_last": f"2026-01-01T00:00:0{second}.000+00:00#0",
        "quarantined": False,
        "phases": {"Lifecycle": "EXECUTION", "License": "ACTIVE"},
    }


REFUSAL = {
    "transition": "PROJECT_CLOSED",
    "project": "atlas",
    "failing_guard": None,
    "code": "NOT_AUTHORISED",
    "reasons": ["[red]a text\x1b[31m of a caller[/red]"],
}


def news() -> ClusterOverview:
    return ClusterOverview(projects=[row("atlas", 1), row("borealis", 3), row("cassini", 2)], refusals=[REFUSAL])


def drawn(view: TopViewState, of: ClusterOverview) -> str:
    console = Console(width=120, force_terminal=False)
    with console.capture() as captured:
        console.print(render_frame(view, of, 40))
    return captured.get()


def press(view: TopViewState, typed: str) -> str:
    for key in split_key_presses(typed):
        view.handle_key_press(key, news())
    return drawn(view, news())


def test_keys_choose_filter_sort_and_open() -> None:
    view = TopViewState()
    assert [each["project"] for each in view.list_visible_projects(news())] == ["atlas", "borealis", "cassini"]
    assert "License" in press(view, DOWN + ENTER) and view.opened == "borealis"
    assert "License" not in press(view, ESCAPE)
    press(view, "s")
    assert [each["project"] for each in view.list_visible_projects(news())] == ["borealis", "cassini", "atlas"]
    press(view, "/ss\n")
    assert [each["project"] for each in view.list_visible_projects(news())] == ["cassini"]
    press(view, "q")
    assert view.over


def test_a_q_in_a_filter_is_a_letter() -> None:
    view = TopViewState()
    press(view, "/q")
    assert (view.search, view.over) == ("q", False)


def test_arrows_work_in_every_terminal_and_keys_without_a_meaning_do_nothing() -> None:
    view = TopViewState()
    page_up = "\x1b[5~"
    assert "License" in press(view, "\x1bOB" + ENTER + page_up) and view.opened == "borealis"
    press(view, ESCAPE + "/" + page_up)
    assert view.search == ""


def test_texts_of_callers_stay_text_and_an_old_picture_says_so() -> None:
    shown = drawn(TopViewState(), news())
    assert "[red]a text" in shown and "\x1b" not in shown
    silent = news()
    silent.trouble = "no node answered"
    assert drawn(TopViewState(), silent).startswith("No response  no node answered")


async def test_without_a_terminal_it_prints_once(operator: Operator) -> None:
    done = await operator.run("top")
    assert done.exit_code == 0, done.output
    assert "NODE" in done.stdout and "default" in done.stdout
