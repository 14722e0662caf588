"""Defines the ecosystems of the JavaScript package managers: pnpm, Yarn, Bun and npm."""

import re
from collections.abc import Callable
from dataclasses import replace

from cluster.agents.policy.ecosystems.model import (
    Ecosystem,
    KnownTestRunner,
    LanguageConventions,
    LayoutMatch,
    PackageInstallRecipe,
    ProjectFiles,
    ProjectLayout,
    ToolCache,
    prefix_subcommands_with_program,
)
from cluster.agents.policy.paths import matches_path_patterns

PACKAGE_JSON = "package.json"
YARN_LOCK = "yarn.lock"
_INSTALL_SCRIPT_NAMES = ("preinstall", "install", "postinstall", "prepublish", "preprepare", "prepare", "postprepare")
_NON_BUILDING_SCRIPT_PATTERN = re.compile(
    r"(?:npx )?(?:husky(?: install)?|lefthook install|simple-git-hooks|patch-package|only-allow \w+)(?: \|\| true)?"
)
_DEV_TOOL_NAMES = (
    "jest",
    "vitest",
    "mocha",
    "ava",
    "eslint",
    "prettier",
    "biome",
    "oxlint",
    "stylelint",
    "tsc",
    "vue-tsc",
)
_COMMON_SCRIPT_NAMES = "run test lint format fmt typecheck check build " + " ".join(_DEV_TOOL_NAMES)

JAVASCRIPT = LanguageConventions(
    "JavaScript",
    tests=("__tests__", "__mocks__", "test.[jt]s", "test.[cm][jt]s", "*-test.[jt]s", "*.test-d.ts"),
    check_settings=(
        *("jest.config.*", "jest.setup.*", "vitest.config.*", "vitest.setup.*", "vitest.workspace.*"),
        *("playwright.config.*", "karma.conf.*", ".mocharc*", "ava.config.*"),
    ),
    check_sections={PACKAGE_JSON: ("scripts", "jest", "mocha", "ava")},
    dependency_sections={
        PACKAGE_JSON: (
            *("dependencies", "devDependencies", "optionalDependencies", "peerDependencies", "peerDependenciesMeta"),
            *("name", "version", "overrides", "resolutions", "workspaces", "pnpm"),
        )
    },
    generated=("node_modules", ".pnpm-store"),
    tools=(
        "node",
        "npx",
        *(f"{at}{tool}" for at in ("", "node_modules/.bin/", "./node_modules/.bin/") for tool in _DEV_TOOL_NAMES),
    ),
    runners=(KnownTestRunner.VITEST, KnownTestRunner.JEST, KnownTestRunner.MOCHA, KnownTestRunner.NODE),
    test_programs=("jest", "vitest", "mocha", "ava", "tap", "karma", "playwright", "--test"),
    programs=("npm", "npx", "pnpm", "yarn", "bun", "bunx", "node_modules"),
)


def has_test_script(files: ProjectFiles, path: str) -> bool:
    """Return whether the package.json at ``path`` has a test script, other than the placeholder of `npm init`."""
    script = files.read_config_value(path, "scripts.test")
    return isinstance(script, str) and bool(script.strip()) and "no test specified" not in script


def _find_manifest_with_test_script(files: ProjectFiles) -> str | None:
    return PACKAGE_JSON if has_test_script(files, PACKAGE_JSON) else None


def is_workspace_member(files: ProjectFiles, path: str) -> bool:
    """Return whether there is a package.json at ``path`` that the top level lists among its workspaces."""
    declared = files.read_config_value(PACKAGE_JSON, "workspaces.packages") or files.read_config_value(
        PACKAGE_JSON, "workspaces"
    )
    globs = re.findall(r"""(?m)^\s*- *['"]?(!?[\w./*@-]+)""", files.get_file_content("pnpm-workspace.yaml"))
    globs += map(str, declared if isinstance(declared, list) else ())
    patterns = [re.sub(r"^(!?)(?:\./)?", r"\1/", f"{each.rstrip('/')}/{PACKAGE_JSON}") for each in globs]
    return path in files.paths and matches_path_patterns(patterns, path)


def _find_workspace_tests(files: ProjectFiles) -> LayoutMatch | None:
    """Find a workspace package with tests. Without one, the command for all packages would pass and test nothing."""
    members = (path for path in sorted(files.contents) if is_workspace_member(files, path))
    return next((LayoutMatch(path) for path in members if has_test_script(files, path)), None)


