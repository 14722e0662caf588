"""Lists every parser of SWOOSH that reads foreign input, with valid examples and the errors that it may raise.

To add a parser, add a row to ``PARSERS``.
"""

import asyncio
import base64
import gzip
import json
import tarfile
from collections.abc import Callable, Sequence
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import msgspec

import swoosh
from chaos.workload import receipts
from chaos.workload.solo import Solo, the_chart
from cluster import config
from cluster.agents.forges.webhooks import WEBHOOK_READERS, WebhookReader
from cluster.agents.plans.reading import parse_plan
from cluster.agents.policy.lenient_json import LenientJson
from cluster.agents.policy.plans.model import PlanError
from cluster.agents.policy.plans.validation import validate_plans
from cluster.agents.receipts.audit import AuditedHistory, AuditRequirements, audit_history
from cluster.agents.receipts.format import TRAILER, VERSION, RawCommit, parse_commit, parse_receipt
from cluster.agents.receipts.text import format_audit_report
from cluster.agents.receipts.trust import parse_trusted_keys
from cluster.common import lenient
from cluster.integrity.stored import decode_json_object
from cluster.providers import hmmm_votes
from cluster.raft import wire
from cluster.raft.journal import verify_journal_row
from cluster.runtime import exits
from cluster.security import bearer_tokens
from cluster.security.bearer_tokens import BearerAccessConfig, JwtProvider, build_jwt_key_from_shared_secret
from cluster.security.certificates import get_latest_expiry
from cluster.security.secret_files import SecretError
from cluster.storage import backup, history
from cluster.storage.kv import ColumnFamily
from cluster.storage.snapshot_install import (
    OFFER_FILE_NAME,
    READY_MARKER_FILE_NAME,
    DiskSnapshotInbox,
    InstallReadyMarker,
)
from swoosh import canonical, entry, facts, genesis, hlc, principal, proposal, snapshot, wal
from swoosh.chart import load_chart
from swoosh.errors import SwooshError

ROOT = Path(swoosh.__file__).parents[1]
RELEASED = ROOT / "tests" / "released"
BACKUP = RELEASED / "backup-1.tar.gz"
HASH = "sha256-" + "0" * 64
COMMIT = "1" * 40
JWT = (
    "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhZGEiLCJleHAiOjE5MDAwMDAwMDB9."
    "c2lnbmF0dXJlLW9mLXNvbWVib2R5LWVsc2Utb3Itbm9ib2R5"
)
REDUCER_REFUSALS = (SwooshError, RecursionError)
"""The reducer's parsers may not catch a RecursionError: see ``UNREADABLE``. Admission has bounded the depth before."""


class Parser(NamedTuple):
    """Describes one parser.

    ``read`` gets any bytes, and may raise only the ``refusals``. ``examples`` returns inputs that the parser accepts or
    nearly accepts.
    """

    read: Callable[[bytes], object]
    examples: Callable[[], Sequence[bytes]]
    refusals: tuple[type[Exception], ...] = (SwooshError,)


def _from_text(read: Callable[[str], object]) -> Callable[[bytes], object]:
    """Adapt a parser of text, whose real caller has already decoded the bytes."""
    return lambda data: read(data.decode(errors="replace"))


def _from_json(read: Callable[[Any], object]) -> Callable[[bytes], object]:
    """Adapt a parser of documents, whose real caller has already parsed the JSON."""
    return lambda data: read(canonical.parse(data))


def _from_file(read: Callable[[Path], object], name: str = "file") -> Callable[[bytes], object]:
    def from_disk(data: bytes) -> object:
        with TemporaryDirectory(prefix="swoosh-fuzz-") as directory:
            path = Path(directory, name)
            path.parent.mkdir(exist_ok=True)
            path.write_bytes(data)
            return read(path)

    return from_disk


def _from_gzip(read: Callable[[bytes], object]) -> Callable[[bytes], object]:
    """Adapt a parser of compressed files. Damage after the compression would seldom get past the checksum."""
    return lambda data: read(gzip.compress(data, 0))


@cache
def _build_solo() -> Solo:
    solo = Solo(the_chart())
    solo.propose("PROJECT_CREATED", {"brief": "one of many"}, project="atlas")
    return solo


