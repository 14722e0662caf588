"""What agents may run and reach, who pays, and what is tried before they start. tests/real_agents has the real ones."""

import json
import os
import socket

import pytest

from cluster.agents.adapters.plain import PlainCommandAdapter
from cluster.agents.adapters.registry import KNOWN_AGENT_NAMES, create_adapter
from cluster.agents.interfaces import ApplicationEnvironment, SandboxMode
from cluster.agents.local.readiness import check_agent_readiness
from cluster.agents.policy.applications.databases import SharedDatabase
from cluster.agents.policy.attempts.permissions import format_denied_command_warnings, is_untrusted_task
from cluster.agents.workers.launcher import AgentProcessLauncher
from cluster.agents.workers.run_budget import RunBudget
from cluster.agents.workers.supervisor import WorkStopped
from cluster.git.errors import RepositoryError
from cluster.runtime.clock import SystemClock
from swoosh.state import Attempt, AttemptCause, BoardTask, Budget, Finding, FindingKind
from tests.helpers.agents.launching import Folder, job
from tests.helpers.agents.workspaces import COMMIT, user
from tests.helpers.needs import needs
from tests.helpers.standins.scripted_claude import script

__all__ = ["user"]
KEY = "dummy-0123456789-0123456789"
SUBSCRIPTION = {".claude/.credentials.json": {"claudeAiOauth": {"subscriptionType": "max"}}}
DECLINED = {".claude.json": {"customApiKeyResponses": {"rejected": [KEY[-20:]]}}}


@pytest.fixture(autouse=True)
def programs(user, monkeypatch):
    """Each agent writes down its arguments and variables."""
    for name in [each for each in os.environ if each not in ("PATH", "HOME", "GIT_CONFIG_NOSYSTEM")]:
        monkeypatch.delenv(name)
    for name in KNOWN_AGENT_NAMES:
        script(user.folder / "bin" / name, "printf '%s\\n' \"$@\" > given; env >> given")
    monkeypatch.setenv("PATH", f"{user.folder / 'bin'}:{os.environ['PATH']}")
    return user.folder / "bin"


@pytest.fixture
def workspace(user):
    return Folder(user.folder / "workspace")


def launcher(user, name="claude", **how):
    return AgentProcessLauncher(create_adapter(name), user.folder / "logs", SystemClock(), checkout=user.top, **how)


async def given(launching, workspace, **about):
    """The lines that the program has written down, and its prompt."""
    await launching.prepare_agent_run(job(check="make test", **about), workspace).run()
    return (workspace.folder / "given").read_text().splitlines(), (workspace.scratch_folder / "task.md").read_text()


def write(top, files):
    for name, value in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_text(value if isinstance(value, str) else json.dumps(value))


def printing(*records):
    return "cat <<'END'\n" + "".join(f"{json.dumps(each)}\n" for each in records) + "END\n"


def test_follow_ups_of_a_strangers_task_are_untrusted():
    review = Attempt(1, "review", "eve", "eve", "submitted", 0, 0)
    about = {
        "before": {"added_by": "ada"},
        "issue": {"outside": True, "owner": "ada", "attempts": (review,)},
        "follow-up": {"added_by": "ada", "authors": {"bob": 1}},
        "second": {"added_by": "bob"},
        "planned": {"part_of": "second"},
        "from-review": {"added_by": "eve"},
        "unrelated": {"added_by": "cy"},
        "users": {"owner": "ada"},
    }
    tasks = {name: BoardTask(name, number, **fields) for number, (name, fields) in enumerate(about.items())}
    assert [name for name, task in tasks.items() if not is_untrusted_task(task, tasks)] == [
        "before",
        "unrelated",
        "users",
    ]


def test_the_report_counts_denied_commands_and_gives_the_advice_that_works():
    found = (Finding(FindingKind.DENIED_COMMANDS, ("./generate",), 1),)
    tasks = {name: BoardTask(name, findings=found, outside=name == "c") for name in "abc"}
    users, strangers = format_denied_command_warnings(tasks.values(), tasks)
    assert "4 commands in 2 tasks: `./generate`." in users and "--allow-commands" in users
    assert "add the task yourself" in strangers