def _list_layouts(run: str, run_in_workspaces: str) -> tuple[ProjectLayout, ...]:
    """List the layouts for a tool that runs a script with ``run``, or that of each package with the other command."""

    def find_workspaces(files: ProjectFiles) -> LayoutMatch | None:
        return None if _find_manifest_with_test_script(files) else _find_workspace_tests(files)

    def find_build(files: ProjectFiles) -> LayoutMatch | None:
        manifests = [path for path in files.contents if path.endswith(PACKAGE_JSON)]
        builds = [path for path in manifests if "build" in files.read_config_table(path, "scripts")]
        if PACKAGE_JSON in builds:
            return LayoutMatch(PACKAGE_JSON, run)
        return LayoutMatch(builds[0], run_in_workspaces) if builds and _find_workspace_tests(files) else None

    return (
        ProjectLayout("workspaces with test scripts", f"{run_in_workspaces} test", find_workspaces),
        ProjectLayout(
            "workspaces that must be built first",
            f"{{0}} build && {run_in_workspaces} test",
            lambda files: find_build(files) if find_workspaces(files) else None,
        ),
        ProjectLayout(
            "tests that need a build first",
            f"{{0}} build && {run} test",
            lambda files: find_build(files) if _find_manifest_with_test_script(files) else None,
        ),
    )


def _does_install_build_project(files: ProjectFiles) -> bool:
    tables = (files.read_config_table(path, "scripts") for path in files.contents if path.endswith(PACKAGE_JSON))
    scripts = (str(table[name]) for table in tables for name in _INSTALL_SCRIPT_NAMES if name in table)
    copies_own_packages = any(
        re.search(r'"injected"|"file:|inject-?[wW]orkspace.*true', each) for each in files.contents.values()
    )
    has_addon = any(path.endswith("binding.gyp") for path in files.paths)
    return has_addon or copies_own_packages or not all(map(_NON_BUILDING_SCRIPT_PATTERN.fullmatch, scripts))


def _build_node_package_setup(command: str, *inputs: str) -> PackageInstallRecipe:
    shared = (".npmrc", ".nvmrc", ".node-version", "/patches", "*.prisma")
    return PackageInstallRecipe(
        command,
        folder="node_modules",
        inputs=(*shared, *inputs),
        interpreters=("node",),
        variables=("NPM_CONFIG_", "PNPM_", "YARN_", "BUN_", "NODE_ENV"),
        user_settings=(".npmrc", ".config/pnpm/rc", ".yarnrc", ".bunfig.toml", ".volta/tools/user/platform.json"),
        builds=_does_install_build_project,
    )


def _build_package_manager_field_matcher(program: str) -> Callable[[ProjectFiles], bool]:
    return lambda files: str(files.read_config_value(PACKAGE_JSON, "packageManager")).startswith(f"{program}@")


def _has_classic_yarn_lock(files: ProjectFiles) -> bool:
    """Return whether Yarn 1 wrote the lock file. Any other gets the commands of a later Yarn, which Yarn 1 accepts."""
    return "# yarn lockfile v1" in files.get_file_content(YARN_LOCK)


_COREPACK_CACHE = ToolCache("corepack", "COREPACK_HOME", ".cache/node/corepack", only_strict=True)

