"""The diff on a task's page: reading it, and commenting on it by mouse and by keyboard."""

import pytest
from playwright.async_api import expect

from swoosh.state import LineComment
from tests.helpers.system.page import Up, accepted, assert_accessible, visit

pytestmark = pytest.mark.asyncio(loop_scope="module")

CODE = "".join(f"value_{number} = {number}\n" for number in range(1, 61))
NOTES = "".join(f"Note {number}\n" for number in range(20))
MARKUP = '<img src=x onerror="window.pwned=1"><script>window.pwned=1</script>'


@pytest.fixture(scope="module")
def up(tmp_path_factory):
    made = Up(tmp_path_factory.mktemp("up"), {"values.py": CODE, "notes.txt": NOTES, "logo.png": b"\0old"})
    try:
        yield made.start()
    finally:
        made.stop()


def line(page, text):
    return page.locator(".diff-line", has_text=text)


def card(page, name):
    return page.get_by_role("group", name=name, exact=True)


async def press(page, *keys):
    for key in keys:
        await page.keyboard.press(key)


async def pending(page, task, commit):
    script = "async (words) => (await import('./page/comments.js')).pendingComments('atlas', ...words)"
    return [LineComment(**each) for each in await page.evaluate(script, [task, commit])]


@pytest.mark.extended
async def test_comments_are_written_by_keyboard_and_survive_a_reload(up, page):
    commit = await up.submit("keys", {"values.py": CODE.replace("= 30\n", "= 300\n"), "zoo.txt": "lion\n"})
    await visit(page, up, "/tasks/keys/changes")
    await expect(line(page, "value_30 = 300").locator(".diff-changed.syntax-number")).to_have_text("300")

    await press(page, "n", "c")
    await expect(page.get_by_role("textbox", name="Comment on removed line 30")).to_be_focused()
    await page.keyboard.type("Keep a jar")  # these letters are shortcuts too
    await press(page, "Control+Enter", "j", "c")
    await page.keyboard.type("Wrong")
    await press(page, "Escape", "c")
    await page.keyboard.type(" number")
    await assert_accessible(page)
    await press(page, "Control+Enter", "J", "C")
    await page.keyboard.type("Never mind")
    await press(page, "Control+Enter", "c", "Control+a", "Delete", "Control+Enter")
    await expect(card(page, "zoo.txt").locator(".diff-box")).to_have_count(0)
    await expect(line(page, "lion")).to_be_visible()
    await press(page, "j", "c")
    await page.keyboard.type("Half a sent")

    await page.reload()
    await expect(page.locator(".diff-box-text")).to_have_text(["Keep a jar", "Wrong number", "Half a sent"])
    assert await pending(page, "keys", commit) == [
        LineComment("values.py", 30, "Keep a jar", "value_30 = 30", removed=True),
        LineComment("values.py", 30, "Wrong number", "value_30 = 300"),
        LineComment("zoo.txt", 1, "Half a sent", "lion"),
    ]
    assert await pending(page, "keys", "0" * 40) == []


@pytest.mark.extended
async def test_the_mouse_shows_more_context_and_comments_side_by_side(up, page):
    commit = await up.submit("mouse", {"values.py": CODE.replace("= 30\n", "= 300\n")})
    await visit(page, up, "/tasks/mouse/changes")
    await page.get_by_role("button", name="Show 20 more lines above").click()
    await expect(line(page, "value_7 =")).to_be_visible()
    await expect(line(page, "value_6 =")).to_have_count(0)
    await page.get_by_role("button", name="Side by side").click()
    await expect(page.locator(".diff-pair", has_text="= 300").locator("code")).to_have_text(
        ["value_30 = 30", "value_30 = 300"]
    )
    await page.get_by_role("button", name="Comment on line 7", exact=True).last.click()
    await page.keyboard.type("Seven")
    await page.get_by_role("button", name="Save").click()
    await page.get_by_role("button", name="Edit the comment").click()
    await page.keyboard.type("teen")
    await page.get_by_role("button", name="Cancel").click()
    assert await pending(page, "mouse", commit) == [LineComment("values.py", 7, "Seven", "value_7 = 7")]
    await page.emulate_media(color_scheme="dark")
    await assert_accessible(page)
    await page.get_by_role("button", name="Delete the comment").click()
    assert await pending(page, "mouse", commit) == []


