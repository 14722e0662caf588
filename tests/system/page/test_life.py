"""The first screen shows the life of a project whose council works on the board, in `swoosh up` and at a node."""

import pytest
from playwright.async_api import expect

from tests.helpers.system.page import assert_accessible, visit

pytestmark = pytest.mark.asyncio(loop_scope="module")

BRIEF = """\
- [ ] Write the lexer {#lexer label=role:developer}
- [ ] Write the parser {#parser after=lexer label=role:developer}
- [ ] Draw a logo {#logo label=role:artist}
"""


async def test_the_page_shows_members_cycles_and_what_the_project_waits_for(own_up, page):
    own_up.repository.commit({"BRIEF.md": BRIEF})
    up = own_up.start("--council", "--agent", "claude", "--sandbox", "off")
    await visit(page, up)
    life = page.locator("#life")
    await expect(life.get_by_role("heading", level=2)).to_have_text("Cycle 3: PLAN")
    merge = (await up.task("parser")).merged

    for address in (page.url, up.build_node_link(f"/{up.project}")):
        await page.goto(address)
        await expect(life.get_by_label("Phases of the cycle").locator("[aria-current]")).to_have_text("PLAN")
        await expect(life).to_contain_text("Windows are always open")
        await expect(life.locator(".life-seats strong")).to_have_text(["architect", "developer", "tester"])
        await expect(life.locator(".life-waits")).to_contain_text("no member can have the role artist")
        await expect(life.locator(".life-work a")).to_have_text(["parser", "lexer"])
        await expect(life.locator(".life-work code").first).to_have_text(merge[:10])
    await life.get_by_role("link", name="lexer").click()
    await expect(page.get_by_role("heading", level=1)).to_contain_text("Write the lexer")
    await page.go_back()
    await expect(life).to_be_visible()
    await assert_accessible(page)
