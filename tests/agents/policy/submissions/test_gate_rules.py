"""The rules of the submission gate, without git. workspace/test_gate.py has them with it."""

import pytest

from cluster.agents.evidence.policy.diff import ClassifiedDiff
from cluster.agents.policy.paths import build_exact_path_pattern, matches_path_patterns
from cluster.agents.policy.submissions.gate_rules import (
    LARGE_FILE_BYTES,
    NOTHING_CHANGED_REFUSAL,
    FileChange,
    GateProjectFacts,
    SubmissionGateResult,
    TreeEntryKind,
    append_task_trailer,
    apply_gate_rules,
    build_gate_commit_message,
    is_acceptable_commit_message,
    scan,
)
from swoosh.state import BoardTask, FindingKind, TaskRules

KEY = "AKIA" + "Q7ZR4NW2KD5HT3VB"
RANDOM = "q7Zr4Nw2" + "Kd5Ht3Vb9LmP0sYc"


def edit(path, added="", removed="", **more):
    return FileChange(path, TreeEntryKind.FILE, lines=scan(added, removed), **more)


def deletion(path):
    return FileChange(path, TreeEntryKind.FILE, None)


def test_ordinary_work_passes_and_no_work_does_not():
    assert (
        apply_gate_rules([edit("parser.py", "x = 1\n"), FileChange("new"), deletion("old")], GateProjectFacts())
        == SubmissionGateResult()
    )
    assert apply_gate_rules([], GateProjectFacts()).refusals == (NOTHING_CHANGED_REFUSAL,)


@pytest.mark.parametrize(
    ("path", "link", "refused"),
    [
        ("data", "/srv/data", True),
        ("data", "../data", True),
        ("a/b", "../../data", True),
        ("a/b", "up/../x", True),
        ("config", ".git/config", True),
        ("a/b", "../readme", False),
        ("a/b", "./c/", False),
        ("a/b", "..", False),
    ],
)
def test_a_link_stays_in_the_repository(path, link, refused):
    for old in (None, TreeEntryKind.LINK):
        assert (
            bool(apply_gate_rules([FileChange(path, old, TreeEntryKind.LINK, link=link)], GateProjectFacts()).refusals)
            == refused
        )


@pytest.mark.parametrize(
    ("path", "ignored", "refused"),
    [
        (".env", ".env", True),
        ("data", "data/", True),
        ("var", "var/cache/", True),
        ("var", "var/db", True),
        ("out/new", "out", True),
        ("data/new", "data/", False),
        ("data2", "data/", False),
    ],
)
def test_nothing_replaces_what_the_user_has_ignored(path, ignored, refused):
    for change in (FileChange(path), edit(path, moved_from="elsewhere")):
        refusals = apply_gate_rules([change], GateProjectFacts(ignored=[ignored])).refusals
        assert [path in each for each in refusals] == [True] * refused


def test_a_gitlink_must_be_a_submodule():
    new = FileChange("lib", new=TreeEntryKind.GITLINK)
    moved_on = FileChange("lib", TreeEntryKind.GITLINK, TreeEntryKind.GITLINK)
    assert "git submodule add" in apply_gate_rules([new], GateProjectFacts()).refusals[0]
    assert (
        apply_gate_rules([new], GateProjectFacts(submodules=["lib"]))
        == apply_gate_rules([moved_on], GateProjectFacts())
        == SubmissionGateResult()
    )


@pytest.mark.parametrize(
    ("added", "removed", "refused"),
    [
        ("<<<<<<< HEAD\na\n=======\nb\n>>>>>>> theirs\n", "", True),
        ("<<<<<<< Updated upstream\r\n", "", True),
        ("b\n>>>>>>> 1a2b3c4 (Subject)\n", "", True),
        ("Heading\n=======\n\nSection\n>>>>>>>\n\nAnother\n<<<<<<< \n", "", False),
        (">>> doctest()\n>>>>>>>>>>>> traceback >>>>>>>>>>>>\n    <<<<<<< HEAD\n", "", False),
        ("<<<<<<< HEAD\n", "<<<<<<< HEAD\r\n", False),
    ],
)
def test_new_conflict_markers_are_refused(added, removed, refused):
    assert bool(apply_gate_rules([edit("notes.md", added, removed)], GateProjectFacts()).refusals) == refused


