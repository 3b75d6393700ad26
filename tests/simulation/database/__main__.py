"""Runs seeds of a cluster on a database: ``python -m tests.simulation.database 0..100``."""

import sys

from tests.simulation.command_line import run_seeds
from tests.simulation.database.run import RunFailedError, run_seed

if __name__ == "__main__":
    sys.exit(run_seeds("tests.simulation.database", run_seed, RunFailedError))
