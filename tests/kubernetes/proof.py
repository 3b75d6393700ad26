"""`make kubernetes-proof`: the steps of `make hosts-proof`, with two regions in Kubernetes."""

from __future__ import annotations

import os
import sys
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.command_line import run_command
from tests.hosts.proof import proof_parser
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.fleet import NODE_COUNT, PodFleet
from tests.kubernetes.local import PLACE

if TYPE_CHECKING:
    from collections.abc import Iterator


@contextmanager
def _fleet(directory: Path, log: Path) -> Iterator[PodFleet]:
    cluster = Cluster(Path(os.environ[PLACE]), NODE_COUNT)
    try:
        cluster.start()
        yield PodFleet(directory, cluster, log)
    finally:
        cluster.close()


if __name__ == "__main__":
    sys.exit(run_command(proof_parser("kubernetes", __doc__, _fleet), None))
