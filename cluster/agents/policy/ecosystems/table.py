"""Defines the table of ecosystems. All code that depends on a project's language or tools reads it.

Python and JavaScript have several ecosystems each, which are in files of their own.
"""

import re
from dataclasses import replace

from cluster.agents.policy.ecosystems import javascript, python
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


def _find_cmake_file_enabling_tests(files: ProjectFiles) -> str | None:
    signs = r"^[ \t]*(?:enable_testing *\(|include *\( *CTest\b)"
    return (
        "CMakeLists.txt"
        if re.search(signs, files.get_file_content("CMakeLists.txt"), re.IGNORECASE | re.MULTILINE)
        else None
    )


def _find_cargo_workspace(files: ProjectFiles) -> LayoutMatch | None:
    """Find a workspace in which a plain `cargo test` would test only the package at its top, or its default members."""
    has_default = any(files.read_config_value("Cargo.toml", each) for each in ("package", "workspace.default-members"))
    # Even an empty table makes members of the packages on which the top one depends by path.
    is_workspace = files.read_config_value("Cargo.toml", "workspace") is not None
    return LayoutMatch("Cargo.toml") if is_workspace and has_default else None


def _find_phpunit_settings(files: ProjectFiles) -> LayoutMatch | None:
    return LayoutMatch(name) if (name := files.find_top_level_file("phpunit.xml*", "phpunit.dist.xml")) else None


def _find_rails_tests(files: ProjectFiles) -> LayoutMatch | None:
    has_tests = "bin/rails" in files.paths and any(re.fullmatch(r"test/.+_test\.rb", each) for each in files.paths)
    return LayoutMatch("bin/rails") if has_tests else None


def _build_cmake_arguments(files: ProjectFiles) -> list[str]:
    """Build the CMake arguments that enable a project's tests.

    Many projects build their tests only if an option such as ``ATLAS_BUILD_TESTS`` is on.
    """
    option = r'^[ \t]*(?i:option) *\(\s*((?:\w+_)?(?:BUILD|ENABLE)_TEST(?:S|ING)?)\s+"[^"]*"\s*(?:OFF\s*)?\)'
    return [f"-D{name}=ON" for name in re.findall(option, files.get_file_content("CMakeLists.txt"), re.MULTILINE)]


def _describe_tool_home_folder(variable: str, usual: str, *settings: str) -> ToolCache:
    """Describe a tool's home folder as a ``ToolCache``.

    Besides downloads, such a folder may hold installed programs and local packages.
    """
    return ToolCache(variable.lower().replace("_", "-"), variable, usual, settings, only_strict=True)


