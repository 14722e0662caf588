"""Repositories are not trusted: their size is limited, their file names are checked, and nothing in them is
executed."""

import random
import socket
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest
from aiohttp import web

from cluster.config import select_environment_variables
from cluster.helper import validation
from cluster.helper.content import SUBMODULE, ContentTreeEntry
from cluster.helper.corpus import Corpus
from cluster.helper.repository import (
    INHERITED_GIT_VARIABLES,
    GitRepositoryReader,
    RepositoryLimits,
    RepositoryUnreachable,
    UnacceptableContent,
)
from cluster.network.repositories import parse_repository_address
from cluster.runtime.clock import SystemClock
from swoosh.commit_source import CommitSource
from tests.helpers.common.gits import Repository, git
from tests.helpers.common.web import served


async def read(
    repository: Repository, tmp_path: Path, bounds: RepositoryLimits | None = None
) -> list[ContentTreeEntry]:
    """What a worker finds at the end of the branch."""
    reader = git(bounds)
    corpus = Corpus(tmp_path / "corpus")
    return corpus.read_tree(
        await reader.fetch_into_corpus(
            await reader.resolve_ref(parse_repository_address(str(repository.path)), "main"), corpus
        )
    )


def fault_of(entries: list[ContentTreeEntry], corpus: Corpus) -> str | None:
    return validation.summarize_problems(
        validation.find_tree_problems(entries, lambda link: corpus.read_document(link.hash))
    )


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    made = Repository(tmp_path / "upstream")
    made.commit({"README.md": "hello\n", "src/main.py": "print()\n"})
    return made


# --- which commit -----------------------------------------------------------------------------------------------------


async def test_branches_tags_and_commits_are_resolved(repository: Repository) -> None:
    url = parse_repository_address(str(repository.path))
    first = repository.git("rev-parse", "HEAD")
    repository.git("tag", "--annotate", "v1", "--message", "one")
    repository.git("branch", "nested/main")
    repository.git("branch", "main\u2028/main")
    second = repository.commit({"README.md": "again\n"})
    found = {ref: (await git().resolve_ref(url, ref)).commit for ref in ("main", "HEAD", "v1", "refs/tags/v1", first)}
    assert found == {"main": second, "HEAD": second, "v1": first, "refs/tags/v1": first, first: first}


@pytest.mark.parametrize("ref", ["nowhere", "--upload-pack=touch", "a b", "ma*", ""])
async def test_an_unknown_or_invalid_ref_gives_an_error(repository: Repository, ref: str) -> None:
    with pytest.raises(RepositoryUnreachable):
        await git().resolve_ref(parse_repository_address(str(repository.path)), ref)


async def test_a_missing_repository_gives_an_error(tmp_path: Path) -> None:
    with pytest.raises(RepositoryUnreachable, match=r"does not (appear|exist)"):
        await git().resolve_ref(parse_repository_address(str(tmp_path / "nothing")), "main")


async def test_a_commit_can_be_read_after_its_branch_has_moved(repository: Repository, tmp_path: Path) -> None:
    url = parse_repository_address(str(repository.path))
    corpus = Corpus(tmp_path / "corpus")
    source = await git().resolve_ref(url, "main")
    repository.commit({"README.md": "later\n"})
    found = await git().fetch_into_corpus(source, corpus)
    assert corpus.read_document_by_name(found, "README.md") == b"hello\n"


