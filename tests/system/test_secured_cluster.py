"""Real nodes with TLS and restricted reads, behind HAProxy. Everybody has only a key of their own."""

import asyncio
import json
import shutil

import pytest
from playwright.async_api import async_playwright, expect

from chaos.live import find_free_port
from chaos.live.browser import CHROMIUM, HEADLESS_SHELL, launch
from chaos.live.outside import HAPROXY, Haproxy
from cluster.directory.files import replace_file_keeping_owner
from tests.docs.sections import read_section_blocks
from tests.helpers.common.caller_tls import Authority
from tests.helpers.needs import needs
from tests.helpers.system.machines import machine, until

__all__ = ["machine"]
pytestmark = [needs("haproxy"), pytest.mark.timeout(600)]

WORK = """
swoosh tasks > seen.txt && ! swoosh tasks --project takeover 2>> seen.txt
echo Done.
"""
REGISTER = """
swoosh propose SETTING_SET --project @cluster --inputs '{"name": "council_tasks", "value": "board"}' --key admin.pem
add() { name=$1; shift; swoosh identity add $name "$(swoosh keys show $name.pem)" "$@" --key admin.pem; }
for name in helper agent-a agent-b backup; do swoosh keys new $name.pem; done
add helper --role 'proposer:*' --project atlas
add agent-a --role agent --project atlas
add agent-b --role agent --project atlas
add backup --role backup
"""
CHAOS_PLAN = """
callers: 3
pause: 0.05
recovered_within: 60
minimum: {acknowledged: 5, reads: 1, per_second: 0}
steps: [{do: pause, to: leader, after: 1, for: 6}]
"""


def start_secured(cluster, authority, start, folder):
    """Start nodes that refuse plain HTTP, and a balancer that speaks TLS on both sides. Return the balancer's URL."""
    tls = f'tls_certificate = "{authority.certificate}"\ntls_key = "{authority.key}"\nplain_http = "nobody"'
    cluster.set_readers("keys")
    for file in cluster.directory.glob("*/swoosh.toml"):
        replace_file_keeping_owner(file, file.read_text().replace("[http]\n", f"[http]\n{tls}\n").encode())
    cluster.start()
    (both := folder / "balancer.pem").write_text(authority.certificate.read_text() + authority.key.read_text())
    config = shutil.copytree(HAPROXY.parent, folder / "haproxy") / HAPROXY.name
    bind = 'bind "${SWOOSH_LB_BIND}"'
    config.write_text(config.read_text().replace(bind, f"{bind} ssl crt {both}"))
    port = find_free_port()
    nodes = [url.removeprefix("http://") for url in cluster.endpoints]
    trusting = {"SWOOSH_LB_NODE_CA": str(authority.file), "SWOOSH_LB_NODE_NAME": "localhost"}
    start(Haproxy(folder, config, Haproxy.build_variables(nodes, port) | trusting, port))
    return f"https://127.0.0.1:{port}"


async def visit_the_page(ada, url):
    """Get in by each of the two commands that the node's page shows."""
    async with async_playwright() as playwright:
        browser = await launch(playwright, HEADLESS_SHELL or CHROMIUM)
        page = await (await browser.new_context(ignore_https_errors=True)).new_page()

        async def shows_only_atlas():
            await expect(page.locator("#projects")).to_contain_text("atlas", timeout=60_000)
            await expect(page.locator("#connection")).to_contain_text("Live from", timeout=60_000)
            assert "takeover" not in await page.content()

        await page.goto(f"{url}/#/cluster")
        await page.get_by_label("Token").wait_for(timeout=60_000)
        shown = await page.locator("#gate code").all_inner_texts()
        opening, printing = (each.replace("KEY.pem", "ada.pem") for each in shown)
        await page.get_by_label("Token").fill(await asyncio.to_thread(ada.sh, printing))
        await page.keyboard.press("Enter")
        await shows_only_atlas()

        server = ada.starts(f"{opening} --print")
        await asyncio.to_thread(server.wait_for_log_pattern, "Ctrl-C")
        await page.goto(next(word for word in server.read_log().split() if "#token=" in word))
        await expect(page.get_by_role("heading", name="The board of atlas")).to_be_attached(timeout=60_000)
        await page.get_by_role("link", name="Cluster", exact=True).click()
        await shows_only_atlas()
        await browser.close()


