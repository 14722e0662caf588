"""The page server and the notifications of a real `swoosh up`, and `swoosh open`."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from playwright.async_api import expect

from tests.helpers.standins import scripted_claude
from tests.helpers.system.page import SECONDS, Up, accepted

pytestmark = pytest.mark.asyncio(loop_scope="module")


def workspace_of(up):
    """A repository that borrows its objects from the user's, as a workspace does."""
    up.repository.git("clone", "--quiet", "--shared", ".", str(up.folder / "workspace"))
    return up.folder / "workspace"


@asynccontextmanager
async def merger_waits(up):
    """The merger moves no branch that is checked out."""
    while not up.repository.git("branch", "--list", "swoosh/merged"):
        await asyncio.sleep(0.05)
    up.repository.git("checkout", "--quiet", "swoosh/merged")
    yield
    up.repository.git("checkout", "--quiet", "main")


async def test_approvals_on_the_page_lead_to_a_batch_with_verified_receipts(up):
    commits = {name: await up.submit(name) for name in ("parser", "printer")}
    assert (await up.get("local/receipt", task="parser"))[0] == 404
    async with up.http() as http, http.get("watch", params={"project": up.project}) as stream:
        async with merger_waits(up):
            for name in ("parser", "parser", "printer"):
                assert (await up.act("approve", task=name, commit=commits[name], idem_key=name))[0] == 200
        await up.add("wake-the-merger")
        await stream.content.readuntil(b"TASK_MERGED")
    await up.until("printer", "MERGED")
    _, receipt = await up.get("local/receipt", task="parser")
    assert receipt["status"] == "verified" and receipt["commit"] == (await up.task("parser")).merged
    assert {"label": "Approved by", "text": "person (operator)"} in receipt["facts"]
    assert up.types(*receipt["command"].split()[1:], "--strict").returncode == 0, "it includes the end of the batch"
    assert up.token not in up.program.read_log() + (up.home.folder / "up.log").read_text()


async def test_a_merge_that_another_program_has_reported_has_no_receipt(up):
    async with merger_waits(up), up.board() as board:
        commit = await up.submit("docs")
        accepted(await board.judge("docs", commit, "approve"))
        accepted(await board.merged("docs", commit, commit))
    assert (await up.get("local/receipt", task="docs"))[1]["status"] == "missing"


async def test_commits_of_the_user_that_are_left_out_are_a_need_until_they_are_in(up):
    async def until_left_out(wanted):
        await up.add(f"wake-the-merger-{wanted}".lower())
        async with asyncio.timeout(SECONDS):
            while ("Your newest commits" in str((await up.get("view/board"))[1]["needs"])) != wanted:
                await asyncio.sleep(0.05)

    commit = await up.submit("readme", {"README.md": "By an agent"})
    assert (await up.act("approve", task="readme", commit=commit, idem_key="readme"))[0] == 200
    await up.until("readme", "MERGED")
    up.repository.commit({"README.md": "By the user"})
    await until_left_out(True)
    up.repository.git("merge", "--quiet", "--strategy-option=ours", "swoosh/merged")
    await until_left_out(False)


@pytest.mark.extended
async def test_swoosh_open_leads_the_browser_to_a_task_without_the_token_in_a_command_line(up, page):
    await up.add("lexer", "Write the lexer")
    scripted_claude.script(up.bin / "browser", 'echo "$@" > "$0.arguments"')
    assert up.types("open", "lexer", BROWSER="browser", SSH_CONNECTION="").returncode == 0
    file = (up.bin / "browser.arguments").read_text().strip()
    assert file == (up.home.folder / "open-page.html").as_uri()
    assert (up.home.folder / "open-page.html").stat().st_mode & 0o777 == 0o600
    await page.goto(file, wait_until="commit")
    await expect(page.get_by_role("heading", level=1)).to_contain_text("Write the lexer")
    assert up.token not in page.url
    remote = up.types("open", SSH_CONNECTION="1")
    agent = up.types("open", SWOOSH_FOLDER=str(workspace_of(up)))
    assert agent.returncode == 1 and "only a person" in agent.stderr and not agent.stdout
    assert remote.stdout == f"{up.url}#token={up.token}\n" and "ssh -N -L " in remote.stderr


async def test_a_repository_that_has_joined_a_cluster_has_a_page_too(up, tmp_path):
    other = Up(tmp_path)
    assert "`swoosh up` is not running" in other.types("open").stderr
    try:
        other.start(
            "--join", up.node_url, "--key", up.home.folder / "key.pem", "--project", "other", "--day-budget", "2M"
        )
        assert "Budgets:      2M tokens for each day" in other.program.read_log()
        session = {"can_act": True, "can_judge": True, "project": "other", "user": "person", "command": "swoosh up"}
        assert (await other.get("view/session"))[1] == session
        assert (await other.act("add", title="Elsewhere", idem_key="add"))[0] == 200
        status, state = await other.get("state", project="other", projection="Tasks")
        assert status == 200 and list(state["projection"]["Tasks"]["Entries"]) == ["elsewhere"]
        assert other.url != up.url and other.token != up.token
    finally:
        other.stop()


async def test_notifications_are_sent_once_and_no_agent_learns_their_url(own_up):
    got = []
    answers = [500]

    async def take(request):
        if answers:
            return web.Response(status=answers.pop())
        got.append(await request.json())
        return web.Response()

    async def run_until_done(*words):
        await asyncio.to_thread(
            own_up.start, "--agent", "claude", "--count", 1, "--until-done", *words, SWOOSH_NOTIFY=url
        )
        await asyncio.to_thread(own_up.program.wait, SECONDS)
        return "\n".join(f"{each['title']}\n{each['message']}" for each in got)

    asks = f'env > {own_up.folder}/environment; echo "QUESTION: Shall I tell @everyone?"'
    scripted_claude.install(own_up.bin, work=asks)
    (plan := own_up.folder / "PLAN.md").write_text("- [ ] Write the parser {#parser}\n")
    wrong = own_up.types("up", "--notify", "pigeon://hunter2hunter2")
    assert wrong.returncode == 1 and "cannot use URL number 1" in wrong.stderr and "hunter2" not in wrong.stderr
    app = web.Application()
    app.router.add_post("/hunter2hunter2", take)
    async with TestServer(app) as server:
        url = f"json://127.0.0.1:{server.port}/hunter2hunter2"
        first = await run_until_done("--tasks", plan, "--task-budget", "5usd,2M")
        assert first.count("Shall I tell ＠everyone?") == 1 and first.count("swoosh up has ended") == 1
        assert "A notification to URL number 1 has failed, and is tried again" in own_up.program.read_log()
        address = own_up.url, own_up.token
        second = await run_until_done()
    assert second.count("Shall I tell") == 1 and second.count("swoosh up has ended") == 2
    assert (own_up.url, own_up.token) == address and "$5.00 or 2M tokens for each task" in own_up.program.read_log()
    assert own_up.token not in second + (own_up.folder / "environment").read_text()
    assert not [each for each in own_up.folder.rglob("*") if each.is_file() and b"hunter2" in each.read_bytes()]
