"""Shows that random seeds find the known anomalies of release 0.6.0.

``python -m tests.simulation.guarantees.on_release [SEEDS]`` combines that release's server and its
simulated machines with the current workload, checker and driver.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support.paths import REPOSITORY

_RELEASE = "b32f4d4d"
_CURRENT = ("tests/simulation/guarantees", "platform/rucket_platform/histories")


def main(seeds="0..1000"):
    """Returns 0 as soon as the seeds have found every anomaly."""
    archive = ["git", "archive", _RELEASE, "rucket", "platform", "tests"]
    packed = subprocess.check_output(archive, cwd=REPOSITORY)
    with tempfile.TemporaryDirectory(prefix="rucket-release-") as directory:
        subprocess.run(["tar", "-x", "-C", directory], input=packed, check=True)
        for path in _CURRENT:
            shutil.copytree(REPOSITORY / path, Path(directory, path), dirs_exist_ok=True)
        environment = os.environ | {"PYTHONPATH": f"{directory}:{directory}/platform"}
        command = [sys.executable, "-m", "tests.simulation.guarantees.anomalies", seeds]
        return subprocess.call(command, cwd=directory, env=environment)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
