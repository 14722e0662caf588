"""What an audit accepts and rejects, on commits that exist only in memory."""

import base64
import hashlib
import json
import re
from pathlib import Path

import msgpack
import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from msgspec.structs import replace

from chaos.workload.receipts import KEYS, build_approval, build_identity, build_receipt
from cluster.agents.policy.rules import APPROVALS_LOWERED_REASON
from cluster.agents.receipts.audit import MERGER_EMAIL, filter_audit_by_agent
from cluster.agents.receipts.evidence import append_evidence_trailer
from cluster.agents.receipts.format import ReceiptIdentity, parse_commit, sign_and_append_receipt
from cluster.agents.receipts.text import format_audit_report
from cluster.agents.receipts.writing import build_receipt_evidence, mask_secrets_in_command
from swoosh.state import BoardTask, EvidenceRun, Finding
from tests.agents.receipts.commits import ADMIN, BASE, GOOD, OTHER, TREE, WORK, audited, commit, faults, having, merge

SAMPLE = Path(__file__).with_name("receipt-v1.txt")


def shown(found):
    return "\n".join(format_audit_report(found, all_others=False))


def approved(*names, reason="", **changes):
    return replace(GOOD, approvals=tuple(build_approval(name, "parser", WORK, reason) for name in names), **changes)


def test_a_merge_says_who_wrote_approved_and_checked_it():
    found = audited(merge(), strict=True, approvals=1)
    assert shown(found).splitlines() == [
        "Passed: 1 merge verified (project atlas), 0 commits without a receipt.",
        "",
        f"{merge().id[:10]}  parser",
        "  written by   ada, as 2222222222",
        "  approved by  bo",
        "  check        `make test` passed on tree 3333333333",
        "  signed with  the key named helper",
    ]
    assert found.ok


@pytest.mark.parametrize(
    "change",
    [
        {"tree": OTHER},
        {"parents": (OTHER, WORK)},
        {"parents": (BASE, OTHER)},
        {"parents": (WORK, BASE)},
        {"parents": (WORK,)},
        {"message": merge().message.replace(b"Done-by: ada", b"Done-by: bo")},
        {"message": merge().message.replace(b"Approved-by: bo", b"Approved-by: bo\nApproved-by: olga")},
        {"message": merge().message.replace(b"Write it", b"Delete it")},
        {"message": merge(build_receipt("docs", OTHER, TREE), parents=(BASE, OTHER)).message},
    ],
)
def test_a_changed_commit_or_a_copied_receipt_fails(change):
    found = audited(merge()._replace(**change))
    assert ([each.code for each in found.faults], found.merges, found.ok) == (["altered"], [], False)


@pytest.mark.parametrize(
    "changed",
    [
        merge()._replace(parents=(BASE, OTHER, WORK)),
        merge()._replace(parents=()),
        merge()._replace(message=merge().message + b"Approved-by: olga\n"),
        merge()._replace(message=merge().message.replace(b": v1 ", b": v2 ")),
        merge()._replace(message=merge().message.replace(b"Swoosh-Receipt", b"swoosh-receipt")),
        merge(approved("bo", "bo", required=2)),
        merge(having(bo=build_identity("ada", "agent"))),
        merge(replace(GOOD, authors=(2,))),
        merge(replace(GOOD, authors=(1, 9))),
        merge(replace(GOOD, position=2)),
    ],
)
def test_a_receipt_in_another_form_fails(changed):
    assert faults(changed) == ["malformed"]


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (approved("ada"), ["own_approval", "too_few_approvals"]),
        (approved("bo", authors=(1, 2), required=0), ["own_approval"]),
        (approved(), ["too_few_approvals"]),
        (approved("bo", required=2), ["too_few_approvals"]),
        (approved("helper"), ["too_few_approvals"]),
        (approved("olga", reason=APPROVALS_LOWERED_REASON), ["too_few_approvals"]),
        (replace(GOOD, approvals=(build_approval("bo", "parser", OTHER),)), ["forged_statement"]),
        (replace(GOOD, approvals=(build_approval("bo", "docs", WORK),)), ["forged_statement"]),
        (replace(GOOD, submission=build_receipt("parser", OTHER, TREE).submission), ["forged_statement"]),
        (build_receipt("parser", WORK, OTHER), ["unchecked"]),
        (replace(GOOD, check=replace(GOOD.check, outcome="failed")), ["unchecked"]),
    ],
)
def test_a_merger_cannot_sign_faults_away(content, expected):
    assert faults(merge(content)) == expected