def _list_example_entries() -> list[bytes]:
    return [data for _, _, data in _build_solo().log]


def _list_example_proposals() -> list[bytes]:
    items = [item for data in _list_example_entries() for item in entry.decode_entry(data).items]
    return [item.sent for item in items if isinstance(item, entry.ProposalItem)]


def _list_example_facts() -> list[bytes]:
    return [_build_solo().fact_item("health", "atlas", {"status": "green"}).sent]


def _list_example_records() -> list[bytes]:
    again = Solo(the_chart())
    return [data for logged in _build_solo().log for _, data in again.feed(*logged).records]


def _read_backup_contents(data: bytes) -> object:
    member = tarfile.TarInfo(backup.CONTENTS_FILE_NAME)
    member.size = len(data)
    return _from_gzip(_from_file(backup.read_backup_table_of_contents))(
        member.tobuf() + data + bytes(3 * tarfile.BLOCKSIZE)
    )


def _read_history_state(path: Path) -> object:
    return history.read_state_file(path, "atlas")


def _list_example_history_states() -> list[bytes]:
    opening = history.StateFileHeader(_build_solo().machine.position, (b"{}",))
    return [
        b"".join(
            map(history.encode_frame, (history.HISTORY_FORMAT_VERSION, opening, "atlas", [(("atlas", "tasks"), b"{}")]))
        )
    ]


def _open_snapshot_inbox(data: Path) -> DiskSnapshotInbox:
    return DiskSnapshotInbox(data, check=lambda *_: asyncio.sleep(0))


def _list_example_messages() -> list[bytes]:
    append = {"term": 2, "commit_index": 1, "prevLogIdx": 1, "prevLogTerm": 1, "seen": {"n1": ("ab", 3)}}
    documents: list[dict[str, Any]] = [
        {"type": "append_entries", "entries": ((b"\x00command", 2, 2),), **append},
        {"type": "checkpoint", "index": 7, "hash": HASH},
        {"type": "index_answer", "id": 1, "index": None},
    ]
    return [wire.encode_message_frame(message)[4:] for message in documents]


def _list_example_hellos() -> list[bytes]:
    names = dict.fromkeys(
        ("cluster_id", "genesis_hash", "member_set_hash", "node", "chart_hash", "reducer_version"), "x"
    )
    counts = dict.fromkeys(("config_epoch", "boots", "barrier_seq", "term", "last_index", "last_term"), 1)
    hello = wire.PeerHello(**names, **counts, incarnation="ab", rejoining=False, seen={"x": ("ab", 1)})  # type: ignore[arg-type]
    return [wire.encode_hello(hello)[4:]]


def _list_example_issues() -> list[bytes]:
    issue = {"number": 12, "title": "Mend", "body": "It lacks maps.", "state": "open", "user": {"login": "mona"}}
    labels = {"labels": [{"name": "swoosh"}], "author_association": "OWNER"}
    repository = {"full_name": "chorus/atlas", "permissions": {"push": True}}
    attributes = {"iid": 12, "title": "Mend", "description": "", "state": "opened", "action": "open", "author_id": 1}
    return [
        json.dumps(event).encode()
        for event in (
            {"action": "labeled", "issue": issue | labels, "sender": {"login": "mona"}, "repository": repository},
            {"object_attributes": attributes, "user": {"id": 1}, "labels": [{"title": "swoosh"}], "project": {"id": 3}},
        )
    ]


def _list_example_votes() -> list[bytes]:
    message = {"from": "a", "timestamp": 1, "data": {"project": "atlas"}, "type": hmmm_votes.PROPOSAL_MESSAGE_TYPE}
    return [
        json.dumps(message | {"type": kind}).encode()
        for kind in (hmmm_votes.PROPOSAL_MESSAGE_TYPE, hmmm_votes.VOTE_MESSAGE_TYPE, "other")
    ]


def _identify_caller(token: str) -> object:
    access = BearerAccessConfig(
        provider=JwtProvider(keys=(build_jwt_key_from_shared_secret("a secret that two share, long enough"),))
    )
    return bearer_tokens.identify_caller(access, token, 1_800_000_000)