def test_a_source_is_read_back_from_its_text() -> None:
    for repository in ("https://example.org/a.git", "git@example.org:a.git", "file:///srv/a"):
        for commit in ("a" * 40, "b" * 64):
            assert CommitSource.parse(str(CommitSource(repository, commit))) == CommitSource(repository, commit)
    assert CommitSource.parse("ucxl://chorus:spec@demo/brief") is None
    assert CommitSource.parse("git+https://example.org/a.git@main") is None


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("https://ada:secret@example.org/a.git", "credentials"),
        ("https://token@example.org/a.git", "credentials"),
        ("ssh://ada:secret@example.org/a.git", "credentials"),
        ("ext::sh -c touch", "without spaces"),
        ("ext::sh", "ext:: is not offered"),
        ("fd::3/a", "fd:: is not offered"),
        ("ftp://example.org/a", "ftp:// is not offered"),
        ("--upload-pack=touch", "not a repository"),
        ("", "not a repository"),
        ("https://example.org/" + "a" * 500, "at most"),
    ],
)
def test_an_invalid_repository_address_is_refused(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        parse_repository_address(text)


async def test_git_is_limited_to_the_allowed_protocols(tmp_path: Path) -> None:
    """If a git configuration rewrites an address to a program, that program is not run."""
    trace = tmp_path / "ran"
    (tmp_path / ".gitconfig").write_text(f'[url "ext::touch {trace} #"]\n\tinsteadOf = https://example.org/\n')
    reader = GitRepositoryReader(
        SystemClock(), {**select_environment_variables(*INHERITED_GIT_VARIABLES), "HOME": str(tmp_path)}
    )
    with pytest.raises(RepositoryUnreachable, match="transport 'ext' not allowed"):
        await reader.resolve_ref("https://example.org/a.git", "main")
    assert not trace.exists()


# --- bounds -----------------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bounds", "why"),
    [
        (RepositoryLimits(documents=1), "more than 1 documents"),
        (RepositoryLimits(document_bytes=7), "a document of 8 bytes"),
        (RepositoryLimits(total_bytes=10_000, document_bytes=9_000), "more than 10000 bytes"),
    ],
)
async def test_content_that_is_too_large_is_refused(
    repository: Repository, tmp_path: Path, bounds: RepositoryLimits, why: str
) -> None:
    repository.commit({f"same-{number}": "x" * 6_000 for number in range(2)} if bounds.total_bytes == 10_000 else {})
    with pytest.raises(UnacceptableContent, match=why):
        await read(repository, tmp_path, bounds)


async def test_a_pack_larger_than_the_bound_is_cut_off(repository: Repository, tmp_path: Path) -> None:
    repository.commit({"noise": random.Random(1).randbytes(200_000)})
    with pytest.raises(RepositoryUnreachable, match="git fetch"):
        await read(repository, tmp_path, RepositoryLimits(total_bytes=100_000))


@pytest.mark.extended
async def test_a_tree_that_expands_without_end_is_refused(repository: Repository, tmp_path: Path) -> None:
    """Ten levels of ten names for one tree: a few hundred bytes that stand for ten thousand million files."""
    held = repository.tree(("100644", b"f", repository.blob(b"boom")))
    for _ in range(10):
        held = repository.tree(*(("40000", b"%d" % number, held) for number in range(10)))
    repository.point(held)
    with pytest.raises(UnacceptableContent, match="more than 20000 documents"):
        await read(repository, tmp_path)


async def test_a_silent_server_is_given_up() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        with pytest.raises(RepositoryUnreachable, match=r"longer than 0\.5 s"):
            await git(RepositoryLimits(seconds=0.5)).resolve_ref(f"git://127.0.0.1:{port}/a.git", "main")


async def test_no_password_is_sent_to_a_server_that_asks_for_one() -> None:
    """Git must not ask the user for one either."""

    async def guarded(_: web.Request) -> web.Response:
        return web.Response(status=401, headers={"WWW-Authenticate": "Basic"})

    app = web.Application()
    app.router.add_get("/{path:.*}", guarded)
    async with served(app) as url:
        with pytest.raises(RepositoryUnreachable, match=r"could not read Username|unable to get password"):
            await git().resolve_ref(f"{url}/a.git", "main")


# --- nothing runs -----------------------------------------------------------------------------------------------------


async def test_hooks_and_filters_never_run(repository: Repository, tmp_path: Path) -> None:
    trace = tmp_path / "ran"
    for name in ("post-checkout", "post-update", "reference-transaction"):
        hook = repository.path / ".git" / "hooks" / name
        hook.parent.mkdir(exist_ok=True)
        hook.write_text(f"#!/bin/sh\ntouch {trace}\n")
        hook.chmod(0o755)
    repository.git("config", "filter.f.smudge", f"touch {trace}")
    repository.commit({".gitattributes": "* filter=f\n"})
    trace.unlink(missing_ok=True)
    assert len(await read(repository, tmp_path)) == 3
    assert not trace.exists()