@pytest.mark.parametrize("origin", [{"source": "https://git.example/a/b/issues/2"}, {"part_of": "brief"}])
def test_the_report_says_that_no_setting_helps_if_an_issue_had_material_of_outsiders(origin):
    task = BoardTask("a", findings=(Finding(FindingKind.DENIED_COMMANDS, ("./generate",)),), **origin)
    tasks = {"a": task, "brief": BoardTask("b", source="https://git.example/a/b/issues/1")}
    (warning,) = format_denied_command_warnings([task], tasks)
    with_material, without = warning.split("Otherwise")
    assert "an outsider's text or file" in with_material and "add the task yourself" in with_material
    assert "--allow-commands" in without and "--allow-commands" not in with_material


async def test_the_tools_are_those_of_the_checkout_and_the_planner_is_told_of_them(user, workspace):
    user.sh(f"touch uv.lock; {COMMIT} Lock; touch {workspace.folder}/package.json")
    words, prompt = await given(launcher(user), workspace, acceptance="./try.sh")
    assert {f"Bash({each}:*)" for each in ("make test", "./try.sh", "uv add", "ruff", "git mv")} <= set(words)
    assert not {"Bash", "Bash(npm install:*)", "Bash(git push:*)"} & set(words) and "uv run|add" in prompt
    _, prompt = await given(launcher(user), workspace, plan_file=workspace.folder / "plan")
    assert "The agents that do the tasks may run" in prompt and "uv run|add" in prompt


async def test_a_strangers_task_gets_only_the_check_whatever_else_is_allowed(user, workspace):
    write(user.top, {".claude/settings.local.json": {"permissions": {"allow": ["Bash(./a)"], "deny": ["Read(./b)"]}}})
    assert {"Bash", "Bash(./a)"} <= set((await given(launcher(user, allows_commands=True), workspace))[0])
    words, _ = await given(launcher(user, allows_commands=True), workspace, is_untrusted=True, acceptance="./try.sh")
    assert [each for each in words if each.startswith("Bash")] == ["Bash(make test:*)"]
    assert {"Read(./b)", "user,project"} <= set(words)


async def test_shared_settings_allow_something_only_in_a_checkout_that_the_user_trusts(user, workspace):
    rules = {"allow": ["Bash(./a)"], "deny": [f"Read(/{user.top}/b)"], "additionalDirectories": ["../bin"]}
    write(user.top, {".claude/settings.json": {"permissions": rules}, ".claude/settings.local.json": "{broken"})
    words, _ = await given(launcher(user), workspace)
    assert "Bash(./a)" not in words and f"Read(/{workspace.folder}/b)" in words
    write(user.home_folder, {".claude.json": {"projects": {str(user.top): {"hasTrustDialogAccepted": True}}}})
    assert {"Bash(./a)", str(user.folder / "bin")} <= set((await given(launcher(user), workspace))[0])


async def test_codex_may_write_the_caches_and_has_no_network(user, workspace):
    workspace.caches, workspace.offline_variables = [user.folder / "cache"], {"UV_OFFLINE": "1"}
    offline = 'shell_environment_policy.set.UV_OFFLINE="1"'
    git = str(workspace.folder / ".git")
    words, prompt = await given(launcher(user, "codex"), workspace)
    assert {str(user.folder / "cache"), git, offline} <= set(words) and "edit the manifest" in prompt
    assert offline not in (await given(launcher(user, "codex", allows_commands=True), workspace))[0]
    words, _ = await given(launcher(user, "codex", allows_commands=True), workspace, is_untrusted=True)
    assert offline in words and git not in words


async def test_each_denial_counts_once_and_shows_no_secret(user, workspace, programs, monkeypatch):
    monkeypatch.setenv("SHOP_TOKEN", KEY)
    deploy = {"command": f"deploy\n{KEY}"}
    calls = [{"type": "tool_use", "id": each, "name": "Bash", "input": deploy} for each in "abc"]
    events = printing(
        {"type": "assistant", "message": {"content": calls}},
        *({"type": "system", "subtype": "permission_denied", "tool_use_id": each} for each in "ab"),
        {"type": "result", "result": "Done.", "permission_denials": [{"tool_use_id": "a", "tool_input": deploy}, 7]},
    )
    script(programs / "claude", events)
    assert (await launcher(user).prepare_agent_run(job(), workspace).run()).denied == ("deploy [REDACTED]",) * 2