def _list_example_configurations() -> list[bytes]:
    return [
        b'node = "node-1"\ncluster_id = "x"\ngenesis = "genesis.json"\nlicense = "off"\n'
        b'[http]\nlisten = "127.0.0.1:8101"\n[peer]\nlisten = "127.0.0.1:8201"\n'
        b'[members]\n"node-1" = "127.0.0.1:8201"\n'
        b"[raft]\nheartbeat_ms = 50\n"
    ]


def _parse_issue_event(forge: WebhookReader, data: bytes) -> object:
    return forge.parse_issue_event(LenientJson(lenient.parse_json_object(data)))


def _audit_commit(commit: RawCommit) -> object:
    found = audit_history(
        AuditedHistory([commit.id], {commit.id: commit}),
        {receipts.KEYS["admin"].principal: None},
        AuditRequirements(True, 1),
    )
    return list(format_audit_report(found, all_others=False)), msgspec.json.encode(found)


def _list_example_merge_commits() -> list[bytes]:
    message = receipts.format_merge_message(receipts.build_receipt("parser", COMMIT, COMMIT), COMMIT, [COMMIT])
    return [f"tree {COMMIT}\nparent {COMMIT}\ncommitter swoosh <swoosh@swoosh.invalid> 1 +0000\n\n{message}".encode()]


def _sign_and_audit_receipt(body: bytes) -> object:
    """Let the merger sign a damaged receipt, and audit it.

    Damage after the signing would seldom get past the signature.
    """
    start = f"Merge\n\n{TRAILER}: {VERSION} ".encode() + base64.b64encode(body) + b" "
    draft = RawCommit(COMMIT, COMMIT, (COMMIT,), "", start + base64.b64encode(bytes(64)) + b"\n")
    signature = bytes.fromhex(receipts.KEYS["helper"].sign_statement(parse_receipt(draft).covered))
    return _audit_commit(draft._replace(message=start + base64.b64encode(signature) + b"\n"))