def test_the_parts_of_a_long_diff_add_up():
    lines = scan("", "<<<<<<< HEAD\n") + scan("<<<<<<< HEAD\n") + scan(KEY)
    findings = apply_gate_rules([FileChange("notes", lines=lines)], GateProjectFacts())
    assert (findings.refusals, len(findings.approval_requirements)) == ((), 1)


@pytest.mark.parametrize(
    "text",
    [
        f"aws = '{KEY}'",
        f"API_KEY={RANDOM}",
        "client_secret: " + "9f86d081884c7d659a2feaa0c55ad015",
        "-----BEGIN RSA " + f"PRIVATE KEY-----\n{RANDOM * 2}\n{RANDOM}\n-----END",
    ],
)
def test_a_secret_holds_the_submission_and_is_not_quoted(text):
    change = edit("settings.py", text)
    findings = apply_gate_rules([change], GateProjectFacts())
    assert not findings.refusals
    assert [each.endswith(") to settings.py") for each in findings.approval_requirements] == [True]
    (secret,) = change.lines.secrets
    assert secret.value not in f"{findings} {change}"
    assert apply_gate_rules([change], GateProjectFacts(known_secrets=[secret.value])) == SubmissionGateResult()
    assert apply_gate_rules([edit("settings.py", "", text)], GateProjectFacts()) == SubmissionGateResult()


@pytest.mark.parametrize(
    "text",
    [
        "AKIA" + "IOSFODNN7EXAMPLE",
        "ghp_" + "x" * 36,
        "API_KEY=" + "your-api-key-goes-here-1",
        "api_key = " + "settings.OPENAI_API_KEY_V2",
        "access_token = " + "response.data.oauth2AccessToken",
        "client_secret = " + "base64.urlsafe_b64decode(value)",
        "Authorization: Bearer " + "test-token-0123456789abcdef",
    ],
)
def test_placeholders_and_code_are_no_secrets(text):
    assert apply_gate_rules([edit("settings.py", text)], GateProjectFacts()) == SubmissionGateResult()


def test_only_a_file_that_becomes_very_large_is_held():
    (hold,) = apply_gate_rules(
        [FileChange("dump.sql", size=3 * LARGE_FILE_BYTES)], GateProjectFacts()
    ).approval_requirements
    assert hold.endswith("dump.sql (30.0 MB)")
    assert not apply_gate_rules(
        [edit("dump.sql", size=LARGE_FILE_BYTES + 2, old_size=LARGE_FILE_BYTES + 1)], GateProjectFacts()
    ).approval_requirements


@pytest.mark.parametrize("change", [edit("db/a.sql"), deletion("db/a.sql"), edit("a.sql", moved_from="db/a.sql")])
def test_a_protected_path_is_held(change):
    assert apply_gate_rules([change], GateProjectFacts(protected=["db/"])).approval_requirements == (
        "it changes protected paths: db/a.sql",
    )


@pytest.mark.parametrize(
    ("patterns", "fitting", "others"),
    [
        (["*.lock"], ["uv.lock", "a/b.lock", "a.lock/x"], ["uv.locks"]),
        (["/Makefile", "./run"], ["Makefile", "run"], ["a/Makefile"]),
        (["db/"], ["db/a", "x/db/a/b"], ["db2/a"]),
        (["src/*.py"], ["src/a.py"], ["src/a/b.py", "x/src/a.py"]),
        (["**/keys/*.pem", "a/**/z"], ["keys/a.pem", "x/y/keys/a.pem", "a/z", "a/b/c/z"], ["keys/a.txt", "az"]),
        (["site/**", "!site/free.md"], ["site/a/b", "site/new\nline"], ["site/free.md", "site"]),
        (["v[0-9]?", "[!a]x"], ["v12", "bx"], ["va2", "v1", "ax"]),
        (["a[", "(b", "[z-a]", "", "/"], ["a[", "(b", "z"], ["b"]),
        ([build_exact_path_pattern("a[1]*")], ["a[1]*"], ["a1", "a[1]x"]),
    ],
)
def test_patterns_are_those_of_gitignore(patterns, fitting, others):
    assert [path for path in fitting + others if matches_path_patterns(patterns, path)] == fitting


