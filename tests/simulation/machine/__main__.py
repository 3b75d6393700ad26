"""Runs seeds of a machine's supervisor: ``python -m tests.simulation.machine 0..1000``."""

import sys

from rucket.observe.log import configure_logging
from tests.simulation.command_line import run_seeds
from tests.simulation.machine.run import MachineFailedError, run_seed

if __name__ == "__main__":
    configure_logging("error", pretty=True, process="")  # The supervisor logs every process.
    sys.exit(run_seeds("tests.simulation.machine", run_seed, MachineFailedError))
