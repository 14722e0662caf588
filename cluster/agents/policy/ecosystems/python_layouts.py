"""Finds the tests of Python projects that a plain `pytest` at the top level does not run."""

import re
import shlex
from itertools import accumulate

from cluster.agents.policy.ecosystems.model import LayoutMatch, ProjectFiles, ProjectLayout

TOP_LEVEL_TEST_PATTERN = re.compile(r"(?:tests?/(?:\w+/)*)?test_\w+\.py")
_TEST_MODULE_PATTERN = re.compile(r"(?:\w+/)*test\w*\.py")


def list_python_layouts(python: str) -> tuple[ProjectLayout, ...]:
    """List the layouts for an environment whose interpreter the command ``python`` starts."""
    django = f"{python} {{0}}/manage.py test --noinput {{0}}"
    collect = f"{python} {{0}}/manage.py collectstatic --noinput"
    return (
        ProjectLayout("Django", django, _find_django_tests, is_preferred=True),
        ProjectLayout("Django with WhiteNoise", f"{collect} && {django}", _find_django_with_local_static_files),
        ProjectLayout("tests.py, or tests inside a package", f"{python} -m pytest {{0}}", _find_tests_beside_code),
        ProjectLayout("files named `tests_*.py`", f"{python} -m pytest {{0}}", _find_tests_with_plural_prefix),
    )


def build_nox_layout(nox: str) -> ProjectLayout:
    """Build the layout for nox, which the command ``nox`` starts. Few machines have all of a session's interpreters."""
    return ProjectLayout(
        "a nox session named test or tests", f"{nox} -s {{0}} --force-python python3", find_nox_session
    )


def find_nox_session(files: ProjectFiles) -> LayoutMatch | None:
    """Find the session of noxfile.py that runs the tests."""
    session = re.search(r"(?m)^def (tests?|pytest|unit(?:_tests?)?)\(", files.get_file_content("noxfile.py"))
    return LayoutMatch("noxfile.py", session[1]) if session else None


def _find_django_tests(files: ProjectFiles) -> LayoutMatch | None:
    """Find a manage.py whose runner would discover tests. It succeeds if it finds none, which would be no check."""
    uses_pytest = any(re.search(r"pytest-django|\[(?:tool[.:])?pytest", text) for text in files.contents.values())
    if uses_pytest or any(path.endswith(("conftest.py", "pytest.ini")) for path in files.paths):
        return None  # Django's runner skips pytest's functions
    for script in sorted(filter(re.compile(r"(?:\w+/)?manage\.py").fullmatch, files.paths), key=len):
        folder = script.removesuffix("manage.py")
        if folder and _has_top_level_tests(files):  # this is a library, with a site to try it
            return None
        if _list_importable_test_modules(files.select_folder(folder.rstrip("/")) if folder else files):
            return LayoutMatch(script, folder.rstrip("/") or ".")
    return None


def _find_django_with_local_static_files(files: ProjectFiles) -> LayoutMatch | None:
    """Find a Django project whose pages may need collected files. With a storage service, collecting would upload."""
    manifests = "\n".join(files.contents.values()).lower()
    is_local = "whitenoise" in manifests and not re.search(r"django[\w-]*storage|boto3", manifests)
    return _find_django_tests(files) if is_local else None


def _find_tests_beside_code(files: ProjectFiles) -> LayoutMatch | None:
    if _find_django_tests(files):
        return None
    in_source_folder = (f"src/{each}" for each in _list_importable_test_modules(files.select_folder("src")))
    modules = [*_list_importable_test_modules(files), *in_source_folder]
    if not modules or _has_top_level_tests(files):
        return None
    # Pytest collects a file named tests.py only if it is an argument.
    paths = dict.fromkeys(each if each.endswith("tests.py") else each.partition("/")[0] for each in modules)
    return LayoutMatch(modules[0], shlex.join(paths))


def _find_tests_with_plural_prefix(files: ProjectFiles) -> LayoutMatch | None:
    """Find modules that unittest discovers, but that pytest collects only as arguments."""
    modules = sorted(filter(re.compile(r"tests?/(?:\w+/)*tests_\w+\.py").fullmatch, files.paths))
    if not modules or _has_top_level_tests(files) or _find_django_tests(files) or _find_tests_beside_code(files):
        return None
    return LayoutMatch(modules[0], " ".join(sorted({f"{each.rpartition('/')[0]}/test*.py" for each in modules})))


def _has_top_level_tests(files: ProjectFiles) -> bool:
    return any(map(TOP_LEVEL_TEST_PATTERN.fullmatch, files.paths))


def _list_importable_test_modules(files: ProjectFiles) -> list[str]:
    """List the test modules at the top level and in packages. A new Django app has a tests.py without any test."""
    return [
        path
        for path in sorted(filter(_TEST_MODULE_PATTERN.fullmatch, files.paths))
        if (path.rpartition("/")[2].startswith("test_") or "def test" in files.get_file_content(path))
        and all(f"{folder}__init__.py" in files.paths for folder in accumulate(re.findall(r"\w+/", path)))
    ]