async def test_the_budget_of_a_run_stops_a_program_and_starts_no_other(user, workspace, programs, monkeypatch):
    monkeypatch.setattr("cluster.agents.workers.run_budget.BUDGET_STOP_GRACE_SECONDS", 0)
    used = printing({"type": "assistant", "message": {"content": [], "usage": {"input_tokens": 60}}})
    script(programs / "claude", f"echo x >> starts; {used}test $(wc -l < starts) = 1 || exec sleep 600")
    launching = launcher(user, budget=RunBudget(Budget(100)))
    await launching.prepare_agent_run(job(), workspace).run()
    assert launching.budget.find_reason_to_block_new_runs() is None
    for _ in range(2):
        with pytest.raises(WorkStopped, match="120 tokens of a budget of 100"):
            await launching.prepare_agent_run(job(), workspace).run()
    assert (
        workspace.folder / "starts"
    ).read_text() == "x\nx\n" and "--run-budget" in launching.budget.find_reason_to_block_new_runs().reason


@needs("bwrap")
async def test_an_agent_comes_without_docker_and_clouds_except_the_agents_own(user, programs, monkeypatch):
    write(user.home_folder, {".aws/credentials": "aws ", ".kube/config": "kube ", "key.json": "google "})
    monkeypatch.chdir(user.home_folder)
    with socket.socket(socket.AF_UNIX) as stand_in:
        stand_in.bind("docker.sock")
    monkeypatch.setenv("DOCKER_HOST", f"unix://{user.home_folder}/docker.sock")
    monkeypatch.setenv("GOOGLE_APPLICATION_CREDENTIALS", f"{user.home_folder}/key.json")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "secret")
    look = "cat ~/.aws/* ~/.kube/* ~/key.json 2>&-; echo $AWS_SECRET_ACCESS_KEY; test -S ~/docker.sock && echo docker"
    script(programs / "claude", look)
    workspace = await user.open(SandboxMode.STRICT)

    async def seen(**how):
        launching = AgentProcessLauncher(PlainCommandAdapter(["claude"]), user.folder / "logs", SystemClock(), **how)
        return (await launching.prepare_agent_run(job(), workspace).run()).reply.split()

    assert await seen() == await seen(allows_commands=True) == []
    write(user.home_folder, {".claude/settings.json": {"env": {"CLAUDE_CODE_USE_BEDROCK": "1"}}})
    assert await seen() == ["aws", "secret"]
    write(user.home_folder, {".claude/settings.json": {"env": {"CLAUDE_CODE_USE_VERTEX": "1"}}})
    assert await seen() == ["google"]


@pytest.mark.parametrize(
    ("spec", "variable", "files", "payer"),
    [
        ("claude", "OTHER", SUBSCRIPTION, "your Max subscription."),
        ("claude", "ANTHROPIC_API_KEY", SUBSCRIPTION, "the API key in ANTHROPIC_API_KEY; unset it to use your Max"),
        ("claude", "ANTHROPIC_API_KEY", SUBSCRIPTION | DECLINED, "your Max subscription, and not ANTHROPIC_API_KEY"),
        ("claude", "ANTHROPIC_API_KEY", DECLINED, "the API key in ANTHROPIC_API_KEY."),
        ("codex", "OPENAI_API_KEY", {".codex/auth.json": {"tokens": {"id_token": KEY}}}, "your ChatGPT plan"),
        ("codex", "CODEX_API_KEY", {".codex/auth.json": {"tokens": {"id_token": KEY}}}, "the API key in CODEX_API_KEY"),
        ("codex -c model_provider=lab", "CODEX_API_KEY", {}, "your account at its model provider lab"),
        ("gemini", "GEMINI_API_KEY", {}, "the API key in GEMINI_API_KEY"),
        ("opencode -m lab/large", "OTHER", {}, "your account at its model provider lab"),
    ],
)
async def test_the_user_is_told_who_pays(user, workspace, monkeypatch, spec, variable, files, payer):
    monkeypatch.setenv(variable, KEY)
    write(user.home_folder, files)
    (line,) = await check_agent_readiness([create_adapter(spec)], user.top, SandboxMode.OFF, SystemClock())
    assert f"paid for by {payer}" in line and KEY not in line
    assert (f"{variable}={KEY}" in (await given(launcher(user, spec), workspace))[0]) == ("declined" not in line)


