"""Runs tests where a Kubernetes can be brought up: `python -m tests.kubernetes.local COMMAND…`.

The command gets namespaces of its own for network, mounts and processes. So it reaches nothing
outside, and no Kubernetes of the user either; and whatever it starts or mounts ends with it,
however it ends. Programs and images are made ready before, while the network is there.
`RUCKET_KUBERNETES` tells the command where they are, for `cluster.Cluster`.

Without a command it prints what this machine lacks, if anything, and then ends with 1.
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from rich.console import Console

from rucket_platform.errors import PlatformError, ToolError
from rucket_platform.tools.build_process import run_build
from rucket_platform.tools.helm import ensure_helm
from rucket_platform.tools.pinned import cache_directory, release_platform
from rucket_platform.tools.progress import Progress
from rucket_platform.wait import wait_until
from tests.kubernetes.images import save_images
from tests.kubernetes.node import CGROUPS, CNI_PLUGINS, cgroup_hierarchies

PLACE: Final = "RUCKET_KUBERNETES"
_VERSION: Final = "1.34.3"
_CONDA_PACKAGES: Final = (
    *(f"kubernetes-{part}={_VERSION}" for part in ("server", "node", "client")),
    *("etcd=3.4.16", "coredns=1.8.4"),
)
_DEBIAN_PACKAGES: Final = {
    "containerd": "containerd",
    "runc": "runc",
    str(CNI_PLUGINS / "ptp"): "containernetworking-plugins",
    "iptables": "iptables",
    "ip": "iproute2",
    "mkfs.xfs": "xfsprogs",
}
_APART: Final = ("unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child")
_INSTALL_S: Final = 600.0
_LAST_WORDS_S: Final = 20.0
_END_S: Final = 30.0


def main(command: list[str]) -> int:
    """Run `command`; its exit code, or 1 if this machine lacks something."""
    if lacking := lacks():
        print(f"a local Kubernetes takes {lacking}")
        return 1
    if not command:
        return 0
    progress = Progress(Console(stderr=True))
    try:
        ensure_helm(progress)
        programs = ensure_conda_programs("Kubernetes", _VERSION, _CONDA_PACKAGES, progress)
        with tempfile.TemporaryDirectory(prefix="rucket-kubernetes-") as directory:
            with progress.step("making the image", typical_duration="10 to 40 seconds"):
                save_images(Path(directory))
            return _run_apart(command, Path(directory), programs)
    except PlatformError as error:
        print(f"error: {error}", file=sys.stderr)
        return 1


def lacks() -> str:
    """What this machine lacks for a Kubernetes; empty if nothing."""
    if os.geteuid() != 0:
        return "root"
    missing = [package for name, package in _DEBIAN_PACKAGES.items() if not shutil.which(name)]
    if missing:
        return f"Debian's packages {', '.join(missing)}"
    is_installed = (_kept_programs("Kubernetes", _VERSION) / "complete").exists()
    if not is_installed and not shutil.which("micromamba"):
        return "micromamba on PATH, which gets its programs"
    if subprocess.run([*_APART, "true"], capture_output=True, check=False).returncode != 0:
        return "the right to make namespaces"
    hierarchies = cgroup_hierarchies()
    if not hierarchies or not all(os.access(one, os.W_OK) for one in hierarchies):
        return "cgroups that may be written"
    return "" if Path("/dev/loop-control").exists() else "loop devices"


def _kept_programs(title: str, version: str) -> Path:
    return cache_directory() / f"{title.lower()}-{version}-{release_platform()}"


def ensure_conda_programs(
    title: str, version: str, packages: Sequence[str], progress: Progress
) -> Path:
    """The folder with the programs of conda-forge's packages, which are installed once."""
    kept = _kept_programs(title, version)
    if not (kept / "complete").exists():
        shutil.rmtree(kept, ignore_errors=True)  # of an installation that was cut off
        create = ["micromamba", "create", "--yes", "--prefix", str(kept), "--channel"]
        with progress.step(f"installing {title} {version}, once", typical_duration="30 seconds"):
            code, said = run_build([*create, "conda-forge", *packages], timeout_s=_INSTALL_S)
        if code != 0:
            raise ToolError(f"micromamba can't install {title}:\n{said[-2000:]}")
        (kept / "complete").touch()
    return kept / "bin"


def _run_apart(command: list[str], directory: Path, programs: Path) -> int:
    # These would lead Helm or the tests to another Kubernetes, or to it by a proxy.
    kept = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("HELM_KUBE", "KUBE"))
        and name.upper() not in {"IMAGE", "VALUES", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"}
    }
    cgroup = directory.name
    environment = {
        **kept,
        PLACE: str(directory),
        CGROUPS: cgroup,
        "KUBECONFIG": str(directory / "kubeconfig"),
        "KUBECACHEDIR": str(directory / "cache"),
        "PATH": f"{programs}:{kept['PATH']}",
    }
    # The shell is process 1 there, which collects orphans; it dies with this process.
    first = ["setpriv", "--pdeathsig=KILL", *_APART, "bash", "-c", '"$@"; exit', "init"]
    process = subprocess.Popen([*first, *command], env=environment)
    try:
        return process.wait()
    except KeyboardInterrupt:
        # Ctrl-C has reached the command, too, which says where it stood.
        with suppress(subprocess.TimeoutExpired):
            process.wait(_LAST_WORDS_S)
        return 130
    finally:
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        process.kill()
        process.wait()
        wait_until(lambda: _remove_cgroups(cgroup), timeout_s=_END_S, description="all pods to end")


def _remove_cgroups(name: str) -> bool:
    """Tell whether they are gone: one that has a process still can't be removed."""
    tops = [hierarchy / name for hierarchy in cgroup_hierarchies()]
    for top in tops:
        for folder, _, _ in os.walk(top, topdown=False):
            with suppress(OSError):
                Path(folder).rmdir()
    return not any(top.exists() for top in tops)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    signal.signal(signal.SIGINT, signal.default_int_handler)
    sys.exit(main(sys.argv[1:]))