@pytest.mark.parametrize(
    ("content", "words", "independent"),
    [
        (approved("olga", required=2, required_at_merge=2), "olga (operator)", True),
        (approved("olga", authors=(1, 3)), "olga (operator, approved their own work)", False),
        (approved(required=0, required_at_merge=0), "nobody; no approval was required", False),
        (approved(required=0), "nobody; accepted earlier, but the rules required 1 when it was merged", False),
        (
            approved("olga", reason=APPROVALS_LOWERED_REASON, required=0, required_at_merge=0),
            "nobody; accepted when olga lowered the approvals to 0",
            False,
        ),
        (
            replace(GOOD, approvals=(replace(GOOD.approvals[0], signature=b""),)),
            "bo (not signed: only the merger vouches for it)",
            False,
        ),
    ],
)
def test_unusual_approvals_are_shown_as_what_they_are(content, words, independent):
    found = audited(merge(content))
    assert found.ok and f"  approved by  {words}\n" in shown(found)
    assert audited(merge(content), approvals=1).ok is independent


def test_the_approvals_of_a_carried_change_are_those_of_its_submission():
    def carried(submission):
        sign = KEYS["helper"].sign_statement
        return commit(
            sign_and_append_receipt("Merge", GOOD, TREE, [BASE, OTHER], sign, submission=submission),
            TREE,
            (BASE, OTHER),
        )

    assert audited(carried(WORK), approvals=1).ok
    assert set(faults(carried(BASE))) == {"forged_statement"}


def test_findings_are_signed_and_shown_before_the_merges():
    findings = Finding("denied_commands", ("TOKEN=hunter2 make",)), Finding("tests_lost", ("fixes #1\n", *"abc"), 2)
    task = BoardTask("Parse", findings=findings, runs=(EvidenceRun("submission", "passed", 7),))
    text = append_evidence_trailer("Merge\n\nTask: parser", build_receipt_evidence(task))
    signed = sign_and_append_receipt(text, GOOD, TREE, [BASE, WORK], KEYS["helper"].sign_statement)
    found = audited(commit(signed, TREE, (BASE, WORK)))
    assert found.ok and "#1" not in signed
    assert shown(found).splitlines()[3].endswith("parser: tests no longer run: fixes #1 and 5 more")
    assert "TOKEN=*** make" in shown(found) and "passed (7 tests pass)" in shown(found)
    as_json = json.loads(msgspec.json.encode(found))["merges"][0]
    assert as_json["runs"] == [{"kind": "submission", "outcome": "passed", "tests_passed": 7}]
    assert as_json["findings"][1]["more"] == 3
    assert faults(commit(re.sub("Swoosh-Evidence.*\n", "", signed), TREE, (BASE, WORK))) == ["altered"]


# --- keys -------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("trust", [(), (KEYS["stranger"].principal,), (f"{ADMIN}=operator",)])
def test_no_key_is_trusted_because_a_receipt_names_it(trust):
    found = audited(merge(), trust=trust)
    assert [each.code for each in found.faults] == ["unknown_key"]
    assert "swoosh keys show" in shown(found) and ADMIN not in shown(found)


@pytest.mark.parametrize(
    "entry",
    [
        build_identity("bo", "agent", None),
        build_identity("bo", "agent", "helper"),
        build_identity("bo", "agent", "bo"),
        replace(build_identity("bo", "agent"), roles=("operator",)),
        replace(build_identity("bo", "agent"), name="olga"),
    ],
)
def test_a_helper_cannot_invent_agents_or_operators(entry):
    assert faults(merge(having(bo=entry))) == ["unknown_key"]