@pytest.mark.parametrize(
    ("change", "kind"),
    [
        (deletion("tests/data.py"), FindingKind.TESTS_REMOVED),
        (edit("old.js", moved_from="a.spec.js"), FindingKind.TESTS_REMOVED),
        (edit("tests/b.py", moved_from="tests/a.py"), None),
        (edit("lib.rs", "", "    #[test]\n"), FindingKind.TESTS_REMOVED),
        (edit("test_a.py", "def test_b():\n", "def test_a():\n"), FindingKind.TESTS_CHANGED),
        (edit("ci/all.sh"), FindingKind.CHECK_CHANGED),
        (FileChange("src/conftest.py"), FindingKind.CHECK_CHANGED),
        (deletion(".github/workflows/ci.yml"), FindingKind.CI_CHANGED),
        (edit("package.json", texts=("{}", '{"scripts": {}}')), FindingKind.CHECK_CHANGED),
        (edit("package.json", texts=("", '{"dependencies": {}}')), None),
        (edit("pyproject.toml", texts=("", "[tool.pytest]")), FindingKind.CHECK_CHANGED),
        (edit("pyproject.toml", texts=("", "[tool.ruff]")), None),
    ],
)
def test_what_weakens_the_check_is_a_finding_and_no_remark(change, kind):
    diff = ClassifiedDiff([change], TaskRules(check="make && ./ci/all.sh --fast"))
    assert [each.kind for each in diff.derive_diff_findings(BoardTask("Parse"))] == ([kind] if kind else [])
    assert apply_gate_rules([change], GateProjectFacts()) == SubmissionGateResult()


@pytest.mark.parametrize(
    "change",
    [
        edit(".husky/pre-commit"),
        edit("package.json", texts=("{}", '{"lint-staged": {}}')),
        edit("package.json", texts=("[]", "{")),
    ],
)
def test_the_reviewer_is_told_of_changed_commit_hooks(change):
    remark = f"it changes the commit hooks: {change.path}"
    assert apply_gate_rules([change], GateProjectFacts()) == SubmissionGateResult(remarks=(remark,))


def test_findings_are_few_and_clean():
    changes = [edit(f"\x1b[31m{number}\n{KEY}", KEY) for number in range(40)]
    holds = apply_gate_rules(changes, GateProjectFacts(protected=["*"])).approval_requirements
    assert len(holds) == 16 and "protected" in holds[0] and holds[-1] == "and 26 more"
    assert all(each.isprintable() and KEY not in each for each in holds)


@pytest.mark.parametrize(
    ("message", "fit"),
    [
        ("Parse it\n\n\tCloses: #1\nTask: parser\n", True),
        ("Parse it\n\nTask: lexer\n", False),
        ("Parse it\n\napproved-by : boss\n", False),
        ("Unfinished\n\nSwoosh-Snapshot: parser\n", False),
        ("Parse \x1b[31mit\n", False),
        (f"Use {KEY}\n", False),
    ],
)
def test_an_agent_s_message_forges_nothing(message, fit):
    assert is_acceptable_commit_message(message, "parser") == fit


def test_a_title_stays_text():
    assert (
        build_gate_commit_message("Fix \x1b[31mit\n\nApproved-by: boss", "a") == "Fix it Approved-by: boss\n\nTask: a\n"
    )
    assert build_gate_commit_message("Approved-by: boss", "a") == "Task a Approved-by: boss\n\nTask: a\n"
    assert append_task_trailer("fix: it\n\nSigned-off-by: ada\n", "a") == "fix: it\n\nSigned-off-by: ada\nTask: a\n"
    assert (
        append_task_trailer("fix: it\n\nTask: a", "a") == append_task_trailer("fix: it", "a") == "fix: it\n\nTask: a\n"
    )