async def test_a_second_submission_shows_earlier_comments_and_what_is_new(up, page):
    first = await up.submit("again", {"values.py": CODE.replace("= 30\n", "= 300\n"), "kept.txt": "kept\n"})
    comments = [LineComment("values.py", 30, "Too much", "value_30 = 300"), LineComment("values.py", 50, "Far away")]
    async with up.board() as board:
        accepted(await board.judge("again", first, "reject", "no", comments=comments))
    await up.submit("again", {"values.py": "# Values\n" + CODE.replace("= 30\n", "= 31\n"), "kept.txt": "kept\n"})
    await visit(page, up, "/tasks/again/changes")
    await expect(page.locator(".diff-line:has-text('value_50') + .diff-thread")).to_contain_text("Far away")
    await expect(page.locator(".diff-box", has_text="Too much")).to_contain_text("Line changed since")
    await expect(card(page, "kept.txt")).to_be_visible()

    await press(page, "s")
    await expect(page.locator(".diff-line.removed:has-text('= 300') + .diff-thread")).to_contain_text("Too much")
    await expect(card(page, "kept.txt")).to_have_count(0)


async def test_hostile_text_stays_inert_and_special_files_are_explained(up, page):
    name = '<b onmouseover="window.pwned=1">\n\u202e.html'
    files = {
        **{name: f"{MARKUP}\n\x1b[2J\u202eevil", "logo.png": b"\0new!", "moved/notes.txt": NOTES},
        **{"uv.lock": "package\n", "long.txt": "a\n" * 9 + "x" * 2_500 + "END\n"},
    }
    await up.submit("odd", files, gone=["notes.txt"])
    await page.set_viewport_size({"width": 400, "height": 2000})
    await visit(page, up, "/tasks/odd/changes")

    hostile = card(page, '<b onmouseover="window.pwned=1"><LF><U+202E>.html')
    await expect(hostile.locator("code")).to_have_text([MARKUP, "<ESC>[2J<U+202E>evilNo newline at end of file"])
    await expect(card(page, "moved/notes.txt")).to_contain_text("notes.txt → moved/notes.txtrenamed")
    await expect(card(page, "logo.png")).to_contain_text("This is a binary file.4 Bytes → 5 Bytes")
    await card(page, "logo.png").get_by_role("button", name="Show as text").click()
    await expect(line(page, "<NUL>new!")).to_be_visible()
    await expect(card(page, "uv.lock")).to_contain_text("This is a lock file.")
    await page.get_by_role("button", name="Show 503 more characters").click()
    await expect(line(page, "xEND")).to_be_visible()
    await assert_accessible(page)
    assert await page.evaluate("[window.pwned, document.documentElement.scrollWidth]") == [None, 400]
    await expect(page.locator(".diff :is(img, script, b)")).to_have_count(0)


@pytest.mark.extended
async def test_of_a_large_diff_only_what_is_near_the_screen_is_loaded_and_drawn(up, page):
    files = {f"many/{number:03}.txt": f"file {number}\n" * 20 for number in range(250)}
    await up.submit("large", {"a.txt": "first\n" * 4_999 + "last\n", "huge.txt": "row\n" * 10_001, **files})
    await visit(page, up, "/tasks/large/changes")
    await expect(line(page, "first").first).to_be_visible()
    assert await page.locator(".diff-line").count() <= 400

    files = page.get_by_role("navigation", name="Changed files")
    await files.get_by_role("button", name="huge.txt").click()
    await expect(card(page, "huge.txt")).to_contain_text("very large")
    await press(page, "k")
    await expect(line(page, "last")).to_be_focused()
    await press(page, "j", "x")
    await expect(line(page, "row").first).to_be_in_viewport()
    await files.get_by_role("button", name="249.txt").click()
    await expect(line(page, "file 249").first).to_be_in_viewport()
    await expect(files.locator("[aria-current]")).to_contain_text("24")
    assert await page.locator(".diff-line").count() <= 1_500


async def test_only_the_tasks_commits_are_served(up):
    await up.add("empty")
    assert await up.get("local/diff", task="empty") == (
        200,
        {"nothing": "Task empty has no submission and no saved work yet."},
    )
    await up.submit("served")
    private = up.commit("private", {"private.txt": "mine\n"})
    for query in ({"commit": private}, {"since": private}, {"task": "unknown"}):
        assert (await up.get("local/diff", **{"task": "served", **query}))[0] == 404
    version = (await up.get("local/diff", task="served"))[1]["version"]
    forged = f"{version.partition('..')[0]}..{private}"
    assert (await up.get("local/diff/lines", task="served", version=forged, files="0"))[0] == 409
    assert (await up.get("local/diff/lines", task="served", version=version, files="-1"))[0] == 400
