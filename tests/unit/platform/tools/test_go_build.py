"""The flags and the progress reports of Go builds, with a script in place of the compiler."""

import io
from pathlib import Path

import pytest
from rich.console import Console

from rucket_platform.errors import ToolError
from rucket_platform.tools.go_build import (
    TOXIPROXY,
    YAML_HOST,
    build_from_modules,
    build_module,
)
from rucket_platform.tools.install import ensure_tools
from rucket_platform.tools.progress import Progress

# Each module has its own command and its own version of grpc. All modules share fmt, which Go
# compiles only once.
_GO = r"""#!/bin/sh
PATH=/usr/bin:/bin
home=$(dirname "$0")
module=$(basename "$PWD")
for argument; do
    [ "$previous" = -o ] && output=$argument
    previous=$argument
done
case "$1 $2" in
"list -m") echo "$home"; exit ;;
"list -deps")
    echo "go: downloading google.golang.org/grpc v1.0.0" >&2
    echo "stale fmt /go/src/fmt"
    echo "stale google.golang.org/grpc /my modules/grpc@$module"
    echo "stale $argument /my modules/$module" ;;
"build -v")
    [ -e "$home/fmt.a" ] || echo fmt >&2
    touch "$home/fmt.a"
    echo google.golang.org/grpc >&2
    [ -e "$home/broken" ] && echo "grpc.go:1: syntax error" >&2 && exit 1
    echo "$argument" >&2
    install -m 755 /dev/null "$output" ;;
esac
printf '%s\n' "$@" "GOGC=$GOGC" "GOMEMLIMIT=$GOMEMLIMIT" "GOFLAGS=$GOFLAGS" > "$home/$module.$1"
"""


@pytest.fixture(autouse=True)
def go_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory in which the script records its arguments, as `MODULE.COMMAND`."""
    home = tmp_path / "go"
    (home / "python" / "cmd").mkdir(parents=True)
    (home / "python" / "cmd" / "pulumi-language-python-exec").touch()
    (home / "go").write_text(_GO)
    (home / "go").chmod(0o755)
    monkeypatch.setenv("PATH", str(home))
    monkeypatch.setenv("RUCKET_TOOLS_DIR", str(tmp_path / "tools"))
    return home


def _compiler_flags(record: Path) -> list[str]:
    return [flag for flag in record.read_text().splitlines() if flag.startswith(("-gc", "-tags"))]


def test_one_percentage_covers_the_engine_and_the_language_host(tmp_path: Path) -> None:
    reports: list[str] = []

    build_from_modules(tmp_path, reports.append)

    assert reports == [
        "0%, downloading Go modules for pulumi-language-python",
        "0%, downloading Go modules for pulumi",
        "16%, compiling pulumi-language-python",
        "33%, compiling pulumi-language-python",
        "50%, linking pulumi-language-python",
        "66%, compiling pulumi",
        "83%, linking pulumi",
        "100%",
    ]


@pytest.mark.parametrize("is_terminal", [False, True])
def test_the_last_line_of_a_build_shows_100_percent(*, is_terminal: bool) -> None:
    output = io.StringIO()
    progress = Progress(Console(file=output, force_terminal=is_terminal))

    tools = ensure_tools(progress, releases_url="http://127.0.0.1:1")

    assert tools.source == "build from Go modules"
    assert output.getvalue().endswith(", 100%\n")


def test_a_compiler_error_is_reported_and_stops_the_progress(go_home: Path, tmp_path: Path) -> None:
    (go_home / "broken").touch()
    reports: list[str] = []

    with pytest.raises(ToolError, match=r"(?s)go build failed:.*grpc\.go:1: syntax error"):
        build_from_modules(tmp_path, reports.append)

    assert reports[-1] == "33%, compiling pulumi-language-python"


def test_pulumi_is_compiled_without_inlining_except_for_the_standard_library(
    go_home: Path, tmp_path: Path
) -> None:
    """Go applies the last matching -gcflags, and needs the same flags to find cached packages."""
    build_from_modules(tmp_path, lambda _: None)
    build_module(YAML_HOST, tmp_path, lambda _: None)

    for module in ("pulumi", "language-python", "language-yaml"):
        for command in ("list", "build"):
            assert _compiler_flags(go_home / f"{module}.{command}") == [
                "-gcflags=all=-l -dwarf=false",
                "-gcflags=std=",
                "-tags=disable_grpc_modules",
            ]


def test_toxiproxy_is_fully_optimized(go_home: Path, tmp_path: Path) -> None:
    build_module(TOXIPROXY, tmp_path, lambda _: None)

    assert _compiler_flags(go_home / "toxiproxy.build") == []


def test_users_can_lower_the_memory_limit_but_cannot_turn_off_the_pins(
    go_home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("GOGC", raising=False)
    monkeypatch.setenv("GOMEMLIMIT", "600MiB")
    monkeypatch.setenv("GOFLAGS", "-mod=mod")

    build_from_modules(tmp_path, lambda _: None)

    for command in ("list", "build"):
        recorded = (go_home / f"pulumi.{command}").read_text().splitlines()
        assert recorded[-3:] == ["GOGC=400", "GOMEMLIMIT=600MiB", "GOFLAGS=-mod=readonly"]