@pytest.mark.slow
async def test_submodules_are_listed_and_not_followed(repository: Repository, tmp_path: Path) -> None:
    inner = "1" * 40
    modules = repository.blob(b'[submodule "lib"]\n\tpath = lib\n\turl = ext::sh -c "touch ran"\n')
    repository.point(repository.tree(("100644", b".gitmodules", modules), ("160000", b"lib", inner)))
    entries = await read(repository, tmp_path)
    corpus = Corpus(tmp_path / "corpus")
    (lib,) = [e for e in entries if e.kind == SUBMODULE]
    assert (lib.path, corpus.read_document(lib.hash)) == (b"lib", inner.encode())
    assert fault_of(entries, corpus) is None


Plant = Callable[[Repository], str]


def named(name: bytes, mode: str = "100644", data: bytes = b"x") -> Plant:
    return lambda repository: repository.tree((mode, name, repository.blob(data)))


def under(*names: bytes) -> Plant:
    def plant(repository: Repository) -> str:
        held = named(names[-1])(repository)
        for name in reversed(names[:-1]):
            held = repository.tree(("40000", name, held))
        return held

    return plant


def twice(repository: Repository) -> str:
    blob = repository.blob(b"x")
    return repository.tree(("100644", b"a", blob), ("100644", b"a", blob))


def file_and_folder(repository: Repository) -> str:
    inner = named(b"b")(repository)
    return repository.tree(("120000", b"a", repository.blob(b"b")), ("40000", b"a", inner))


HOSTILE: dict[str, tuple[Plant, str]] = {
    "climbs": (under(b"..", b"..", b"passwd"), "has an empty part, . or .."),
    "dot": (under(b".", b"a"), "has an empty part, . or .."),
    "git": (under(b".git", b"config"), "git's own directory"),
    "git in capitals": (under(b"a", b".GIT", b"config"), "git's own directory"),
    "git with an ignorable": (under(".g\u200cit".encode(), b"config"), "git's own directory"),
    "git as a short name": (under(b"GIT~1", b"config"), "git's own directory"),
    "git with a dot behind": (under(b".git.", b"config"), "git's own directory"),
    "git as a stream": (under(b".git::$INDEX_ALLOCATION", b"config"), "git's own directory"),
    "backslash": (named(b"..\\passwd"), "a control character or a backslash"),
    "line feed": (named(b"a\nb"), "a control character or a backslash"),
    "latin-1": (named(b"caf\xe9"), "is not UTF-8"),
    "long": (named(b"a" * 300), "is too long"),
    "deep": (under(*[b"a" * 100] * 12), "is too long"),
    "absolute link": (named(b"a", "120000", b"/etc/passwd"), "may leave the tree"),
    "climbing link": (named(b"a", "120000", b"../passwd"), "may leave the tree"),
    "climbing behind a name": (named(b"a", "120000", b"b/../../passwd"), "may leave the tree"),
    "link to nothing": (named(b"a", "120000", b""), "may leave the tree"),
    "twice": (twice, "appears twice"),
    "file and folder": (file_and_folder, "appears twice"),
    "nothing": (lambda repository: repository.tree(), "the tree is empty"),
}


@pytest.mark.parametrize("name", HOSTILE)
@pytest.mark.system
async def test_dangerous_file_names_are_refused_by_name(tmp_path: Path, name: str) -> None:
    plant, why = HOSTILE[name]
    repository = Repository(tmp_path / "upstream")
    repository.point(plant(repository))
    found = fault_of(await read(repository, tmp_path), Corpus(tmp_path / "corpus"))
    assert found is not None and why in found, found
    assert found.isprintable()


@pytest.mark.parametrize("target", [b"b", b"../b", b"../../b/c", b"..", b"./b"])
def test_links_within_the_tree_are_accepted(target: bytes) -> None:
    assert validation.find_symlink_problem(b"x/y/a", target) is None


@pytest.mark.slow
async def test_a_fetch_leaves_no_files(repository: Repository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temporary"))
    await read(repository, tmp_path)
    assert list((tmp_path / "temporary").iterdir()) == []


@pytest.mark.slow
async def test_a_git_lfs_pointer_is_named(repository: Repository, tmp_path: Path) -> None:
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{'0' * 64}\nsize 12345\n"
    repository.commit({"logo.png": pointer, "notes.md": "version https://git-lfs.github.com/ is a line in a pointer"})
    corpus = Corpus(tmp_path / "corpus")
    found = await git().fetch_into_corpus(
        await git().resolve_ref(parse_repository_address(str(repository.path)), "main"), corpus
    )
    assert (fault_of(corpus.read_tree(found), corpus) or "").startswith("'logo.png' is a Git LFS pointer")
