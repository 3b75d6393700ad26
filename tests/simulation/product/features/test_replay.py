"""A failure can be replayed in another process."""

import os
import subprocess
import sys

import pytest


@pytest.mark.slow
def test_the_hash_seed_changes_no_step():
    reports = {
        subprocess.run(
            [sys.executable, "-m", "tests.simulation.product", "565587316"],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for hash_seed in ("1", "2")
    }

    (report,) = reports
    assert report.startswith("seed 565587316: ")