CARGO = Ecosystem(
    "Cargo",
    LanguageConventions(
        "Rust",
        check_settings=("/.config/nextest.toml", "**/.cargo/config*"),
        check_sections={"Cargo.toml": ("test", "lib.test", "lib.doctest", "lib.harness", "package.autotests")},
        generated=("/target",),
        tools=("rustfmt",),
        runners=(KnownTestRunner.CARGO,),
        inline_tests=("*.rs",),
        test_programs=("nextest",),
    ),
    program="cargo",
    markers=("Cargo.toml",),
    check="cargo test",
    layouts=(ProjectLayout("a workspace", "cargo test --workspace", _find_cargo_workspace, is_preferred=True),),
    setup=PackageInstallRecipe("cargo fetch"),
    manifests=("Cargo.toml",),
    locks=("Cargo.lock",),
    update_lock="cargo update --workspace",
    caches=(ToolCache("cargo", "CARGO_HOME", ".cargo", ("config.toml", "config", "credentials.toml", "credentials")),),
    offline={"CARGO_NET_OFFLINE": "true"},
    commands=prefix_subcommands_with_program(
        "cargo", "test nextest build check run clippy fmt fix doc add remove update fetch tree"
    ),
)
GO = Ecosystem(
    "Go",
    LanguageConventions(
        "Go",
        tools=("gofmt", "gofumpt", "goimports", "golangci-lint", "staticcheck"),
        runners=(KnownTestRunner.GO,),
        test_programs=("gotestsum", "ginkgo"),
    ),
    program="go",
    markers=("go.mod",),
    check="go test ./...",
    # Unlike `go mod download`, it respects a vendor folder.
    setup=PackageInstallRecipe("go list -e -deps -test -f '' ./..."),
    manifests=("go.mod",),
    locks=("go.sum",),
    update_lock="go mod tidy && if [ -f vendor/modules.txt ]; then go mod vendor; fi",
    caches=(
        ToolCache("go-modules", "GOMODCACHE", "go/pkg/mod"),
        ToolCache("go-build", "GOCACHE", ".cache/go-build"),
        ToolCache("golangci-lint", "GOLANGCI_LINT_CACHE", ".cache/golangci-lint"),
        ToolCache("staticcheck", "STATICCHECK_CACHE", ".cache/staticcheck"),
        _describe_tool_home_folder("GOPATH", "go"),
    ),
    offline={"GOPROXY": "off"},
    commands=prefix_subcommands_with_program("go", "test build run vet fmt fix generate get mod list doc tool version"),
)
CMAKE = Ecosystem(
    "CMake",
    LanguageConventions(
        "C and C++",
        tests=("*_unittest.*",),
        check_settings=("CTestConfig.cmake", "CTestCustom.cmake*", "CMakePresets.json"),
        generated=("/cmake-build",),
        tools=("clang-format", "clang-tidy", "cppcheck"),
        runners=(KnownTestRunner.CTEST,),
        test_programs=("ctest",),
    ),
    program="cmake",
    markers=("CMakeLists.txt",),
    check=(
        "cmake -B cmake-build && cmake --build cmake-build -j 4"
        " && ctest --test-dir cmake-build --output-on-failure --no-tests=error"
    ),
    suite=_find_cmake_file_enabling_tests,
    setup=PackageInstallRecipe(
        "cmake -B cmake-build -S .",
        _build_cmake_arguments,
        folder="cmake-build",
        inputs=("CMakeLists.txt", "*.cmake", "/cmake", "*.in"),
        interpreters=("cc", "c++"),
        variables=("CC", "CXX", "CFLAGS", "LDFLAGS", "CMAKE_", "PKG_CONFIG_"),
        serves_targets=False,
    ),
    manifests=("vcpkg.json", "conanfile.*"),
    caches=(_describe_tool_home_folder("CCACHE_DIR", ".cache/ccache", "ccache.conf"),),
    commands=("cmake", "ctest"),
)
_COMPOSER = Ecosystem(
    "Composer",
    LanguageConventions(
        "PHP",
        check_settings=("phpunit.xml*",),
        check_sections={"composer.json": ("scripts",)},
        tools=tuple(f"vendor/bin/{each}" for each in ("phpunit", "pest", "phpstan", "psalm", "phpcs", "php-cs-fixer")),
        test_programs=("phpunit", "pest"),
    ),
    program="composer",
    markers=("composer.json",),
    check="composer test",
    layouts=(ProjectLayout("PHPUnit, as in Laravel and Symfony", "vendor/bin/phpunit", _find_phpunit_settings),),
    suite=lambda files: "composer.json" if files.read_config_value("composer.json", "scripts.test") else None,
    setup=PackageInstallRecipe("composer install --no-interaction"),
    manifests=("composer.json",),
    locks=("composer.lock",),
    caches=(ToolCache("composer", "COMPOSER_CACHE_DIR", ".cache/composer"),),
    commands=prefix_subcommands_with_program(
        "composer", "test run install require remove update show validate dump-autoload"
    ),
)
_JVM_LANGUAGE = LanguageConventions(
    "JVM", tests=("*Tests.*", "*Spec.scala"), runners=(KnownTestRunner.MAVEN, KnownTestRunner.GRADLE)
)
_MAVEN = Ecosystem(
    "Maven",
    _JVM_LANGUAGE,
    program="mvn",
    markers=("pom.xml",),
    check="mvn --batch-mode test",
    manifests=("pom.xml",),
    caches=(
        ToolCache("maven", "MAVEN_OPTS", ".m2/repository", only_strict=True, option="-Dmaven.repo.local="),
        _describe_tool_home_folder("MAVEN_USER_HOME", ".m2"),
    ),
    commands=("mvn", "./mvnw"),
)
_GRADLE = Ecosystem(
    "Gradle",
    _JVM_LANGUAGE,
    program="gradle",
    markers=("build.gradle", "build.gradle.kts"),
    check="gradle test",
    manifests=("build.gradle", "build.gradle.kts", "libs.versions.toml"),
    caches=(_describe_tool_home_folder("GRADLE_USER_HOME", ".gradle", "gradle.properties", "init.gradle", "init.d"),),
    commands=("gradle", "./gradlew"),
)

