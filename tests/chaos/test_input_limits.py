"""`swoosh chaos` refuses a file that it cannot read with the exit code 3, never with that of a violated guarantee."""

import zipfile

import pytest

from cluster.chaos.plan import InvalidChaosPlan, read_chaos_plan
from tests.helpers.node.terminal import swoosh

ALIASES = "a0: &a0 {x: 1}\n" + "".join(f"a{n}: &a{n} {{<<: [*a{n - 1}, *a{n - 1}]}}\n" for n in range(1, 30))


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("steps: [{do: kill}]\ncallers: 1000000", "at most 1,000"),
        ("steps: [{do: kill}]\ncrowd: 1000000", "at most 1,000"),
        ("steps: [{do: kill, times: 1000000}]", "at most 10,000 faults"),
        ("steps: " + "[" * 900 + "]" * 900, "nested too deeply"),
        ("steps: &steps [*steps]", "nested too deeply"),
        (ALIASES, "more than 1000000 values"),
        ("#" * 10_001, "it has more than"),
    ],
    ids=range(7),
)
def test_a_plan_beyond_a_limit_is_refused(tmp_path, monkeypatch, text, words):
    monkeypatch.setattr("cluster.runtime.paths.USER_FILE_BYTES_MAX", 10_000)
    (tmp_path / "plan.yaml").write_text(text)
    with pytest.raises(InvalidChaosPlan, match=words):
        read_chaos_plan(tmp_path / "plan.yaml")


@pytest.mark.parametrize(
    ("field", "value", "words"),
    [
        ("flag_bits", 1, "is encrypted"),
        ("compress_type", zipfile.ZIP_LZMA, "unusual compression"),
        ("file_size", 1 << 30, "more than 256 MiB"),
    ],
)
def test_a_zip_that_cannot_be_unpacked_is_refused(tmp_path, field, value, words):
    with zipfile.ZipFile(tmp_path / "run.zip", "w") as archive:
        archive.writestr("run.json", "{}")
        setattr(archive.getinfo("run.json"), field, value)
    done = swoosh("chaos", "--judge", tmp_path / "run.zip")
    assert done.exit_code == 3 and words in done.output


def test_an_unexpected_error_is_no_verdict(tmp_path, monkeypatch):
    monkeypatch.setattr("cluster.chaos.command.read_run_file", lambda _: 1 / 0)
    (tmp_path / "run.zip").touch()
    done = swoosh("chaos", "--judge", tmp_path / "run.zip")
    assert done.exit_code == 3 and "no verdict, because of an unexpected ZeroDivisionError" in done.output