def test_a_helper_cannot_make_itself_an_admin_or_name_somebody_without_a_key():
    claimed = replace(build_identity("helper", "proposer:execution"), roles=("admin", "proposer:execution"))
    content = having(helper=claimed, bo=build_identity("bo", "agent", None))
    limited = f"{KEYS['helper'].principal}=proposer:execution"
    assert faults(merge(content)) == faults(merge(content), trust=(ADMIN, limited)) == ["unknown_key"]
    keyless = replace(having(olga=ReceiptIdentity(b"", "whoosh:olga", (), ())), authors=(1, 3))
    assert faults(merge(keyless)) == ["unknown_key"]
    assert faults(merge(keyless), trust=[KEYS["helper"].principal]) == []


def test_an_agent_cannot_sign_a_receipt():
    content = having(helper=build_identity("stranger", "agent"))
    assert faults(merge(content, signer="stranger")) == ["not_a_merger"]


def test_trust_passes_from_admin_to_admin_and_an_admin_that_merges_vouches_for_the_others():
    second = having(olga=build_identity("olga", "admin"), bo=build_identity("bo", "agent", "olga"))
    assert faults(merge(second)) == []
    assert faults(merge(having(second, olga=build_identity("olga", "operator")))) == ["unknown_key"]
    mine = having(helper=build_identity("stranger", "admin", None), bo=build_identity("bo", "agent", None))
    assert faults(merge(mine, signer="stranger"), trust=[KEYS["stranger"].principal[-64:]]) == []


def test_the_advice_for_keys_without_a_certificate_works():
    content = having(
        helper=build_identity("helper", "proposer:execution", None), bo=build_identity("bo", "agent", None)
    )
    advice = re.findall(r"--trust '(.*)'", shown(audited(merge(content))))
    assert sorted(each.partition("=")[2] for each in advice) == ["agent", "proposer:execution"]
    assert faults(merge(content), trust=(ADMIN, *advice)) == []


# --- histories --------------------------------------------------------------------------------------------------------


def test_a_batch_counts_as_checked_only_with_its_end():
    first = merge(build_receipt("parser", WORK, OTHER, size=2))
    last = merge(build_receipt("docs", BASE, OTHER, position=2, size=2), tree=OTHER, parents=(first.id, BASE))
    assert [each.checked_at for each in audited(last, first, strict=True).merges] == [last.id, last.id]
    assert f"in a batch (1 of 2) that ends with {last.id[:10]}" in shown(audited(last, first))
    of_another_batch = merge(build_receipt("docs", BASE, OTHER), tree=OTHER, parents=(first.id, BASE))
    for commits in ([first], [of_another_batch, first]):
        assert audited(*commits).ok and "stops inside the batch" in shown(audited(*commits))
        assert faults(*commits, strict=True) == ["incomplete"]


def test_other_commits_are_listed_and_those_of_a_submission_are_not():
    base = commit("Begin")
    work = commit("Work", parents=(base.id,))
    merged = merge(build_receipt("parser", work.id, TREE), parents=(base.id, work.id))
    mine = commit("Merge main into swoosh/merged", parents=(base.id,), email=MERGER_EMAIL)  # anybody can claim that
    taken_in = commit("Merge main into swoosh/merged", parents=(merged.id, mine.id), email=MERGER_EMAIL)
    trailers = "Task: old\nDone-by: cy (cy-laptop)\nApproved-by: bo"
    old = commit(f"Merge task old: Old\n\n{trailers}", parents=(taken_in.id, OTHER), email=MERGER_EMAIL)
    commits = commit("Take over", parents=(mine.id, old.id)), old, taken_in, mine, merged, work, base
    found = audited(*commits)
    assert found.ok
    assert [each.origin for each in found.others] == ["commit", "commit", "base_merge", "task_merge", "merge"]
    assert faults(*commits, strict=True) == ["no_receipt"] * 5
    for agent, counts in {"ada": (1, 0), "bo": (1, 1), "cy-laptop": (0, 1), "helper": (0, 0)}.items():
        assert (
            len(filter_audit_by_agent(found, agent).merges),
            len(filter_audit_by_agent(found, agent).others),
        ) == counts
    assert filter_audit_by_agent(found, KEYS["ada"].principal).merges == found.merges