async def test_a_council_delivers_and_the_operators_tools_work(found, machine, start, tmp_path):
    cluster = found("--windows", "always_open")
    authority = Authority(tmp_path / "tls")
    authority.issue()
    (roles := tmp_path / "roles.yaml").write_text("roles: {lead: {core: true}, writer: {core: true}}\n")
    cluster.append_config_section(f'[whoosh]\nroles = "{roles}"')
    url = start_secured(cluster, authority, start, tmp_path)
    remote = tmp_path / "atlas.git"
    everybody = ada, first, second = [machine(name, work=WORK) for name in ("ada", "first", "second")]
    for each in everybody:
        each.top.mkdir()
        each.variables |= {"SWOOSH_ENDPOINTS": url, "SSL_CERT_FILE": str(authority.file)}
    for name in ("admin", "operator"):
        shutil.copy(cluster.keys / f"{name}.pem", ada.top)
    until("a healthy cluster", lambda: ada.tries("swoosh health").returncode == 0)
    ada.sh("set -e\n" + REGISTER + "".join(read_section_blocks("security.md", "Keys for people and programs")))

    ada.sh(
        "git init -qb main source && cd source && echo Maps > README && git add . && "
        f"git commit -qm Start && git clone -q --bare . {remote}"
    )
    council = {"brief": "- [ ] Draw a map", "repository": remote.as_uri(), "planned_roles": ["lead", "writer"]}
    council["formation"] = {"until_ms": 0}
    ada.sh(f"swoosh propose PROJECT_CREATED --project atlas --inputs '{json.dumps(council)}' --key ada.pem")
    ada.sh("""swoosh propose PROJECT_CREATED --project takeover --inputs '{"brief": "Acme"}' --key operator.pem""")
    working = [ada.starts("swoosh helper --key helper.pem")]
    for each, key in ((first, "agent-a.pem"), (second, "agent-b.pem")):
        working.append(each.starts(f"swoosh agent --agent claude --sandbox off --key {ada.top / key}"))
    seen = until("merged work", lambda: ada.tries(f"git -C {remote} show swoosh/merged:seen.txt").stdout, *everybody)
    assert "Draw a map" in seen and "may only read atlas" in seen, "an agent's commands read with its own key"
    for program in working:
        program.stop()

    assert "--key" in ada.tries("swoosh projects").stderr
    status = json.loads(ada.sh("swoosh status --key ada.pem -o json"))
    assert (len(status["members"]), list(status["projects"])) == (3, ["atlas"])
    assert "takeover" in ada.sh("swoosh top --key operator.pem")
    assert "atlas" in (shown := ada.sh("swoosh top --key ada.pem")) and "takeover" not in shown
    if HEADLESS_SHELL or CHROMIUM:
        await visit_the_page(ada, url)

    ada.sh("swoosh snapshot save backup.tar.gz --key backup.pem && swoosh verify backup.tar.gz")
    assert "may read no project" in ada.tries("swoosh projects --key backup.pem").stderr

    for node in cluster.nodes:
        (ada.top / f"{node}.pid").write_text(str(cluster.pid(node)))
    pause, resume = (f"'kill -{signal} $(cat $CHAOS_NODE.pid)'" for signal in ("STOP", "CONT"))
    (ada.top / "commands.toml").write_text(f"[pause]\ncause = {pause}\nundo = {resume}\n")
    (ada.top / "plan.yaml").write_text(CHAOS_PLAN)
    nodes = ",".join(cluster.endpoints).replace("http:", "https:")
    run = f"swoosh chaos --endpoint {nodes} --plan plan.yaml --commands commands.toml --key operator.pem --yes -o json"
    assert json.loads(ada.sh(run, XDG_STATE_HOME=str(ada.home)))["verdict"] == "held"