PARSERS = {
    "message of a node": Parser(wire.decode_message_frame, _list_example_messages, (wire.WireError,)),
    "hello of a node": Parser(wire.decode_hello, _list_example_hellos, (wire.WireError,)),
    "log entry": Parser(entry.decode_entry, _list_example_entries),
    "row of the log": Parser(
        partial(verify_journal_row, ColumnFamily.LOG, bytes(8)),
        lambda: [bytes(12) + each for each in _list_example_entries()],
    ),
    "manifest of a snapshot": Parser(
        snapshot.decode_manifest,
        lambda: [snapshot.encode(snapshot.build_manifest(_build_solo().machine, hlc.HLC(0, 0)))],
    ),
    "genesis": Parser(genesis.decode_genesis, lambda: [genesis.encode(_build_solo().genesis)]),
    "offer of a snapshot": Parser(
        _from_file(
            lambda path: _open_snapshot_inbox(path.parents[1]).read_current_offer(), f"incoming/{OFFER_FILE_NAME}"
        ),
        lambda: [msgspec.json.encode(backup.read_backup_table_of_contents(BACKUP).offer)],
    ),
    "note of a received snapshot": Parser(
        _from_file(lambda path: _open_snapshot_inbox(path.parent).read_ready_manifest(), READY_MARKER_FILE_NAME),
        lambda: [
            msgspec.json.encode(
                InstallReadyMarker(backup.read_backup_table_of_contents(BACKUP).offer.manifest, "store-1")
            )
        ],
    ),
    "record": Parser(wal.decode_wal_record, _list_example_records),
    "stored object": Parser(decode_json_object, _list_example_records),
    "state in the history": Parser(
        _from_gzip(_from_file(_read_history_state, "state.gz")), _list_example_history_states
    ),
    "backup": Parser(_from_file(backup.verify_backup), lambda: [BACKUP.read_bytes()]),
    "archive in a backup": Parser(
        _from_gzip(_from_file(backup.verify_backup)),
        lambda: [gzip.decompress(BACKUP.read_bytes())[: 12 * tarfile.BLOCKSIZE]],
    ),
    "head of a backup": Parser(
        _read_backup_contents, lambda: [msgspec.json.encode(backup.read_backup_table_of_contents(BACKUP))]
    ),
    "JSON of a request": Parser(canonical.parse, _list_example_proposals),
    "proposal": Parser(
        lambda data: proposal.normalize_proposal(proposal.decode_proposal(data)),
        _list_example_proposals,
        REDUCER_REFUSALS,
    ),
    "fact": Parser(facts.decode_fact, _list_example_facts, REDUCER_REFUSALS),
    "time": Parser(
        _from_text(hlc.parse_timestamp), lambda: [b"2026-12-22T03:20:15.409+00:00", b"2026-12-22T03:20:15Z"]
    ),
    "logical time": Parser(_from_text(hlc.HLC.parse), lambda: [b"2026-12-22T03:20:15.409+00:00#0"]),
    "name of a signer": Parser(_from_text(principal.parse_public_key), lambda: [b"hmmm:pubkey:ed25519:" + b"ab" * 32]),
    "chart": Parser(_from_text(load_chart), lambda: [(ROOT / "statechart.yaml").read_bytes()]),
    "configuration": Parser(
        _from_file(lambda path: config.load_config(path, {}), "swoosh.toml"),
        _list_example_configurations,
        (config.Misconfigured,),
    ),
    "vote": Parser(_from_json(hmmm_votes.parse_hmmm_message), _list_example_votes),
    "token": Parser(
        _from_text(_identify_caller), lambda: [f"Bearer {JWT}".encode()], (bearer_tokens.InvalidTokenError,)
    ),
    "service tokens": Parser(
        _from_text(bearer_tokens.parse_service_tokens),
        lambda: [b"a-long-enough-token-of-a-service ada operator,agent\n# a comment\n"],
        (SwooshError, SecretError, config.Misconfigured, ValueError),
    ),
    "keys of an identity provider": Parser(
        bearer_tokens.parse_json_web_key_set,
        lambda: [b'{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}'],
        (SwooshError, ValueError),
    ),
    "certificate": Parser(
        get_latest_expiry, lambda: [b"-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n"], (ValueError,)
    ),
    "list of tasks": Parser(
        _from_text(lambda text: validate_plans([parse_plan(text, "plan")])),
        lambda: [
            b"# Plan\n\n- [ ] one {#a files=x.py}\n  more\n  - [x] two\n\n1. [ ] three {#c after=a priority=1}\n",
            b"## Phase 1\n- [ ] T001 [P] one in a/b.py\n- [ ] T002 two (depends on T001)\n\nT001 blocks T002\n",
            b'- [-] 1. one\n- [ ]* 1.1 two\n```json\n{"waves": [{"tasks": ["1.1"]}]}\n```\n',
            b"---\nid: task-1\ntitle: 'one'\nstatus: To Do\nlabels: [a]\ndependencies: []\n---\n- [ ] #1 two\n",
            b'{"master": {"tasks": [{"id": 1, "title": "one",\n"subtasks": [{"id": 1, "title": "two"}]}]}}',
            b'{"id":"a","title":"one"}\n{"id":"b","title":"two","dependencies":[{"depends_on_id":"a"}]}\n',
        ],
        (PlanError,),
    ),
    "commit with a receipt": Parser(
        lambda data: _audit_commit(parse_commit(COMMIT, data)), _list_example_merge_commits
    ),
    "body of a receipt": Parser(
        _sign_and_audit_receipt, lambda: [msgspec.msgpack.encode(receipts.build_receipt("parser", COMMIT, COMMIT))]
    ),
    "trusted key": Parser(
        _from_text(lambda text: parse_trusted_keys([text])), lambda: [b"ab" * 32 + b"=agent"], (ValueError,)
    ),
    **{
        f"issue at {name}": Parser(partial(_parse_issue_event, forge), _list_example_issues)
        for name, forge in WEBHOOK_READERS.items()
    },
}


def find_unexpected_error(parser: Parser, data: bytes) -> Exception | None:
    """Parse the data. Return the exception if the parser raises one that is not among its refusals, or else None."""
    try:
        with exits.raise_instead_of_exiting():
            parser.read(data)
    except exits.FatalExit:
        return None
    except parser.refusals:
        return None
    except Exception as error:
        return error
    return None