ECOSYSTEMS = (
    javascript.PNPM,
    javascript.YARN,
    javascript.YARN_CLASSIC,
    javascript.BUN,
    javascript.NPM,
    javascript.NPM_WITHOUT_LOCK,
    _COMPOSER,
    python.UV,
    python.POETRY,
    python.TOX,
    python.PIP,
    python.PIP_FOR_APPLICATION,
    python.PYTEST,
    python.PIP_FOR_ANY_PACKAGE,
    CARGO,
    GO,
    replace(_MAVEN, program="java", markers=("mvnw",), check="./mvnw --batch-mode test"),
    _MAVEN,
    replace(_GRADLE, program="java", markers=("gradlew",), check="./gradlew test"),
    _GRADLE,
    CMAKE,
    Ecosystem(
        "sbt",
        _JVM_LANGUAGE,
        program="sbt",
        markers=("build.sbt",),
        check="sbt test",
        manifests=("build.sbt",),
        caches=(
            _describe_tool_home_folder("COURSIER_CACHE", ".cache/coursier"),
            ToolCache("sbt", "SBT_OPTS", ".sbt", only_strict=True, option="-Dsbt.global.base="),
            ToolCache("sbt-boot", "SBT_OPTS", ".sbt/boot", only_strict=True, option="-Dsbt.boot.directory="),
            ToolCache("ivy", "SBT_OPTS", ".ivy2", only_strict=True, option="-Dsbt.ivy.home="),
        ),
        commands=("sbt",),
    ),
    Ecosystem(
        "Mix",
        LanguageConventions("Elixir"),
        program="mix",
        markers=("mix.exs",),
        check="mix test",
        setup=PackageInstallRecipe("mix deps.get"),
        manifests=("mix.exs",),
        locks=("mix.lock",),
        update_lock="mix deps.get",
        caches=(_describe_tool_home_folder("HEX_HOME", ".hex", "hex.config"),),
        commands=prefix_subcommands_with_program("mix", "test compile format credo dialyzer deps deps.get deps.update"),
    ),
    Ecosystem(
        "Bundler",
        LanguageConventions(
            "Ruby", check_settings=(".rspec", "Rakefile"), tools=("rspec", "rubocop"), test_programs=("rspec",)
        ),
        program="bundle",
        markers=(".rspec", "Gemfile"),
        check="bundle exec rspec",
        layouts=(ProjectLayout("Rails", "bin/rails test", _find_rails_tests),),
        suite=lambda files: files.find_top_level_file(".rspec"),
        setup=PackageInstallRecipe("bundle install"),
        manifests=("Gemfile", "*.gemspec"),
        locks=("Gemfile.lock",),
        update_lock="bundle lock",
        caches=(
            _describe_tool_home_folder("BUNDLE_PATH", ".gem"),
            _describe_tool_home_folder("BUNDLE_USER_CACHE", ".bundle/cache"),
        ),
        commands=prefix_subcommands_with_program("bundle", "exec install add remove update lock list"),
    ),
    Ecosystem(
        "Deno",
        LanguageConventions("Deno", check_sections={"deno.json": ("tasks", "test")}),
        program="deno",
        markers=("deno.json",),
        check="deno test",
        manifests=("deno.json",),
        locks=("deno.lock",),
        caches=(ToolCache("deno", "DENO_DIR", ".cache/deno"),),
        commands=prefix_subcommands_with_program("deno", "test task run lint fmt check add remove install"),
    ),
    Ecosystem(
        "SwiftPM",
        LanguageConventions("Swift", tests=("Tests",), tools=("swiftlint", "swiftformat")),
        program="swift",
        markers=("Package.swift",),
        check="swift test",
        manifests=("Package.swift",),
        locks=("Package.resolved",),
        update_lock="swift package resolve",
        caches=(
            _describe_tool_home_folder("CLANG_MODULE_CACHE_PATH", ".cache/clang"),
            _describe_tool_home_folder("SWIFTPM_MODULECACHE_OVERRIDE", ".cache/clang"),
        ),
        commands=prefix_subcommands_with_program("swift", "test build run format package"),
    ),
    Ecosystem(
        "Zig",
        LanguageConventions("Zig", inline_tests=("*.zig",)),
        program="zig",
        markers=("build.zig",),
        check="zig build test",
        manifests=("build.zig.zon",),
        caches=(ToolCache("zig", "ZIG_GLOBAL_CACHE_DIR", ".cache/zig"),),
        commands=prefix_subcommands_with_program("zig", "build test fmt fetch"),
    ),
    Ecosystem(
        "Stack",
        LanguageConventions("Haskell", tools=("hlint", "ormolu", "fourmolu")),
        program="stack",
        markers=("stack.yaml",),
        check="stack test",
        manifests=("stack.yaml", "package.yaml", "*.cabal"),
        locks=("stack.yaml.lock",),
        caches=(_describe_tool_home_folder("STACK_ROOT", ".stack", "config.yaml", "programs"),),
        commands=prefix_subcommands_with_program("stack", "test build exec run"),
    ),
    Ecosystem(
        "Dune",
        LanguageConventions("OCaml"),
        program="dune",
        markers=("dune-project",),
        check="dune test",
        manifests=("dune-project", "*.opam"),
        caches=(ToolCache("dune", "DUNE_CACHE_ROOT", ".cache/dune"),),
        commands=prefix_subcommands_with_program("dune", "test runtest build exec fmt promote"),
    ),
    Ecosystem(
        ".NET",
        LanguageConventions(".NET", tests=("*.Tests",), check_settings=("*.runsettings",)),
        program="dotnet",
        markers=("*.sln",),
        check="dotnet test",
        manifests=("*.[cf]sproj", "Directory.Packages.props"),
        caches=(
            _describe_tool_home_folder("DOTNET_CLI_HOME", ".dotnet"),
            _describe_tool_home_folder("NUGET_PACKAGES", ".nuget/packages"),
            _describe_tool_home_folder("NUGET_HTTP_CACHE_PATH", ".local/share/NuGet"),
        ),
        commands=prefix_subcommands_with_program("dotnet", "test build run restore format add remove list"),
    ),
)
"""Lists all package managers and build tools that SWOOSH knows.

If a project uses several of them for one language, the earliest in this table provides that language's test command.
"""

LANGUAGES = tuple(dict.fromkeys(each.language for each in ECOSYSTEMS))
TASK_RUNNER_FILES = {"make": ("GNUmakefile", "makefile", "Makefile"), "just": ("justfile", "Justfile", ".justfile")}
"""Maps each task runner, such as make, to the names of its files, in the order in which the runner looks for them."""
