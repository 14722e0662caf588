"""The hash of content: its properties, and the example on the reference page."""

import os
import subprocess
import sys
from hashlib import sha256
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster.helper.content import (
    ENTRY_KINDS,
    ContentTreeEntry,
    MalformedTree,
    compute_content_hash,
    encode_tree,
    parse_tree_entries,
)
from cluster.helper.corpus import ContentMissing, Corpus
from cluster.network.repositories import parse_repository_address
from tests.helpers.common.gits import Repository, git

SCRIPT = Path(__file__).resolve().parents[2] / "docs" / "reference" / "content_hash.py"
PATHS = st.binary(min_size=1, max_size=12).filter(lambda path: b"\0" not in path)
ENTRIES = st.dictionaries(PATHS, st.tuples(st.sampled_from(ENTRY_KINDS), st.binary(max_size=4)), max_size=8).map(
    lambda found: [
        ContentTreeEntry(path, kind, sha256(data).hexdigest(), len(data)) for path, (kind, data) in found.items()
    ]
)


def hashed(*entries: ContentTreeEntry) -> str:
    return compute_content_hash(encode_tree(entries))


@pytest.mark.slow
@given(ENTRIES, st.randoms(use_true_random=False))
def test_the_order_of_files_does_not_change_the_hash(entries: list[ContentTreeEntry], random: object) -> None:
    shuffled = list(entries)
    random.shuffle(shuffled)  # type: ignore[attr-defined]
    assert hashed(*shuffled) == hashed(*entries)


@pytest.mark.slow
@given(ENTRIES, ENTRIES)
def test_only_equal_trees_have_equal_hashes(one: list[ContentTreeEntry], other: list[ContentTreeEntry]) -> None:
    same = {e[:3] for e in one} == {e[:3] for e in other}
    assert (hashed(*one) == hashed(*other)) is same


@pytest.mark.slow
@given(ENTRIES)
def test_the_hashed_text_can_be_read_back(entries: list[ContentTreeEntry]) -> None:
    back = list(parse_tree_entries(encode_tree(entries)))
    assert [e[:3] for e in back] == sorted(e[:3] for e in entries)


@pytest.mark.parametrize("text", [b"file 12 a\0", b"door " + b"0" * 64 + b" a\0", b"file " + b"0" * 64 + b" \0"])
def test_other_bytes_are_refused_as_a_tree(text: bytes) -> None:
    with pytest.raises(MalformedTree):
        list(parse_tree_entries(text))


# --- as git has it ----------------------------------------------------------------------------------------------------


async def ingested(repository: Repository, corpus: Corpus, ref: str = "main") -> str:
    return await git().fetch_into_corpus(
        await git().resolve_ref(parse_repository_address(str(repository.path)), ref), corpus
    )


FILES: dict[str, str | bytes] = {
    "README.md": "# One\n",
    "src/run.sh": "echo hello\n",
    "src/\u00fcber.txt": "caf\u00e9\r\n",
    "data.bin": bytes(range(256)),
}


def made(path: Path, *, form: str = "sha1") -> Repository:
    repository = Repository(path, form=form)
    for name in FILES:
        (path / name).parent.mkdir(parents=True, exist_ok=True)
        (path / name).write_bytes(b"")
    (path / "src" / "run.sh").chmod(0o755)
    (path / "latest").symlink_to("src/run.sh")
    repository.commit(FILES)
    return repository


@pytest.mark.extended
async def test_the_hash_does_not_depend_on_git(tmp_path: Path) -> None:
    """Other object format, other history, other attributes: the same files are the same content."""
    one, other = made(tmp_path / "one"), made(tmp_path / "other", form="sha256")
    other.commit({"extra": "1"})
    other.commit({}, gone=["extra"])
    (other.path / ".git" / "info" / "attributes").write_text("*.txt text eol=lf\n")
    corpus = Corpus(tmp_path / "corpus")
    assert await ingested(one, corpus) == await ingested(other, corpus)


@pytest.mark.slow
async def test_the_script_of_the_reference_page_finds_the_hash_of_a_checkout(tmp_path: Path) -> None:
    repository = made(tmp_path / "one")
    corpus = Corpus(tmp_path / "corpus")
    found = await ingested(repository, corpus)
    done = subprocess.run(
        [sys.executable, str(SCRIPT), str(repository.path)], capture_output=True, text=True, check=True
    )
    assert done.stdout.strip() == found
    (repository.path / ".git").rename(tmp_path / "git")
    (repository.path / ".git").write_text("gitdir: ../git\n")  # as in a worktree
    assert subprocess.check_output([sys.executable, SCRIPT, repository.path], text=True).strip() == found


def test_the_script_prints_no_hash_for_a_missing_folder(tmp_path):
    done = subprocess.run([sys.executable, SCRIPT, tmp_path / "none"], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (1, "") and "No such file" in done.stderr


# --- what is kept -----------------------------------------------------------------------------------------------------


@pytest.mark.extended
async def test_every_version_stays_readable(tmp_path: Path) -> None:
    repository = made(tmp_path / "one")
    corpus = Corpus(tmp_path / "corpus")
    first = await ingested(repository, corpus)
    repository.commit({"README.md": "# Two\n"})
    second = await ingested(repository, corpus)
    assert (corpus.read_document_by_name(first, "README.md"), corpus.read_document_by_name(second, "README.md")) == (
        b"# One\n",
        b"# Two\n",
    )
    assert {e.path: e.size for e in corpus.read_tree(first)}[b"data.bin"] == 256
    with pytest.raises(ContentMissing, match="has no document"):
        corpus.read_document_by_name(second, "LICENSE")
    names = ("src/\u00fcber.txt", "src/u\u0308ber.txt")
    assert len({corpus.read_document_by_name(first, name) for name in names}) == 1, "macOS may write the second form"


@pytest.mark.extended
async def test_an_index_always_has_the_same_bytes(tmp_path: Path) -> None:
    repository = made(tmp_path / "one")
    indexes = []
    for name in ("a", "b"):
        corpus = Corpus(tmp_path / name)
        indexes.append(corpus.store_index(await ingested(repository, corpus)).read_bytes())
    assert indexes[0] == indexes[1]
    assert b'"path":"src/\xc3\xbcber.txt"' in indexes[0]


@pytest.mark.extended
async def test_damaged_content_counts_as_missing_until_it_is_stored_again(tmp_path: Path) -> None:
    repository = made(tmp_path / "one")
    corpus = Corpus(tmp_path / "corpus")
    found = await ingested(repository, corpus)
    damaged = next(e for e in corpus.read_tree(found) if e.path == b"README.md")
    place = next((tmp_path / "corpus" / "documents").rglob(damaged.hash))
    place.write_bytes(os.urandom(damaged.size))
    with pytest.raises(ContentMissing, match="damaged"):
        corpus.read_tree(found)
    assert await ingested(repository, corpus) == found
    assert corpus.read_document_by_name(found, "README.md") == b"# One\n"
