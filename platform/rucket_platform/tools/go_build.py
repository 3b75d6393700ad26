"""Builds the tools from Go modules, pinned by `platform/tools/*/go.mod` and `go.sum`.

The Pulumi engine and the language host are built from separate modules, because they need different
versions of the same libraries.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections import deque
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.errors import ToolError
from rucket_platform.resources import resource
from rucket_platform.tools.build_process import build_process
from rucket_platform.tools.language_host import wrap_language_host
from rucket_platform.tools.pinned import (
    LANGUAGE_HOST_VERSION,
    PULUMI_VERSION,
    cache_directory,
    release_platform,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket_platform.tools.progress import Progress

MODULES_DIRECTORY = resource("tools")

# Two parallel compilers use about 2 GiB of memory and leave a small machine usable.
_PARALLEL_COMPILERS = 2
# Less frequent garbage collection speeds up the compiler, and the limit bounds the extra memory.
_GARBAGE_COLLECTION = {"GOGC": "400", "GOMEMLIMIT": "1GiB"}
_QUICK_BUILD_FLAGS = (
    # Without inlining and debug information, the compiler needs a third less CPU time. Turning off
    # optimization too (-N) saves nothing more.
    "-gcflags=all=-l -dwarf=false",
    # The standard library keeps the default flags, because Pulumi's startup depends on its speed.
    "-gcflags=std=",
    # This tag omits 135 packages that only the gRPC client of Google Cloud Storage needs. Pulumi's
    # gs:// backend uses the HTTP client.
    "-tags=disable_grpc_modules",
)
# Go compiles only stale packages. The others are in its build cache.
_STALE_PACKAGES_TEMPLATE = "{{if .Stale}}stale {{.ImportPath}} {{.Dir}}{{end}}"
_ERROR_LINES = 15
_INSTALL_GO = "building {what} needs Go 1.27 or newer: install it (https://go.dev/dl)"
_OR_PULUMI = ", or put a current Pulumi on PATH (https://www.pulumi.com/docs/install)"


@dataclass(frozen=True, slots=True)
class Module:
    """A command in a Go module.

    Attributes:
        directory: The directory in `platform/tools` whose `go.mod` pins the command.
        version: The command's version, without the `v` prefix.
        version_variable: The Go variable that is set to the version at link time, if any.
        build_flags: Additional flags for `go build`.
    """

    directory: str
    package: str
    executable: str
    version: str
    version_variable: str = ""
    build_flags: tuple[str, ...] = ()


# The Automation API reads the engine's version, which is empty unless this variable is set.
_PULUMI_VERSION_VARIABLE = "github.com/pulumi/pulumi/sdk/v3/go/common/version.Version"
_ENGINE = Module(
    "pulumi",
    "github.com/pulumi/pulumi/pkg/v3/cmd/pulumi",
    "pulumi",
    PULUMI_VERSION,
    _PULUMI_VERSION_VARIABLE,
    _QUICK_BUILD_FLAGS,
)
_LANGUAGE_HOST = Module(
    "language-python",
    "github.com/pulumi/pulumi/sdk/v3/python/cmd/pulumi-language-python",
    "pulumi-language-python",
    LANGUAGE_HOST_VERSION,
    _PULUMI_VERSION_VARIABLE,
    _QUICK_BUILD_FLAGS,
)
YAML_HOST = Module(
    "language-yaml",
    "github.com/pulumi/pulumi-yaml/cmd/pulumi-language-yaml",
    "pulumi-language-yaml",
    "1.25.0",
    "github.com/pulumi/pulumi-yaml/pkg/version.Version",
    _QUICK_BUILD_FLAGS,
)
# Toxiproxy carries the traffic of chaos tests, so it is fully optimized.
TOXIPROXY = Module(
    "toxiproxy", "github.com/Shopify/toxiproxy/v2/cmd/server", "toxiproxy-server", "2.5.0"
)


def build_from_modules(destination: Path, show: Callable[[str], None]) -> None:
    """Build the Pulumi tools into `destination`.

    Args:
        destination: An existing directory.
        show: Receives progress messages.

    Raises:
        ToolError: Go is missing or the build failed. The message ends with Go's output.
    """
    go = _find_go("the Pulumi engine", _OR_PULUMI)
    _build(go, (_LANGUAGE_HOST, _ENGINE), destination, show)
    _copy_exec_shim(go, destination)
    wrap_language_host(destination / _LANGUAGE_HOST.executable)


def build_module(module: Module, destination: Path, show: Callable[[str], None]) -> None:
    """Like `build_from_modules`, but builds a single executable."""
    _build(_find_go(module.executable), (module,), destination, show)


def ensure_module(module: Module, progress: Progress, *, typical_duration: str) -> Path:
    """Return the module's cached executable, building it first if necessary.

    Raises:
        ToolError: Go is missing, or the build failed.
    """
    cached = cache_directory() / f"{module.executable}-{module.version}-{release_platform()}"
    if os.access(cached, os.X_OK):
        return cached
    cached.parent.mkdir(parents=True, exist_ok=True)
    title = f"building {module.directory} {module.version} from its Go module (first run only)"
    with (
        tempfile.TemporaryDirectory(dir=cached.parent, prefix="installing-") as staging,
        progress.step(title, typical_duration=typical_duration, keep_detail=True) as show,
    ):
        build_module(module, Path(staging), show)
        (Path(staging) / module.executable).replace(cached)
    return cached


def _find_go(tool: str, alternative: str = "") -> str:
    go = shutil.which("go")
    if go is None:
        raise ToolError(_INSTALL_GO.format(what=tool) + alternative)
    return go


class _BuildProgress:
    """Reports the share of the stale packages that Go has compiled, across several modules."""

    def __init__(self, show: Callable[[str], None]) -> None:
        self._show = show
        self._directories: dict[tuple[Module, str], str] = {}
        # A directory identifies one version of a package, so a shared package counts only once.
        self._stale: set[str] = set()
        self._compiled: set[str] = set()

    def read_list_output(self, module: Module, line: str) -> None:
        if line.startswith("stale "):
            _, package, directory = line.split(" ", 2)
            self._directories[module, package] = directory
            self._stale.add(directory)

    def read_build_output(self, module: Module, line: str) -> None:
        if directory := self._directories.get((module, line)):
            self._compiled.add(directory)
            # Linking counts as one more step, so that an unfinished build never shows 100%.
            percent = 100 * len(self._compiled) // (len(self._stale) + 1)
            activity = "linking" if line == module.package else "compiling"
            self._show(f"{percent}%, {activity} {module.executable}")


def _build(
    go: str, modules: Sequence[Module], destination: Path, show: Callable[[str], None]
) -> None:
    progress = _BuildProgress(show)
    for module in modules:
        show(f"0%, downloading Go modules for {module.executable}")
        listing = [go, "list", "-deps", "-f", _STALE_PACKAGES_TEMPLATE]
        _run_go(listing, module, progress.read_list_output)
    for module in modules:
        linker_flags = "-s -w"
        if module.version_variable:
            linker_flags += f" -X {module.version_variable}=v{module.version}"
        command = [go, "build", "-v", "-p", str(_PARALLEL_COMPILERS)]
        command += ["-ldflags", linker_flags, "-o", str(destination / module.executable)]
        _run_go(command, module, progress.read_build_output)
    show("100%")


def _run_go(command: Sequence[str], module: Module, read: Callable[[Module, str], None]) -> None:
    """Run a Go command on the module's package, and pass each line of its output to `read`."""
    last_lines: deque[str] = deque(maxlen=_ERROR_LINES)
    with build_process(
        [*command, "-trimpath", *module.build_flags, module.package],
        directory=MODULES_DIRECTORY / module.directory,
        environment=_environment(),
    ) as process:
        assert process.stdout is not None
        for line in map(str.rstrip, process.stdout):
            last_lines.append(line)
            read(module, line)
        process.wait()
    if process.returncode != 0:
        raise ToolError(f"go {command[1]} failed:\n    " + "\n    ".join(last_lines))


def _copy_exec_shim(go: str, destination: Path) -> None:
    response = subprocess.run(
        [go, "list", "-m", "-f", "{{.Dir}}", "github.com/pulumi/pulumi/sdk/v3"],
        cwd=MODULES_DIRECTORY / _LANGUAGE_HOST.directory,
        env=_environment(),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    if response.returncode != 0:
        raise ToolError(f"go list failed: {response.stderr.strip()}")
    name = "pulumi-language-python-exec"
    shutil.copyfile(Path(response.stdout.strip()) / "python" / "cmd" / name, destination / name)
    (destination / name).chmod(0o755)


def _environment() -> dict[str, str]:
    # The user's Go flags must not affect the build.
    fixed = {"GOFLAGS": "-mod=readonly", "GOWORK": "off", "CGO_ENABLED": "0"}
    return {**_GARBAGE_COLLECTION, **os.environ, **fixed}