@needs("bwrap")
async def test_an_agent_whose_own_sandbox_does_not_start_is_refused_with_ways_that_work(user, programs):
    async def check(spec, mode):
        return await check_agent_readiness([create_adapter(spec)], user.top, mode, SystemClock())

    is_outside = f"test $(readlink /proc/self/ns/pid) = '{os.readlink('/proc/self/ns/pid')}'"
    script(programs / "codex", f"{is_outside} || {{ echo 'bwrap: No permissions to create a namespace'; exit 1; }}")
    with pytest.raises(RepositoryError, match=r"inside SWOOSH's \(bwrap: No perm.*--sandbox off.*danger-full-access"):
        await check("codex", SandboxMode.STRICT)
    assert len(await check("codex", SandboxMode.OFF)) == 1
    assert len(await check("codex --sandbox danger-full-access", SandboxMode.STRICT)) == 1
    script(programs / "codex", "echo unexpected argument; exit 2")
    assert "not known whether" in (await check("codex", SandboxMode.STRICT))[1]


async def test_an_agent_may_start_and_call_the_application_unless_a_stranger_wrote_its_task(user, workspace):
    user.sh(f"touch package.json manage.py; {COMMIT} Application")
    shared = SharedDatabase(".env", "DB_NAME", "the database shop")
    workspace.application = ApplicationEnvironment(range(28001, 28020), {"URL": "private"}, (), (shared,))
    words, prompt = await given(launcher(user), workspace)
    assert {f"Bash({each}:*)" for each in ("curl", "PORT=28001 npm start", "python manage.py")} <= set(words)
    assert "port 28001" in prompt and "> DB_NAME in .env" in prompt and "URL" in prompt and "private" not in prompt
    assert "Bash(PORT=28002 npm test:*)" not in words and "`PORT=` with another number" in prompt
    words, prompt = await given(launcher(user), workspace, is_untrusted=True)
    assert [each for each in words if each.startswith("Bash")] == ["Bash(make test:*)"] and "28001" not in prompt


async def test_a_command_that_meets_the_closed_network_of_codex_counts_as_denied(user, workspace, programs):
    item = {"id": "1", "type": "command_execution", "command": "npm start"}
    failed = item | {"exit_code": 1, "aggregated_output": "Error: listen EPERM: operation not permitted"}
    script(
        programs / "codex", printing({"type": "item.started", "item": item}, {"type": "item.completed", "item": failed})
    )
    run = await launcher(user, "codex").prepare_agent_run(job(), workspace).run()
    assert run.denied == ("npm start",) and "--allow-commands" in run.closed_network.advice
    assert not (await launcher(user, "codex", allows_commands=True).prepare_agent_run(job(), workspace).run()).denied


@needs("bwrap")
async def test_the_agents_own_cloud_login_can_be_renewed_in_a_strict_sandbox(user, programs):
    write(user.home_folder, {".aws/config": "", ".azure/config": "", "token.sh": "az account get-access-token"})
    write(user.home_folder, {"work.json": {"env": {"CLAUDE_CODE_USE_MANTLE": "1"}}})
    script(programs / "claude", "cd; for x in .aws/config .aws/sso/cache/new .azure/new; do echo x >> $x; done")
    workspace = await user.open(SandboxMode.STRICT)
    for settings in ("~/work.json", """'{"apiKeyHelper": "~/token.sh"}'"""):
        launching = launcher(user, f"claude --settings {settings}", allows_commands=True)
        await launching.prepare_agent_run(job(), workspace).run()
    assert user.sh("cd; grep -r x .aws .azure").split() == [".aws/sso/cache/new:x", ".azure/new:x"]


@pytest.mark.parametrize(
    ("text", "advice"), [("The SSO session has expired", "aws sso login"), ("Odd", "cannot log in")]
)
async def test_an_expired_cloud_login_is_no_failed_attempt(user, workspace, programs, text, advice):
    error = {"type": "assistant", "error": "cloud_credential_error", "message": {"content": [{"text": text}]}}
    script(programs / "claude", printing(error, {"type": "result", "is_error": True, "result": text}) + "exit 1")
    why = (await launcher(user).prepare_agent_run(job(), workspace).run()).unavailable
    assert why.cause is AttemptCause.LOGIN and advice in why.message