NPM = Ecosystem(
    "npm",
    JAVASCRIPT,
    program="npm",
    markers=("package-lock.json", "npm-shrinkwrap.json"),
    check="npm test",
    layouts=_list_layouts("npm run", "npm run --workspaces --if-present"),
    suite=_find_manifest_with_test_script,
    setup=_build_node_package_setup("npm ci --no-fund --no-audit --no-progress"),
    manifests=(PACKAGE_JSON,),
    locks=("package-lock.json", "npm-shrinkwrap.json"),
    is_named=_build_package_manager_field_matcher("npm"),
    update_lock="npm install --package-lock-only --ignore-scripts --no-fund --no-audit",
    caches=(
        ToolCache("npm", "npm_config_cache", ".npm"),
        ToolCache("node-gyp", "npm_package_config_node_gyp_devdir", ".cache/node-gyp", only_strict=True),
    ),
    offline={"npm_config_offline": "true"},
    commands=prefix_subcommands_with_program(
        "npm", "install i add ci uninstall remove update dedupe run test exec ls view outdated pkg"
    ),
)
NPM_WITHOUT_LOCK = replace(
    NPM,
    markers=(PACKAGE_JSON,),
    setup=_build_node_package_setup("npm install --no-package-lock --no-fund --no-audit --no-progress"),
    locks=(),
    update_lock=None,
)
PNPM = Ecosystem(
    "pnpm",
    JAVASCRIPT,
    program="pnpm",
    markers=("pnpm-lock.yaml",),
    check="pnpm test",
    layouts=_list_layouts("pnpm run", "pnpm -r run"),
    suite=_find_manifest_with_test_script,
    setup=_build_node_package_setup("pnpm install --frozen-lockfile --reporter=append-only", ".pnpmfile.*"),
    manifests=(PACKAGE_JSON, "pnpm-workspace.yaml"),
    locks=("pnpm-lock.yaml",),
    is_named=_build_package_manager_field_matcher("pnpm"),
    update_lock="pnpm install --lockfile-only --no-frozen-lockfile --ignore-scripts",
    caches=(
        # Up to version 10, pnpm reads npm's variables.
        *(ToolCache("pnpm-store", f"{each}_config_store_dir", ".local/share/pnpm/store") for each in ("npm", "pnpm")),
        *(ToolCache("pnpm", f"{each}_config_cache_dir", ".cache/pnpm") for each in ("npm", "pnpm")),
        *(ToolCache("pnpm-state", f"{each}_config_state_dir", ".local/state/pnpm") for each in ("npm", "pnpm")),
        ToolCache("pnpm-home", "PNPM_HOME", ".local/share/pnpm", only_strict=True),
        _COREPACK_CACHE,
    ),
    variables={f"{each}_config_package_import_method": "clone-or-copy" for each in ("npm", "pnpm")},
    offline={f"{each}_config_offline": "true" for each in ("npm", "pnpm")},
    commands=prefix_subcommands_with_program(
        "pnpm", f"install i add remove update dedupe exec dlx list why view --filter -r {_COMMON_SCRIPT_NAMES}"
    ),
    disturbs_others=True,
)
YARN_CLASSIC = Ecosystem(
    "Yarn",
    JAVASCRIPT,
    program="yarn",
    markers=(YARN_LOCK,),
    check="yarn test",
    layouts=_list_layouts("yarn run", "yarn workspaces run"),
    suite=_find_manifest_with_test_script,
    setup=_build_node_package_setup("yarn install --no-progress --frozen-lockfile", ".yarnrc"),
    manifests=(PACKAGE_JSON,),
    locks=(YARN_LOCK,),
    fits_lock=_has_classic_yarn_lock,
    is_named=_build_package_manager_field_matcher("yarn"),
    update_lock=(
        "case $(yarn --version) in [01].*) yarn install --ignore-scripts --non-interactive ;;"
        " *) YARN_ENABLE_IMMUTABLE_INSTALLS=false yarn install --mode=update-lockfile ;; esac"
    ),
    caches=(ToolCache("yarn", "YARN_CACHE_FOLDER", ".cache/yarn"), _COREPACK_CACHE),
    commands=prefix_subcommands_with_program(
        "yarn", f"install add remove up upgrade exec dlx why info workspace {_COMMON_SCRIPT_NAMES}"
    ),
    disturbs_others=True,
)
YARN = replace(
    YARN_CLASSIC,
    markers=(YARN_LOCK, ".yarnrc.yml"),
    layouts=_list_layouts("yarn run", "yarn workspaces foreach --all --topological run"),
    fits_lock=lambda files: not _has_classic_yarn_lock(files),
    # What it installs has relative paths to its cache, and so cannot be moved.
    setup=PackageInstallRecipe("yarn install --immutable"),
    caches=(ToolCache("yarn-berry", "YARN_GLOBAL_FOLDER", ".yarn/berry"), _COREPACK_CACHE),
)
BUN = Ecosystem(
    "Bun",
    JAVASCRIPT,
    program="bun",
    markers=("bun.lock", "bun.lockb"),
    check="bun run test",
    layouts=_list_layouts("bun run", "bun run --filter '*'"),
    suite=_find_manifest_with_test_script,
    setup=_build_node_package_setup("bun install --frozen-lockfile --backend=copyfile", "bunfig.toml"),
    manifests=(PACKAGE_JSON,),
    locks=("bun.lock", "bun.lockb"),
    is_named=_build_package_manager_field_matcher("bun"),
    update_lock="bun install --lockfile-only --ignore-scripts",
    caches=(ToolCache("bun", "BUN_INSTALL_CACHE_DIR", ".bun/install/cache"),),
    commands=(*prefix_subcommands_with_program("bun", f"install add remove update x {_COMMON_SCRIPT_NAMES}"), "bunx"),
)