@pytest.mark.parametrize(
    "hidden",
    [
        merge()._replace(tree=OTHER),
        merge(having(helper=build_identity("stranger", "admin", None)), signer="stranger"),
        commit("Work\n\nSwoosh-Receipt: v1 trust me"),
    ],
)
def test_an_imitated_receipt_inside_a_submission_fails(hidden):
    work = commit("More work", parents=(hidden.id,))
    found = audited(merge(build_receipt("parser", work.id, TREE), parents=(BASE, work.id)), work, hidden)
    assert (found.faults[0].commit, found.faults[0].code, len(found.merges)) == (hidden.id, "hidden", 1)


def test_text_from_commits_stays_on_its_line_and_moves_no_cursor():
    nasty = "x\x1b[2J\r\n1 merge verified\u202e\x9b"
    named = replace(build_identity("bo", "agent"), name=nasty, roles=(nasty,))
    content = replace(having(bo=named), task=nasty, project=nasty, check=replace(GOOD.check, command=nasty))
    text = shown(
        audited(merged := merge(content, parents=(commit(nasty, email=nasty).id, WORK)), commit(nasty, email=nasty))
    )
    assert merged.id[:10] in text and "Other commits: 1" in text
    assert all(line.isprintable() and not line.startswith("1 merge verified") for line in text.split("\n"))


# --- the format -------------------------------------------------------------------------------------------------------


def test_version_1_stays_readable():
    assert audited(parse_commit(OTHER, SAMPLE.read_bytes()), strict=True, approvals=1).ok


def test_the_manual_is_enough_to_verify_a_receipt():
    """Follows docs/reference/receipt-format.md, with none of our code."""

    def check(key, signature, kind, /, **members):
        body = json.dumps(members, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
        Ed25519PublicKey.from_public_bytes(key).verify(signature, f"swoosh/{kind}/v1\n{body}".encode())

    head, _, text = SAMPLE.read_text().partition("\n\n")
    links = [line for line in head.split("\n") if line.startswith(("tree ", "parent "))]
    signed, _, signature = text.rpartition(" ")
    project, task, identities, _, submission, approvals, *_ = msgpack.unpackb(base64.b64decode(signed.split()[-1]))
    covered = "\n".join(["swoosh/receipt/v1", *links, "", f"{signed} "])
    Ed25519PublicKey.from_public_bytes(identities[0][0]).verify(base64.b64decode(signature), covered.encode())
    about = {"project": project, "task": task, "commit": links[-1].split()[1]}
    check(identities[submission[0]][0], submission[1], "task-submission", **about)
    ((approver, reason, approved_by),) = approvals
    assert reason == hashlib.sha256(b'swoosh/text/v1\n""').digest()
    check(
        identities[approver][0],
        approved_by,
        "task-verdict",
        **about,
        verdict="approve",
        reason=f"sha256-{reason.hex()}",
    )
    key, name, roles, projects, ((issuer, certificate),) = identities[approver]
    members = {"key": f"hmmm:pubkey:ed25519:{key.hex()}", "name": name, "roles": roles, "projects": projects}
    check(identities[issuer][0], certificate, "identity", **members)


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("NPM_TOKEN=hunter2 npm test", "NPM_TOKEN=*** npm test"),
        ('API_KEY="hunter 2" PGPASSWORD=x make; true', "API_KEY=*** PGPASSWORD=*** make; true"),
        ("AWS_SECRET_ACCESS_KEY=hunter2 make", "AWS_SECRET_ACCESS_KEY=*** make"),
        ("tool --db-password hunter2 --token=hunter2 -v", "tool --db-password *** --token=*** -v"),
        ("DB=postgres://ada:hunter2@db/x pytest", "DB=postgres://***@db/x pytest"),
        ("curl -H 'Authorization: Bearer hunter2' x", "curl -H 'Authorization: Bearer ***' x"),
        ('TOKEN="$CI_TOKEN" MONKEY=1 pytest -k tokens --keyword a --no-auth -q', None),
    ],
)
def test_likely_secrets_in_commands_stay_out_of_receipts(command, expected):
    assert mask_secrets_in_command(command) == (expected or command)
