"""The rows for the package managers of JavaScript: pnpm, Yarn, Bun and npm."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace

from cluster.agents.policy.ecosystems.model import Cache, Ecosystem, Language, ProjectFiles, Runner, Setup, subcommands

MANIFEST = "package.json"
_INSTALL_SCRIPTS = ("preinstall", "install", "postinstall", "prepublish", "preprepare", "prepare", "postprepare")
_BUILDS_NOTHING = re.compile(
    r"(?:npx )?(?:husky(?: install)?|lefthook install|simple-git-hooks|patch-package|only-allow \w+)(?: \|\| true)?"
)
_TOOLS = ("jest", "vitest", "mocha", "ava", "eslint", "prettier", "biome", "oxlint", "stylelint", "tsc", "vue-tsc")
_SCRIPTS = "run test lint format fmt typecheck check build " + " ".join(_TOOLS)

JAVASCRIPT = Language(
    "JavaScript",
    tests=("__tests__", "__mocks__", "test.[jt]s", "test.[cm][jt]s", "*-test.[jt]s", "*.test-d.ts"),
    check_settings=(
        *("jest.config.*", "jest.setup.*", "vitest.config.*", "vitest.setup.*", "vitest.workspace.*"),
        *("playwright.config.*", "karma.conf.*", ".mocharc*", "ava.config.*"),
    ),
    check_sections={MANIFEST: ("scripts", "jest", "mocha", "ava")},
    dependency_sections={
        MANIFEST: (
            *("dependencies", "devDependencies", "optionalDependencies", "peerDependencies", "peerDependenciesMeta"),
            *("name", "version", "overrides", "resolutions", "workspaces", "pnpm"),
        )
    },
    generated=("node_modules", ".pnpm-store"),
    tools=(
        "node",
        "npx",
        *(f"{at}{tool}" for at in ("", "node_modules/.bin/", "./node_modules/.bin/") for tool in _TOOLS),
    ),
    runners=(Runner.VITEST, Runner.JEST, Runner.MOCHA, Runner.NODE),
    test_programs=("jest", "vitest", "mocha", "ava", "tap", "karma", "playwright", "--test"),
    programs=("npm", "npx", "pnpm", "yarn", "bun", "bunx", "node_modules"),
)


def _suite(files: ProjectFiles) -> str | None:
    script = files.section(MANIFEST, "scripts.test")
    is_real = isinstance(script, str) and script.strip() and "no test specified" not in script  # from `npm init`
    return MANIFEST if is_real else None


def _builds(files: ProjectFiles) -> bool:
    tables = (files.table(path, "scripts") for path in files.contents if path.endswith(MANIFEST))
    scripts = (str(table[name]) for table in tables for name in _INSTALL_SCRIPTS if name in table)
    copies_own_packages = any(
        re.search(r'"injected"|"file:|inject-?[wW]orkspace.*true', each) for each in files.contents.values()
    )
    has_addon = any(path.endswith("binding.gyp") for path in files.paths)
    return has_addon or copies_own_packages or not all(map(_BUILDS_NOTHING.fullmatch, scripts))


def _setup(command: str, *inputs: str) -> Setup:
    shared = (".npmrc", ".nvmrc", ".node-version", "/patches", "*.prisma")
    return Setup(
        command,
        folder="node_modules",
        inputs=(*shared, *inputs),
        interpreters=("node",),
        variables=("NPM_CONFIG_", "PNPM_", "YARN_", "BUN_", "NODE_ENV"),
        user_settings=(".npmrc", ".config/pnpm/rc", ".yarnrc", ".bunfig.toml", ".volta/tools/user/platform.json"),
        builds=_builds,
    )


def _named(program: str) -> Callable[[ProjectFiles], bool]:
    return lambda files: str(files.section(MANIFEST, "packageManager")).startswith(f"{program}@")


_COREPACK = Cache("corepack", "COREPACK_HOME", ".cache/node/corepack", only_strict=True)

NPM = Ecosystem(
    "npm",
    JAVASCRIPT,
    program="npm",
    markers=("package-lock.json", "npm-shrinkwrap.json"),
    check="npm test",
    suite=_suite,
    setup=_setup("npm ci --no-fund --no-audit --no-progress"),
    manifests=(MANIFEST,),
    locks=("package-lock.json", "npm-shrinkwrap.json"),
    is_named=_named("npm"),
    update_lock="npm install --package-lock-only --ignore-scripts --no-fund --no-audit",
    caches=(
        Cache("npm", "npm_config_cache", ".npm"),
        Cache("node-gyp", "npm_package_config_node_gyp_devdir", ".cache/node-gyp", only_strict=True),
    ),
    offline={"npm_config_offline": "true"},
    commands=subcommands("npm", "install i add ci uninstall remove update dedupe run test exec ls view outdated pkg"),
)
NPM_WITHOUT_LOCK = replace(
    NPM,
    markers=(MANIFEST,),
    setup=_setup("npm install --no-package-lock --no-fund --no-audit --no-progress"),
    locks=(),
    update_lock=None,
)
PNPM = Ecosystem(
    "pnpm",
    JAVASCRIPT,
    program="pnpm",
    markers=("pnpm-lock.yaml",),
    check="pnpm test",
    suite=_suite,
    setup=_setup("pnpm install --frozen-lockfile --reporter=append-only", ".pnpmfile.*"),
    manifests=(MANIFEST, "pnpm-workspace.yaml"),
    locks=("pnpm-lock.yaml",),
    is_named=_named("pnpm"),
    update_lock="pnpm install --lockfile-only --no-frozen-lockfile --ignore-scripts",
    caches=(
        # Up to version 10, pnpm reads npm's variables.
        *(Cache("pnpm-store", f"{each}_config_store_dir", ".local/share/pnpm/store") for each in ("npm", "pnpm")),
        *(Cache("pnpm", f"{each}_config_cache_dir", ".cache/pnpm") for each in ("npm", "pnpm")),
        *(Cache("pnpm-state", f"{each}_config_state_dir", ".local/state/pnpm") for each in ("npm", "pnpm")),
        Cache("pnpm-home", "PNPM_HOME", ".local/share/pnpm", only_strict=True),
        _COREPACK,
    ),
    variables={f"{each}_config_package_import_method": "clone-or-copy" for each in ("npm", "pnpm")},
    offline={f"{each}_config_offline": "true" for each in ("npm", "pnpm")},
    commands=subcommands("pnpm", f"install i add remove update dedupe exec dlx list why view --filter -r {_SCRIPTS}"),
    disturbs_others=True,
)
YARN_CLASSIC = Ecosystem(
    "Yarn",
    JAVASCRIPT,
    program="yarn",
    markers=("yarn.lock",),
    check="yarn test",
    suite=_suite,
    setup=_setup("yarn install --no-progress --frozen-lockfile", ".yarnrc"),
    manifests=(MANIFEST,),
    locks=("yarn.lock",),
    is_named=_named("yarn"),
    update_lock="yarn install --ignore-scripts --non-interactive",
    caches=(Cache("yarn", "YARN_CACHE_FOLDER", ".cache/yarn"), _COREPACK),
    commands=subcommands("yarn", f"install add remove up upgrade exec dlx why info workspace {_SCRIPTS}"),
    disturbs_others=True,
)
YARN = replace(
    YARN_CLASSIC,
    markers=(".yarnrc.yml",),
    setup=Setup("yarn install --immutable"),  # what it makes has relative paths to its cache, and so cannot be moved
    update_lock="YARN_ENABLE_IMMUTABLE_INSTALLS=false yarn install --mode=update-lockfile",
    caches=(Cache("yarn-berry", "YARN_GLOBAL_FOLDER", ".yarn/berry"), _COREPACK),
)
BUN = Ecosystem(
    "Bun",
    JAVASCRIPT,
    program="bun",
    markers=("bun.lock", "bun.lockb"),
    check="bun run test",
    suite=_suite,
    setup=_setup("bun install --frozen-lockfile --backend=copyfile", "bunfig.toml"),
    manifests=(MANIFEST,),
    locks=("bun.lock", "bun.lockb"),
    is_named=_named("bun"),
    update_lock="bun install --lockfile-only --ignore-scripts",
    caches=(Cache("bun", "BUN_INSTALL_CACHE_DIR", ".bun/install/cache"),),
    commands=(*subcommands("bun", f"install add remove update x {_SCRIPTS}"), "bunx"),
)
