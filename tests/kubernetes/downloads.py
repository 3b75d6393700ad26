"""Gets what the long tests need from the network, which they don't have themselves."""

import os
from pathlib import Path
from typing import Final

from rich.console import Console

from conformance.suite import prepare_suite
from rucket_platform.tools.progress import Progress
from tests.hosts.deployment import build_release
from tests.kubernetes.local import ensure_conda_programs

S3_TESTS: Final = os.environ.get("RUCKET_S3_TESTS", "")
"""A copy of ceph/s3-tests; empty without one."""
_TRAEFIK_VERSION: Final = "3.7.1"


def ensure_traefik() -> Path:
    """The program of an ingress controller."""
    packages, progress = [f"traefik={_TRAEFIK_VERSION}"], Progress(Console(stderr=True))
    return ensure_conda_programs("Traefik", _TRAEFIK_VERSION, packages, progress) / "traefik"


if __name__ == "__main__":
    build_release()
    ensure_traefik()
    if S3_TESTS:
        prepare_suite(S3_TESTS, Progress(Console(stderr=True)))
